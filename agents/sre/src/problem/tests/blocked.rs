//! Rollouts that make no progress.

use super::cluster::*;
use picket_inventory::Kind;
use serde_json::{Value, json};

fn owned_object(name: &str, (kind, owner): (&str, &str), age_s: i64, status: Value) -> Value {
    json!({
        "metadata": {
            "namespace": "shop", "name": name, "creationTimestamp": seconds_ago_rfc3339(age_s),
            "ownerReferences": [{"kind": kind, "name": owner, "controller": true}],
        },
        "status": status,
    })
}

#[test]
fn suggests_deleting_stuck_pod_only_after_template_changed() {
    for (revision, policy, rolling, is_stuck) in [
        ("db-good", "OrderedReady", json!({}), true),
        ("db-bad", "OrderedReady", json!({}), false),
        ("db-good", "Parallel", json!({}), false),
        ("db-good", "Parallel", json!({"maxUnavailable": 1}), true),
    ] {
        let mut cluster = TestCluster::new();
        let set = json!({
            "metadata": {"namespace": "shop", "name": "db"},
            "spec": {"replicas": 1, "podManagementPolicy": policy, "updateStrategy": {"rollingUpdate": rolling}},
            "status": {"updateRevision": revision},
        });
        cluster.put(Kind::StatefulSet, &set);
        let waiting = json!({"waiting": {"reason": "CrashLoopBackOff"}});
        let crashing = pod_status("db", false, 7, &waiting, &terminated_state(1, "Error", 30));
        let mut pod = owned_object("db-0", ("StatefulSet", "db"), 600, crashing);
        pod["metadata"]["labels"] = json!({"controller-revision-hash": "db-bad"});
        pod["spec"] = json!({"nodeName": "node-1", "containers": [{"name": "db"}]});
        cluster.put(Kind::Pod, &pod);
        let step = cluster.problems().remove(0).next_step;
        assert_eq!(
            step.contains("kubectl -n shop delete pod db-0"),
            is_stuck,
            "{step}"
        );
    }
}
