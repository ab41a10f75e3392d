//! `picket up` on the simulated API server.

use super::*;
use picket_core::time::Timestamp;
use picket_inventory::{Inventory, InventoryUpdate, Kind, KindAccess};
use picket_kubernetes::client_from_router;
use picket_loadtest::SimCluster;
use picket_loadtest::kubernetes_api::{ApiTokens, router_with_admin};
use picket_loadtest::parameters::SimParameters;
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};

/// 2026-01-05T09:00:00Z.
const NOW: Timestamp = Timestamp(1_767_603_600_000);

/// Returns a standalone pod with one container in the namespace `lab`.
fn standalone_pod(name: &str, container: Value, is_ready: bool) -> Value {
    let ready = if is_ready { "True" } else { "False" };
    json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"namespace": "lab", "name": name},
        "spec": {"nodeName": "node-1", "containers": [{"name": "app", "image": "app:2"}]},
        "status": {"phase": "Running", "containerStatuses": [container],
            "conditions": [{"type": "Ready", "status": ready, "lastTransitionTime": "2026-01-05T08:00:00Z"}]},
    })
}

async fn watch_simulated_cluster(namespaces: &[String], token: &str) -> WatchedCluster {
    let mut cluster = SimCluster::new("east", 1, NOW, SimParameters::default());
    let healthy = json!({"name": "app", "ready": true, "state": {"running": {"startedAt": "2026-01-05T08:00:00Z"}}});
    let crashing = json!({"name": "app", "ready": false, "restartCount": 7, "state": {"waiting": {"reason": "CrashLoopBackOff"}},
        "lastState": {"terminated": {"exitCode": 1, "message": "no such table: orders", "finishedAt": "2026-01-05T08:59:00Z"}}});
    cluster
        .store
        .create(standalone_pod("fine", healthy, true))
        .unwrap();
    cluster
        .store
        .create(standalone_pod("broken", crashing, false))
        .unwrap();
    let killed = json!({"name": "app", "restartCount": 7, "state": {"waiting": {"reason": "CrashLoopBackOff"}},
        "lastState": {"terminated": {"exitCode": 137}}});
    let mut probed = standalone_pod("probed", killed, false);
    probed["metadata"]["namespace"] = json!("probes");
    let kill = json!({"apiVersion": "v1", "kind": "Event", "metadata": {"namespace": "probes", "name": "kill"},
        "involvedObject": {"kind": "Pod", "name": "probed"}, "type": "Normal", "reason": "Killing",
        "message": "Container app failed liveness probe, will be restarted"});
    for object in [probed, kill] {
        cluster.store.create(object).unwrap();
    }
    let tokens = ApiTokens {
        read: "reads".into(),
        write: "writes".into(),
    };
    let router = router_with_admin(Arc::new(Mutex::new(cluster)), tokens, "admin".into());
    let mut followed = WatchedCluster::start(
        ApiObjects::new(client_from_router(router, token), 5000),
        namespaces,
    );
    followed.wait_for_sync().await.unwrap();
    followed.refresh(NOW).await;
    followed
}

#[tokio::test]
async fn reports_problem_with_reason() {
    let cluster = watch_simulated_cluster(&["lab".to_owned()], "admin").await;
    let report = ClusterReport::new("test", &cluster);
    let json = serde_json::to_value(&report).unwrap();
    assert_eq!(
        (&json["context"], &json["workloads"], &json["ready"]),
        (&json!("test"), &json!(2), &json!(1))
    );
    let problems = json["problems"].as_array().unwrap();
    assert_eq!(problems.len(), 1, "{json}");
    let (workload, reason, was_there) = (
        &problems[0]["workload"],
        &problems[0]["reason"],
        &problems[0]["was_there_before"],
    );
    assert_eq!(
        (workload, reason, was_there),
        (
            &json!("lab/Pod/broken"),
            &json!("CrashLoopBackOff"),
            &json!(true)
        )
    );
    let text = report.to_text(NOW);
    assert!(
        text.contains("test: 2 workloads, 1 problem")
            && text.contains("no such table: orders")
            && text.contains("for 60 min"),
        "{text}"
    );
    assert_eq!(
        report.problem_headlines().into_iter().collect::<Vec<_>>(),
        ["lab/Pod/broken CrashLoopBackOff"]
    );
}

#[tokio::test]
async fn counts_savings_and_risks_after_the_problems() {
    let cluster = watch_simulated_cluster(&["lab".to_owned()], "admin").await;
    let text = ClusterReport::new("test", &cluster).to_text(NOW);
    let risks = cluster.risks.open().count();
    let expected = format!(
        "\nSavings:  2 findings; see `picket scan --agent finops`\nRisks:    {risks} findings"
    );
    assert!(text.contains(&expected), "{text}");
    assert!(text.ends_with("; see `picket scan`\n"), "{text}");
}

#[tokio::test]
async fn reports_inaccessible_kinds() {
    let mut cluster = watch_simulated_cluster(&[], "reads").await;
    cluster.view.apply_update(InventoryUpdate::Access {
        kind: Kind::Node,
        namespace: None,
        access: KindAccess::Refused,
    });
    assert!(cluster.view.is_complete(&Inventory::KINDS, 0));
    let text = ClusterReport::new("test", &cluster).to_text(NOW);
    assert!(
        text.contains("These credentials may not list nodes"),
        "{text}"
    );
}

#[tokio::test]
async fn tells_what_is_switched_off() {
    let mut cluster = watch_simulated_cluster(&["lab".to_owned()], "admin").await;
    let write = json!({"manager": "kubectl", "time": "2026-01-05T06:00:00Z", "fieldsV1": {"f:spec": {"f:suspend": {}}}});
    let import = json!({"metadata": {"namespace": "lab", "name": "import", "managedFields": [write]}, "spec": {"suspend": true}});
    cluster.view.inventory.put(Kind::CronJob, &import);
    let text = ClusterReport::new("test", &cluster).to_text(NOW);
    assert!(
        text.contains("OFF       lab/CronJob/import  Suspended  by kubectl  for 3 h\n"),
        "{text}"
    );
}

#[tokio::test]
async fn reads_the_kill_by_a_probe_although_it_is_no_warning() {
    let cluster = watch_simulated_cluster(&["probes".to_owned()], "admin").await;
    let text = ClusterReport::new("test", &cluster).to_text(NOW);
    assert!(text.contains("its liveness probe fails"), "{text}");
}
