//! Rollouts and certificates that make no progress.

use super::cluster::*;
use crate::Kind;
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
fn follows_certificate_to_failing_challenge() {
    let mut cluster = TestCluster::new();
    let certificate = json!({
        "metadata": {"namespace": "shop", "name": "web"},
        "spec": {"secretName": "tls"},
        "status": {"notAfter": seconds_ago_rfc3339(-86_400), "renewalTime": seconds_ago_rfc3339(86_400)},
    });
    cluster.put(Kind::Certificate, &certificate);
    let pods = json!({"volumes": [{"secret": {"secretName": "tls"}}]});
    let user = json!({
        "metadata": {"namespace": "shop", "name": "front"},
        "spec": {"replicas": 0, "template": {"spec": pods}},
    });
    cluster.put(Kind::Deployment, &user);
    for (name, age_s) in [("web-9", 9000), ("web-10", 600)] {
        let ready = json!({"type": "Ready", "status": "False", "message": "Waiting"});
        let status = json!({"conditions": [ready]});
        cluster.put(
            Kind::CertificateRequest,
            &owned_object(name, ("Certificate", "web"), age_s, status),
        );
    }
    let pending = json!({"state": "pending"});
    cluster.put(
        Kind::Order,
        &owned_object("o", ("CertificateRequest", "web-10"), 600, pending),
    );
    for (name, status) in [
        ("a", json!({"state": "pending", "reason": "status 404"})),
        ("b", json!({"state": "valid"})),
    ] {
        cluster.put(
            Kind::Challenge,
            &owned_object(name, ("Order", "o"), 600, status),
        );
    }
    assert_eq!(
        cluster.problems()[0].evidence,
        [
            "CertificateRequest web-10: Waiting",
            "Order o: pending",
            "Challenge a: status 404",
            "Used by: front"
        ]
    );
}

#[test]
fn suggests_deleting_stuck_pod_only_after_template_changed() {
    for (revision, policy, is_stuck) in [
        ("db-good", "OrderedReady", true),
        ("db-bad", "OrderedReady", false),
        ("db-good", "Parallel", false),
    ] {
        let mut cluster = TestCluster::new();
        let set = json!({
            "metadata": {"namespace": "shop", "name": "db"},
            "spec": {"replicas": 1, "podManagementPolicy": policy},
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
