//! Detects whether a rollout of a Deployment is in progress, and whether Picket started it.

use super::reader::count;
use super::{generation, stamp, strategy};
use serde_json::Value;

/// Returns whether some pods do not have the newest template yet, or the controller has not seen
/// it.
pub(super) fn is_in_progress(deployment: &Value) -> bool {
    let desired = strategy::replicas(deployment);
    let observed = deployment
        .pointer("/status/observedGeneration")
        .and_then(Value::as_i64)
        .unwrap_or(0);
    let updated = count(deployment, "/status/updatedReplicas").unwrap_or(0);
    observed < generation::last_content_change(deployment).unwrap_or(0)
        || updated < desired
        || count(deployment, "/status/replicas").unwrap_or(0) > updated
}

/// Returns whether Picket wrote the newest template. Its stamp then names the current generation.
pub(super) fn is_by_picket(deployment: &Value) -> bool {
    let stamped = stamp::read(deployment, stamp::STAMPED_GENERATION)
        .and_then(|generation| generation.parse().ok());
    stamped.is_some() && stamped == generation::last_content_change(deployment)
}

/// Returns whether a rollout of another client is in progress.
pub(super) fn is_foreign(deployment: &Value) -> bool {
    is_in_progress(deployment) && !is_by_picket(deployment)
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
        let fenced = json!({ generation::FENCED_GENERATIONS: "4-5" });
        assert!(
            !is_in_progress(&deployment(5, 4, 3, fenced.clone())),
            "the controller has not seen the fence, and need not"
        );
        assert!(
            is_foreign(&deployment(5, 4, 3, json!({}))),
            "another write may have changed the template"
        );
        assert!(is_foreign(&deployment(5, 3, 3, fenced)));
        let ours = json!({ generation::FENCED_GENERATIONS: "4-5", stamp::STAMPED_GENERATION: "4" });
        assert!(is_by_picket(&deployment(5, 5, 1, ours.clone())));
        assert!(is_foreign(&deployment(6, 6, 1, ours)), "changed since");
    }
}
