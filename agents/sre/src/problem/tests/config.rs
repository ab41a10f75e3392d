//! Tests that changed configuration is reported as evidence of a problem.

use super::cluster::*;
use picket_inventory::Kind;
use serde_json::{Value, json};

/// Creates a cluster with a crashing Deployment `cart` whose template has this pod specification.
fn crashing_cluster_with_pod_spec(spec: &Value) -> TestCluster {
    let mut pod = crashing_pod_status("cart");
    pod["conditions"][1]["lastTransitionTime"] = json!(ago(60));
    let mut cluster = TestCluster::with_cart(&[pod]);
    cluster.put(
        Kind::Deployment,
        &json!({"metadata": {"namespace": "shop", "name": "cart"}, "spec": {"replicas": 1, "template": {"spec": spec}}}),
    );
    cluster
}

/// Returns a `ConfigMap` in the form in which the API server sends only its metadata. It was created,
/// changed and labelled so many seconds ago.
fn config_map(name: &str, seconds_ago: [i64; 3]) -> Value {
    let [created, changed, labelled] = seconds_ago.map(ago);
    json!({"kind": "PartialObjectMetadata", "metadata": {"namespace": "shop", "name": name, "creationTimestamp": created, "managedFields": [
        {"manager": "kubectl", "operation": "Update", "time": changed, "fieldsV1": {"f:data": {".": {}, "f:url": {}}}},
        {"manager": "labeller", "operation": "Update", "time": labelled, "fieldsV1": {"f:metadata": {"f:labels": {}}}}]}})
}

#[test]
fn changed_config_map_is_evidence() {
    let mut cluster = crashing_cluster_with_pod_spec(&json!({
        "volumes": [{"configMap": {"name": "mounted"}}, {"projected": {"sources": [{"configMap": {"name": "projected"}}]}}],
        "containers": [{"envFrom": [{"configMapRef": {"name": "all"}}], "env": [{"valueFrom": {"configMapKeyRef": {"name": "one"}}}]}],
    }));
    assert_eq!(cluster.problems()[0].evidence, Vec::<String>::new());
    for (name, seconds_ago) in [
        ("mounted", [3600, 300, 10]),
        ("projected", [3600, 3600, 90]),
        ("all", [200, 200, 200]),
        ("one", [3600, 80, 80]),
        ("of-another-workload", [3600, 80, 80]),
    ] {
        cluster.put(Kind::ConfigMap, &config_map(name, seconds_ago));
    }
    let expected = [
        "Just before, ConfigMap one was changed",
        "2 min before, ConfigMap all was created",
        "4 min before, ConfigMap mounted was changed",
    ];
    assert_eq!(cluster.problems()[0].evidence, expected);
}

#[test]
fn standalone_pod_has_own_config_sources() {
    let mut cluster = TestCluster::new();
    let crashing = crashing_pod_status("app");
    cluster.put(
        Kind::Pod,
        &json!({"metadata": {"namespace": "shop", "name": "alone", "creationTimestamp": ONE_HOUR_AGO},
        "spec": {"containers": [{"name": "app", "envFrom": [{"configMapRef": {"name": "settings"}}]}]}, "status": crashing}),
    );
    cluster.put(Kind::ConfigMap, &config_map("settings", [3600; 3]));
    assert_eq!(
        cluster.problems()[0].evidence,
        ["Just before, ConfigMap settings was created"]
    );
}

#[test]
fn rollout_reports_replaced_secret() {
    let mut cluster = crashing_cluster_with_pod_spec(&json!({}));
    let revision = |name: &str, revision: &str, age_s: i64, secret: &str| {
        json!({"metadata": {"namespace": "shop", "name": name, "creationTimestamp": ago(age_s), "annotations": {"deployment.kubernetes.io/revision": revision},
                "ownerReferences": [{"kind": "Deployment", "name": "cart", "controller": true}]},
            "spec": {"template": {"spec": {"containers": [{"image": "cart:2"}], "volumes": [{"secret": {"secretName": secret}}]}}}})
    };
    cluster.put(Kind::ReplicaSet, &revision("cart-a", "2", 3600, "db-1"));
    cluster.put(Kind::ReplicaSet, &revision("cart-b", "3", 200, "db-2"));
    assert_eq!(
        cluster.problems()[0].evidence,
        ["2 min before, it now reads Secret db-2 instead of db-1"]
    );
}
