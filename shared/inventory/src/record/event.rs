//! The warnings of the cluster's components, and the few other events that explain a pod's state.

use super::Record;
use crate::fields::{message_at, str_at, string_at, timestamp_at, u32_at};
use picket_core::redact::Redacted;
use picket_core::time::Timestamp;
use serde_json::Value;

/// The reasons with which the Cluster Autoscaler and Karpenter announce a node for a pod.
pub const NODE_IS_COMING_REASONS: [&str; 2] = ["TriggeredScaleUp", "Nominated"];

#[derive(Clone, Debug, PartialEq)]
pub struct Event {
    pub kind: String,
    pub name: String,
    /// Empty unless the event is about one container of a pod.
    pub container: String,
    pub reason: String,
    pub message: Redacted,
    pub times: u32,
    pub first_at: Timestamp,
    pub at: Timestamp,
}

impl Record for Event {
    fn read(object: &Value) -> Self {
        let last = [
            "/series/lastObservedTime",
            "/lastTimestamp",
            "/eventTime",
            "/metadata/creationTimestamp",
        ];
        let first = ["/firstTimestamp", "/eventTime"];
        let time = |pointers: &[&str]| pointers.iter().find_map(|at| timestamp_at(object, at));
        let at = time(&last).unwrap_or_default();
        // The path has the form `spec.containers{app}`.
        let container = str_at(object, "/involvedObject/fieldPath")
            .and_then(|path| path.split_once('{')?.1.strip_suffix('}'));
        Self {
            container: container.unwrap_or_default().to_owned(),
            kind: string_at(object, "/involvedObject/kind"),
            name: string_at(object, "/involvedObject/name"),
            reason: string_at(object, "/reason"),
            message: message_at(object, "/message"),
            times: u32_at(object, "/series/count")
                .or_else(|| u32_at(object, "/count"))
                .unwrap_or(1)
                .max(1),
            first_at: time(&first).unwrap_or(at),
            at,
        }
    }

    fn is_kept(object: &Value) -> bool {
        let text = |pointer| str_at(object, pointer).unwrap_or_default();
        match text("/reason") {
            // The kubelet gives this reason for every container that it stops.
            "Killing" => text("/message").contains(" probe"),
            reason => text("/type") == "Warning" || NODE_IS_COMING_REASONS.contains(&reason),
        }
    }
}
