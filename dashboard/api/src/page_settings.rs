//! The settings with which a team decides what pages for its workloads.

use crate::steering::Remark;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PageSetting {
    pub id: String,
    /// What it does, with its workload.
    pub title: String,
    /// The incident that led to it.
    pub incident: String,
    pub by: String,
    pub why: String,
    pub since_ms: i64,
    pub can_end: bool,
}

/// The smallest change of the settings that makes such an incident page, or keeps it quiet.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PageTuning {
    /// What to send in order to get exactly this change. Empty if there is none.
    pub change: String,
    /// The change, or why there is none.
    pub sentence: String,
    /// The preview in figures.
    pub summary: String,
    /// What would have become of each incident of the workload. Those that differ come first.
    pub incidents: Vec<Remark>,
    /// Why incidents may be missing; empty if none is.
    pub notice: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PageVerdict {
    pub request_id: String,
    pub is_needed: bool,
    /// From [`PageTuning`]. If it is empty, only the audit and the report keep the verdict.
    pub change: String,
    pub why: String,
}
