//! An agent's track record.

use crate::incidents::Curve;
use crate::list::Page;
use crate::wire::{Agent, Incident};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct AgentDetail {
    pub agent: Agent,
    /// The highest phase that the policy allows.
    pub highest_phase: String,
    /// The accuracy after each day with judgements, oldest first. The last point is the present.
    pub accuracy: Vec<AccuracyPoint>,
    /// The diagnoses that nobody has judged, the most urgent first; at most fifty.
    pub to_judge: Vec<ToJudge>,
    /// The commands that the caller may send: `judge`, `promote`, `demote`.
    pub can: Vec<String>,
    /// What is missing on the page and why; empty if nothing is.
    pub notice: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct AccuracyPoint {
    pub at_ms: i64,
    /// Judged diagnoses up to this time.
    pub episodes: u32,
    pub accuracy: f64,
    pub low: f64,
    pub high: f64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ToJudge {
    pub incident: Incident,
    /// When the diagnosis counts as wrong unless someone judges it.
    pub due_ms: Option<i64>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Savings {
    /// By cluster.
    pub nodes: Vec<NodeSaving>,
    /// Of all pages; one for each currency.
    pub totals: Vec<Amounts>,
    /// Largest first.
    pub page: Page<Saving>,
    /// Where findings may be missing for lack of data, and why; empty if everything was checked.
    pub not_measured: String,
    pub unknown: Vec<crate::findings::UnknownCheck>,
}

/// How many nodes of a cluster could go, or what keeps one node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeSaving {
    pub cluster: String,
    /// Empty for the whole cluster.
    pub node: String,
    pub summary: String,
    pub evidence: Vec<String>,
    pub fix: String,
}

/// Amounts per month. What is applied is no longer found, and what is realised is also applied.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Amounts {
    pub currency: String,
    /// For example `at default prices`.
    pub prices: String,
    pub found: f64,
    pub applied: f64,
    pub realised: f64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Saving {
    /// The id of its finding.
    pub finding: String,
    pub cluster: String,
    pub subject: String,
    pub summary: String,
    pub evidence: Vec<String>,
    pub amounts: Amounts,
    pub applied_ms: Option<i64>,
    /// The usage of each container. A curve's limit is the request.
    pub curves: Vec<Curve>,
}

/// What an agent in Observe would have done.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ShadowReport {
    pub since_ms: i64,
    /// The figures as sentences.
    pub summary: Vec<String>,
    pub page: Page<ShadowAct>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ShadowAct {
    pub entry: String,
    pub incident: String,
    pub at_ms: i64,
    pub service: String,
    pub action: String,
    pub why: String,
    pub confidence: f64,
    pub monthly_saving_usd: Option<f64>,
    /// What happened instead.
    pub instead: String,
    pub was_right: Option<bool>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PhaseRequest {
    pub request_id: String,
    /// `observe`, `assist` or `autonomous`.
    pub phase: String,
    /// The phase that the sender saw. Unless it is empty, a change from another one is refused.
    pub from: String,
    pub stop_epoch: u64,
    pub why: String,
}
