//! The editor of one agent's policy.

use crate::incidents::Choice;
use crate::playbooks::PlaybookRow;
use crate::wire::Change;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PolicyPage {
    pub agent: String,
    /// The version of the whole policy. A save must name it.
    pub version: u64,
    pub form: PolicyForm,
    /// The mesh's limits, all set. The agent's can only be stricter.
    pub mesh: Limits,
    /// The remedies that the agent's policy can allow or forbid.
    pub remedies: Vec<Choice>,
    /// The settings in the agent's manifest.
    pub settings: Vec<SettingSpec>,
    /// The caps and freezes that apply to all agents, as sentences.
    pub inherited: Vec<String>,
    /// Why the caller cannot save; empty if they can.
    pub read_only: String,
    /// True if the form has only what concerns the caller's scope. It cannot be previewed.
    pub is_partial: bool,
    /// True if the agent has Cedar rules that the caller may not read.
    pub has_hidden_rules: bool,
}

/// Everything that can be set for one agent.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PolicyForm {
    pub limits: Limits,
    pub caps: Vec<Cap>,
    pub freezes: Vec<Freeze>,
    /// Cedar rules.
    pub rules: String,
    pub settings: Vec<SettingValue>,
    pub places: Vec<PlaceLimits>,
    /// Always set by the server. A form without it keeps the saved playbooks.
    pub playbooks: Option<Vec<PlaybookRow>>,
    /// The version that supplies all that the form does not hold: the settings for all agents, and
    /// the parts of the others. Without it, they stay as they are.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restores: Option<u64>,
}

/// Names or patterns, separated by commas. An empty field matches all.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Place {
    pub cluster: String,
    pub namespace: String,
    pub workload: String,
}

/// Tighter limits for some workloads. The requirements for a promotion cannot differ by place.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PlaceLimits {
    #[serde(flatten)]
    pub place: Place,
    pub limits: Limits,
}

/// What a place matches now, among the workloads that the caller sees.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Matches {
    pub sentence: String,
    pub warnings: Vec<String>,
}

/// The matches of each row of a form, in its order.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct FormMatches {
    pub caps: Vec<Matches>,
    pub freezes: Vec<Matches>,
    pub settings: Vec<Matches>,
    pub places: Vec<Matches>,
    pub playbooks: Vec<Matches>,
}

/// `None` keeps the mesh's limit.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Limits {
    /// 0 to 1.
    pub min_confidence: Option<f64>,
    /// For an action that cannot be undone.
    pub min_confidence_irreversible: Option<f64>,
    pub cooldown_ms: Option<i64>,
    pub max_actions_per_hour: Option<u32>,
    /// The severities that need approval, in addition to the mesh's.
    pub approval_severities: Vec<u8>,
    /// Ids of the allowed remedies.
    pub remedies: Option<Vec<String>>,
    /// The accuracy that a promotion needs. Unlike the limits above, these two may be lower than the
    /// mesh's.
    pub accuracy_threshold: Option<f64>,
    pub episodes_min: Option<u32>,
}

impl Limits {
    /// Returns the limits that apply where no place has its own.
    #[must_use]
    pub fn or(&self, mesh: &Self) -> Self {
        Self {
            min_confidence: self.min_confidence.or(mesh.min_confidence),
            min_confidence_irreversible: self
                .min_confidence_irreversible
                .or(mesh.min_confidence_irreversible),
            cooldown_ms: self.cooldown_ms.or(mesh.cooldown_ms),
            max_actions_per_hour: self.max_actions_per_hour.or(mesh.max_actions_per_hour),
            approval_severities: [&self.approval_severities[..], &mesh.approval_severities[..]]
                .concat(),
            remedies: self.remedies.as_ref().or(mesh.remedies.as_ref()).cloned(),
            accuracy_threshold: self.accuracy_threshold.or(mesh.accuracy_threshold),
            episodes_min: self.episodes_min.or(mesh.episodes_min),
        }
    }
}

/// An upper limit on the phase. An empty field matches everything.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Cap {
    pub remedy: String,
    #[serde(flatten)]
    pub place: Place,
    /// `observe`, `assist` or `autonomous`.
    pub at_most: String,
}

/// A period without changes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Freeze {
    #[serde(flatten)]
    pub place: Place,
    /// The days on which a weekly freeze starts, `monday` to `sunday`; empty for a single period.
    pub days: Vec<String>,
    /// `2027-03-31 18:00` for a single period, `18:00` for a weekly freeze.
    pub from: String,
    pub until: String,
    /// Such as `Europe/Berlin`; empty for UTC.
    pub time_zone: String,
    /// Ids of the remedies that stay allowed.
    pub except: Vec<String>,
    pub why: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SettingSpec {
    pub name: String,
    pub description: String,
    /// The allowed values; empty for a number.
    pub choices: Vec<String>,
    /// The least and the greatest number.
    pub range: Option<(f64, f64)>,
    pub default: String,
    /// True if each namespace can have its own value.
    pub is_per_namespace: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SettingValue {
    pub name: String,
    #[serde(flatten)]
    pub place: Place,
    pub value: String,
    /// Keeps the row on the page while its place is empty.
    #[serde(skip)]
    pub is_exception: bool,
}

/// The body of validate, preview and save.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PolicyRequest {
    pub form: PolicyForm,
    /// The version that the form was loaded from. Used only by save.
    pub version: u64,
    /// Required by save.
    pub comment: String,
    /// Required by save.
    pub request_id: String,
    /// How far the preview looks back; 14 by default.
    pub days: Option<u32>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Validation {
    /// Empty if the form can be saved.
    pub problems: Vec<Problem>,
    /// The differences from the policy in force.
    pub diff: Vec<Change>,
    /// True if the form allows something that the policy in force does not.
    pub loosens: bool,
    /// What the differences allow and what they forbid, as sentences.
    pub allows: Vec<String>,
    pub forbids: Vec<String>,
    pub matches: FormMatches,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Problem {
    /// `rules`, `caps`, `freezes`, `settings`, `places`, `playbooks`, the name of a limit, or empty.
    pub field: String,
    /// The line in the rules, from 1.
    pub line: Option<u32>,
    pub message: String,
}

/// What the form would have changed about past decisions.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Preview {
    /// "In the last 14 days this would have allowed 3 more actions and refused 1."
    pub sentence: String,
    /// Number of decisions that were replayed.
    pub decisions: u32,
    /// The decisions that would differ, newest first; at most 200.
    pub changes: Vec<PreviewChange>,
    /// The changed settings that cannot be replayed, and other gaps, as sentences.
    pub not_replayed: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PreviewChange {
    pub entry: String,
    pub incident: String,
    pub at_ms: i64,
    pub action: String,
    /// The decision in words: `allowed`, `needs approval`, `refused`.
    pub before: String,
    pub after: String,
    pub why: String,
}

/// A saved version. To restore all of it, save its form.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PolicyVersion {
    pub version: u64,
    pub at_ms: i64,
    pub by: String,
    pub comment: String,
    pub form: PolicyForm,
    /// The differences from the version before it.
    pub diff: Vec<Change>,
}
