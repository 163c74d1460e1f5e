use std::{env, fs, io, path::PathBuf, thread, time::Duration};

use prometheus::{IntCounter, IntGauge, Registry};

use crate::{Broken, Horizon, Settings, Tuning, parse};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The content or the read error of `tuning.json` and of the native file.
type Contents = [Option<Vec<u8>>; 2];
type Apply<N> = dyn FnMut(&Settings, Option<&N>) -> InForce + Send;

/// The settings file of the agent's own framework, in the directory of `tuning.json`. `N` is its parsed form.
pub struct Native<N> {
    /// Name of the file.
    pub name: &'static str,
    /// Its parser; on an error, the previous settings are kept.
    pub parse: fn(&[u8]) -> Result<N, Broken>,
}

/// Whether the agent applied the settings that it was given.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InForce {
    /// All settings were applied, so their generation is reported.
    All,
    /// Some settings are read only at startup. Their generation is not reported until a new process has read them.
    AfterRestart,
}

/// Applies the settings of a directory whenever they change.
///
/// It opens the files by path four times a second and compares contents. This is cheap, needs no inotify, and detects
/// the swap of the `..data` symlink in a ConfigMap volume, which a watch on a file would miss.
pub struct Watcher<N> {
    /// The applied horizon, for [`Cohorts`](crate::Cohorts).
    pub horizon: Horizon,
    directory: PathBuf,
    defaults: Settings,
    native: Option<Native<N>>,
    apply: Box<Apply<N>>,
    generation: IntGauge,
    errors: IntCounter,
    seen: Contents,
}

impl<N> Watcher<N> {
    /// Prepares a watcher and registers `agent_tuning_applied_generation` and `agent_tuning_errors_total`.
    ///
    /// The default directory is `AGENTSCALER_SETTINGS_DIR`, or else `/etc/agentscaler`. `apply` gets
    /// the settings of both files together and returns after applying them. It gets `None` if there is no native file.
    ///
    /// # Errors
    /// The registry has one of the two metrics already.
    pub fn new(
        directory: Option<PathBuf>,
        defaults: Settings,
        native: Option<Native<N>>,
        registry: &Registry,
        apply: impl FnMut(&Settings, Option<&N>) -> InForce + Send + 'static,
    ) -> Result<Self, prometheus::Error> {
        let help = "Generation of the applied settings, or 0 if no settings file has been applied.";
        let generation = IntGauge::new("agent_tuning_applied_generation", help)?;
        let help = "Settings files that were unreadable or invalid, counted once per distinct content.";
        let errors = IntCounter::new("agent_tuning_errors_total", help)?;
        registry.register(Box::new(generation.clone()))?;
        registry.register(Box::new(errors.clone()))?;
        let configured = || env::var_os("AGENTSCALER_SETTINGS_DIR").filter(|value| !value.is_empty());
        let directory = directory.unwrap_or_else(|| configured().unwrap_or_else(|| "/etc/agentscaler".into()).into());
        let (horizon, apply) = (Horizon::default(), Box::new(apply));
        Ok(Self { horizon, directory, defaults, native, apply, generation, errors, seen: [None, None] })
    }

    /// Polls until the process exits. Run it in its own thread.
    pub fn run(mut self) -> ! {
        loop {
            self.poll();
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Applies changed settings. Call it once before the agent serves. Missing and unchanged files have no effect.
    /// If either file is invalid, neither is applied.
    pub fn poll(&mut self) {
        let (contents, readable) = self.read();
        if contents == self.seen {
            return;
        }
        let outcome = readable.and_then(|()| self.parse(&contents));
        self.seen = contents;
        match outcome {
            Ok((tuning, native)) => self.apply_and_report(&tuning, native.as_ref()),
            Err(error) => {
                self.errors.inc();
                log::error!("Cannot apply the settings, so the previous ones are kept: {error}");
            }
        }
    }

    fn parse(&self, [common, own]: &Contents) -> Result<(Tuning, Option<N>), Broken> {
        let tuning = common.as_ref().map(|content| parse(content, &self.defaults)).transpose()?;
        let tuning = tuning.unwrap_or(Tuning { settings: self.defaults, ..Tuning::default() });
        let native = self.native.as_ref().zip(own.as_ref());
        Ok((tuning, native.map(|(native, content)| (native.parse)(content)).transpose()?))
    }

    fn apply_and_report(&mut self, tuning: &Tuning, native: Option<&N>) {
        if !tuning.unknown.is_empty() {
            log::warn!("Ignoring unknown keys in tuning.json: {}", tuning.unknown.join(", "));
        }
        self.horizon.read(self.seen[0].as_deref().unwrap_or_default());
        match (self.apply)(&tuning.settings, native) {
            InForce::All => {
                self.generation.set(tuning.generation as i64); // below 2^53, so the cast is exact
                log::info!("Applied settings generation {}.", tuning.generation);
            }
            InForce::AfterRestart => log::warn!("Settings generation {} requires a restart.", tuning.generation),
        }
    }

    /// Returns a consistent pair of contents. It retries if `..data` is swapped between the two reads.
    fn read(&self) -> (Contents, Result<(), Broken>) {
        let data = self.directory.join("..data");
        let names = [Some("tuning.json"), self.native.as_ref().map(|native| native.name)];
        let mut attempt = 1;
        loop {
            let before = fs::read_link(&data).ok();
            let mut contents = self.seen.clone(); // the mount is optional, so a missing file keeps its last content
            let mut readable = Ok(());
            for (content, name) in contents.iter_mut().zip(names) {
                match name.map(|name| fs::read(self.directory.join(name))) {
                    Some(Ok(found)) => *content = Some(found),
                    Some(Err(error)) if error.kind() != io::ErrorKind::NotFound => {
                        *content = Some(error.to_string().into_bytes());
                        readable = Err(error.into());
                    }
                    _ => {}
                }
            }
            if attempt == 3 || fs::read_link(&data).ok() == before {
                return (contents, readable);
            }
            attempt += 1;
        }
    }
}
