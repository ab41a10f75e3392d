//! Tests the API over real HTTP: the snapshot, live changes and resuming them, the buttons, and
//! requests that must be rejected.

mod ask;
mod blind_spots;
mod choices;
mod conclusions;
mod episodes;
mod fake;
mod new_installation;
mod pages;
mod playbooks;
mod policies;
mod report;
mod roles;
mod search;
mod steering;
mod teams;

use fake::{RunningDashboard, samples};
use picket_core::coordination::Command;
use picket_core::ledger::EntryState;
use picket_core::outcome::Outcome;
use picket_core::severity::Severity;
use picket_dashboard_server::wire::{Delta, Snapshot, Tone};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

const COMMAND_HEADERS: &str = "content-type: application/json\r\nx-picket: 1\r\n";

async fn connect_and_send(
    running: &RunningDashboard,
    request: &str,
    headers: &str,
    body: &str,
) -> TcpStream {
    let mut stream = TcpStream::connect(running.address).await.unwrap();
    let (host, length) = (running.address, body.len());
    let text = format!(
        "{request} HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\ncontent-length: {length}\r\n{headers}\r\n{body}"
    );
    stream.write_all(text.as_bytes()).await.unwrap();
    stream
}

/// Sends a request and returns the status and the whole response.
async fn send_request(
    running: &RunningDashboard,
    request: &str,
    headers: &str,
    body: &str,
) -> (u16, String) {
    let mut text = String::new();
    connect_and_send(running, request, headers, body)
        .await
        .read_to_string(&mut text)
        .await
        .unwrap();
    let status = text.split(' ').nth(1).unwrap().parse().unwrap();
    (status, text)
}

async fn fetch_snapshot(running: &RunningDashboard) -> Snapshot {
    let (status, text) = send_request(running, "GET /api/snapshot", "", "").await;
    assert_eq!(status, 200);
    serde_json::from_str(text.split_once("\r\n\r\n").unwrap().1).unwrap()
}

/// Reads server-sent events one by one as (event, id, data).
struct EventStreamReader(BufReader<TcpStream>);

impl EventStreamReader {
    async fn connect(running: &RunningDashboard, last: Option<u64>) -> Self {
        let resume = last
            .map(|id| format!("last-event-id: {id}\r\n"))
            .unwrap_or_default();
        Self(BufReader::new(
            connect_and_send(running, "GET /api/events", &resume, "").await,
        ))
    }

    async fn next(&mut self) -> (String, u64, String) {
        let (mut event, mut id, mut data) = (String::new(), 0, String::new());
        loop {
            let mut line = String::new();
            tokio::time::timeout(Duration::from_secs(10), self.0.read_line(&mut line))
                .await
                .expect("an event")
                .unwrap();
            match line.trim_end().split_once(": ") {
                Some(("event", value)) => value.clone_into(&mut event),
                Some(("id", value)) => id = value.parse().unwrap(),
                Some(("data", value)) => value.clone_into(&mut data),
                _ if line.trim().is_empty() && !data.is_empty() => return (event, id, data),
                _ => {}
            }
        }
    }

    /// Reads changes until one satisfies `found`. The timeout is needed because the clock alone
    /// produces changes forever.
    async fn read_until_delta(&mut self, found: impl Fn(&Delta) -> bool) -> u64 {
        let search = async {
            loop {
                let (event, id, data) = self.next().await;
                assert_eq!(event, "delta");
                if found(&serde_json::from_str(&data).unwrap()) {
                    return id;
                }
            }
        };
        tokio::time::timeout(Duration::from_secs(20), search)
            .await
            .expect("the change that was waited for")
    }
}

#[tokio::test]
async fn sandbox_shows_a_banner_instead_of_the_demonstration_footer() {
    for sandbox in [false, true] {
        let running = fake::start_dashboard_with_sandbox(sandbox).await;
        let mut events = EventStreamReader::connect(&running, None).await;
        let has_status = async {
            while fetch_snapshot(&running).await.clock.leader.is_none() {
                events.next().await;
            }
        };
        tokio::time::timeout(Duration::from_secs(20), has_status)
            .await
            .unwrap();
        assert_eq!(fetch_snapshot(&running).await.clock.demonstration, !sandbox);
        let (_, page) = send_request(&running, "GET /", "", "").await;
        assert_eq!(page.contains("<aside class=\"sandbox\">"), sandbox);
        running.shut_down().await;
    }
}

#[tokio::test]
async fn event_stream_resumes_without_gap() {
    let running = fake::start_dashboard().await;
    let mut events = EventStreamReader::connect(&running, None).await;
    let (event, first, data) = events.next().await;
    assert_eq!(event, "snapshot");
    assert_eq!(
        serde_json::from_str::<Snapshot>(&data)
            .unwrap()
            .safety
            .violations
            .len(),
        13
    );

    samples::publish_incident(
        &running.bus,
        &samples::undiagnosed_incident("inc-1", "cart"),
    )
    .await;
    let seen = events
        .read_until_delta(|d| d.incidents.iter().any(|i| i.id == "inc-1"))
        .await;
    assert!(seen > first);
    drop(events);

    samples::publish_incident(
        &running.bus,
        &samples::undiagnosed_incident("inc-2", "search"),
    )
    .await;
    let mut again = EventStreamReader::connect(&running, Some(seen)).await;
    let (event, next, data) = again.next().await;
    assert_eq!(
        (event.as_str(), next),
        ("delta", seen + 1),
        "the resumed stream must neither skip nor repeat a change"
    );
    let second = |d: &Delta| d.incidents.iter().any(|i| i.id == "inc-2");
    if !second(&serde_json::from_str(&data).unwrap()) {
        again.read_until_delta(second).await;
    }

    let (event, _, _) = EventStreamReader::connect(&running, Some(7))
        .await
        .next()
        .await;
    assert_eq!(
        event, "snapshot",
        "an event id from an earlier process must get a full snapshot"
    );
    running.shut_down().await;
}

#[tokio::test]
async fn approval_applies_only_to_the_displayed_action() {
    let running = fake::start_dashboard().await;
    let mut events = EventStreamReader::connect(&running, None).await;
    let record = samples::with_diagnosis(
        samples::undiagnosed_incident("inc-1", "cart"),
        "cart runs out of memory.",
    );
    assert_eq!(
        events.next().await.0,
        "snapshot",
        "the stream must start with a snapshot"
    );
    running.coordinator.put(samples::entry_for_incident(
        "act-1",
        &record,
        EntryState::AwaitingApproval,
        Severity::Two,
    ));
    events
        .read_until_delta(|d| d.entries.iter().any(|e| e.id == "act-1"))
        .await;
    let shown = fetch_snapshot(&running).await;
    let entry = &shown.entries[0];
    assert_eq!(entry.can, ["approve", "deny"]);
    assert_eq!(
        entry.asked_because,
        "approval is required at severities 1 and 2"
    );
    assert!(
        shown.headline.text.contains("1 repair needs your approval"),
        "{}",
        shown.headline.text
    );

    let body = |digest: &str| {
        format!(r#"{{"request_id":"0123456789","digest":"{digest}","stop_epoch":0}}"#)
    };
    let (status, text) = send_request(
        &running,
        "POST /api/entries/act-1/approve",
        COMMAND_HEADERS,
        &body("another"),
    )
    .await;
    assert_eq!(status, 409, "{text}");
    for _ in 0..2 {
        let (status, text) = send_request(
            &running,
            "POST /api/entries/act-1/approve",
            COMMAND_HEADERS,
            &body(&entry.digest),
        )
        .await;
        assert_eq!(status, 200, "{text}");
    }
    let (status, _) = send_request(
        &running,
        "POST /api/entries/act-9/approve",
        COMMAND_HEADERS,
        &body(&entry.digest),
    )
    .await;
    assert_eq!(status, 404);
    let commands = running.commands();
    assert_eq!(
        commands.len(),
        1,
        "a retried request must not run the command again: {commands:?}"
    );
    assert!(
        matches!(&commands[0], Command::Approve { digest, stop_epoch: 0, .. } if digest.0 == entry.digest)
    );
    events
        .read_until_delta(|d| d.entries.iter().any(|e| e.state.id == "approved"))
        .await;
    running.shut_down().await;
}

#[tokio::test]
async fn headline_names_unsolved_incident() {
    let running = fake::start_dashboard().await;
    let mut events = EventStreamReader::connect(&running, None).await;
    events.next().await;
    let mut record = samples::incident_with_abstention("inc-1", "payment-api");
    record.needs_person_since = Some(fake::now());
    samples::publish_incident(&running.bus, &record).await;
    events
        .read_until_delta(|d| {
            d.incidents
                .iter()
                .any(|i| i.needs_person_since_ms.is_some())
        })
        .await;
    let shown = fetch_snapshot(&running).await;
    assert_eq!(
        shown.headline.text,
        "1 open incident. 1 incident needs a person: payment-api."
    );
    assert_eq!(
        (shown.headline.tone, shown.incidents[0].state.tone),
        (Tone::Asks, Tone::Asks)
    );

    // Once the entry waits for approval, the incident is no longer listed as needing a person.
    running.coordinator.put(samples::entry_for_incident(
        "act-1",
        &record,
        EntryState::AwaitingApproval,
        Severity::Three,
    ));
    record.entry = Some("act-1".into());
    samples::publish_incident(&running.bus, &record).await;
    events
        .read_until_delta(|d| {
            d.incidents
                .iter()
                .any(|i| i.needs_person_since_ms.is_none())
        })
        .await;
    assert_eq!(
        fetch_snapshot(&running).await.headline.text,
        "1 open incident. 1 repair needs your approval."
    );
    running.shut_down().await;
}

#[tokio::test]
async fn ineffective_action_is_not_a_success() {
    let running = fake::start_dashboard().await;
    let mut record = samples::with_diagnosis(
        samples::undiagnosed_incident("inc-1", "reports"),
        "reports is stuck.",
    );
    let mut entry =
        samples::entry_for_incident("act-1", &record, EntryState::Settled, Severity::Three);
    entry.outcome = Some(Outcome::NoEffect {
        why: "p95 is still 2305 ms".into(),
    });
    running.coordinator.put(entry);
    record.entry = Some("act-1".into());
    let mut events = EventStreamReader::connect(&running, None).await;
    events.next().await;
    samples::publish_incident(&running.bus, &samples::mark_resolved(record)).await;
    events
        .read_until_delta(|d| d.incidents.iter().any(|i| !i.open))
        .await;
    let shown = fetch_snapshot(&running).await;
    let (act, incident) = (&shown.entries[0], &shown.incidents[0]);
    assert_eq!(
        (act.state.words.as_str(), act.state.tone),
        ("no effect", Tone::Bad)
    );
    assert_eq!(
        incident.state.words, "resolved",
        "an incident that ended without Picket's help must be shown as resolved"
    );
    assert!(
        incident.decision.contains(": no effect; ") && incident.decision.contains("2305 ms"),
        "{}",
        incident.decision
    );
    running.shut_down().await;
}

#[tokio::test]
async fn accepts_stop_and_resume_and_rejects_bad_requests() {
    let running = fake::start_dashboard().await;
    let id = r#"{"request_id":"stop-0123456"}"#;
    assert_eq!(
        send_request(
            &running,
            "POST /api/stop",
            "content-type: application/json\r\n",
            id
        )
        .await
        .0,
        403
    );
    assert_eq!(
        send_request(
            &running,
            "POST /api/stop",
            &format!("{COMMAND_HEADERS}origin: http://evil.example\r\n"),
            id
        )
        .await
        .0,
        403
    );
    assert_eq!(
        send_request(
            &running,
            "POST /api/stop",
            COMMAND_HEADERS,
            r#"{"request_id":"x"}"#
        )
        .await
        .0,
        400
    );
    assert_eq!(
        send_request(&running, "POST /api/stop", COMMAND_HEADERS, "not json")
            .await
            .0,
        400
    );
    assert_eq!(
        send_request(
            &running,
            "POST /api/stop",
            COMMAND_HEADERS,
            &format!(r#"{{"why":"{}"}}"#, "x".repeat(20_000))
        )
        .await
        .0,
        413
    );
    assert!(running.commands().is_empty());

    let mut events = EventStreamReader::connect(&running, None).await;
    events.next().await;
    assert_eq!(
        send_request(&running, "POST /api/stop", COMMAND_HEADERS, id)
            .await
            .0,
        200
    );
    events
        .read_until_delta(|d| {
            d.safety
                .as_ref()
                .is_some_and(|s| s.stop.set && s.agents.iter().all(|a| a.phase == "observe"))
        })
        .await;
    assert!(
        fetch_snapshot(&running)
            .await
            .headline
            .text
            .starts_with("STOP is set")
    );
    let resume = |shown| format!(r#"{{"request_id":"resume-01234{shown}","stop_epoch":{shown}}}"#);
    assert_eq!(
        send_request(&running, "POST /api/resume", COMMAND_HEADERS, &resume(0))
            .await
            .0,
        409,
        "a resume with an outdated stop epoch must be rejected"
    );
    assert_eq!(
        send_request(&running, "POST /api/resume", COMMAND_HEADERS, &resume(1))
            .await
            .0,
        200
    );
    events
        .read_until_delta(|d| d.safety.as_ref().is_some_and(|s| !s.stop.set))
        .await;
    running.shut_down().await;
}

#[tokio::test]
async fn survives_unreadable_record_and_reports_outage() {
    use picket_core::ports::Bus as _;
    let running = fake::start_dashboard().await;
    let mut events = EventStreamReader::connect(&running, None).await;
    events.next().await;
    running
        .bus
        .put("incident.inc-bad", b"{]".to_vec())
        .await
        .unwrap();
    samples::publish_incident(
        &running.bus,
        &samples::undiagnosed_incident("inc-1", "cart"),
    )
    .await;
    events
        .read_until_delta(|d| d.incidents.iter().any(|i| i.id == "inc-1"))
        .await;
    assert_eq!(fetch_snapshot(&running).await.incidents.len(), 1);

    running.coordinator.lock().is_down = true;
    events
        .read_until_delta(|d| {
            d.clock
                .as_ref()
                .is_some_and(|c| c.fault.contains("no leader"))
        })
        .await;
    assert_eq!(
        fetch_snapshot(&running).await.safety.agents.len(),
        3,
        "the snapshot must keep the last known data during an outage"
    );
    running.coordinator.lock().is_down = false;
    events
        .read_until_delta(|d| d.clock.as_ref().is_some_and(|c| c.fault.is_empty()))
        .await;
    running.shut_down().await;
}

#[tokio::test]
async fn headline_reports_outage_and_clock_advances() {
    let running = fake::start_dashboard().await;
    samples::publish_freshness(&running.bus, fake::now()).await;
    let calm = "No open incidents. Nothing needs your approval.";
    pages::wait_for(&running, "", "/api/snapshot", calm).await;
    let mut events = EventStreamReader::connect(&running, None).await;
    events.next().await;

    running.coordinator.lock().is_down = true;
    events
        .read_until_delta(|d| {
            d.headline
                .as_ref()
                .is_some_and(|h| h.text.starts_with("The coordinator has not answered for"))
        })
        .await;
    let old = fetch_snapshot(&running).await;
    assert!(
        !old.headline.text.contains("Nothing needs your approval"),
        "{}",
        old.headline.text
    );
    assert!(
        old.freshness.clusters.len() == 2 && old.freshness.clusters.iter().all(|c| c.unknown),
        "{:?}",
        old.freshness
    );
    // The coordinator's clock stands still, but the page's clock goes on.
    events
        .read_until_delta(|d| {
            d.clock
                .as_ref()
                .is_some_and(|c| c.now_ms > old.clock.now_ms)
        })
        .await;

    running.coordinator.lock().is_down = false;
    events
        .read_until_delta(|d| d.headline.as_ref().is_some_and(|h| h.text == calm))
        .await;
    assert!(
        fetch_snapshot(&running)
            .await
            .freshness
            .clusters
            .iter()
            .all(|c| !c.unknown)
    );

    running.mesh.is_bus_down.store(true, Ordering::SeqCst);
    events
        .read_until_delta(|d| {
            d.headline
                .as_ref()
                .is_some_and(|h| h.text.starts_with("The bus has not answered for"))
        })
        .await;
    running.shut_down().await;
}

#[tokio::test]
async fn every_response_has_content_security_policy() {
    let running = fake::start_dashboard().await;
    for path in ["/", "/api/snapshot", "/nothing"] {
        let (_, text) = send_request(&running, &format!("GET {path}"), "", "").await;
        assert!(
            text.to_lowercase().contains(
                "content-security-policy: default-src 'none'; script-src 'self' \
                 'wasm-unsafe-eval';"
            ),
            "{text}"
        );
        assert!(!text.contains("unsafe-inline"));
    }
    running.shut_down().await;
}

#[tokio::test]
async fn refuses_non_loopback_address() {
    let config = picket_dashboard_server::DashboardConfig {
        listen: ([0, 0, 0, 0], 0).into(),
        ..Default::default()
    };
    let refused = picket_dashboard_server::Dashboard::bind(config)
        .await
        .err()
        .expect("refused");
    assert!(refused.to_string().contains("127.0.0.1"), "{refused}");
}
