//! Tests the page in a real browser. Needs node, npm and Chromium.
//!
//! Set `PICKET_PICTURES` to a folder to keep the screenshots.

mod fleet;
mod whole_lists;

use crate::cached_packages;
use crate::fake::{self, RunningDashboard, now, samples, scenes};
use picket_core::access::Role;
use picket_core::blocker::Blocker;
use picket_core::coordination::Command;
use picket_core::ids::ServiceId;
use picket_core::ledger::EntryState;
use picket_core::severity::Severity;
use serde_json::json;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

/// Runs a script of `tests/browser` against the dashboard, and fails with its output. `argument`
/// names its screenshots.
async fn run_script(running: &RunningDashboard, script: &str, argument: &str, workloads: usize) {
    cached_packages::BROWSER.install().unwrap();
    let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/browser");
    let output = tokio::process::Command::new("node")
        .arg(scripts.join(script))
        .arg(format!("http://{}/", running.address))
        .arg(argument)
        .env("PICKET_WORKLOADS", workloads.to_string())
        .env("PICKET_WATCH_S", "60")
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output();
    let output = tokio::time::timeout(Duration::from_secs(900), output)
        .await
        .expect("the browser took longer than a quarter of an hour")
        .expect("node must be installed");
    println!("{}", String::from_utf8_lossy(&output.stdout));
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");
}

/// Starts a dashboard with sign-in, with this user and with `clerk`, an operator of `shop`.
async fn start_with_clerk_and(subject: &str, role: Role) -> RunningDashboard {
    let running = fake::start_dashboard_with(fake::require_sign_in).await;
    scenes::grant(&running, subject, role, &[]).await;
    scenes::grant(&running, "user:clerk", Role::Operator, &["shop"]).await;
    running
}

async fn publish_workload(running: &RunningDashboard, service: ServiceId) {
    scenes::publish_workload(running, &samples::workload(service)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs chromium, node"]
async fn every_page_is_usable_without_data() {
    let running = fake::start_dashboard().await;
    run_script(&running, "pages.mjs", "empty", 0).await;
    running.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs chromium, node"]
async fn person_acknowledges_mutes_and_requests() {
    let running = fake::start_dashboard().await;
    let record = samples::incident_with_abstention("inc-1", "search");
    publish_workload(&running, record.incident.service.clone()).await;
    running.publish_incident(&record).await;
    run_script(&running, "steering.mjs", "steered", 0).await;
    running.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs chromium, node"]
async fn person_reads_a_warning_and_marks_the_conclusion() {
    let running = fake::start_dashboard().await;
    let mut record = samples::diagnosed_incident("inc-1", "cart", "");
    let entry = samples::approval_request("act-1", &record);
    let found = scenes::warning_against(&entry, "The cache <b>leaks</b>.", "shop");
    record.entry = Some(entry.id.clone());
    running.put_entry(entry);
    running.publish_incident(&record).await;
    scenes::publish_investigation(&running, &found).await;
    run_script(&running, "conclusion.mjs", "concluded", 0).await;
    running.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs chromium, node"]
async fn team_reads_its_part_and_admin_saves_a_drafted_playbook() {
    let running = start_with_clerk_and("user:admin", Role::Admin).await;
    publish_workload(&running, samples::service_id("worker")).await;
    let when = json!({ "kind": "weekly", "days": ["friday"], "from_minute": 1080, "minutes": 480 });
    let own = json!({
        "places": [{ "namespaces": ["shop", "treasury"], "limits": { "cooldown_ms": 3_600_000 } }],
        "settings": [{ "name": "detection_sensitivity", "workloads": "worker", "value": 0.5 }],
        "caps": [{ "namespace": "shop", "at_most": "assist" }],
        "freezes": [{ "workloads": "work*", "when": when, "except": [], "why": "the backup" }],
    });
    scenes::save_policy(&running, own, None).await;
    scenes::list_suspended_playbook(&running, "user:admin");
    // It is another team's, because a waiting repair would displace the overview's note.
    let mut in_git = samples::undiagnosed_incident("inc-1", "books");
    "treasury".clone_into(&mut in_git.incident.service.namespace);
    running.put_entry(scenes::pull_request(&in_git, None));
    scenes::publish_shadowed_repair(&running, "inc-2", "act-2", Some(Blocker::Observe)).await;
    scenes::publish_shadowed_repair(&running, "inc-3", "act-3", None).await;
    scenes::publish_request_that_helped(&running).await;
    scenes::publish_shared_incident(&running).await;
    run_script(&running, "teams.mjs", "teams", 1).await;
    assert_eq!(
        running.mesh.rules.clone_state().policy().playbooks().len(),
        1
    );
    running.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs chromium, node"]
async fn two_people_search_what_they_see_and_keep_the_cluster() {
    let running = start_with_clerk_and("user:viewer", Role::Viewer).await;
    for (number, cluster, namespace, name) in [
        (0, "east", "shop", "cart"),
        (1, "west", "shop", "cart"),
        (2, "east", "treasury", "vault"),
    ] {
        let service = ServiceId::new(cluster, namespace, name);
        publish_workload(&running, service.clone()).await;
        // The first is the healthy twin of the second.
        if number == 0 {
            continue;
        }
        let mut record = samples::undiagnosed_incident(&format!("inc-{number}"), name);
        let incident = &mut record.incident;
        incident.anomalies.truncate(2);
        for anomaly in &mut incident.anomalies {
            anomaly.service = service.clone();
        }
        incident.subgraph.clear();
        incident.services = vec![service.clone()];
        incident.service = service;
        let record = samples::with_diagnosis(record, "");
        let id = format!("act-{number}");
        running.put_entry(samples::entry_for_incident(
            &id,
            &record,
            EntryState::Cancelled,
            Severity::Three,
        ));
        running.publish_incident(&record).await;
    }
    run_script(&running, "search.mjs", "search", 3).await;
    running.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs chromium, node"]
async fn every_page_is_usable_with_a_large_fleet() {
    let running = fake::start_dashboard().await;
    fleet::publish(&running).await;
    let pages = run_script(&running, "pages.mjs", "fleet", fleet::WORKLOADS);
    // The script can run for longer than telemetry counts as fresh.
    let keep_sending = async {
        let mut seconds = tokio::time::interval(Duration::from_secs(1));
        loop {
            seconds.tick().await;
            running.publish_freshness(now()).await;
        }
    };
    tokio::select! {
        () = pages => {}
        () = keep_sending => {}
    }
    running.publish_freshness(now().plus_ms(-600_000)).await;
    scenes::save_policy(&running, json!({}), Some("values.yaml")).await;
    run_script(&running, "freezes.mjs", "frozen", fleet::WORKLOADS).await;
    running.shut_down().await;
}

/// Opens two incidents that stay, and takes others through all their states. Never returns.
async fn play_incidents(running: &RunningDashboard) {
    let unclear = samples::incident_with_abstention("inc-1", "search");
    running.publish_incident(&unclear).await;
    let sentence = "payments loses pods to memory 40 s after each deploy window opens.";
    let mut asked = samples::diagnosed_incident("inc-2", "payments", sentence);
    running.put_entry(samples::approval_request("act-2", &asked));
    asked.entry = Some("act-2".into());
    running.publish_incident(&asked).await;
    let mut beat = tokio::time::interval(Duration::from_millis(300));
    let mut pause = async || {
        for _ in 0..3 {
            running.publish_freshness(now()).await;
            beat.tick().await;
        }
    };
    let sentence =
        "cart lost three pods to memory in 40 s because its limit is too low for its load.";
    for round in 3..=40 {
        let (incident, act) = (format!("inc-{round}"), format!("act-{round}"));
        let seen = samples::undiagnosed_incident(&incident, "cart");
        running.publish_incident(&seen).await;
        pause().await;
        let mut known = samples::with_diagnosis(seen, sentence);
        let entry =
            samples::entry_for_incident(&act, &known, EntryState::Permitted, Severity::Three);
        running.put_entry(entry);
        known.entry = Some(act.as_str().into());
        running.publish_incident(&known).await;
        for state in [
            EntryState::Claimed,
            EntryState::Observing,
            EntryState::Settled,
        ] {
            pause().await;
            running.coordinator.move_entry_to(&act, state);
        }
        let resolved = samples::mark_resolved(known);
        running.publish_incident(&resolved).await;
    }
    std::future::pending().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs chromium, node"]
async fn page_shows_incident_lifecycle_and_sets_stop() {
    let folder = tempfile::tempdir().unwrap();
    let out = std::env::var_os("PICKET_PICTURES")
        .map_or_else(|| folder.path().to_path_buf(), Into::into)
        .join("dashboard.png");
    let running = fake::start_dashboard().await;
    let script = run_script(&running, "watch.mjs", out.to_str().unwrap(), 0);
    tokio::select! {
        () = script => {}
        () = play_incidents(&running) => {}
    }
    assert!(out.exists());
    let is_stop = |command: &Command| matches!(command, Command::Stop { .. });
    let stops = running.commands().into_iter().filter(is_stop).count();
    assert_eq!(stops, 1, "one click must send exactly one STOP command");
    running.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs chromium, node"]
async fn two_people_decide_about_the_same_actions_and_agents() {
    let running = fake::start_dashboard_with(fake::require_sign_in).await;
    running.mesh.use_state(fake::ledger::for_two_people().state);
    run_script(&running, "decisions.mjs", "decided", 0).await;
    running.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs chromium, node"]
async fn two_people_lose_no_text_and_give_one_judgement() {
    let running = fake::start_dashboard_with(fake::require_sign_in).await;
    for user in ["user:ada", "user:lee"] {
        scenes::grant(&running, user, Role::Admin, &[]).await;
    }
    let record = samples::diagnosed_incident("inc-1", "cart", "");
    running.publish_incident(&record).await;
    running.mesh.record().await;
    run_script(&running, "texts.mjs", "", 0).await;
    running.shut_down().await;
}
