//! Changes of a cluster's objects, and those that may explain a failure.

mod path;
mod wording;

pub use wording::{HASH_PREFIX, HIDDEN_VALUE, without_hashes};

use crate::ids::ServiceId;
use crate::owner::ManagingTool;
use crate::revert::Revert;
use crate::steps::ObjectStep;
use crate::time::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A tool writes the objects of one release within this time.
pub const SAME_RELEASE_MS: i64 = 15_000;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct ChangedObject {
    pub kind: String,
    /// Empty for cluster-scoped objects.
    pub namespace: String,
    pub name: String,
    pub uid: String,
}

#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ChangeType {
    Created,
    Edited,
    Deleted,
}

/// One write to an object, as the observer saw it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectChange {
    pub object: ChangedObject,
    pub change_type: ChangeType,
    pub at: Timestamp,
    /// The field manager, such as `kubectl-edit`. The API names none for a deletion.
    pub manager: Option<String>,
    /// The tool that wrote it for a release or for another object; `None` for a direct change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tool: Option<ManagingTool>,
    /// For a creation or deletion, the object's top-level fields. Empty for an edit whose content
    /// Picket may not read.
    pub fields: Vec<FieldChange>,
}

impl ObjectChange {
    /// Returns true if someone other than Picket made the change after `since`, and it is more than
    /// an edit of the object's labels or annotations.
    #[must_use]
    pub fn is_by_others_after(&self, since: Timestamp) -> bool {
        let metadata = PathStep::Key("metadata".to_owned());
        let is_metadata = |field: &FieldChange| field.path.0.first() == Some(&metadata);
        self.at > since
            && self.manager.as_deref() != Some("picket")
            && (self.fields.is_empty() || !self.fields.iter().all(is_metadata))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FieldChange {
    pub path: FieldPath,
    pub before: FieldValue,
    pub after: FieldValue,
}

/// Displays as `spec.ports[name=http].targetPort`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FieldPath(pub Vec<PathStep>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PathStep {
    Key(String),
    /// The only item of a list whose `key` is this string. Other lists change as a whole.
    Item {
        key: String,
        value: String,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum FieldValue {
    Absent,
    /// The exact value. It is JSON text, because the Raft log cannot hold values of unknown shape.
    Json(String),
    /// A value in which a keyed hash stands for something, so it cannot be written back.
    Redacted(String),
}

/// A change that may have caused a failure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Suspect {
    pub change: ObjectChange,
    /// The workload whose object changed: the failing one, or one that it calls.
    pub workload: ServiceId,
    /// The path from the object to the failing workload, and why the symptom fits.
    pub why: String,
    /// True if the objects themselves show that the change breaks the workload. Otherwise only the
    /// path, the time and the symptom fit.
    #[serde(default)]
    pub is_certain: bool,
    /// True if only a name in the failing workload's settings leads to the change, and no call.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_hinted: bool,
    pub way_back: WayBack,
    /// Beside [`WayBack::OwnRemedy`] or a revert: the restore that does the same, for a plan that
    /// repairs several workloads.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub same_as_restore: Vec<ObjectStep>,
    /// The other workloads that use the object of a revert, or an object of a restore.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub also_changes: Vec<ServiceId>,
    /// The controller or CronJob that made this change again after it was taken back.
    pub repeated_by: Option<String>,
}

impl Suspect {
    /// Returns the steps that put the suspected fields back; none if Picket cannot restore them.
    #[must_use]
    pub fn restore_steps(&self) -> &[ObjectStep] {
        match &self.way_back {
            WayBack::Restore(steps) => steps,
            _ => &self.same_as_restore,
        }
    }
}

/// Why Picket cannot put a workload back to its last good state. It displays as a whole clause.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NoRestore {
    /// The cluster's actuator has published no key.
    #[default]
    NotTurnedOn,
    NoGoodState,
    AlreadyThere,
    /// It has differences that Picket must leave alone. The clause quotes no value.
    Refused(String),
}

/// How a change can be taken back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WayBack {
    Revert(Revert),
    /// The steps that put the suspected fields back to the workload's last good state, in order.
    Restore(Vec<ObjectStep>),
    /// The change is a rollout or a scaling, which have their own remedies.
    OwnRemedy,
    /// A command for a person, because Picket does not write this kind.
    Command(String),
    /// Only Helm or an operator can take it back.
    ThroughOwner {
        /// A sentence without its full stop. It also says what the person must add to the command.
        step: String,
        command: String,
    },
    /// The manifest of a deleted object.
    Manifest(String),
    /// Why Picket knows no way back.
    Unknown(String),
}

impl WayBack {
    /// Returns true if an action of Picket takes the change back.
    #[must_use]
    pub const fn is_action(&self) -> bool {
        matches!(self, Self::Revert(_) | Self::Restore(_) | Self::OwnRemedy)
    }
}
