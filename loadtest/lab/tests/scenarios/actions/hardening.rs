//! Tests what becomes of an approved hardening whose pods crash two minutes after its good grade.

use super::workloads::{InvoicesFixture, kubernetes_object};
use picket_core::coordination::{Command, LedgerEntry};
use picket_core::ledger::EntryState;
use picket_core::phase::Phase;
use picket_test_kit::assert_has;
use serde_json::{Value, json};

fn invoices_key() -> Value {
    kubernetes_object("apps/v1", "Deployment", "invoices", &Value::Null)
}

/// Returns the dependency of `invoices`, which needs no hardening.
fn store(image: &str) -> Value {
    let pod = json!({
        "securityContext": {"seccompProfile": {"type": "RuntimeDefault"}},
        "containers": [{
            "name": "store", "image": image,
            "securityContext": {"allowPrivilegeEscalation": false},
        }],
    });
    let labels = json!({"app": "store"});
    let template = json!({"metadata": {"labels": labels}, "spec": pod});
    let spec = json!({"replicas": 0, "selector": {"matchLabels": labels}, "template": template});
    kubernetes_object("apps/v1", "Deployment", "store", &spec)
}

fn is_hardened(invoices: &InvoicesFixture) -> bool {
    let workload = invoices.mesh.read_object(&invoices_key());
    let pod = &workload["spec"]["template"]["spec"];
    pod["securityContext"]["seccompProfile"]["type"] == "RuntimeDefault"
}

/// Runs until two minutes after the good grade of an approved hardening.
async fn harden() -> (InvoicesFixture, LedgerEntry) {
    let name_store = |pod: &mut Value| {
        pod["containers"][1]["env"] = json!([{"name": "STORE_HOST", "value": "store"}]);
    };
    let mut invoices =
        InvoicesFixture::with_pod("Deployment", Phase::Assist, json!({}), name_store).await;
    let spec = json!({"selector": {"app": "store"}, "ports": [{"port": 8080}]});
    let mesh = &mut invoices.mesh;
    mesh.create_object(&store("store:1"));
    mesh.create_object(&kubernetes_object("v1", "Service", "store", &spec));
    let level = json!({"name": "hardening_level", "namespace": "billing", "value": 1});
    mesh.set_agent_policies(json!({"secops": {"settings": [level]}}))
        .await;
    invoices.run_healthy(120).await;
    invoices.mesh.approve_first_entry().await;
    invoices.run_healthy(20).await;
    finish_rollout(&invoices);
    invoices.run_healthy(60).await;
    let entry = invoices.mesh.first_entry().await;
    assert_eq!(entry.helped(), Some(true), "{entry:?}");
    invoices.run_healthy(120).await;
    (invoices, entry)
}

fn finish_rollout(invoices: &InvoicesFixture) {
    let mut workload = (*invoices.mesh.read_object(&invoices_key())).clone();
    workload["status"]["observedGeneration"] = json!(100);
    invoices.mesh.set_status(&workload);
}

fn set_crashing(invoices: &InvoicesFixture, is_crashing: bool) {
    let now = invoices.mesh.now().to_rfc3339();
    let crashed = json!([{
        "name": "server", "restartCount": 3, "ready": false,
        "state": {"waiting": {"reason": "CrashLoopBackOff"}},
        "lastState": {"terminated": {"exitCode": 1, "reason": "Error", "startedAt": now, "finishedAt": now}},
    }]);
    for index in 0..3 {
        let mut pod = kubernetes_object("v1", "Pod", &format!("invoices-{index}"), &Value::Null);
        let ready = if is_crashing { "False" } else { "True" };
        pod["status"] =
            json!({"phase": "Running", "conditions": [{"type": "Ready", "status": ready}]});
        if is_crashing {
            pod["status"]["containerStatuses"] = crashed.clone();
        }
        invoices.mesh.set_status(&pod);
    }
}

#[tokio::test]
async fn hardening_survives_the_release_of_a_dependency_with_its_grade() {
    let (mut invoices, graded) = harden().await;
    invoices.mesh.restore_spec(&store("store:2"), "helm");
    set_crashing(&invoices, true);
    invoices.run_healthy(120).await;
    assert_eq!(invoices.mesh.first_entry().await, graded);
    assert!(is_hardened(&invoices));
}

#[tokio::test]
async fn unexplained_harm_offers_the_undo_and_the_next_request_names_it() {
    let (mut invoices, graded) = harden().await;
    set_crashing(&invoices, true);
    invoices.run_healthy(120).await;
    let entry = invoices.mesh.first_entry().await;
    assert!(entry.paging && entry.child.is_none(), "{entry:?}");
    assert!(is_hardened(&invoices));

    let undo = Command::Undo {
        entry: graded.id.clone(),
        stop_epoch: 0,
    };
    invoices.mesh.submit(undo).await;
    invoices.run_healthy(20).await;
    assert!(!is_hardened(&invoices) && !invoices.mesh.first_entry().await.paging);

    set_crashing(&invoices, false);
    for _ in 0..24 {
        invoices.run_healthy(300).await;
        let is_asked_again = |entry: &LedgerEntry| {
            entry.state == EntryState::AwaitingApproval && entry.digest == graded.digest
        };
        if let Some(again) = invoices
            .mesh
            .ledger()
            .await
            .into_iter()
            .find(is_asked_again)
        {
            assert_has(
                &again.proposal.sentence,
                &["was undone", graded.id.as_str()],
            );
            return;
        }
    }
    panic!("not asked again: {:?}", invoices.mesh.ledger().await);
}
