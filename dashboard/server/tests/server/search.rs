//! Searches find stored records by the words that the pages show.

use crate::fake::teams::publish_team;
use crate::fake::{self, samples};
use picket_core::access::{Activity, Target};
use picket_core::case_decision::CaseDecision;
use picket_core::decided::{Decided, Question};
use picket_core::ledger::EntryState;
use picket_core::severity::Severity;
use picket_dashboard_api::audit::AuditRow;
use picket_dashboard_api::incidents::IncidentDetail;
use picket_dashboard_api::list::Page;
use picket_dashboard_api::routes::encode;
use picket_dashboard_api::wire::{Entry, Incident};
use picket_store::RecordBatch;
use serde_json::json;

#[tokio::test]
async fn stored_incident_and_action_are_found_by_their_titles() {
    let running = fake::start_dashboard().await;
    let kim = running.visitor();
    let record = samples::diagnosed_incident("inc-1", "cart", "");
    let entry =
        samples::entry_for_incident("act-1", &record, EntryState::Cancelled, Severity::Three);
    for batch in [
        RecordBatch::from_entries(&[entry]),
        RecordBatch::from_incidents(&[samples::mark_resolved(record)]),
    ] {
        running.store(batch).await;
    }
    let incidents = async |q: &str| {
        let path = format!("/api/incidents?q={}", encode(q));
        kim.read::<Page<Incident>>(&path).await.items
    };
    let entries = async |q: &str| {
        let path = format!("/api/entries?q={}", encode(q));
        kim.read::<Page<Entry>>(&path).await.items
    };
    let (incident, entry) = (incidents("").await.remove(0), entries("").await.remove(0));
    assert_eq!(incidents(&incident.words.title).await.len(), 1);
    assert_eq!(
        entries(&format!("{} cancelled", entry.title)).await.len(),
        1
    );
    assert!(incidents("zebra").await.is_empty() && entries("zebra").await.is_empty());
    running.shut_down().await;
}

#[tokio::test]
async fn pages_of_a_search_in_the_audit_hold_each_match_once() {
    let running = fake::start_dashboard().await;
    let kim = running.visitor();
    let kind = |number: u64| match number % 90 {
        0 => "restrict",
        _ => "approve",
    };
    let commands = (0..450).map(|number: u64| Activity {
        number,
        at: fake::now().plus_ms(number as i64 - 60_000),
        by: "user:ana".to_owned(),
        kind: kind(number).to_owned(),
        subject: String::new(),
        target: Target::mesh(),
        comment: String::new(),
        result: "done".to_owned(),
    });
    let batch = RecordBatch::from_activity(&Vec::from_iter(commands));
    running.store(batch).await;
    let (mut found, mut next) = (Vec::new(), Some(String::new()));
    while let Some(after) = next {
        let path = format!("/api/audit?q=Freeze&limit=2&after={}", encode(&after));
        let page: Page<AuditRow> = kim.read(&path).await;
        assert!(page.items.len() <= 2);
        found.extend(page.items.iter().map(|row| row.seq));
        next = page.next;
    }
    assert_eq!(found, [360, 270, 180, 90, 0]);
    running.shut_down().await;
}

#[tokio::test]
async fn incident_names_its_rules_and_after_a_denial_a_step_instead_of_the_costs() {
    let running = fake::start_dashboard().await;
    let kim = running.visitor();
    let mut record = publish_team(&running, 1, "shop", "cart").await;
    let rule = Decided::new(Question::Blame, "first_to_fail", &record.incident.service);
    record.incident.decided.push(rule);
    let assessment = json!({ "place": "east/shop/cart", "costs": ["This erases its files"] });
    let details = &mut record.diagnosis.as_mut().unwrap().details;
    details.assessment = serde_json::from_value(assessment).unwrap();
    details.is_filled = true;
    running.publish_incident(&record).await;
    let path = "/api/incidents/inc-1";
    kim.wait_for(path, r#""Cost: This erases its files.""#)
        .await;

    let decision = CaseDecision::DeniedByPerson("restart it".to_owned());
    record.decision = Some(decision.to_string());
    running
        .coordinator
        .move_entry_to("act-1", EntryState::Denied);
    running.publish_incident(&record).await;
    kim.wait_for(path, "kubectl").await;
    let detail: IncidentDetail = kim.read(path).await;
    assert_eq!(detail.incident.words.notes, [""; 0]);
    assert_eq!(
        detail.rules,
        [["blame", "first to fail", "east/shop/cart", ""]]
    );
    running.shut_down().await;
}
