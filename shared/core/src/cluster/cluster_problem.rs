//! Problems that a cluster's API shows without any telemetry, and failures that follow a change.

use crate::anomaly::Symptom;
use crate::change::Suspect;
use crate::ids::ServiceId;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// The impact of a problem, worst first.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Impact {
    /// No pod of the workload is ready.
    Down,
    /// Some pods are missing.
    Degraded,
    /// The workload works, but it will stop soon or keeps being interrupted.
    AtRisk,
}

/// A problem of a workload, or of an object that workloads depend on.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ClusterProblem {
    pub workload: ServiceId,
    /// The kind of problem, named as in `kubectl` if possible.
    pub reason: String,
    /// The matching symptom in the agents' catalogue, if there is one.
    pub symptom: Option<Symptom>,
    pub impact: Impact,
    /// A description in one sentence.
    pub summary: String,
    /// Supporting facts: earlier changes, symptoms elsewhere, and the last log lines of a container
    /// that ended.
    pub evidence: Vec<String>,
    /// The recommended next step for the on-call engineer.
    pub next_step: String,
    /// When the problem started, as far as the cluster shows.
    pub since: Timestamp,
    /// True if the problem already existed when Picket first read the cluster.
    pub was_there_before: bool,
    /// True if the last scan did not find it. It stays listed for a minute, in case it returns.
    pub has_ended: bool,
}

/// What the observer knows about a failing workload when it asks the reader for suspects.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FailureSigns {
    pub workload: ServiceId,
    /// When the first symptom began.
    pub since: Timestamp,
    /// The reason of its [`ClusterProblem`].
    pub reason: Option<String>,
    /// The symptoms that telemetry shows.
    pub symptoms: Vec<Symptom>,
    pub callees: Vec<ServiceId>,
    /// The hosts, with their ports, to which its calls have failed lately.
    pub hosts: Vec<String>,
    pub callers: Vec<ServiceId>,
}

/// A workload's current failure, which at least one change may explain.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SuspectedFailure {
    /// When the first symptom began.
    pub since: Timestamp,
    /// `None` if only telemetry shows the failure.
    pub problem: Option<ClusterProblem>,
    /// The most likely first.
    pub suspects: Vec<Suspect>,
}
