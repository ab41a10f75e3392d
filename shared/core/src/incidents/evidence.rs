//! Evidence for and against a diagnosis.

use crate::ids::ServiceId;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// The source of a piece of evidence.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EvidenceSource {
    Anomaly,
    /// An expected symptom of the cause is absent.
    Absence,
    /// The service graph.
    Graph,
    /// A change: rollout, scaling, configuration.
    Change,
    /// The cluster state that the observer reported.
    Facts,
    /// A runbook or post-mortem.
    Knowledge,
}

/// A piece of evidence. Citations refer to its `id`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Evidence {
    /// Unique within its diagnosis: `e1`, `e2`, …
    pub id: String,
    pub source: EvidenceSource,
    /// A one-sentence description for display.
    pub text: String,
    /// Contribution to the log-odds of the cause. A negative value is evidence against it.
    pub weight: f64,
    /// When the evidence was observed.
    pub at: Timestamp,
    /// The workload whose team may read it. `None` if it can be about any of the incident.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub about: Option<ServiceId>,
}
