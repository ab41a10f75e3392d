//! Tests that an approved action takes effect, or that the approver learns why it did not.

use super::workloads::{InvoicesFixture, kubernetes_object};
use picket::commands::act::{describe_approved, describe_result};
use picket_chatops::bridge::decide::MessageKind;
use picket_chatops::summary::MessageContent;
use picket_core::config::Config;
use picket_core::coordination::Command;
use picket_core::ledger::EntryState;
use picket_core::outcome::Report;
use picket_core::phase::Phase;
use picket_dashboard_server::entry_view;
use picket_state_machine::APPROVAL_WAIT_MS;
use picket_test_kit::assert_has;
use serde_json::json;

const APPROVAL_WAIT_S: i64 = APPROVAL_WAIT_MS / 1000;

async fn start_with_pending_approval() -> InvoicesFixture {
    let mut invoices = InvoicesFixture::start("Deployment", Phase::Assist).await;
    invoices.run_out_of_memory(40).await;
    invoices
}

/// Asserts that the workload is unchanged, and that the ledger, the chat message, the web page and
/// the command line all give `reason`.
async fn assert_action_not_applied(invoices: &InvoicesFixture, reason: &str) {
    assert_eq!(invoices.memory_limits(), ["64Mi", "256Mi"]);
    let entry = invoices.mesh.first_entry().await;
    assert!(entry.approved_by.is_some() && entry.is_over(), "{entry:?}");
    assert_has(&entry.why_not_done().unwrap(), &[reason]);
    let chat = MessageContent::for_entry(MessageKind::Over, &entry, invoices.mesh.now());
    assert_has(&format!("{:?}", chat.facts), &[reason]);
    assert_has(&entry_view::to_entry_view(&entry, None).outcome, &[reason]);
    let failure = describe_approved(Some(&entry)).unwrap_err();
    assert_has(&failure.to_string(), &[reason]);
}

/// Approves ten minutes after the offer, of which the last three had no telemetry.
async fn approve_while_telemetry_lags() -> InvoicesFixture {
    let mut invoices = start_with_pending_approval().await;
    invoices.run_out_of_memory(420).await;
    invoices.mesh.advance_without_telemetry(180).await;
    invoices.mesh.approve_first_entry().await;
    invoices.mesh.advance_without_telemetry(10).await;
    invoices
}

fn seconds_until_evidence_has_expired() -> i64 {
    Config::default().timing.evidence_ttl.ms() / 1000 + 60
}

#[tokio::test]
async fn crashed_workload_keeps_its_files_until_a_person_has_read_the_reason() {
    for (path, limit) in [("/tmp", "384Mi"), ("/srv/drafts", "256Mi")] {
        let mut invoices =
            InvoicesFixture::with_pod("Deployment", Phase::Autonomous, json!({}), |pod| {
                pod["volumes"] = json!([{"name": "files", "emptyDir": {}}]);
                pod["containers"][1]["volumeMounts"] =
                    json!([{"name": "files", "mountPath": path}]);
            })
            .await;
        invoices.run_out_of_memory(40).await;
        assert_eq!(invoices.memory_limits(), ["64Mi", limit]);
        if path != "/tmp" {
            let entry = invoices.mesh.first_entry().await;
            let chat = MessageContent::for_entry(MessageKind::Ask, &entry, invoices.mesh.now());
            assert_has(&format!("{:?}", chat.facts), &[path]);
            assert_has(
                &entry_view::to_entry_view(&entry, None).asked_because,
                &[path],
            );
            invoices.mesh.approve_first_entry().await;
            invoices.run_out_of_memory(10).await;
            assert_eq!(invoices.memory_limits(), ["64Mi", "384Mi"]);
        }
    }
}

#[tokio::test]
async fn late_approval_takes_effect_while_the_fault_lasts() {
    let mut invoices = start_with_pending_approval().await;
    invoices
        .run_out_of_memory(seconds_until_evidence_has_expired())
        .await;
    invoices.mesh.approve_first_entry().await;
    invoices.run_out_of_memory(10).await;
    let entry = invoices.mesh.first_entry().await;
    assert_eq!(entry.state, EntryState::Observing, "{entry:?}");
    assert_eq!(invoices.memory_limits(), ["64Mi", "384Mi"]);
}

#[tokio::test]
async fn approver_learns_that_the_incident_is_over() {
    // Agents forget an incident some time after its end, but the approval request stays open for
    // longer.
    for healthy_s in [420, 840] {
        let mut invoices = start_with_pending_approval().await;
        invoices.run_healthy(healthy_s).await;
        invoices.mesh.approve_first_entry().await;
        invoices.run_healthy(40).await;
        assert_action_not_applied(&invoices, "is over").await;
    }
}

#[tokio::test]
async fn late_approval_runs_once_telemetry_catches_up() {
    for is_agent_restarted in [false, true] {
        let mut invoices = approve_while_telemetry_lags().await;
        invoices.mesh.advance_without_telemetry(180).await;
        assert_eq!(invoices.memory_limits(), ["64Mi", "256Mi"]);
        let (entry, reason) = (invoices.mesh.first_entry().await, "current telemetry");
        assert_has(&describe_approved(Some(&entry)).unwrap(), &[reason]);
        let chat = MessageContent::for_entry(MessageKind::Answered, &entry, invoices.mesh.now());
        assert_has(&format!("{:?}", chat.facts), &[reason]);
        let incident = invoices.mesh.incidents().await.remove(0);
        assert_has(&incident.decision.unwrap(), &[reason]);

        if is_agent_restarted {
            invoices.mesh.restart_agents("second");
        }
        invoices.run_out_of_memory(60).await;
        assert_eq!(invoices.memory_limits(), ["64Mi", "384Mi"]);
        assert_eq!(invoices.mesh.ledger().await.len(), 1);
    }
}

#[tokio::test]
async fn missing_telemetry_does_not_refresh_the_evidence() {
    let mut invoices = approve_while_telemetry_lags().await;
    let mesh = &mut invoices.mesh;
    mesh.advance_without_telemetry(APPROVAL_WAIT_S).await;
    assert_eq!(mesh.first_entry().await.state, EntryState::Expired);
    assert_eq!(mesh.ledger().await.len(), 1);
    assert_action_not_applied(&invoices, "current telemetry").await;
}

#[tokio::test]
async fn recovery_in_late_telemetry_ends_the_wait() {
    let mut invoices = start_with_pending_approval().await;
    invoices.mesh.advance_without_telemetry(600).await;
    invoices.mesh.approve_first_entry().await;
    invoices.mesh.advance_without_telemetry(10).await;
    assert_eq!(invoices.mesh.first_entry().await.state, EntryState::Queued);
    invoices.mesh.telemetry_lag_s = 600;
    invoices.run_healthy(APPROVAL_WAIT_S - 20).await;
    assert_action_not_applied(&invoices, "is over").await;
}

#[tokio::test]
async fn approver_learns_what_the_cluster_refuses_and_is_not_asked_again() {
    let mut invoices = start_with_pending_approval().await;
    let spec = json!({"limits": [{"type": "Container", "max": {"memory": "300Mi"}}]});
    let range = kubernetes_object("v1", "LimitRange", "team", &spec);
    invoices.mesh.create_object(&range);
    invoices.mesh.approve_first_entry().await;
    invoices.run_out_of_memory(60).await;
    let reason = "LimitRange allows at most 300Mi";
    assert_action_not_applied(&invoices, reason).await;
    let incident = invoices.mesh.incidents().await.remove(0);
    assert_has(&incident.decision.unwrap(), &[reason]);
    assert_has(&invoices.mesh.pages(), &[reason]);
    assert_eq!(invoices.mesh.ledger().await.len(), 1);
}

#[tokio::test]
async fn approver_learns_that_the_agent_is_down() {
    let mut invoices = start_with_pending_approval().await;
    invoices.mesh.roles.agents = None;
    invoices.mesh.approve_first_entry().await;
    invoices.run_out_of_memory(APPROVAL_WAIT_S + 10).await;
    assert_action_not_applied(&invoices, "agent did not confirm").await;
}

#[tokio::test]
async fn approver_learns_that_the_actuator_is_down() {
    let mut invoices = start_with_pending_approval().await;
    invoices.mesh.roles.actuators.clear();
    invoices.mesh.approve_first_entry().await;
    invoices.run_out_of_memory(40).await;
    assert_action_not_applied(&invoices, "actuator did not").await;
}

#[tokio::test]
async fn approver_learns_that_stop_blocked_the_action() {
    let mut invoices = start_with_pending_approval().await;
    invoices.mesh.approve_first_entry().await;
    let stop = Command::Stop { keep_undos: false };
    invoices.mesh.submit(stop).await;
    invoices.run_out_of_memory(10).await;
    assert_action_not_applied(&invoices, "STOP").await;
}

#[tokio::test]
async fn command_line_waits_for_the_result_of_the_write() {
    let mut entry = start_with_pending_approval().await.mesh.first_entry().await;
    entry.state = EntryState::Claimed;
    assert_eq!(describe_result(&entry), None);
    entry.state = EntryState::Indeterminate;
    assert_has(&describe_result(&entry).unwrap(), &["picket resolve"]);
    entry.state = EntryState::Failed;
    let why = "the object changed".to_owned();
    entry.report = Some(Report::NoEffect { why });
    assert_eq!(
        describe_result(&entry).unwrap(),
        "not done: the object changed"
    );
}
