//! The steps of a general change (docs/concepts/restores.md). The state machine calls these
//! functions, so changing an answer needs a new rule level.

use crate::action::{Action, Digest, Remediation};
use crate::change::{ChangedObject, FieldPath, FieldValue};
use crate::ids::{ClusterName, ServiceId};
use crate::time::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The most objects that one change may write.
pub const STEPS_MAX: usize = 16;
/// The maximum size of a change as JSON. Every coordinator node keeps it in memory.
pub const CHANGE_BYTES_MAX: usize = 64 * 1024;
/// The most steps that the facts attest for one workload: those of its suspected fields, and those
/// of its whole last good state.
pub const ATTESTED_MAX: usize = 2 * STEPS_MAX;
/// The kinds whose pods a step can replace.
pub const WORKLOAD_KINDS: [&str; 3] = ["Deployment", "StatefulSet", "DaemonSet"];

/// What a change does to one object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ObjectStep {
    /// Its `uid` is empty if the step creates it.
    pub object: ChangedObject,
    pub operation: Operation,
    /// May be empty in a step that only restarts.
    pub edits: Vec<Edit>,
    /// The object had the earlier values until this time.
    pub good_until: Timestamp,
}

#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Operation {
    Patch,
    /// Also restarts the pods of a workload, so that they read what an earlier step has written.
    /// Its undo restarts them again.
    PatchAndRestart,
    /// Makes the edits in an empty object. Its undo deletes the object.
    Create,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Edit {
    pub path: FieldPath,
    /// The value that the observer sees now.
    pub from: FieldValue,
    pub to: Source,
}

/// Where a new value comes from. That decides how much trust the change needs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Source {
    /// The value that the object had when its workload last served well.
    Earlier {
        value: FieldValue,
        /// The true values of the parts of `value` for which hashes stand.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        sealed: Vec<SealedValue>,
    },
    /// The field did not exist then.
    Absent,
}

/// A hidden value that only the cluster's actuator can read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SealedValue {
    /// From the object's root. It is the edit's path, or a longer one.
    pub path: FieldPath,
    /// Base64. It opens only in the [`Self::context`] in which it was sealed.
    pub ciphertext: String,
}

impl SealedValue {
    /// Names the place of a value, so that nobody can have it written where others read it. The UID
    /// is left out, because the value outlasts a deletion.
    #[must_use]
    pub fn context(object: &ChangedObject, path: &FieldPath) -> String {
        serde_json::json!([object.kind, object.namespace, object.name, path]).to_string()
    }
}

impl Source {
    /// Returns the value as people may see it.
    #[must_use]
    pub const fn shown(&self) -> &FieldValue {
        match self {
            Self::Earlier { value, .. } => value,
            Self::Absent => &FieldValue::Absent,
        }
    }
}

impl ObjectStep {
    /// Returns the digest with which the observer attests the step.
    ///
    /// # Panics
    /// Never: the type has no map.
    #[must_use]
    pub fn digest(&self) -> Digest {
        Digest::of(&serde_json::to_vec(self).expect("serialization cannot fail"))
    }

    /// Returns the step's object, if that is a workload.
    #[must_use]
    pub fn workload(&self, cluster: &ClusterName) -> Option<ServiceId> {
        let ChangedObject {
            kind,
            namespace,
            name,
            ..
        } = &self.object;
        WORKLOAD_KINDS
            .contains(&kind.as_str())
            .then(|| ServiceId::of_workload(cluster.clone(), namespace, kind, name))
    }

    /// Returns true if the step starts a rollout.
    #[must_use]
    pub fn replaces_pods(&self) -> bool {
        let template = FieldPath::of_keys(&["spec", "template"]);
        self.operation == Operation::PatchAndRestart
            || (self.edits.iter()).any(|edit| edit.path.0.starts_with(&template.0))
    }

    /// Sorts ConfigMaps before Services, and those before the workloads that read them.
    #[must_use]
    pub fn order(&self) -> (u8, &str, &str) {
        let rank = match self.object.kind.as_str() {
            "ConfigMap" => 0,
            "Service" => 1,
            _ => 2,
        };
        (rank, &self.object.kind, &self.object.name)
    }
}

impl Remediation {
    /// Returns the steps of [`Self::Change`], and none for other remedies.
    #[must_use]
    pub fn steps(&self) -> &[ObjectStep] {
        match self {
            Self::Change { steps } => steps,
            _ => &[],
        }
    }
}

impl Action {
    /// Returns one action for each step of a change, and otherwise the action itself. A step on a
    /// workload is an action on that workload, so that its own safeguards apply.
    #[must_use]
    pub fn parts(&self) -> Vec<Self> {
        let part = |step: &ObjectStep| Self {
            service: (step.workload(&self.service.cluster)).unwrap_or_else(|| self.service.clone()),
            remediation: Remediation::Change {
                steps: vec![step.clone()],
            },
        };
        match self.remediation.steps() {
            [] => vec![self.clone()],
            steps => steps.iter().map(part).collect(),
        }
    }
}
