//! A large cluster on the simulated API server. It has Deployments with their ReplicaSets and pods,
//! and the objects around them. Some of the pods keep changing.

use super::surroundings;
use anyhow::Context as _;
use picket_core::time::Timestamp;
use picket_loadtest::SimCluster;
use picket_loadtest::kubernetes_api::{ApiTokens, router};
use picket_loadtest::parameters::SimParameters;
use picket_loadtest::store::ObjectKey;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

pub const TOKEN: &str = "reads";
/// Number of Deployments in a namespace.
pub const DEPLOYMENTS_PER_NAMESPACE: usize = 50;
pub const NAMESPACE_PREFIX: &str = "team-";

/// Creates the cluster at the time `at`.
pub fn create(workloads: usize, pods: usize, at: Timestamp) -> anyhow::Result<SimCluster> {
    let mut cluster = SimCluster::new("bench", 1, at, SimParameters::default());
    for workload in 0..workloads {
        create_workload(&mut cluster, workload, pods)?;
        for object in surroundings::objects_around(workload, &namespace(workload)) {
            cluster.store.create(object)?;
        }
    }
    Ok(cluster)
}

/// Serves the cluster's API until the process is stopped. Prints a line when it is ready.
pub async fn serve(
    address: SocketAddr,
    workloads: usize,
    pods: usize,
    changing_percent: f64,
) -> anyhow::Result<()> {
    let cluster = create(workloads, pods, Timestamp(1_767_600_000_000))?;
    let cluster = Arc::new(Mutex::new(cluster));
    let api = router(
        cluster.clone(),
        ApiTokens {
            read: TOKEN.into(),
            write: "writes".into(),
        },
    );
    let listener = tokio::net::TcpListener::bind(address)
        .await
        .with_context(|| format!("cannot listen on {address}"))?;
    println!("serving {workloads} workloads at {address}");
    let server = async {
        axum::serve(listener, api)
            .await
            .context("the API server stopped")
    };
    let changes_per_minute = (workloads * pods) as f64 * changing_percent / 100.0;
    if changes_per_minute < 1.0 {
        return server.await;
    }
    let mut ticker = tokio::time::interval(Duration::from_secs_f64(60.0 / changes_per_minute));
    let change = async {
        for number in 0..usize::MAX {
            ticker.tick().await;
            // A pod loses its readiness and gets it back in the next round. The prime factor
            // spreads the changes over the cluster.
            let (workload, pod) = (number * 7919 % workloads, number / workloads % pods);
            let key = ObjectKey::new("v1", "Pod", &namespace(workload), &pod_name(workload, pod));
            cluster
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .store
                .update(&key, |pod| {
                    let ready = &mut pod["status"]["conditions"][0]["status"];
                    *ready = json!(if *ready == "True" { "False" } else { "True" });
                    // Checks do not see readiness, so a label stands for a change that they see.
                    pod["metadata"]["labels"]["round"] = json!(number.to_string());
                });
        }
    };
    tokio::select! {
        ended = server => ended,
        () = change => Ok(()),
    }
}

pub fn namespace(workload: usize) -> String {
    format!("{NAMESPACE_PREFIX}{}", workload / DEPLOYMENTS_PER_NAMESPACE)
}

pub fn workload_name(workload: usize) -> String {
    format!("service-{workload}")
}

pub fn pod_name(workload: usize, pod: usize) -> String {
    format!("service-{workload}-5d4f8c7b9-{pod}")
}

fn create_workload(cluster: &mut SimCluster, workload: usize, pods: usize) -> anyhow::Result<()> {
    let (name, namespace) = (workload_name(workload), namespace(workload));
    let set = format!("{name}-5d4f8c7b9");
    let labels = json!({"app.kubernetes.io/name": name, "app.kubernetes.io/part-of": namespace, "pod-template-hash": "5d4f8c7b9"});
    let template = json!({"metadata": {"labels": labels}, "spec": pod_spec(&name)});
    let deployment = cluster.store.create(json!({
        "apiVersion": "apps/v1", "kind": "Deployment",
        "metadata": {"name": name, "namespace": namespace, "labels": labels, "annotations": {"deployment.kubernetes.io/revision": "1"}},
        "spec": {"replicas": pods, "selector": {"matchLabels": {"app.kubernetes.io/name": name}}, "template": template},
        "status": {"observedGeneration": 1, "replicas": pods, "updatedReplicas": pods, "readyReplicas": pods, "availableReplicas": pods},
    }))?;
    let owned_by = |kind: &str, name: &str, uid: &Value| json!([{"apiVersion": "apps/v1", "kind": kind, "name": name, "uid": uid, "controller": true}]);
    let made = cluster.store.create(json!({
        "apiVersion": "apps/v1", "kind": "ReplicaSet",
        "metadata": {"name": set, "namespace": namespace, "labels": labels, "annotations": {"deployment.kubernetes.io/revision": "1"},
            "ownerReferences": owned_by("Deployment", &name, &deployment["metadata"]["uid"])},
        "spec": {"replicas": pods, "selector": {"matchLabels": labels}, "template": template},
        "status": {"replicas": pods, "readyReplicas": pods},
    }))?;
    for pod in 0..pods {
        cluster.store.create(json!({
            "apiVersion": "v1", "kind": "Pod",
            "metadata": {"name": pod_name(workload, pod), "namespace": namespace, "labels": labels,
                "ownerReferences": owned_by("ReplicaSet", &set, &made["metadata"]["uid"])},
            "spec": pod_spec(&name),
            "status": {"phase": "Running", "podIP": "10.0.0.7", "conditions": [
                {"type": "Ready", "status": "True", "lastTransitionTime": "2026-01-05T08:00:00Z"},
                {"type": "ContainersReady", "status": "True", "lastTransitionTime": "2026-01-05T08:00:00Z"},
                {"type": "PodScheduled", "status": "True", "lastTransitionTime": "2026-01-05T08:00:00Z"}],
                "containerStatuses": [{"name": name, "ready": true, "restartCount": 0, "state": {"running": {"startedAt": "2026-01-05T08:00:00Z"}}}]},
        }))?;
    }
    Ok(())
}

/// Returns a spec of about 4 kB, the usual size for pods.
fn pod_spec(name: &str) -> Value {
    let variables: Vec<Value> = (0..30)
        .map(|n| json!({"name": format!("{}_SETTING_{n}", name.to_uppercase()), "value": format!("http://backend-{n}.internal:8080/v1")}))
        .collect();
    let probe = json!({"httpGet": {"path": "/healthz", "port": 8080, "scheme": "HTTP"}, "periodSeconds": 10, "timeoutSeconds": 1, "failureThreshold": 3});
    json!({
        "nodeName": "node-1", "serviceAccountName": name, "restartPolicy": "Always", "terminationGracePeriodSeconds": 30,
        "containers": [{"name": name, "image": format!("registry.example/team/{name}:1.42.0"), "env": variables, "readinessProbe": probe, "livenessProbe": probe,
            "resources": {"requests": {"cpu": "100m", "memory": "128Mi"}, "limits": {"memory": "256Mi"}},
            "volumeMounts": [{"name": "token", "mountPath": "/var/run/secrets/kubernetes.io/serviceaccount", "readOnly": true}]}],
        "volumes": [{"name": "token", "projected": {"sources": [{"serviceAccountToken": {"path": "token", "expirationSeconds": 3607}}]}}],
    })
}
