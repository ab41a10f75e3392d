//! The steps of a general change (docs/concepts/restores.md). The state machine calls these
//! functions, so changing an answer needs a new rule level.

use crate::action::{Action, Digest, Remediation};
use crate::change::{ChangedObject, FieldPath, FieldValue, PathStep};
use crate::ids::{ClusterName, ServiceId};
use crate::time::Timestamp;
use crate::workload::UpdateHold;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The most objects that one change may write.
pub const STEPS_MAX: usize = 16;
/// The maximum size of a change as JSON. Every coordinator node keeps it in memory.
pub const CHANGE_BYTES_MAX: usize = 64 * 1024;
/// The most steps that the facts attest for one workload: those of its suspected fields, and those
/// of its whole last good state.
pub const ATTESTED_MAX: usize = 2 * STEPS_MAX;
/// Longer than the path of any field in Kubernetes. It bounds the depth of recursion.
pub const PATH_STEPS_MAX: usize = 16;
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

impl FieldPath {
    /// Returns true if both name the same field, or one names a part of the other's.
    #[must_use]
    pub fn overlaps(&self, other: &Self) -> bool {
        self.0.starts_with(&other.0) || other.0.starts_with(&self.0)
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

    /// Returns true if the step writes this workload.
    #[must_use]
    pub fn is_of(&self, service: &ServiceId) -> bool {
        self.workload(&service.cluster).as_ref() == Some(service)
    }

    /// Returns true if both write the same field of the same object.
    #[must_use]
    pub fn overlaps(&self, other: &Self) -> bool {
        let is_shared = |edit: &Edit| other.edits.iter().any(|own| own.path.overlaps(&edit.path));
        self.order() == other.order() && self.edits.iter().any(is_shared)
    }

    /// Returns as much of the object before and after the step as the edits show. Both have the
    /// parents of every edited field.
    #[must_use]
    pub fn sides(&self) -> [Value; 2] {
        let mut sides = [json!({}), json!({})];
        for Edit { path, from, to } in &self.edits {
            let placeholder = match path.0.last() {
                _ if path.0.len() > PATH_STEPS_MAX => continue,
                Some(PathStep::Item { key, value }) => json!({ key: value }),
                _ => Value::Null,
            };
            for (side, value) in sides.iter_mut().zip([from, to.shown()]) {
                path.set(side, Some(placeholder.clone()));
                path.set(side, value.parsed());
            }
        }
        sides
    }

    /// Returns true if the step starts a rollout, or lets one go on that was held.
    #[must_use]
    pub fn replaces_pods(&self) -> bool {
        if !WORKLOAD_KINDS.contains(&self.object.kind.as_str()) {
            return false;
        }
        let ([before, _], template) = (self.sides(), FieldPath::of_keys(&["spec", "template"]));
        self.operation == Operation::PatchAndRestart
            || self.edits.iter().any(|edit| edit.path.overlaps(&template))
            || UpdateHold::of_spec(&before["spec"]).is_some_and(|hold| hold.is_lifted_by(self))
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
    /// Returns the workload that the action is for, and every other one that it writes.
    #[must_use]
    pub fn workloads(&self) -> BTreeSet<ServiceId> {
        let steps = self.remediation.steps().iter();
        let written = steps.filter_map(|step| step.workload(&self.service.cluster));
        written.chain([self.service.clone()]).collect()
    }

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
