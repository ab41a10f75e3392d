//! Where StatefulSets and Argo Rollouts treat their pods differently from Deployments.

use super::namespace::PodSummary;
use super::reader::text_at;
use super::{strategy, workload};
use crate::client::objects::Kind;
use serde_json::Value;

/// Returns how many pods must be ready before the controller replaces any, even an unready one.
/// `None` if it does not wait for them.
pub(crate) fn ready_pods_needed(workload: &Value) -> Option<u32> {
    match workload::kind(workload) {
        Kind::StatefulSet if !strategy::recreates_pods(workload) => {
            (text_at(workload, "/spec/podManagementPolicy") != Some("Parallel")).then_some(u32::MAX)
        }
        // Unready pods use up `maxUnavailable` (argoproj/argo-rollouts, rollout/restart.go).
        Kind::Rollout => {
            Some(strategy::desired_replicas(workload) - strategy::max_unavailable(workload)? + 1)
        }
        _ => None,
    }
}

/// Returns the pod that the controller waits for: the first one that is not ready.
pub(crate) fn blocking_pod<'a>(
    workload: &Value,
    pods: impl Iterator<Item = &'a PodSummary>,
) -> Option<&'a str> {
    let needed = ready_pods_needed(workload)?;
    let (ready, unready): (Vec<_>, Vec<_>) =
        pods.filter(|pod| pod.is_live).partition(|pod| pod.is_ready);
    let names = unready.into_iter().map(|pod| &*pod.name);
    names
        .min_by_key(|name| (name.len(), *name))
        .filter(|_| ready.len() < needed as usize)
}

/// Returns whether the change removes pods together with their volumes.
pub(crate) fn deletes_volumes(before: &Value, after: &Value) -> bool {
    let policy = "/spec/persistentVolumeClaimRetentionPolicy/whenScaled";
    text_at(before, policy) == Some("Delete")
        && strategy::desired_replicas(after) < strategy::desired_replicas(before)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn stateful_set_that_recreates_its_pods_waits_for_none() {
        for (strategy, waits) in [("RollingUpdate", true), ("Recreate", false)] {
            let spec = json!({"updateStrategy": {"type": strategy}});
            let set = json!({"kind": "StatefulSet", "spec": spec});
            assert_eq!(ready_pods_needed(&set).is_some(), waits, "{strategy}");
        }
    }
}
