//! What the Kubernetes executor has read about the target of an action.

use picket_core::ports::TargetSnapshot;
use serde_json::Value;

/// The target's state in the cluster. Empty if the actuator's credentials cannot read the target.
#[derive(Copy, Clone, Debug, Default)]
pub(crate) struct LiveTarget<'a> {
    pub object: Option<&'a Value>,
    /// For a rollback: the pod template of the revision that the proposal names.
    pub revision: Option<&'a Value>,
}

impl<'a> LiveTarget<'a> {
    pub(crate) fn from_snapshot(snapshot: &'a TargetSnapshot) -> Self {
        let part = |name: &str| snapshot.content.get(name).filter(|part| part.is_object());
        Self {
            object: part("target"),
            revision: part("template"),
        }
    }
}
