use serde_json::{Map, Value};

const MAX_FILE_BYTES: usize = 64 * 1024; // the operator writes less than 1 KiB
const GENERATION_MAX: u64 = (1 << 53) - 1; // the largest integer that every JSON parser represents exactly

/// The values of `tuning.json` merged over the agent's defaults.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Settings {
    /// The concurrency limit.
    pub workers: Workers,
    /// Cache limits.
    pub cache: Cache,
    /// When upstream calls stop, and how they resume.
    pub circuit_breaker: CircuitBreaker,
}

/// Bounds concurrent runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Workers {
    /// Maximum number of concurrent runs.
    pub max_concurrent: u64,
}

/// Cache limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Cache {
    /// Maximum size in bytes. 0 disables the cache.
    pub max_bytes: u64,
    /// Time to live of an entry.
    pub ttl_seconds: u64,
}

/// Determines when upstream calls stop and resume. The names follow resilience4j.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct CircuitBreaker {
    /// Share of failed calls in the window at which the breaker opens.
    pub failure_rate_threshold_percent: u64,
    /// How long the breaker stays open before it allows trial calls.
    pub wait_duration_in_open_state_seconds: u64,
    /// Maximum age of the calls in the window.
    pub sliding_window_seconds: u64,
    /// Minimum number of calls in the window before the breaker can open.
    pub minimum_number_of_calls: u64,
    /// Number of trial calls.
    pub permitted_calls_in_half_open_state: u64,
}

/// One valid `tuning.json`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Tuning {
    /// The version number that the writer gave this file.
    pub generation: u64,
    /// The file's values merged over the agent's defaults.
    pub settings: Settings,
    /// Dotted paths of the keys that this version ignores.
    pub unknown: Vec<String>,
}

/// Why a settings file cannot be used.
pub type Broken = Box<dyn std::error::Error + Send + Sync>;

/// Reads a `tuning.json`. Absent keys keep their defaults.
///
/// # Errors
/// The content is not JSON or violates the schema.
pub fn parse(content: &[u8], defaults: &Settings) -> Result<Tuning, Broken> {
    if content.len() > MAX_FILE_BYTES {
        return Err(format!("tuning.json is larger than {MAX_FILE_BYTES} bytes").into());
    }
    let document = serde_json::from_slice(content).map_err(|error| format!("tuning.json: {error}"))?;
    let mut tuning = Tuning { settings: *defaults, ..Tuning::default() };
    tuning.read("", object("", &document)?)?;
    if tuning.generation == 0 {
        return Err("tuning.json: generation is missing".into());
    }
    Ok(tuning)
}

impl Tuning {
    fn read(&mut self, section: &str, found: &Map<String, Value>) -> Result<(), Broken> {
        for (key, value) in found {
            if let Some((target, minimum, maximum)) = self.leaf(section, key) {
                *target = whole(key, value, minimum, maximum)?;
            } else if section.is_empty() && matches!(key.as_str(), "workers" | "cache" | "circuitBreaker") {
                self.read(key, object(key, value)?)?;
            } else if (section, key.as_str()) != ("", "measurement") {
                // `Horizon` reads that section.
                self.unknown.push(format!("{section}.{key}").trim_start_matches('.').to_owned());
            }
        }
        Ok(())
    }

    /// Returns the field for a key, with its range from docs/tuning.schema.json.
    fn leaf(&mut self, section: &str, key: &str) -> Option<(&mut u64, u64, u64)> {
        let Settings { workers, cache, circuit_breaker: breaker } = &mut self.settings;
        Some(match (section, key) {
            ("", "generation") => (&mut self.generation, 1, GENERATION_MAX),
            ("workers", "maxConcurrent") => (&mut workers.max_concurrent, 1, 10_000),
            ("cache", "maxBytes") => (&mut cache.max_bytes, 0, 1 << 40),
            ("cache", "ttlSeconds") => (&mut cache.ttl_seconds, 1, 604_800),
            ("circuitBreaker", _) => match key {
                "failureRateThresholdPercent" => (&mut breaker.failure_rate_threshold_percent, 1, 100),
                "waitDurationInOpenStateSeconds" => (&mut breaker.wait_duration_in_open_state_seconds, 1, 3_600),
                "slidingWindowSeconds" => (&mut breaker.sliding_window_seconds, 1, 3_600),
                "minimumNumberOfCalls" => (&mut breaker.minimum_number_of_calls, 1, 10_000),
                "permittedCallsInHalfOpenState" => (&mut breaker.permitted_calls_in_half_open_state, 1, 1_000),
                _ => return None,
            },
            _ => return None,
        })
    }
}

fn object<'a>(name: &str, value: &'a Value) -> Result<&'a Map<String, Value>, Broken> {
    value.as_object().ok_or_else(|| format!("tuning.json: {name} must be an object, not {value}").into())
}

fn whole(key: &str, value: &Value, minimum: u64, maximum: u64) -> Result<u64, Broken> {
    // JSON has one number type, so 12.0 is 12. Strings, booleans and null are rejected.
    let within = |number: &f64| number.fract() == 0.0 && (minimum as f64..=maximum as f64).contains(number);
    let why = || format!("tuning.json: {key} must be a whole number from {minimum} to {maximum}, not {value}");
    value.as_f64().filter(within).map(|number| number as u64).ok_or_else(|| why().into())
}
