//! A deterministic simulation of the coordinator. It runs the real state machine, log, API and Raft
//! on a simulated runtime, disk and network.
//!
//! One seed decides everything: the order of ready tasks, delays, message loss, crashes, which
//! unsynced writes survive a power failure, clock jumps, and the callers' requests. The same seed
//! produces the same trace, byte for byte.

pub mod actors;
mod campaign;
mod checks;
pub mod client;
mod disk;
mod events;
pub mod executor;
mod finding;
pub mod history;
mod host;
#[cfg(test)]
mod log_tests;
mod nemesis;
mod network;
mod options;
mod run;
mod runtime;
mod trace;
pub mod world;

pub use campaign::{CampaignSummary, run_all, run_seeds};
pub use events::{EventCounts, SimEvent};
pub use finding::{Finding, FindingKind};
pub use options::Options;
pub use run::{SeedOutcome, Workload, run_seed, run_seed_with};
pub use world::World;
