//! The example of the README.

use std::path::PathBuf;

use agentscaler_tuning::{Cache, InForce, Settings, Watcher, Workers};

fn main() -> Result<(), prometheus::Error> {
    let defaults = Settings {
        workers: Workers { max_concurrent: 8 },
        cache: Cache { max_bytes: 64 << 20, ttl_seconds: 900 },
        ..Settings::default() // omit settings that your agent does not have
    };
    let apply = |settings: &Settings, _: Option<&()>| {
        println!("workers: {}", settings.workers.max_concurrent); // resize your pool here
        InForce::All
    };
    apply(&defaults, None);
    let directory = Some(PathBuf::from("examples/settings")); // None uses the operator's mount path
    let mut watcher = Watcher::new(directory, defaults, None, prometheus::default_registry(), apply)?;
    watcher.poll(); // load the current settings before the first run
    // std::thread::spawn(|| watcher.run()), and serve prometheus::gather() at /metrics
    Ok(())
}
