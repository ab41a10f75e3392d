//! Tests the page in a real browser: an incident appears and is resolved, and STOP takes effect.
//! Needs node, npm and Chromium.
//!
//! Needs node, npm and Chromium.

mod fake;

use fake::samples;
use picket_core::ledger::EntryState;
use picket_core::severity::Severity;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn page_shows_incident_lifecycle_and_sets_stop() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let folder = tempfile::tempdir().unwrap();
    // Set PICKET_PICTURES to a folder to keep the screenshots.
    let out = std::env::var_os("PICKET_PICTURES")
        .map_or_else(|| folder.path().to_path_buf(), Into::into)
        .join("dashboard.png");
    let running = fake::start_dashboard().await;
    let (bus, coordinator) = (running.bus.clone(), running.coordinator.clone());

    let scene = tokio::spawn(async move {
        let mut beat = tokio::time::interval(Duration::from_millis(300));
        let asked = samples::with_diagnosis(
            samples::undiagnosed_incident("inc-2", "payments"),
            "payments loses pods to memory 40 s after each deploy window opens; I propose a \
             higher limit; you are asked because severity is 2.",
        );
        samples::publish_incident(&bus, &samples::incident_with_abstention("inc-1", "search"))
            .await;
        let mut waiting = samples::entry_for_incident(
            "act-2",
            &asked,
            EntryState::AwaitingApproval,
            Severity::Two,
        );
        waiting.history[0].1 = EntryState::AwaitingApproval;
        coordinator.put(waiting);
        samples::publish_incident(
            &bus,
            &picket_core::incident_record::IncidentRecord {
                entry: Some("act-2".into()),
                ..asked
            },
        )
        .await;
        // In each round, one incident goes through all its states.
        for round in 3.. {
            let (incident, act) = (format!("inc-{round}"), format!("act-{round}"));
            let seen = samples::undiagnosed_incident(&incident, "cart");
            samples::publish_incident(&bus, &seen).await;
            for _ in 0..3 {
                samples::publish_freshness(&bus).await;
                beat.tick().await;
            }
            let mut known = samples::with_diagnosis(
                seen,
                "cart lost three pods to memory in 40 s because its limit is too low for its \
                 load; I propose to raise the limit to 768 MiB.",
            );
            coordinator.put(samples::entry_for_incident(
                &act,
                &known,
                EntryState::Permitted,
                Severity::Three,
            ));
            known.entry = Some(act.as_str().into());
            samples::publish_incident(&bus, &known).await;
            for state in [
                EntryState::Claimed,
                EntryState::Observing,
                EntryState::Settled,
            ] {
                for _ in 0..3 {
                    samples::publish_freshness(&bus).await;
                    beat.tick().await;
                }
                coordinator.move_entry_to(&act, state);
            }
            samples::publish_incident(&bus, &samples::mark_resolved(known)).await;
            if round == 40 {
                break;
            }
        }
    });

    let watched = tokio::process::Command::new("node")
        .arg(root.join("tests/browser/watch.mjs"))
        .arg(format!("http://{}/", running.address))
        .arg(&out)
        .env("PICKET_WATCH_S", "60")
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output();
    let watched = tokio::time::timeout(Duration::from_secs(240), watched)
        .await
        .expect("the browser took longer than four minutes")
        .expect("node must be installed");
    scene.abort();
    let said = format!(
        "{}{}",
        String::from_utf8_lossy(&watched.stdout),
        String::from_utf8_lossy(&watched.stderr)
    );
    assert!(watched.status.success(), "{said}");
    assert!(out.exists(), "{said}");
    let stops = running
        .coordinator
        .commands()
        .into_iter()
        .filter(|c| matches!(c, picket_core::coordination::Command::Stop { .. }))
        .count();
    assert_eq!(stops, 1, "one click must send exactly one STOP command");
    running.shut_down().await;
}
