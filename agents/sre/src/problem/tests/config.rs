//! Tests that changed configuration is reported as evidence of a problem.

use super::cluster::{
    ONE_HOUR_AGO, TestCluster, pod_status, seconds_ago_rfc3339, terminated_state,
};
use picket_inventory::Kind;
use serde_json::{Value, json};

/// Creates a cluster with a crashing Deployment `cart` whose template has this pod specification.
fn crashing_cluster_with_pod_spec(spec: &Value) -> TestCluster {
    let mut cluster = TestCluster::new();
    let mut pod = pod_status(
        "cart",
        false,
        4,
        &json!({"waiting": {"reason": "CrashLoopBackOff"}}),
        &terminated_state(1, "Error", 20),
    );
    pod["conditions"][1]["lastTransitionTime"] = json!(seconds_ago_rfc3339(60));
    cluster.add_deployment("cart", &[pod]);
    cluster.put(
        Kind::Deployment,
        &json!({"metadata": {"namespace": "shop", "name": "cart"}, "spec": {"replicas": 1, "template": {"spec": spec}}}),
    );
    cluster
}

/// Returns a `ConfigMap` in the form in which the API server sends only its metadata.
fn config_map(name: &str, created: &str, changed: &str, labelled: &str) -> Value {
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
    cluster.put(
        Kind::ConfigMap,
        &config_map(
            "mounted",
            ONE_HOUR_AGO,
            &seconds_ago_rfc3339(300),
            &seconds_ago_rfc3339(10),
        ),
    );
    cluster.put(
        Kind::ConfigMap,
        &config_map(
            "projected",
            ONE_HOUR_AGO,
            ONE_HOUR_AGO,
            &seconds_ago_rfc3339(90),
        ),
    );
    cluster.put(
        Kind::ConfigMap,
        &config_map(
            "all",
            &seconds_ago_rfc3339(200),
            &seconds_ago_rfc3339(200),
            &seconds_ago_rfc3339(200),
        ),
    );
    cluster.put(
        Kind::ConfigMap,
        &config_map(
            "one",
            ONE_HOUR_AGO,
            &seconds_ago_rfc3339(80),
            &seconds_ago_rfc3339(80),
        ),
    );
    cluster.put(
        Kind::ConfigMap,
        &config_map(
            "of-another-workload",
            ONE_HOUR_AGO,
            &seconds_ago_rfc3339(80),
            &seconds_ago_rfc3339(80),
        ),
    );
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
    let crashing = pod_status(
        "app",
        false,
        4,
        &json!({"waiting": {"reason": "CrashLoopBackOff"}}),
        &terminated_state(1, "Error", 20),
    );
    cluster.put(
        Kind::Pod,
        &json!({"metadata": {"namespace": "shop", "name": "alone", "creationTimestamp": ONE_HOUR_AGO},
        "spec": {"containers": [{"name": "app", "envFrom": [{"configMapRef": {"name": "settings"}}]}]}, "status": crashing}),
    );
    cluster.put(
        Kind::ConfigMap,
        &config_map("settings", ONE_HOUR_AGO, ONE_HOUR_AGO, ONE_HOUR_AGO),
    );
    assert_eq!(
        cluster.problems()[0].evidence,
        ["Just before, ConfigMap settings was created"]
    );
}

#[test]
fn rollout_reports_replaced_secret() {
    let mut cluster = crashing_cluster_with_pod_spec(&json!({}));
    let revision = |name: &str, revision: &str, created: &str, secret: &str| {
        json!({"metadata": {"namespace": "shop", "name": name, "creationTimestamp": created, "annotations": {"deployment.kubernetes.io/revision": revision},
                "ownerReferences": [{"kind": "Deployment", "name": "cart", "controller": true}]},
            "spec": {"template": {"spec": {"containers": [{"image": "cart:2"}], "volumes": [{"secret": {"secretName": secret}}]}}}})
    };
    cluster.put(
        Kind::ReplicaSet,
        &revision("cart-a", "2", ONE_HOUR_AGO, "db-1"),
    );
    cluster.put(
        Kind::ReplicaSet,
        &revision("cart-b", "3", &seconds_ago_rfc3339(200), "db-2"),
    );
    assert_eq!(
        cluster.problems()[0].evidence,
        ["2 min before, it now reads Secret db-2 instead of db-1"]
    );
}
