//! Tests the snapshot, live changes and resuming them, the buttons, and requests that must be
//! rejected.

use crate::client::COMMAND_HEADERS;
use crate::fake::{self, samples};
use picket_core::anomaly::Symptom;
use picket_core::coordination::Command;
use picket_core::ledger::EntryState;
use picket_core::outcome::Outcome;
use picket_core::ports::Bus as _;
use picket_core::severity::Severity;
use picket_dashboard_server::wire::{Delta, Snapshot, Tone};
use picket_dashboard_server::{Dashboard, DashboardConfig};
use picket_test_kit::{assert_has, assert_lacks, eventually};
use serde_json::json;
use std::sync::atomic::Ordering;

#[tokio::test]
async fn sandbox_shows_a_banner_instead_of_the_demonstration_footer() {
    for sandbox in [false, true] {
        let running = fake::start_dashboard_with(|config| config.sandbox = sandbox).await;
        let kim = running.visitor();
        let clock = eventually("the status is read", async || {
            let clock = kim.snapshot().await.clock;
            clock.leader.is_some().then_some(clock)
        });
        assert_eq!(clock.await.demonstration, !sandbox);
        let page = kim.get("/").await.text;
        assert_eq!(page.contains("<aside class=\"sandbox\">"), sandbox);
        running.shut_down().await;
    }
}

#[tokio::test]
async fn event_stream_resumes_without_gap() {
    let running = fake::start_dashboard().await;
    let kim = running.visitor();
    let (_, mut events) = kim.open("GET /api/events", "", "").await;
    let first = events.next().await;
    assert_eq!(first.name, "snapshot");
    let snapshot: Snapshot = serde_json::from_str(&first.data).unwrap();
    assert_eq!(snapshot.safety.violations.len(), 13);

    let record = samples::undiagnosed_incident("inc-1", "cart");
    running.publish_incident(&record).await;
    let seen = events.until_incident(|shown| shown.id == "inc-1").await;
    assert!(seen > first.id);
    drop(events);

    let record = samples::undiagnosed_incident("inc-2", "search");
    running.publish_incident(&record).await;
    let resume = async |id: u64| {
        let header = format!("last-event-id: {id}\r\n");
        kim.open("GET /api/events", &header, "").await.1
    };
    let mut again = resume(seen).await;
    let next = again.next().await;
    assert_eq!((next.name.as_str(), next.id), ("delta", seen + 1));
    let delta: Delta = serde_json::from_str(&next.data).unwrap();
    if !delta.incidents.iter().any(|shown| shown.id == "inc-2") {
        again.until_incident(|shown| shown.id == "inc-2").await;
    }

    let mut of_earlier_process = resume(7).await;
    assert_eq!(of_earlier_process.next().await.name, "snapshot");
    running.shut_down().await;
}

#[tokio::test]
async fn approval_applies_only_to_the_displayed_action() {
    let running = fake::start_dashboard().await;
    let kim = running.visitor();
    let mut events = kim.deltas().await;
    let record = samples::diagnosed_incident("inc-1", "cart", "cart runs out of memory.");
    running.put_entry(samples::approval_request("act-1", &record));
    let has_entry = |delta: Delta| delta.entries.iter().any(|entry| entry.id == "act-1");
    events.until(has_entry).await;
    let shown = kim.snapshot().await;
    let entry = &shown.entries[0];
    assert_eq!(entry.can, ["approve", "deny"]);
    let reason = "approval is required at severities 1 and 2";
    assert_eq!(entry.asked_because, reason);
    assert_has(&shown.headline.text, &["1 repair needs your approval"]);

    for (id, digest, status) in [
        ("act-1", "another", 409),
        ("act-1", entry.digest.as_str(), 200),
        // A retried request must not run the command again.
        ("act-1", &entry.digest, 200),
        ("act-9", &entry.digest, 404),
    ] {
        let path = format!("/api/entries/{id}/approve");
        let body = json!({ "request_id": "0123456789", "digest": digest, "stop_epoch": 0 });
        kim.command(&path, &body, status).await;
    }
    let commands = running.commands();
    assert!(
        matches!(&commands[..], [Command::Approve { digest, stop_epoch: 0, .. }] if digest.0 == entry.digest),
        "{commands:?}"
    );
    let is_approved = |delta: Delta| delta.entries.iter().any(|e| e.state.id == "approved");
    events.until(is_approved).await;
    running.shut_down().await;
}

#[tokio::test]
async fn headline_names_unsolved_incident() {
    let running = fake::start_dashboard().await;
    let kim = running.visitor();
    let mut events = kim.deltas().await;
    let mut record = samples::incident_with_abstention("inc-1", "payment-api");
    record.needs_person_since = Some(fake::now());
    running.publish_incident(&record).await;
    events
        .until_incident(|shown| shown.needs_person_since_ms.is_some())
        .await;
    let shown = kim.snapshot().await;
    let unsolved = "1 open incident. 1 incident needs a person: payment-api.";
    assert_eq!(shown.headline.text, unsolved);
    assert_eq!(shown.headline.tone, Tone::Asks);
    assert_eq!(shown.incidents[0].state.tone, Tone::Asks);

    // Once the entry waits for approval, the incident is no longer listed as needing a person.
    let state = EntryState::AwaitingApproval;
    let entry = samples::entry_for_incident("act-1", &record, state, Severity::Three);
    running.put_entry(entry);
    record.entry = Some("act-1".into());
    running.publish_incident(&record).await;
    events
        .until_incident(|shown| shown.needs_person_since_ms.is_none())
        .await;
    let headline = kim.snapshot().await.headline.text;
    assert_eq!(headline, "1 open incident. 1 repair needs your approval.");
    running.shut_down().await;
}

#[tokio::test]
async fn ineffective_action_is_not_a_success() {
    let running = fake::start_dashboard().await;
    let kim = running.visitor();
    let mut record = samples::diagnosed_incident("inc-1", "reports", "reports is stuck.");
    let mut entry =
        samples::entry_for_incident("act-1", &record, EntryState::Settled, Severity::Three);
    let why = "p95 is still 2305 ms".into();
    entry.outcome = Some(Outcome::NoEffect { why });
    running.put_entry(entry);
    record.entry = Some("act-1".into());
    let mut events = kim.deltas().await;
    let resolved = samples::mark_resolved(record);
    running.publish_incident(&resolved).await;
    events.until_incident(|shown| !shown.open).await;
    let shown = kim.snapshot().await;
    let (act, incident) = (&shown.entries[0], &shown.incidents[0]);
    assert_eq!(act.state.words, "no effect");
    assert_eq!(act.state.tone, Tone::Bad);
    assert_eq!(incident.state.words, "resolved", "Picket did not help");
    assert_has(&incident.decision, &[": no effect; ", "2305 ms"]);
    running.shut_down().await;
}

#[tokio::test]
async fn waste_is_shown_only_with_its_open_proposal_and_is_not_counted() {
    let running = fake::start_dashboard().await;
    let kim = running.visitor();
    let mut events = kim.deltas().await;
    for id in ["inc-1", "inc-2"] {
        let mut record = samples::undiagnosed_incident(id, "batch");
        for anomaly in &mut record.incident.anomalies {
            anomaly.symptom = Symptom::OverRequested;
        }
        if id == "inc-2" {
            let state = EntryState::AwaitingApproval;
            let entry = samples::entry_for_incident("act-1", &record, state, Severity::Four);
            running.put_entry(entry);
            record.entry = Some("act-1".into());
        }
        running.publish_incident(&record).await;
    }
    events.until_incident(|_| true).await;
    let shown = kim.snapshot().await;
    let ids: Vec<_> = shown.incidents.iter().map(|shown| &shown.id).collect();
    assert_eq!(ids, ["inc-2"]);
    let headline = "No open incidents. 1 repair needs your approval.";
    assert_eq!(shown.headline.text, headline);
    running.shut_down().await;
}

#[tokio::test]
async fn accepts_stop_and_resume_and_rejects_bad_requests() {
    let running = fake::start_dashboard().await;
    let kim = running.visitor();
    let stop = json!({ "request_id": "stop-0123456" });
    let valid = stop.to_string();
    let oversized = json!({ "why": "x".repeat(20_000) }).to_string();
    let of_other_site = format!("{COMMAND_HEADERS}origin: http://evil.example\r\n");
    for (headers, body, status) in [
        ("content-type: application/json\r\n", valid.as_str(), 403),
        (&of_other_site, &valid, 403),
        (COMMAND_HEADERS, r#"{"request_id":"x"}"#, 400),
        (COMMAND_HEADERS, "not json", 400),
        (COMMAND_HEADERS, &oversized, 413),
    ] {
        let reply = kim.send("POST /api/stop", headers, body).await;
        assert_eq!(reply.status, status, "{headers}{body:.40}");
    }
    assert!(running.commands().is_empty());

    let mut events = kim.deltas().await;
    kim.command("/api/stop", &stop, 200).await;
    let is_stopped = |delta: Delta| {
        delta.safety.is_some_and(|safety| {
            safety.stop.set && safety.agents.iter().all(|agent| agent.phase == "observe")
        })
    };
    events.until(is_stopped).await;
    let headline = kim.snapshot().await.headline.text;
    assert!(headline.starts_with("STOP is set"), "{headline}");
    // The first stop epoch is outdated.
    for (epoch, status) in [(0, 409), (1, 200)] {
        let body = json!({ "request_id": format!("resume-01234{epoch}"), "stop_epoch": epoch });
        kim.command("/api/resume", &body, status).await;
    }
    let is_released = |delta: Delta| delta.safety.is_some_and(|safety| !safety.stop.set);
    events.until(is_released).await;
    running.shut_down().await;
}

#[tokio::test]
async fn survives_unreadable_record_and_reports_outage() {
    let running = fake::start_dashboard().await;
    let kim = running.visitor();
    let mut events = kim.deltas().await;
    let unreadable = running.mesh.bus.put("incident.inc-bad", b"{]".to_vec());
    unreadable.await.unwrap();
    let record = samples::undiagnosed_incident("inc-1", "cart");
    running.publish_incident(&record).await;
    events.until_incident(|shown| shown.id == "inc-1").await;
    assert_eq!(kim.snapshot().await.incidents.len(), 1);

    running.coordinator.lock().is_down = true;
    let has_fault = |delta: Delta| delta.clock.is_some_and(|c| c.fault.contains("no leader"));
    events.until(has_fault).await;
    let agents = kim.snapshot().await.safety.agents;
    assert_eq!(agents.len(), 3, "the last known data must stay");
    running.coordinator.lock().is_down = false;
    let has_none = |delta: Delta| delta.clock.is_some_and(|clock| clock.fault.is_empty());
    events.until(has_none).await;

    running.mesh.refuses_roles.store(true, Ordering::SeqCst);
    kim.wait_for("/api/snapshot", "Data may be out of date")
        .await;
    running.shut_down().await;
}

#[tokio::test]
async fn headline_reports_outage_and_clock_advances() {
    let running = fake::start_dashboard().await;
    let kim = running.visitor();
    running.publish_freshness(fake::now()).await;
    let calm = "No open incidents. Nothing needs your approval.";
    kim.wait_for("/api/snapshot", calm).await;
    let mut events = kim.deltas().await;

    running.coordinator.lock().is_down = true;
    let silent = "The coordinator has not answered for";
    events.until_headline(|text| text.starts_with(silent)).await;
    let old = kim.snapshot().await;
    assert_lacks(&old.headline.text, &["Nothing needs your approval"]);
    let unknown = |snapshot: &Snapshot| {
        let clusters = snapshot.freshness.clusters.iter();
        clusters.map(|cluster| cluster.unknown).collect::<Vec<_>>()
    };
    assert_eq!(unknown(&old), [true, true]);
    // The coordinator's clock stands still, but the page's clock goes on.
    let is_later = |delta: Delta| delta.clock.is_some_and(|c| c.now_ms > old.clock.now_ms);
    events.until(is_later).await;

    running.coordinator.lock().is_down = false;
    events.until_headline(|text| text == calm).await;
    assert_eq!(unknown(&kim.snapshot().await), [false, false]);

    running.mesh.is_bus_down.store(true, Ordering::SeqCst);
    let silent = "The bus has not answered for";
    events.until_headline(|text| text.starts_with(silent)).await;
    running.shut_down().await;
}

#[tokio::test]
async fn every_response_has_content_security_policy() {
    let running = fake::start_dashboard().await;
    let policy =
        "content-security-policy: default-src 'none'; script-src 'self' 'wasm-unsafe-eval';";
    for path in ["/", "/api/snapshot", "/nothing"] {
        let reply = running.visitor().get(path).await;
        assert_has(&reply.head, &[policy]);
        assert_lacks(&(reply.head + &reply.text), &["unsafe-inline"]);
    }
    running.shut_down().await;
}

#[tokio::test]
async fn refuses_non_loopback_address() {
    let config = DashboardConfig {
        listen: ([0, 0, 0, 0], 0).into(),
        ..Default::default()
    };
    let refused = Dashboard::bind(config).await.err().expect("refused");
    assert_has(&refused.to_string(), &["127.0.0.1"]);
}
