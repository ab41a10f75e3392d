//! Runs Picket's detection and diagnosis on public benchmarks and computes their scores.

mod csv;
mod dataset;
mod deviations;
pub mod grounding;
pub mod itbench;
mod live_ranking;
pub mod nab;
pub mod nezha;
pub mod petshop;
pub mod retrieval;
mod root_cause;
#[cfg(test)]
mod sample_set;

pub use dataset::{Dataset, DatasetError};
pub use root_cause::{CaseResult, RootCauseReport};
