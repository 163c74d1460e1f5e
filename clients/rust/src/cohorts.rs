use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{Counter, CounterVec, Opts, Registry};

const LEVELS: [usize; 18] = [1, 2, 3, 4, 5, 6, 8, 10, 12, 16, 20, 24, 32, 40, 48, 64, 96, 128];
const DEFAULT_HORIZON_SECONDS: f64 = 60.0;
const MAX_SPEED: f64 = 1000.0;
const BATCHES_PER_HORIZON: f64 = 1000.0; // bounds the memory, and delays a run by at most 0.1% of the horizon

/// The `measurement.horizonSeconds` that a watcher has applied. Clones share the value.
#[derive(Debug, Clone, Default)]
pub struct Horizon(Arc<AtomicU64>);

impl Horizon {
    /// Returns the horizon in seconds.
    pub fn seconds(&self) -> f64 {
        Some(self.0.load(Ordering::Relaxed) as f64).filter(|seconds| *seconds > 0.0).unwrap_or(DEFAULT_HORIZON_SECONDS)
    }

    /// Takes the horizon from a `tuning.json`. Without a valid one, the default applies.
    pub(crate) fn read(&self, content: &[u8]) {
        let file: serde_json::Value = serde_json::from_slice(content).unwrap_or_default();
        let seconds = file["measurement"]["horizonSeconds"].as_f64().filter(|each| (1.0..=86_400.0).contains(each));
        self.0.store(seconds.unwrap_or_default() as u64, Ordering::Relaxed);
    }
}

/// The sums over the runs that were admitted within a short time.
#[derive(Default)]
struct Batch {
    closes_at: f64,
    runs: [f64; LEVELS.len()],
    log_speed: [f64; LEVELS.len()],
    squares: f64,
}

#[derive(Default)]
struct State {
    now: f64,
    horizon: f64,
    running: usize,
    pending: VecDeque<Batch>,
    /// The number of batches that have left `pending`.
    removed: usize,
}

/// Records runs for the cohort counters of the agent contract. Clones share the counters.
#[derive(Clone)]
pub struct Cohorts {
    state: Arc<Mutex<State>>,
    clock: Arc<dyn Fn() -> f64 + Send + Sync>,
    horizon: Horizon,
    runs: CounterVec,
    log_speed: CounterVec,
    squares: Counter,
}

/// A run in flight. If it is dropped without [`Run::succeed`], it counts as failed or abandoned.
#[must_use = "the run ends when this value is dropped"]
pub struct Run {
    cohorts: Cohorts,
    admitted_at: f64,
    level: usize,
    batch: usize,
    succeeded: bool,
}

impl Cohorts {
    /// Registers the cohort counters. Pass a clone of the watcher's `horizon`.
    ///
    /// # Errors
    /// The registry has the counters already.
    pub fn new(horizon: Horizon, registry: &Registry) -> prometheus::Result<Self> {
        let origin = Instant::now();
        Self::with_clock(horizon, registry, Arc::new(move || origin.elapsed().as_secs_f64()))
    }

    fn with_clock(
        horizon: Horizon,
        registry: &Registry,
        clock: Arc<dyn Fn() -> f64 + Send + Sync>,
    ) -> prometheus::Result<Self> {
        let by_level = |name, help| CounterVec::new(Opts::new(name, help), &["concurrency"]);
        let help = "Runs whose horizon has passed, by the concurrency at their admission.";
        let runs = by_level("agent_cohort_runs_total", help)?;
        let log_speed = by_level("agent_cohort_log_speed_total", "Sum of ln(horizon / duration) of those runs.")?;
        let help = "Sum of the squares of ln(horizon / duration) of those runs.";
        let squares = Counter::new("agent_cohort_log_speed_squares_total", help)?;
        let cohorts = Self { state: Arc::default(), clock, horizon, runs, log_speed, squares };
        (0..LEVELS.len()).for_each(|level| cohorts.count(level, &Batch::default())); // all series exist from the start
        registry.register(Box::new(cohorts.clone()))?;
        Ok(cohorts)
    }

    /// Records that a run has got its worker.
    pub fn start(&self) -> Run {
        let state = &mut *self.advanced();
        if state.pending.back().is_none_or(|last| state.now >= last.closes_at) {
            let closes_at = state.now + state.horizon / BATCHES_PER_HORIZON;
            state.pending.push_back(Batch { closes_at, ..Batch::default() });
        }
        state.running += 1;
        let level = LEVELS.partition_point(|level| *level < state.running).min(LEVELS.len() - 1);
        let last = state.pending.len() - 1;
        state.pending[last].runs[level] += 1.0; // with the speed 1, whose logarithm is 0, unless it succeeds in time
        Run { cohorts: self.clone(), admitted_at: state.now, level, batch: state.removed + last, succeeded: false }
    }

    /// Locks the state, counts the batches that are due, and drops the others if the horizon has changed.
    fn advanced(&self) -> MutexGuard<'_, State> {
        let mut guard = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let (state, latest) = (&mut *guard, self.horizon.seconds());
        state.now = (self.clock)();
        let due = state.pending.iter().take_while(|batch| batch.closes_at + state.horizon <= state.now).count();
        for batch in state.pending.range(..due) {
            (0..LEVELS.len()).filter(|level| batch.runs[*level] > 0.0).for_each(|level| self.count(level, batch));
            self.squares.inc_by(batch.squares);
        }
        let removed = if latest == state.horizon { due } else { state.pending.len() };
        state.pending.drain(..removed);
        (state.removed, state.horizon) = (state.removed + removed, latest);
        guard
    }

    fn count(&self, level: usize, batch: &Batch) {
        let label = [LEVELS[level].to_string()];
        self.runs.with_label_values(&label).inc_by(batch.runs[level]);
        self.log_speed.with_label_values(&label).inc_by(batch.log_speed[level]);
    }
}

impl Collector for Cohorts {
    fn desc(&self) -> Vec<&Desc> {
        [self.runs.desc(), self.log_speed.desc(), self.squares.desc()].concat()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let _locked = self.advanced(); // so that a run is in all three counters or in none
        [self.runs.collect(), self.log_speed.collect(), self.squares.collect()].concat()
    }
}

impl Run {
    /// Ends the run as a success.
    pub fn succeed(mut self) {
        self.succeeded = true;
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        let state = &mut *self.cohorts.advanced();
        state.running -= 1;
        if let (true, Some(at)) = (self.succeeded, self.batch.checked_sub(state.removed)) {
            let log_speed = (state.horizon / (state.now - self.admitted_at)).clamp(1.0, MAX_SPEED).ln();
            state.pending[at].log_speed[self.level] += log_speed;
            state.pending[at].squares += log_speed * log_speed;
        }
    }
}

#[cfg(test)]
#[path = "../tests/unit/cohorts.rs"]
mod tests;
