//! Tests the page in a real browser. Needs node, npm and Chromium.
//!
//! Set `PICKET_PICTURES` to a folder to keep the screenshots.

#[path = "../../../tests/cache/packages.rs"]
mod cached_packages;
mod fake;
mod fleet;
mod texts;
mod whole_lists;

use fake::{RunningDashboard, now, samples, scenes};
use picket_core::access::{AccessChange, Role};
use picket_core::blocker::Blocker;
use picket_core::ids::ServiceId;
use picket_core::ledger::EntryState;
use picket_core::ports::Bus as _;
use picket_core::severity::Severity;
use picket_core::topics::{PublishedService, service_topic};
use serde_json::json;
use std::ffi::OsStr;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

/// Runs a script of `tests/browser` against the dashboard, and fails with its output.
async fn run_script(
    script: &str,
    running: &RunningDashboard,
    argument: &OsStr,
    variable: (&str, &str),
) {
    cached_packages::BROWSER.install().unwrap();
    let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/browser");
    let output = tokio::process::Command::new("node")
        .arg(scripts.join(script))
        .arg(format!("http://{}/", running.address))
        .arg(argument)
        .env(variable.0, variable.1)
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output();
    let output = tokio::time::timeout(Duration::from_secs(900), output)
        .await
        .expect("the browser took longer than a quarter of an hour")
        .expect("node must be installed");
    println!("{}", String::from_utf8_lossy(&output.stdout));
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
}

async fn publish_workload(running: &RunningDashboard, service: ServiceId) {
    let topic = service_topic(&service);
    let workload = PublishedService {
        service,
        facts: Some(Default::default()),
        readings: Default::default(),
    };
    let value = serde_json::to_vec(&workload).unwrap();
    running.bus.put(&topic, value).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs chromium, node"]
async fn every_page_is_usable_without_data() {
    let running = fake::start_dashboard().await;
    run_script(
        "pages.mjs",
        &running,
        OsStr::new("empty"),
        ("PICKET_WORKLOADS", "0"),
    )
    .await;
    running.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs chromium, node"]
async fn person_acknowledges_mutes_and_requests() {
    let running = fake::start_dashboard().await;
    let record = samples::incident_with_abstention("inc-1", "search");
    publish_workload(&running, record.incident.service.clone()).await;
    samples::publish_incident(&running.bus, &record).await;
    run_script(
        "steering.mjs",
        &running,
        OsStr::new("steered"),
        ("PICKET_WORKLOADS", "0"),
    )
    .await;
    running.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs chromium, node"]
async fn person_reads_a_warning_and_marks_the_conclusion() {
    let running = fake::start_dashboard().await;
    let mut record = samples::with_diagnosis(samples::undiagnosed_incident("inc-1", "cart"), "");
    let entry = samples::entry_for_incident(
        "act-1",
        &record,
        EntryState::AwaitingApproval,
        Severity::Two,
    );
    let found = scenes::warning_against(&entry, "The cache <b>leaks</b>.", "shop");
    record.entry = Some(entry.id.clone());
    running.coordinator.put(entry);
    samples::publish_incident(&running.bus, &record).await;
    scenes::publish_investigation(&running, &found).await;
    run_script(
        "conclusion.mjs",
        &running,
        OsStr::new("concluded"),
        ("PICKET_WORKLOADS", "0"),
    )
    .await;
    running.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs chromium, node"]
async fn team_reads_its_part_and_admin_saves_a_drafted_playbook() {
    let running = fake::start_dashboard_with_sign_in().await;
    for binding in [
        scenes::binding("user:admin", Role::Admin, &[]),
        scenes::binding("user:clerk", Role::Operator, &["shop"]),
    ] {
        scenes::change_access(&running, AccessChange::GrantRole { binding }).await;
    }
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
    running.coordinator.put(scenes::pull_request(&in_git, None));
    scenes::publish_shadowed_repair(&running, "inc-2", "act-2", Some(Blocker::Observe)).await;
    scenes::publish_shadowed_repair(&running, "inc-3", "act-3", None).await;
    scenes::publish_request_that_helped(&running).await;
    scenes::publish_shared_incident(&running).await;
    run_script(
        "teams.mjs",
        &running,
        OsStr::new("teams"),
        ("PICKET_WORKLOADS", "1"),
    )
    .await;
    assert_eq!(
        running.mesh.rules.clone_state().policy().playbooks().len(),
        1
    );
    running.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs chromium, node"]
async fn two_people_search_what_they_see_and_keep_the_cluster() {
    let running = fake::start_dashboard_with_sign_in().await;
    for binding in [
        scenes::binding("user:viewer", Role::Viewer, &[]),
        scenes::binding("user:clerk", Role::Operator, &["shop"]),
    ] {
        scenes::change_access(&running, AccessChange::GrantRole { binding }).await;
    }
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
        running.coordinator.put(samples::entry_for_incident(
            &id,
            &record,
            EntryState::Cancelled,
            Severity::Three,
        ));
        samples::publish_incident(&running.bus, &record).await;
    }
    run_script(
        "search.mjs",
        &running,
        OsStr::new("search"),
        ("PICKET_WORKLOADS", "3"),
    )
    .await;
    running.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs chromium, node"]
async fn every_page_is_usable_with_a_large_fleet() {
    let running = fake::start_dashboard().await;
    fleet::publish(&running).await;
    let workloads = fleet::WORKLOADS.to_string();
    let pages = run_script(
        "pages.mjs",
        &running,
        OsStr::new("fleet"),
        ("PICKET_WORKLOADS", &workloads),
    );
    // The script can run for longer than telemetry counts as fresh.
    let keep_sending = async {
        let mut seconds = tokio::time::interval(Duration::from_secs(1));
        loop {
            seconds.tick().await;
            samples::publish_freshness(&running.bus, now()).await;
        }
    };
    tokio::select! {
        () = pages => {}
        () = keep_sending => {}
    }
    samples::publish_freshness(&running.bus, now().plus_ms(-600_000)).await;
    scenes::save_policy(&running, json!({}), Some("values.yaml")).await;
    run_script(
        "freezes.mjs",
        &running,
        OsStr::new("frozen"),
        ("PICKET_WORKLOADS", &workloads),
    )
    .await;
    running.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs chromium, node"]
async fn page_shows_incident_lifecycle_and_sets_stop() {
    let folder = tempfile::tempdir().unwrap();
    let out = std::env::var_os("PICKET_PICTURES")
        .map_or_else(|| folder.path().to_path_buf(), Into::into)
        .join("dashboard.png");
    let running = fake::start_dashboard().await;
    let (bus, coordinator) = (running.bus.clone(), running.coordinator.clone());

    let scene = tokio::spawn(async move {
        let mut beat = tokio::time::interval(Duration::from_millis(300));
        let asked = samples::with_diagnosis(
            samples::undiagnosed_incident("inc-2", "payments"),
            "payments loses pods to memory 40 s after each deploy window opens.",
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
                samples::publish_freshness(&bus, now()).await;
                beat.tick().await;
            }
            let mut known = samples::with_diagnosis(
                seen,
                "cart lost three pods to memory in 40 s because its limit is too low for its \
                 load.",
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
                    samples::publish_freshness(&bus, now()).await;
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

    run_script(
        "watch.mjs",
        &running,
        out.as_os_str(),
        ("PICKET_WATCH_S", "60"),
    )
    .await;
    scene.abort();
    assert!(out.exists());
    let stops = running
        .commands()
        .into_iter()
        .filter(|c| matches!(c, picket_core::coordination::Command::Stop { .. }))
        .count();
    assert_eq!(stops, 1, "one click must send exactly one STOP command");
    running.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs chromium, node"]
async fn two_people_decide_about_the_same_actions_and_agents() {
    let running = fake::start_dashboard_with_sign_in().await;
    running.mesh.use_state(fake::ledger::for_two_people().state);
    run_script(
        "decisions.mjs",
        &running,
        OsStr::new("decided"),
        ("PICKET_WORKLOADS", "0"),
    )
    .await;
    running.shut_down().await;
}
