//! Records Picket's actions in the cluster: in the rollout history of a workload, and as an Event
//! of the object.

use super::stamp;
use crate::client::objects::{Kind, VersionedStore, WriteMode};
use picket_core::action::Digest;
use picket_core::ids::EntryId;
use picket_core::proposal::Work;
use picket_core::scope::FencingToken;
use picket_core::time::Timestamp;
use serde_json::{Value, json};

/// The annotation that `kubectl rollout history` shows for a revision.
pub(crate) const CHANGE_CAUSE_ANNOTATION: &str = "kubernetes.io/change-cause";
/// The maximum length of an Event's message.
const EVENT_MESSAGE_LENGTH_MAX: usize = 1024;

/// Describes the action and names its ledger entry.
fn describe_action(work: &Work, entry: &EntryId) -> String {
    let action = work.action().sentence();
    match work {
        Work::Do { .. } => format!("picket: {action} ({entry})"),
        Work::Undo { .. } => format!("picket: undo: {action} ({entry})"),
    }
}

/// Returns the `kubernetes.io/change-cause` text for the revision that an action or undo creates.
/// Returns `None` if it creates no revision, because the controller would assign the text to the
/// current one.
pub(crate) fn change_cause(work: &Work, entry: &EntryId) -> Option<String> {
    // The restart after a revert is a write of its own.
    let action = work.action();
    let makes_revision = action.replaces_pods() && action.remediation.revert().is_none();
    makes_revision.then(|| describe_action(work, entry))
}

/// Creates an Event for the action. Errors are ignored, because the action has landed already and
/// its role may lack this permission.
pub(crate) async fn create_event<O: VersionedStore>(
    objects: &O,
    work: &Work,
    entry: &EntryId,
    token: FencingToken,
    made: &Value,
    now: Timestamp,
) {
    let text = |pointer: &str| {
        made.pointer(pointer)
            .and_then(Value::as_str)
            .unwrap_or_default()
    };
    let namespace = text("/metadata/namespace");
    let digest = Digest::of(entry.as_str().as_bytes());
    let at = Kind::Event.object_ref(namespace, &format!("picket.{}", &digest.0[..16]));
    let time = stamp::rfc3339(now).unwrap_or_default();
    let message: String = describe_action(work, entry)
        .chars()
        .take(EVENT_MESSAGE_LENGTH_MAX)
        .collect();
    let event = json!({
        "apiVersion": "v1", "kind": "Event",
        "metadata": {"name": at.name, "namespace": namespace, "annotations": { stamp::FENCING_TOKEN: token.to_string() }},
        "involvedObject": {"apiVersion": text("/apiVersion"), "kind": text("/kind"), "namespace": namespace, "name": text("/metadata/name"),
            "uid": text("/metadata/uid"), "resourceVersion": text("/metadata/resourceVersion")},
        "reason": "PicketActed", "message": message, "type": "Normal", "count": 1, "firstTimestamp": time, "lastTimestamp": time,
        "source": {"component": "picket"}, "reportingComponent": "picket", "reportingInstance": "picket",
    });
    if let Err(error) = objects.create(&at, &event, WriteMode::Commit).await {
        tracing::debug!(%error, "cannot create an Event for the action");
    }
}
