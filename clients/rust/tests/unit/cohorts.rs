//! The cohort counters, with a fake clock.

use std::collections::HashMap;

use serde_json::Value;

use super::*;

fn recorder() -> (Cohorts, Registry, Arc<Mutex<f64>>) {
    let (registry, now) = (Registry::new(), Arc::new(Mutex::new(0.0)));
    let read = now.clone();
    let cohorts = Cohorts::with_clock(Horizon::default(), &registry, Arc::new(move || *read.lock().unwrap()));
    (cohorts.unwrap(), registry, now)
}

/// Compares all series with the speeds of the counted runs, by level.
fn expect(registry: &Registry, speeds: &Value, case: &str) {
    let mut expected = HashMap::<String, f64>::new();
    for (level, speeds) in speeds.as_object().unwrap() {
        for log_speed in speeds.as_array().unwrap().iter().map(|speed| speed.as_f64().unwrap().ln()) {
            let mut add = |name, value| *expected.entry(name).or_default() += value;
            add(format!("agent_cohort_runs_total{{concurrency=\"{level}\"}}"), 1.0);
            add(format!("agent_cohort_log_speed_total{{concurrency=\"{level}\"}}"), log_speed);
            add("agent_cohort_log_speed_squares_total".to_owned(), log_speed * log_speed);
        }
    }
    let text = prometheus::TextEncoder::new().encode_to_string(&registry.gather()).unwrap();
    let series: Vec<_> = text.lines().filter(|line| !line.starts_with('#')).collect();
    for line in &series {
        let (name, value) = line.split_once(' ').unwrap();
        let wanted = expected.remove(name).unwrap_or_default();
        assert!((value.parse::<f64>().unwrap() - wanted).abs() < 1e-6, "{case}: {line} should be {wanted}");
    }
    assert_eq!((series.len(), expected), (37, HashMap::new()), "{case}");
}

#[test]
fn the_shared_cases() {
    let file: Value = serde_json::from_str(include_str!("../../../testdata/cohorts.json")).unwrap();
    for (case, steps) in file["cases"].as_object().unwrap() {
        let (cohorts, registry, now) = recorder();
        let mut runs = Vec::new();
        for step in steps.as_array().unwrap() {
            *now.lock().unwrap() = step["at"].as_f64().unwrap();
            if let Some(count) = step["start"].as_u64() {
                runs.extend((0..count).map(|_| Some(cohorts.start())));
            } else if let Some(run) = step["succeed"].as_u64() {
                runs[run as usize].take().unwrap().succeed();
            } else if let Some(run) = step["fail"].as_u64() {
                runs[run as usize] = None;
            } else if let Some(seconds) = step["horizon"].as_u64() {
                cohorts.horizon.0.store(seconds, Ordering::Relaxed);
            } else {
                expect(&registry, &step["expect"], case);
            }
        }
    }
}

#[test]
fn memory_is_bounded_without_scrapes() {
    let (cohorts, _, now) = recorder();
    for _ in 0..200_000 {
        *now.lock().unwrap() += 0.001;
        cohorts.start().succeed();
    }
    assert!(cohorts.advanced().pending.len() <= 1002);
}
