//! Detects whether a rollout of a workload is in progress, and whether Picket started it.

use super::reader::{count_at, text_at};
use super::{strategy, workload};
use crate::client::objects::Kind;
use crate::write::{generation, stamp};
use picket_core::workload::UpdateHold;
use serde_json::Value;

/// Returns whether some pods do not have the newest template yet, or the controller has not seen
/// it.
pub(crate) fn is_in_progress(workload: &Value) -> bool {
    let observed = &workload["status"]["observedGeneration"];
    // Argo Rollouts writes the number as a string.
    let observed = observed
        .as_i64()
        .or_else(|| observed.as_str()?.parse().ok());
    observed.unwrap_or(0) < generation::last_content_change(workload).unwrap_or(0)
        || has_pods_to_replace(workload)
        || is_argo_busy(workload)
}

fn has_pods_to_replace(workload: &Value) -> bool {
    let [updated, existing] = match workload::kind(workload) {
        Kind::DaemonSet => [
            "/status/updatedNumberScheduled",
            "/status/currentNumberScheduled",
        ],
        _ => ["/status/updatedReplicas", "/status/replicas"],
    }
    .map(|pointer| count_at(workload, pointer).unwrap_or(0));
    let held = match strategy::paused_rollout_reason(workload) {
        Some(UpdateHold::OnDelete) => return false,
        Some(UpdateHold::Partition(pods)) => pods,
        Some(UpdateHold::Paused) | None => 0,
    };
    updated.saturating_add(held) < strategy::desired_replicas(workload).max(existing)
}

/// Returns whether an Argo Rollout is restarting its pods or has not promoted its release yet.
fn is_argo_busy(rollout: &Value) -> bool {
    let restart = text_at(rollout, "/spec/restartAt");
    (restart.is_some() && restart != text_at(rollout, "/status/restartedAt"))
        || text_at(rollout, "/status/currentPodHash") != text_at(rollout, "/status/stableRS")
}

/// Returns whether Picket wrote the newest pod template, according to the
/// `picket.dev/stamped-generation` annotation.
pub(crate) fn is_started_by_picket(workload: &Value) -> bool {
    let stamped = stamp::annotation_value(workload, stamp::STAMPED_GENERATION)
        .and_then(|generation| generation.parse().ok());
    stamped.is_some() && stamped == generation::last_content_change(workload)
}

/// Returns whether a rollout of another client is in progress.
pub(crate) fn is_in_progress_by_other_client(workload: &Value) -> bool {
    is_in_progress(workload) && !is_started_by_picket(workload)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn fence_does_not_affect_rollout_detection() {
        let deployment = |generation: i64, observed: i64, updated: u32, annotations: Value| {
            json!({"metadata": {"generation": generation, "annotations": annotations}, "spec": {"replicas": 3},
                "status": {"observedGeneration": observed, "replicas": 3, "updatedReplicas": updated}})
        };
        let fenced = json!({ generation::FENCED_GENERATIONS_ANNOTATION: "4-5" });
        assert!(
            !is_in_progress(&deployment(5, 4, 3, fenced.clone())),
            "an unobserved generation that only a fence created must not count as a rollout"
        );
        assert!(
            is_in_progress_by_other_client(&deployment(5, 4, 3, json!({}))),
            "an unobserved generation from another client must count as its rollout"
        );
        assert!(is_in_progress_by_other_client(&deployment(5, 3, 3, fenced)));
        let ours = json!({ generation::FENCED_GENERATIONS_ANNOTATION: "4-5", stamp::STAMPED_GENERATION: "4" });
        assert!(is_started_by_picket(&deployment(5, 5, 1, ours.clone())));
        assert!(
            is_in_progress_by_other_client(&deployment(6, 6, 1, ours)),
            "a generation after Picket's write must be attributed to another client"
        );
    }
}
