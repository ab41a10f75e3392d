//! Tests that the observer and the agents together page once for a node and all that it takes down.

use super::mesh::TestMesh;
use super::workloads::{kubernetes_object, otlp_attributes, owned_by};
use picket_core::phase::Phase;
use picket_test_kit::assert_has;
use serde_json::{Value, json};

const EARLIER: &str = "2026-12-01T08:00:00Z";

fn condition(status: &str, since: &str) -> Value {
    json!([{"type": "Ready", "status": status, "lastTransitionTime": since}])
}

/// Returns a Deployment, its ReplicaSet and its only pod.
fn workload(name: &str) -> [Value; 3] {
    let pod = json!({"nodeName": "worker", "containers": [{"name": "app", "image": "app"}]});
    let labels = json!({"app": name});
    let spec = json!({"replicas": 1, "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": pod}});
    let mut deployment = kubernetes_object("apps/v1", "Deployment", name, &spec);
    deployment["status"] = json!({"observedGeneration": 1, "replicas": 1, "updatedReplicas": 1,
        "readyReplicas": 1, "availableReplicas": 1});
    let set = kubernetes_object("apps/v1", "ReplicaSet", &format!("{name}-7d4b9c6f5"), &spec);
    let set = owned_by(&deployment, set);
    let mut pod = owned_by(
        &set,
        kubernetes_object("v1", "Pod", &format!("{name}-7d4b9c6f5-x2x9k"), &pod),
    );
    let container =
        json!({"name": "app", "ready": true, "state": {"running": {"startedAt": EARLIER}}});
    pod["status"] = json!({"phase": "Running", "conditions": condition("True", EARLIER),
        "containerStatuses": [container]});
    [deployment, set, pod].map(|mut object| {
        object["metadata"]["creationTimestamp"] = EARLIER.into();
        object
    })
}

fn memory_of(name: &str) -> Value {
    let resource = otlp_attributes(&[
        ("k8s.namespace.name", "billing"),
        ("k8s.deployment.name", name),
    ]);
    let gauge = json!({"dataPoints": [{"timeUnixNano": "0", "asDouble": 1e6}]});
    json!({"resource": {"attributes": resource},
        "scopeMetrics": [{"metrics": [{"name": "container.memory.working_set", "gauge": gauge}]}]})
}

#[tokio::test]
async fn a_lost_node_pages_once_however_many_workloads_are_down() {
    for names in [&["cart"][..], &["cart", "mail", "search", "stock"]] {
        let mut workloads: Vec<_> = names.iter().copied().map(workload).collect();
        let mut mesh = TestMesh::start(Phase::Autonomous, workloads.as_flattened()).await;
        let mut node = json!({"apiVersion": "v1", "kind": "Node",
            "metadata": {"name": "worker", "creationTimestamp": EARLIER},
            "status": {"conditions": condition("True", EARLIER)}});
        mesh.create_object(&node);
        let metrics: Vec<_> = names.iter().copied().map(memory_of).collect();
        mesh.send_telemetry_for(&json!({"resourceMetrics": metrics}), 120)
            .await;

        let now = mesh.now().to_rfc3339();
        node["status"]["conditions"] = condition("Unknown", &now);
        mesh.set_status(&node);
        for [deployment, _, pod] in &mut workloads {
            pod["status"]["conditions"] = condition("False", &now);
            deployment["status"]["readyReplicas"] = 0.into();
            deployment["status"]["availableReplicas"] = 0.into();
            mesh.set_status(pod);
            mesh.set_status(deployment);
        }
        // A cluster that loses all its metrics gets a page about that too.
        let elsewhere = json!({"resourceMetrics": [memory_of("elsewhere")]});
        for _ in 0..80 {
            mesh.send_telemetry_for(&elsewhere, 5).await;
            mesh.send_observers_pages().await;
        }
        let pages = mesh.pages();
        assert_eq!(pages.matches("Sev-").count(), 1, "{pages}");
        assert_has(&pages, &["Sev-2 east/_/Node/worker"]);
        assert!(mesh.ledger().await.is_empty());
    }
}
