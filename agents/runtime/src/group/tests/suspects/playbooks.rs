//! Runs a playbook for an alert that means nothing to Picket.

use super::steering::{deciding, denial};
use super::*;
use picket_core::ledger::EntryState;
use picket_core::outcome::Outcome;
use picket_core::playbook::{
    Attestation, PLAYBOOK, Playbook, PlaybookAction, PlaybookRecord, StandingApproval, Suspension,
    SuspensionReason, Trigger,
};
use picket_core::playbook_draft::draft_playbook;
use picket_core::selector::Selector;

fn playbook() -> Playbook {
    Playbook {
        name: "restart-worker".into(),
        selector: Selector {
            workloads: vec!["api".into()],
            ..Selector::default()
        },
        trigger: Trigger::Alert {
            name: "Stalled".into(),
        },
        for_ms: 300_000,
        action: PlaybookAction::Restart,
        max_runs: 2,
        per_ms: 86_400_000,
    }
}

/// Lets the alert fire for as long as the playbook asks.
async fn stall(first: Decision, is_approved: bool) -> Mesh {
    let coordinator = deciding(first);
    {
        let mut ledger = coordinator.lock();
        let all = &mut ledger.status.playbooks;
        all.listed = vec![playbook().into()];
        let approval = StandingApproval {
            by: "ann".into(),
            digest: all.listed[0].digest.clone(),
            since: CHANGED_AT,
            until: CHANGED_AT.plus_ms(86_400_000),
            ended_by: None,
        };
        all.records = vec![PlaybookRecord {
            playbook: playbook().name,
            service: api(),
            approval: is_approved.then_some(approval),
            ..PlaybookRecord::default()
        }];
    }
    fire(
        &coordinator,
        &[("alertname".into(), "Stalled".into())].into(),
    )
    .await
}

/// Lets an alert about `shop/api` fire for five minutes.
async fn fire(coordinator: &ScriptedCoordinator, labels: &BTreeMap<String, String>) -> Mesh {
    let mut mesh = Mesh::sre(coordinator);
    (mesh.facts.desired, mesh.facts.total, mesh.facts.ready) = (2, 2, 2);
    let alert = firing_alert("api", labels, Level::Warning, 0);
    publish(&mesh.bus, SignalKind::Logs, vec![alert]).await;
    mesh.run_until(300, &Readings::default()).await.unwrap();
    assert!(mesh.proposals().is_empty());
    mesh
}

/// Attests the trigger, and runs until the agent has proposed.
async fn attest(mesh: &mut Mesh) -> IncidentRecord {
    let listed = mesh.coordinator.lock().status.playbooks.listed.clone();
    let digest = listed[0].digest.clone();
    mesh.facts.triggers.insert(digest, Attestation::default());
    for second in (305..=330).step_by(5) {
        let record = mesh.run_until(second, &Readings::default()).await;
        if !mesh.proposals().is_empty() {
            return record.unwrap();
        }
    }
    panic!("the playbook was not proposed")
}

#[tokio::test]
async fn offers_an_attested_playbook_with_its_costs() {
    let mut mesh = stall(Decision::AwaitingApproval, false).await;
    assert_eq!(mesh.pages().len(), 1);
    assert!(!mesh.pages()[0].contains("labels"));
    attest(&mut mesh).await;
    let offer = mesh.proposals().remove(0);
    assert_eq!((offer.cause, offer.severity), (PLAYBOOK, Severity::Three));
    for part in ["playbook restart-worker", "This erases"] {
        assert!(offer.sentence.contains(part), "{}", offer.sentence);
    }
}

#[tokio::test]
async fn names_the_labels_that_an_exporters_alert_lacks_for_its_playbook() {
    let alerts = include_str!(
        "../../../../../../tests/fixtures/cases/62-lag-alert-from-the-exporter/alerts.json"
    );
    let alerts: BTreeMap<String, BTreeMap<String, String>> = serde_json::from_str(alerts).unwrap();
    // Here the exporter is `shop/api`.
    let mut labels = alerts["as the exporter labels it"].clone();
    labels.insert("namespace".into(), "shop".into());
    let mut playbook = playbook();
    playbook.selector.workloads = vec!["indexer".into()];
    playbook.trigger = Trigger::Alert {
        name: "IndexerLag".into(),
    };
    let coordinator = deciding(Decision::AwaitingApproval);
    coordinator.lock().status.playbooks.listed = vec![playbook.into()];
    let mut mesh = fire(&coordinator, &labels).await;
    let record = mesh.run_until(305, &Readings::default()).await.unwrap();
    let diagnosis = serde_json::to_string(&record.diagnosis).unwrap();
    for text in [&mesh.pages()[0], &diagnosis] {
        for part in ["playbook restart-worker", "`namespace` and `deployment`"] {
            assert!(text.contains(part), "{text}");
        }
    }
}

#[tokio::test]
async fn standing_approval_holds_the_page_back_only_until_the_run_is_overdue() {
    let mut mesh = stall(Decision::AwaitingApproval, true).await;
    assert!(mesh.pages().is_empty());
    mesh.run_until(520, &Readings::default()).await;
    assert_eq!(mesh.pages().len(), 1);
}

#[tokio::test]
async fn pages_once_past_the_limit_and_offers_again_after_a_resume() {
    let mut mesh = stall(denial(LimitRule::RateLimit), true).await;
    attest(&mut mesh).await;
    let coordinator = mesh.coordinator.clone();
    let suspend = |to| coordinator.lock().status.playbooks.records[0].suspension = to;
    suspend(Some(Suspension {
        since: CHANGED_AT,
        why: SuspensionReason::Rate,
    }));
    let record = mesh.run_until(400, &Readings::default()).await.unwrap();
    assert!(record.needs_person_since.is_some());
    let sent = mesh.pages();
    assert!(
        sent.len() == 1 && sent[0].contains("is suspended"),
        "{sent:?}"
    );
    suspend(None);
    mesh.run_until(430, &Readings::default()).await;
    assert_eq!(mesh.proposals().len(), 2);
}

#[tokio::test]
async fn drafts_a_new_playbook_only_from_a_repair_that_helped() {
    let mut mesh = stall(Decision::AwaitingApproval, false).await;
    let record = attest(&mut mesh).await;
    let mut entry = mesh.coordinator.entry("act-0");
    assert!(draft_playbook(&record, &entry, &[]).is_err());
    (entry.state, entry.outcome) = (
        EntryState::Settled,
        Some(Outcome::Recovered { why: String::new() }),
    );
    assert!(draft_playbook(&record, &entry, &[playbook()]).is_err());
    let namesake = Playbook {
        name: "restart-shop-api".into(),
        action: PlaybookAction::Rollback,
        ..playbook()
    };
    let draft = draft_playbook(&record, &entry, &[namesake]).unwrap();
    assert_eq!(draft.name, "restart-shop-api-2");
    assert_eq!(draft.trigger, playbook().trigger);
    assert!(draft.selector.matches(&api()));
    let elsewhere = ServiceId::new("west", "shop", "api");
    assert!(!draft.selector.matches(&elsewhere));
}
