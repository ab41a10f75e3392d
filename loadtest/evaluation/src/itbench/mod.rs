//! ITBench: evaluates live diagnosis on the alerts of an incident alone (Jha et al. 2025, arXiv
//! 2502.05352; faults in the OpenTelemetry Demo on Kubernetes). The data set has no telemetry: each
//! scenario has its alerts and the root cause.

mod alerts;
mod architecture;
mod entity;
mod evaluate;
mod read;
mod report;

pub use evaluate::evaluate;
pub use report::{ItBenchError, ItBenchReport, ScenarioOutcome, ScenarioResult};

#[cfg(test)]
mod tests;
