//! Finds the changes that may explain why a workload fails.

use crate::{Inventory, ProblemReason};
use picket_core::anomaly::Symptom;
use picket_core::change::Suspect;
use picket_core::ids::ServiceId;
use picket_core::time::Timestamp;

/// A workload that fails, and what is known about its calls.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FailingWorkload {
    pub workload: ServiceId,
    /// When the first symptom began.
    pub since: Timestamp,
    /// The problem that the cluster's API shows.
    pub reason: Option<ProblemReason>,
    /// The symptoms that telemetry shows.
    pub symptoms: Vec<Symptom>,
    /// The workloads that it calls, or called before the failure.
    pub callees: Vec<ServiceId>,
    /// The hosts that it calls, such as `api`, `api.shop.svc:8080` or `shop.example.com`.
    pub hosts: Vec<String>,
    pub callers: Vec<ServiceId>,
}

/// Returns the changes that may explain the failure, the most likely first.
#[must_use]
pub fn find_suspects(_inventory: &Inventory, _failing: &FailingWorkload) -> Vec<Suspect> {
    Vec::new()
}
