//! Findings and their acceptance.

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
    pub fix: Option<String>,
    pub evidence: Vec<String>,
    pub monthly_saving_usd: Option<f64>,
    pub first_seen_ms: i64,
    pub accepted: Option<Acceptance>,
    /// The id of the incident record that carries its proposal.
    pub episode: Option<String>,
    pub can_accept: bool,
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
