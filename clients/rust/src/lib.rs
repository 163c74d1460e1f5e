//! Reads the settings that Agentscaler delivers to an agent, while the agent runs.
//!
//! It implements the agent contract in `docs/reference/agent-contract.md` of the Agentscaler repository.

mod cohorts;
mod settings;
mod watcher;

pub use cohorts::{Cohorts, Horizon, Run};
pub use settings::{Broken, Cache, CircuitBreaker, Settings, Tuning, Workers, parse};
pub use watcher::{InForce, Native, Watcher};
