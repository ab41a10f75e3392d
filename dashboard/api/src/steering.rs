//! How people steer an incident: remarks, mutes, and actions on request.

use crate::page_settings::PageSetting;
use crate::wire::{Change, Entry};
use serde::{Deserialize, Serialize};

/// What people have done about an incident, and what the caller can do.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Steering {
    /// What keeps Picket's repair from being offered now, as a clause; may be empty.
    pub obstacle: String,
    pub remarks: Vec<Remark>,
    /// Why remarks may be missing; empty if none is.
    pub notice: String,
    /// The mute that holds back its pages for longest.
    pub mute: Option<Mute>,
    /// All that hold back its pages, the one that ends first at the front.
    pub mutes: Vec<Mute>,
    /// The commands that the caller may send: `acknowledge`, `note`, `mute`, `tune`, `ask-again`.
    pub can: Vec<String>,
    /// Those of its workload, newest first.
    pub page_settings: Vec<PageSetting>,
    pub requests: RequestOptions,
}

/// What a person did about an incident or one of its actions.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Remark {
    pub at_ms: i64,
    /// Who did what.
    pub words: String,
    /// A note or a reason, as the user wrote it.
    pub text: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Mute {
    pub id: String,
    /// Whose pages it holds back.
    pub title: String,
    /// Set if it is for one incident.
    pub incident: Option<String>,
    pub by: String,
    pub why: String,
    pub until_ms: i64,
    pub can_end: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct NoteRequest {
    pub request_id: String,
    pub text: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct MuteRequest {
    pub request_id: String,
    /// If it is empty, the mute covers every incident of `service`.
    pub incident: String,
    pub service: String,
    /// For example `1h30m`.
    pub duration: String,
    pub why: String,
}

/// What the caller can do about one service.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceControls {
    pub service: String,
    pub requests: RequestOptions,
    /// The action that a person has asked for last, if it is recent.
    pub requested: Option<Entry>,
    pub mutes: Vec<Mute>,
    pub can_mute: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct RequestOptions {
    pub switch: RequestSwitch,
    /// The workloads for which the caller may ask, the one at fault first.
    pub targets: Vec<RequestTarget>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct RequestTarget {
    pub service: String,
    pub replicas: Option<u32>,
    /// Why every request would be refused, apart from the switch; empty if no reason is known.
    pub obstacle: String,
}

/// The policy's `allow_requests` or `allow_suggestions`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct RequestSwitch {
    pub is_on: bool,
    /// Its state, and how to change it.
    pub sentence: String,
    pub can_change: bool,
    /// The policy's version.
    pub version: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SwitchRequest {
    pub request_id: String,
    pub allow: bool,
    /// The version of the policy that the user saw.
    pub version: u64,
    pub why: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ActionRequest {
    pub request_id: String,
    pub service: String,
    /// The incident that the action should end; may be empty.
    pub incident: String,
    /// `restart`, `rollback` or `scale`.
    pub kind: String,
    pub replicas: Option<u32>,
    /// The present replicas. A review fills in this and the next two.
    pub from: Option<u32>,
    pub to_revision: Option<i64>,
    pub stop_epoch: u64,
    pub why: String,
}

/// What a person must see before asking for an action.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ActionReview {
    /// What to send in order to get exactly this action.
    pub request: ActionRequest,
    pub diff: Vec<Change>,
    /// Empty if Picket would accept the request.
    pub refusals: Vec<String>,
    /// What the request overrides.
    pub objections: Vec<String>,
    /// What the action costs, and what it waits for.
    pub consequences: Vec<String>,
}

/// The models that have suggested actions.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Suggesters {
    pub switch: RequestSwitch,
    /// The one that suggested last comes first.
    pub records: Vec<SuggesterRow>,
    pub suspended: Vec<SuspendedOwner>,
    pub can_resume: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SuggesterRow {
    pub owner: String,
    /// The name of the token, or of the investigation's model.
    pub name: String,
    pub suggested: u32,
    pub approved: u32,
    pub denied: u32,
    pub helped: u32,
    pub harmed: u32,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SuspendedOwner {
    pub owner: String,
    pub sentence: String,
}
