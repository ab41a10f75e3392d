//! Sums up the pods of a workload, old and new ones apart.

use super::text_at;
use crate::read::namespace::PodSummary;
use crate::read::{revisions, rollout, strategy};
use picket_core::pods::WorkloadPods;
use serde_json::Value;

/// `sets` contains the workload's own revisions. If the current one is unknown, all pods count as
/// old during a rollout, and as current otherwise.
pub(super) fn summarize(workload: &Value, sets: &[&Value], pods: &[&PodSummary]) -> WorkloadPods {
    let number = revisions::current_revision_number(workload, sets);
    let current = sets
        .iter()
        .find(|set| number.is_some() && revisions::revision_number(set) == number)
        .and_then(|set| text_at(set, "/metadata/name"));
    let mut all = WorkloadPods {
        desired: strategy::desired_replicas(workload),
        is_rolling_out: rollout::is_in_progress(workload),
        ..WorkloadPods::default()
    };
    for pod in pods.iter().filter(|pod| pod.is_live) {
        let group = if current.map_or(!all.is_rolling_out, |name| pod.has_revision(name)) {
            &mut all.current
        } else {
            &mut all.old
        };
        *group = group.merge(pod.group);
        all.startup_ms = all.startup_ms.max(pod.startup_ms);
        all.newest_at = all.newest_at.max(pod.created);
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::pods::PodGroup;
    use picket_core::time::Timestamp;
    use serde_json::json;

    #[test]
    fn pod_hangs_if_it_lost_its_readiness_while_it_ran() {
        let hangs = |lost: &str| {
            let running = json!({"running": {"startedAt": "2026-01-05T08:00:05Z"}});
            let pod = json!({"status": {"containerStatuses": [{"ready": false, "state": running}],
                "conditions": [{"type": "Ready", "status": "False", "lastTransitionTime": lost}]}});
            PodSummary::from_json(&pod).group.hangs_since.is_some()
        };
        assert!(hangs("2026-01-05T08:15:00Z") && !hangs("2026-01-05T08:00:00Z"));
    }

    #[test]
    fn crashes_of_old_pods_are_kept_apart() {
        const REVISION: &str = "deployment.kubernetes.io/revision";
        let workload = json!({"kind": "Deployment", "metadata": {"annotations": {REVISION: "2"}},
            "spec": {"replicas": 2}, "status": {"replicas": 3, "updatedReplicas": 1}});
        let set = json!({"metadata": {"name": "api-new", "annotations": {REVISION: "2"}}});
        let pod = |set: &str, status: Value| {
            PodSummary::from_json(&json!({"status": status, "metadata": {
                "creationTimestamp": "2026-01-05T08:00:00Z",
                "ownerReferences": [{"kind": "ReplicaSet", "name": set}]}}))
        };
        let at = "2026-01-05T08:01:10Z";
        let ready = json!([{"type": "Ready", "status": "True", "lastTransitionTime": at}]);
        let ended = |code: i32, reason: &str| json!({"terminated": {"exitCode": code, "reason": reason, "startedAt": "2026-01-05T08:00:50Z", "finishedAt": at}});
        let pods = [
            pod(
                "api-new",
                json!({"conditions": ready, "initContainerStatuses": [{"state": ended(0, "Completed")}]}),
            ),
            pod(
                "api-old",
                json!({"containerStatuses": [{"restartCount": 4, "lastState": ended(137, "OOMKilled")}]}),
            ),
        ];
        let found = summarize(&workload, &[&set], &pods.each_ref());
        let one = PodGroup {
            total: 1,
            ..PodGroup::default()
        };
        let expected = WorkloadPods {
            desired: 2,
            is_rolling_out: true,
            current: PodGroup { ready: 1, ..one },
            old: PodGroup {
                restarts: 4,
                ran_ms: Some(20_000),
                crashed_at: Timestamp::parse(at),
                oom_killed_at: Timestamp::parse(at),
                ..one
            },
            startup_ms: Some(70_000),
            newest_at: Timestamp::parse("2026-01-05T08:00:00Z"),
        };
        assert_eq!(found, expected);
    }
}
