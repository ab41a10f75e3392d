//! Tests that changed configuration is reported as evidence of a problem.

use super::cluster::{Cluster, EARLIER, ago, ended, status};
use crate::Kind;
use serde_json::{Value, json};

/// Creates a cluster with a crashing Deployment `cart` whose template has this pod specification.
fn crashing_with(spec: &Value) -> Cluster {
    let mut cluster = Cluster::new();
    let mut pod = status(
        "cart",
        false,
        4,
        &json!({"waiting": {"reason": "CrashLoopBackOff"}}),
        &ended(1, "Error", 20),
    );
    pod["conditions"][1]["lastTransitionTime"] = json!(ago(60));
    cluster.deploy("cart", &[pod]);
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
    let mut cluster = crashing_with(&json!({
        "volumes": [{"configMap": {"name": "mounted"}}, {"projected": {"sources": [{"configMap": {"name": "projected"}}]}}],
        "containers": [{"envFrom": [{"configMapRef": {"name": "all"}}], "env": [{"valueFrom": {"configMapKeyRef": {"name": "one"}}}]}],
    }));
    assert_eq!(cluster.problems()[0].evidence, Vec::<String>::new());
    cluster.put(
        Kind::ConfigMap,
        &config_map("mounted", EARLIER, &ago(300), &ago(10)),
    );
    cluster.put(
        Kind::ConfigMap,
        &config_map("projected", EARLIER, EARLIER, &ago(90)),
    );
    cluster.put(
        Kind::ConfigMap,
        &config_map("all", &ago(200), &ago(200), &ago(200)),
    );
    cluster.put(
        Kind::ConfigMap,
        &config_map("one", EARLIER, &ago(80), &ago(80)),
    );
    cluster.put(
        Kind::ConfigMap,
        &config_map("of-another-workload", EARLIER, &ago(80), &ago(80)),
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
    let mut cluster = Cluster::new();
    let crashing = status(
        "app",
        false,
        4,
        &json!({"waiting": {"reason": "CrashLoopBackOff"}}),
        &ended(1, "Error", 20),
    );
    cluster.put(
        Kind::Pod,
        &json!({"metadata": {"namespace": "shop", "name": "alone", "creationTimestamp": EARLIER},
        "spec": {"containers": [{"name": "app", "envFrom": [{"configMapRef": {"name": "settings"}}]}]}, "status": crashing}),
    );
    cluster.put(
        Kind::ConfigMap,
        &config_map("settings", EARLIER, EARLIER, EARLIER),
    );
    assert_eq!(
        cluster.problems()[0].evidence,
        ["Just before, ConfigMap settings was created"]
    );
}

#[test]
fn rollout_reports_replaced_secret() {
    let mut cluster = crashing_with(&json!({}));
    let revision = |name: &str, revision: &str, created: &str, secret: &str| {
        json!({"metadata": {"namespace": "shop", "name": name, "creationTimestamp": created, "annotations": {"deployment.kubernetes.io/revision": revision},
                "ownerReferences": [{"kind": "Deployment", "name": "cart", "controller": true}]},
            "spec": {"template": {"spec": {"containers": [{"image": "cart:2"}], "volumes": [{"secret": {"secretName": secret}}]}}}})
    };
    cluster.put(Kind::ReplicaSet, &revision("cart-a", "2", EARLIER, "db-1"));
    cluster.put(
        Kind::ReplicaSet,
        &revision("cart-b", "3", &ago(200), "db-2"),
    );
    assert_eq!(
        cluster.problems()[0].evidence,
        ["2 min before, it now reads Secret db-2 instead of db-1"]
    );
}
