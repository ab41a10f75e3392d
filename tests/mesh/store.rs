//! Tests that a mesh fills its store and uses it again, on SQLite and on PostgreSQL.

use crate::postgres::PostgresServer;
use crate::run::DemoRun;
use nix::sys::signal::Signal;
use picket::commands::db::connect_and_query_store;
use picket::roles::actuator::audit_log_file_name;
use picket::setup::wiring::Wiring;
use picket_core::audit::AuditEntry;
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::incident_record::IncidentRecord;
use picket_core::phase::Phase;
use picket_core::ports::{AuditLog as _, Bus as _, Coordinator as _};
use picket_sqlite::SqliteAuditLog;
use picket_store::{Baselines, QUERY_SUBJECT, StoreRequest, StoreResponse};
use serde_json::Value;
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);
const DAY_MS: i64 = 86_400_000;
const FORGED_INCIDENT: &str = "inc-forged";

fn stdout_of(run: &DemoRun, args: &[&str]) -> String {
    let printed = run.command(args);
    assert!(printed.status.success(), "{args:?}: {printed:?}");
    String::from_utf8(printed.stdout).unwrap()
}

/// Repeats a command until it prints `wanted`.
async fn wait_for_output(run: &DemoRun, args: &[&str], wanted: &str) {
    let has_it = async || String::from_utf8_lossy(&run.command(args).stdout).find(wanted);
    run.wait_until(&format!("{args:?} prints {wanted}"), MINUTE, has_it)
        .await;
}

fn load_wiring(run: &DemoRun) -> Wiring {
    Wiring::load(&run.dir().join("picket.yaml")).unwrap()
}

fn json_output_of(run: &DemoRun, args: &[&str]) -> Option<Value> {
    let printed = run.command(args);
    printed
        .status
        .success()
        .then(|| serde_json::from_slice(&printed.stdout).unwrap())
}

fn shadowed_actions(run: &DemoRun) -> Option<Vec<Value>> {
    let report = json_output_of(run, &["shadow", "report", "--since", "30d", "--json"])?;
    report["acts"]
        .as_array()
        .filter(|acts| !acts.is_empty())
        .cloned()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn fills_and_uses_sqlite_store() {
    fills_and_uses_the_store(&start_demo_in_observe_phase().await, "SQLite").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, pgvector, --thorough"]
async fn fills_and_uses_postgresql_store() {
    let server = PostgresServer::with_pgvector();
    let address = server.create_database("mesh");
    server.run_sql("mesh", "CREATE EXTENSION vector; CREATE USER writer");
    let run = start_demo_in_observe_phase().await;
    // A demo always starts on SQLite, so migrate it to PostgreSQL as docs/guides/store.md describes.
    let has_baselines = async || stored_baselines(&run, None).await;
    run.wait_until("baselines are stored", 3 * MINUTE, has_baselines)
        .await;
    set_store_url(&run, &address);
    stdout_of(&run, &["db", "migrate", "--writer", "writer"]);
    set_store_url(&run, &address.replace("picket@", "writer@"));
    run.sigkill("dashboard");
    wait_for_output(&run, &["db", "status"], "searched with pgvector").await;
    stdout_of(&run, &["db", "copy"]);
    fills_and_uses_the_store(&run, "PostgreSQL").await;
}

#[test]
#[ignore = "needs pgvector"]
fn takes_the_shells_database_only_if_it_has_a_store() {
    let server = PostgresServer::with_pgvector();
    let address = server.create_database("shop");
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("picket.yaml");
    let migrate = |store_url: &str| {
        let config =
            serde_json::json!({"mesh": {"data_dir": folder.path()}, "store": {"url": store_url}});
        std::fs::write(&file, config.to_string()).unwrap();
        let mut command = crate::run::picket();
        command
            .env("DATABASE_URL", &address)
            .arg("--config")
            .arg(&file);
        let printed = command.args(["db", "migrate"]).output().unwrap();
        String::from_utf8([printed.stdout, printed.stderr].concat()).unwrap()
    };
    for (store_url, expected) in [
        ("", "there is no store yet"),
        (address.as_str(), "schema: version 0 ->"),
        ("", "the schema is already at version"),
    ] {
        let printed = migrate(store_url);
        assert!(printed.contains(expected), "{printed}");
    }
}

fn set_store_url(run: &DemoRun, url: &str) {
    let (file, new) = (run.dir().join("picket.yaml"), run.dir().join("new.yaml"));
    let mut config: Value =
        serde_saphyr::from_str(&std::fs::read_to_string(&file).unwrap()).unwrap();
    config["store"]["url"] = url.into();
    std::fs::write(&new, format!("{config:#}")).unwrap();
    std::fs::rename(new, file).unwrap();
}

async fn fills_and_uses_the_store(run: &DemoRun, database: &str) {
    let record = assert_reports_shadowed_actions(run, database).await;
    let service = record.incident.service.to_string();
    wait_for_output(run, &["db", "measures", &service], "container.memory").await;
    assert_shadow_report_includes_adjudication(run, record.incident.id.as_str()).await;
    copies_audit_records(run, &record).await;
    finds_earlier_incidents(run, record.incident.id.as_str()).await;
    restarted_agents_use_baselines(run).await;
    assert_store_keeps_runbooks(run).await;
}

async fn start_demo_in_observe_phase() -> DemoRun {
    let run = DemoRun::start("one-oom", 31);
    let operator = run.operator_client().await;
    let phase = async || {
        Some(
            operator
                .status()
                .await
                .ok()?
                .phases
                .get(&AgentKind::Sre)?
                .state
                .phase,
        )
    };
    run.wait_until(
        "the demo has granted a phase",
        Duration::from_secs(120),
        async || phase().await.filter(|phase| *phase != Phase::Observe),
    )
    .await;
    let demoted = run.command(&["phase", "demote", "sre", "--why", "to see what it would do"]);
    assert!(
        demoted.status.success(),
        "{}",
        String::from_utf8_lossy(&demoted.stderr)
    );
    add_earlier_incidents(&run).await;
    run
}

/// Checks the reports on actions that were recorded but not executed in the Observe phase. Returns
/// the incident of one such action.
async fn assert_reports_shadowed_actions(run: &DemoRun, database: &str) -> IncidentRecord {
    let acts_before = run
        .wait_until(
            "the store has an action",
            Duration::from_secs(200),
            async || shadowed_actions(run),
        )
        .await;
    let act = &acts_before[0];
    assert_eq!(
        (&act["agent"], act["action"].as_str().map(str::is_empty)),
        (&Value::from("sre"), Some(false)),
        "{act:#}"
    );
    let incident = act["incident"].as_str().unwrap();
    // The record that contains the evidence arrives later, over the bus.
    let has_evidence = |acts: &Vec<Value>| {
        acts.iter().any(|act| {
            act["evidence"]
                .as_array()
                .is_some_and(|evidence| !evidence.is_empty())
        })
    };
    run.wait_until(
        "the evidence is there",
        Duration::from_secs(30),
        async || shadowed_actions(run).filter(has_evidence),
    )
    .await;
    let incidents = json_output_of(run, &["incident", "ls", "--since", "1d", "--json"]).unwrap();
    assert!(
        incidents
            .as_array()
            .unwrap()
            .iter()
            .any(|record| record["incident"]["id"] == incident),
        "{incidents:#}"
    );

    run.sigkill("dashboard");
    let kept = run
        .wait_until(
            "the dashboard is back",
            Duration::from_secs(60),
            async || shadowed_actions(run),
        )
        .await;
    assert!(
        acts_before
            .iter()
            .all(|act| kept.iter().any(|kept| kept["id"] == act["id"])),
        "{kept:#?}"
    );
    let csv = run.command(&["shadow", "report", "--csv"]).stdout;
    assert_eq!(
        String::from_utf8(csv).unwrap().lines().count(),
        shadowed_actions(run).unwrap().len() + 1
    );
    let status = json_output_of(run, &["db", "status", "--json"]).unwrap();
    assert!(
        status["place"].as_str().unwrap().starts_with(database) && status["trouble"].is_null(),
        "{status:#}"
    );
    serde_json::from_value(json_output_of(run, &["incident", "show", incident, "--json"]).unwrap())
        .unwrap()
}

async fn assert_shadow_report_includes_adjudication(run: &DemoRun, incident: &str) {
    assert!(stdout_of(run, &["shadow", "report"]).contains("precision: not known"));
    stdout_of(run, &["incident", "judge", incident, "--correct"]);
    wait_for_output(
        run,
        &["shadow", "report", "--html"],
        "precision: 100 % (95 % interval: 21 to 100 %)",
    )
    .await;
}

async fn copies_audit_records(run: &DemoRun, record: &IncidentRecord) {
    // No action runs in Observe, so the test adds the record.
    let file = audit_log_file_name(record.incident.service.cluster.as_str());
    let log = SqliteAuditLog::open(
        load_wiring(run)
            .ensure_data_dir("audit")
            .unwrap()
            .join(file),
    )
    .await;
    let entry = AuditEntry {
        at: record.incident.opened_at,
        actor: "test".into(),
        kind: "note".into(),
        subject: String::new(),
        detail: Value::Null,
    };
    let added = log.unwrap().append(entry).await.unwrap();
    wait_for_output(run, &["db", "audit", "--json"], &added.hash.0).await;
}

/// Returns the stored baselines of this service, or of any.
async fn stored_baselines(run: &DemoRun, service: Option<&ServiceId>) -> Option<Baselines> {
    let (agent, mut after) = (AgentKind::FinOps, None);
    loop {
        let answer =
            connect_and_query_store(&load_wiring(run), &StoreRequest::Baselines { agent, after })
                .await;
        let StoreResponse::Baselines { services, next } = answer.ok()? else {
            return None;
        };
        let is_wanted = |one: &Baselines| service.is_none_or(|service| *service == one.service);
        if let Some(found) = services.into_iter().find(is_wanted) {
            return Some(found);
        }
        after = Some(next?);
    }
}

/// Publishes yesterday's incidents of the workload that is about to fail, one for each symptom that
/// may come first.
async fn add_earlier_incidents(run: &DemoRun) {
    let bus = load_wiring(run).connect_bus().await.unwrap();
    let unsigned = bus.clone().with_signer(None);
    for symptom in ["oom_killed", "memory_high", "restarts"] {
        let sample = include_str!("../fixtures/stored/incident.json");
        let mut record: IncidentRecord = serde_json::from_str(sample).unwrap();
        let incident = &mut record.incident;
        incident.id = format!("inc-yesterday-{symptom}").into();
        incident.service.name = "recommendations".into();
        incident.fingerprint = format!("{}|{symptom}", incident.service);
        let at = incident.onset.plus_ms(-DAY_MS);
        [incident.onset, incident.opened_at, incident.updated_at] = [at; 3];
        let mut forged = record.clone();
        forged.incident.id = FORGED_INCIDENT.into();
        for (bus, record) in [(&unsigned, forged), (&bus, record)] {
            let topic = IncidentRecord::topic(&record.incident.id);
            bus.put(&topic, serde_json::to_vec(&record).unwrap())
                .await
                .unwrap();
        }
    }
}

/// The store has the signed incidents by now, so it has also read the forged one before them.
async fn assert_store_takes_no_unsigned_write(run: &DemoRun) {
    let unsigned = load_wiring(run)
        .connect_bus()
        .await
        .unwrap()
        .with_signer(None);
    let ask = async |request: StoreRequest| -> StoreResponse {
        let answer = unsigned.ask(QUERY_SUBJECT, serde_json::to_vec(&request).unwrap());
        serde_json::from_slice(&answer.await.unwrap()).unwrap()
    };
    let answer = ask(StoreRequest::PutAudit { records: vec![] }).await;
    assert!(
        matches!(&answer, StoreResponse::Failed { why } if why.contains("not signed")),
        "{answer:?}"
    );
    let answer = ask(StoreRequest::Incidents {
        since_ms: 30 * DAY_MS,
        id: Some(FORGED_INCIDENT.into()),
        workload: None,
        after: None,
        search: String::new(),
    })
    .await;
    assert!(
        matches!(&answer, StoreResponse::Incidents { records, .. } if records.is_empty()),
        "{answer:?}"
    );
}

async fn finds_earlier_incidents(run: &DemoRun, incident: &str) {
    wait_for_output(run, &["incident", "show", incident], "seen before: once").await;
    let rules = stdout_of(run, &["incident", "show", incident, "-v"]);
    assert!(
        rules.lines().any(|line| line.starts_with("cause ")),
        "{rules}"
    );
    let found = stdout_of(
        run,
        &["incident", "ls", "--since=30d", "--search=yesterday"],
    );
    assert!(
        found.contains("inc-yesterday") && !found.contains(incident),
        "{found}"
    );
    assert_store_takes_no_unsigned_write(run).await;
}

/// Stores a baseline value that telemetry cannot produce (99 idle days), and restarts the agents.
/// If they save that value again, they have loaded it from the store.
async fn restarted_agents_use_baselines(run: &DemoRun) {
    run.send_signal("agents", Signal::SIGSTOP);
    let mut stored = stored_baselines(run, None).await.unwrap();
    stored.at = run.operator_client().await.status().await.unwrap().now;
    stored.learned["idle"]["longest_pause_ms"] = (99 * DAY_MS).into();
    let (agent, services) = (AgentKind::FinOps, vec![stored.clone()]);
    connect_and_query_store(
        &load_wiring(run),
        &StoreRequest::PutBaselines { agent, services },
    )
    .await
    .unwrap();
    run.sigkill("agents");

    let newer = async || {
        stored_baselines(run, Some(&stored.service))
            .await
            .filter(|new| new.at > stored.at)
    };
    let saved = run
        .wait_until("the new agents have saved", 3 * MINUTE, newer)
        .await;
    assert_eq!(saved.learned["idle"]["longest_pause_ms"], 99 * DAY_MS);
}

async fn assert_store_keeps_runbooks(run: &DemoRun) {
    let folder = tempfile::tempdir().unwrap();
    let runbook = folder.path().join("team/oom.md");
    std::fs::create_dir(folder.path().join("team")).unwrap();
    std::fs::write(
        &runbook,
        "# Ask Ann first\nIf a container was OOMKilled, ask Ann, then increase the memory \
         limit.\n",
    )
    .unwrap();
    let added = run.wait_until(
        "the store takes a runbook",
        Duration::from_secs(60),
        async || {
            let added = run.command(&["kb", "add", runbook.to_str().unwrap()]);
            added.status.success().then_some(added.stdout)
        },
    );
    assert!(
        String::from_utf8(added.await)
            .unwrap()
            .contains("added 1 documents")
    );
    let confirmed = run.command(&["kb", "confirm", "team/oom"]);
    assert!(
        confirmed.status.success(),
        "{}",
        String::from_utf8_lossy(&confirmed.stderr)
    );
    let documents = json_output_of(run, &["kb", "ls", "--json"]).unwrap();
    let document = documents
        .as_array()
        .unwrap()
        .iter()
        .find(|document| document["id"] == "team/oom")
        .unwrap();
    assert_eq!(document["confirmed_by"], "operator", "{document:#}");
    let found = json_output_of(
        run,
        &[
            "kb",
            "search",
            "--json",
            "ask Ann about a container that was OOMKilled",
        ],
    )
    .unwrap();
    assert!(
        found
            .as_array()
            .unwrap()
            .iter()
            .any(|passage| passage["document"] == "team/oom"),
        "{found:#}"
    );
}
