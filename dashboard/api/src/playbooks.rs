//! The teams' own repairs: in the policy's form, as a draft, and with their runs.

use crate::policy::Place;
use crate::wire::Tone;
use serde::{Deserialize, Serialize};

/// A playbook as the user has typed it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PlaybookRow {
    pub name: String,
    /// Only the cluster may be empty.
    #[serde(flatten)]
    pub place: Place,
    /// `alert` or `harm`.
    pub trigger: String,
    /// Used only with the trigger `alert`.
    pub alert: String,
    /// Used only with the trigger `harm`; may be empty.
    pub error: String,
    /// How long the trigger must have held, such as `5m`.
    pub lasts: String,
    /// `restart`, `rollback` or `scale`.
    pub action: String,
    /// Used only with the action `scale`.
    pub replicas: String,
    pub max_runs: String,
    pub per: String,
}

/// The playbook that would repeat a successful action.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PlaybookDraft {
    pub row: PlaybookRow,
    pub yaml: String,
    /// What to do with the YAML; empty if the caller can save the row in the editor.
    pub instruction: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Playbook {
    pub name: String,
    pub digest: String,
    pub sentence: String,
    /// Such as that it matches no workload, or that the list leaves some out.
    pub notes: Vec<String>,
    pub workloads: Vec<PlaybookWorkload>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PlaybookWorkload {
    pub service: String,
    /// Why the playbook is suspended here; empty if it is not.
    pub suspension: String,
    /// The newest standing approval, which may have ended.
    pub approval: Option<StandingApproval>,
    /// The known reasons why it would not run unattended now.
    pub obstacles: Vec<String>,
    /// How much of the limit is used, as a sentence.
    pub rate: String,
    /// Newest first.
    pub runs: Vec<PlaybookRun>,
    /// Of `approve`, `revoke` and `resume`, what the caller can do now.
    pub can: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct StandingApproval {
    pub by: String,
    pub until_ms: i64,
    /// Such as `expired`; empty while it is in force.
    pub end: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PlaybookRun {
    pub entry: String,
    pub at_ms: i64,
    pub is_unattended: bool,
    pub result: String,
    pub tone: Tone,
}

/// Only an approval needs the last three fields.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PlaybookRequest {
    pub request_id: String,
    pub playbook: String,
    pub service: String,
    /// The digest of the playbook that the admin saw.
    pub digest: String,
    /// Such as `30d`.
    pub duration: String,
    pub stop_epoch: u64,
}
