//! Findings and their acceptance.

use crate::incidents::Curve;
use crate::list::Page;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Findings {
    /// Worst first.
    pub page: Page<Finding>,
    /// Number of findings on all pages.
    pub total: u32,
    /// The findings that match the query but for its `agent`, by agent.
    pub agents: Vec<AgentFindings>,
    /// The checks whose result is unknown.
    pub unknown: Vec<UnknownCheck>,
    /// The findings of all pages by their check, worst first, without those that are set apart.
    pub checks: Vec<CheckFindings>,
    /// The number of findings about what Kubernetes, its components and Picket need.
    pub set_apart: u32,
    /// Where findings may be missing for lack of data, and why; empty if everything was checked.
    pub not_measured: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct CheckFindings {
    pub title: String,
    pub count: u32,
    /// The names of the first three objects.
    pub names: Vec<String>,
    pub worst: Finding,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct AgentFindings {
    pub agent: String,
    pub title: String,
    pub count: u32,
    pub monthly_saving_usd: f64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Finding {
    pub id: String,
    pub agent: String,
    pub check: String,
    pub controls: Vec<String>,
    pub cluster: String,
    /// `NAMESPACE/KIND/NAME`, or `KIND/NAME`.
    pub subject: String,
    pub container: Option<String>,
    /// `low`, `medium`, `high` or `critical`.
    pub severity: String,
    /// `open`, `accepted` or `gone`.
    pub state: String,
    pub summary: String,
    /// What to do, without `command`.
    pub fix: Option<String>,
    /// The fix as one line for a shell.
    pub command: Option<String>,
    /// True for a way to save money, in any currency; false for a risk.
    pub is_saving: bool,
    pub evidence: Vec<String>,
    pub monthly_saving_usd: Option<f64>,
    pub first_seen_ms: i64,
    pub accepted: Option<Acceptance>,
    /// The id of the incident record that carries its proposal.
    pub episode: Option<String>,
    pub can_accept: bool,
    /// False for an exception, which only its annotations end.
    pub can_take_back: bool,
    /// The fields that fail the check.
    pub paths: Vec<String>,
    /// The fix as a strategic merge patch, or as a JSON patch if it is a list.
    pub patch: Option<String>,
    /// The patch as YAML, in which each line begins with `+`, `-` or a space.
    pub diff: String,
    /// The steps of an attack path.
    pub chain: Vec<String>,
    /// True for a system component that needs its privileges, and for a lesser finding about Picket.
    pub is_system: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Security {
    /// The ten worst open attack paths.
    pub paths: Vec<Finding>,
    /// Number of all open attack paths.
    pub path_count: u32,
    /// Worst first; at most a hundred.
    pub namespaces: Vec<NamespaceFindings>,
    /// The numbers of attack paths and of findings, for up to a week.
    pub curves: Vec<Curve>,
    pub unknown: Vec<UnknownCheck>,
    /// What is missing on the page and why; empty if nothing is.
    pub notice: String,
    /// Where findings may be missing for lack of data, and why; empty if everything was checked.
    pub not_measured: String,
}

/// Numbers of open findings. Those of system components count only under `system`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct NamespaceFindings {
    pub cluster: String,
    /// Empty for objects without a namespace.
    pub namespace: String,
    pub critical: u32,
    pub high: u32,
    pub medium: u32,
    pub low: u32,
    pub system: u32,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Acceptance {
    pub until_ms: i64,
    pub by: String,
    pub why: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct UnknownCheck {
    pub cluster: String,
    pub agent: String,
    pub check: String,
    pub why: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct AcceptRequest {
    pub until_ms: i64,
    pub why: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct AcceptManyRequest {
    /// At most 200.
    pub ids: Vec<String>,
    pub until_ms: i64,
    pub why: String,
    /// Ends the acceptances instead, if they still last until `until_ms`.
    pub take_back: bool,
}
