//! Rules that apply only to StatefulSets (Kubernetes documentation, "StatefulSets").

use super::namespace::PodSummary;
use super::reader::text_at;
use super::{strategy, workload};
use crate::client::objects::Kind;
use serde_json::Value;

/// Returns whether one unready pod blocks the rollout. The controller then does not replace any
/// pod, including the unready one.
pub(crate) fn waits_for_ready_pods(set: &Value) -> bool {
    workload::kind(set) == Kind::StatefulSet
        && text_at(set, "/spec/podManagementPolicy") != Some("Parallel")
}

/// Returns the pod that the controller waits for: the first one that is not ready.
pub(crate) fn blocking_pod<'a>(
    set: &Value,
    pods: impl Iterator<Item = &'a PodSummary>,
) -> Option<&'a str> {
    if !waits_for_ready_pods(set) {
        return None;
    }
    pods.filter(|pod| pod.is_live && !pod.is_ready)
        .map(|pod| &*pod.name)
        .min_by_key(|name| (name.len(), *name))
}

/// Returns whether the change removes pods together with their volumes.
pub(crate) fn deletes_volumes(before: &Value, after: &Value) -> bool {
    let policy = "/spec/persistentVolumeClaimRetentionPolicy/whenScaled";
    text_at(before, policy) == Some("Delete")
        && strategy::desired_replicas(after) < strategy::desired_replicas(before)
}
