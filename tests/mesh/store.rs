//! Tests that a mesh fills its store and uses it again, on SQLite and on PostgreSQL.

use crate::json::{item, items, text};
use crate::mesh_run::{FIRST_FAULT_AFTER_S, MeshRun, demo_like_config};
use crate::postgres::PostgresServer;
use nix::sys::signal::Signal;
use picket::commands::db::connect_and_query_store;
use picket::roles::actuator::audit_log_file_name;
use picket_core::audit::AuditEntry;
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::incident_record::IncidentRecord;
use picket_core::ports::{AuditLog as _, Bus as _};
use picket_sqlite::SqliteAuditLog;
use picket_store::{Baselines, QUERY_SUBJECT, StoreRequest, StoreResponse};
use picket_test_kit::{Launcher, Run as _, assert_has, assert_lacks};
use serde_json::{Value, json};

const DAY_MS: i64 = 86_400_000;
const FORGED_INCIDENT: &str = "inc-forged";

/// Returns the list of actions that the store has, unless it is empty.
fn shadowed_actions(run: &MeshRun) -> Option<Value> {
    let mut report = run.picket("shadow report --since 30d --json").try_json()?;
    report["acts"][0].is_object().then(|| report["acts"].take())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn fills_and_uses_sqlite_store() {
    fills_and_uses_the_store(&start_in_observe_phase().await, "SQLite").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, pgvector, --thorough"]
async fn fills_and_uses_postgresql_store() {
    let server = PostgresServer::with_pgvector();
    let address = server.create_database("mesh");
    server.run_sql("mesh", "CREATE EXTENSION vector; CREATE USER writer");
    let run = start_in_observe_phase().await;
    // The mesh starts on SQLite, and moves to PostgreSQL as docs/guides/store.md describes.
    let has_baselines = async || stored_baselines(&run, None).await;
    run.until("baselines are stored", has_baselines).await;
    set_store_url(&run, &address);
    run.picket("db migrate --writer writer").succeeds();
    set_store_url(&run, &address.replace("picket@", "writer@"));
    run.restart_role("dashboard");
    let mut status = run.picket("db status");
    status.eventually_prints("searched with pgvector");
    run.picket("db copy").succeeds();
    fills_and_uses_the_store(&run, "PostgreSQL").await;
}

#[test]
#[ignore = "needs pgvector"]
fn takes_the_shells_database_only_if_it_has_a_store() {
    let server = PostgresServer::with_pgvector();
    let address = server.create_database("shop");
    let folder = Launcher::default();
    for (store_url, expected) in [
        ("", "there is no store yet"),
        (address.as_str(), "schema: version 0 ->"),
        ("", "the schema is already at version"),
    ] {
        let config = json!({"mesh": {"data_dir": folder.folder()}, "store": {"url": store_url}});
        folder.write("picket.yaml", config.to_string());
        let mut migrate = folder.picket("db migrate");
        let outcome = migrate.env("DATABASE_URL", &address).run();
        assert_has(&outcome.to_string(), &[expected]);
    }
}

fn set_store_url(run: &MeshRun, url: &str) {
    let mut config: Value = serde_saphyr::from_str(&run.read(&run.config)).unwrap();
    config["store"]["url"] = url.into();
    run.write("new.yaml", format!("{config:#}"));
    std::fs::rename(run.path("new.yaml"), run.config_path()).unwrap();
}

async fn fills_and_uses_the_store(run: &MeshRun, database: &str) {
    let record = assert_reports_shadowed_actions(run, database).await;
    let (incident, service) = (record.incident.id.as_str(), &record.incident.service);
    let mut measures = run.picket(&format!("db measures {service}"));
    measures.eventually_prints("container.memory");
    assert_shadow_report_includes_adjudication(run, incident);
    copies_audit_records(run, &record).await;
    finds_earlier_incidents(run, incident);
    assert_store_takes_no_unsigned_write(run).await;
    restarted_agents_use_baselines(run).await;
    assert_store_keeps_runbooks(run);
}

async fn start_in_observe_phase() -> MeshRun {
    let run = MeshRun::under_demo_ca(demo_like_config()).await;
    run.start_role("dashboard");
    run.start_role("agent");
    add_earlier_incidents(&run).await;
    run.start_cluster(FIRST_FAULT_AFTER_S).await;
    run
}

/// Checks the reports on actions that were recorded but not executed in the Observe phase. Returns
/// the incident of one such action.
async fn assert_reports_shadowed_actions(run: &MeshRun, database: &str) -> IncidentRecord {
    let actions = async || shadowed_actions(run);
    let before = run.until("the store has an action", &actions).await;
    assert_eq!(before[0]["agent"], "sre");
    assert_ne!(text(&before[0]["action"]), "");
    let incident = text(&before[0]["incident"]);
    // The record that contains the evidence arrives later, over the bus.
    let has_evidence = async || {
        let has = |action: &Value| !action["evidence"][0].is_null();
        shadowed_actions(run).is_some_and(|actions| items(&actions).iter().any(has))
    };
    run.until("the evidence is there", has_evidence).await;
    let incidents = run.picket("incident ls --since 1d --json").json();
    item(&incidents, "/incident/id", incident);

    run.restart_role("dashboard");
    let kept = run.until("the dashboard is back", &actions).await;
    for action in items(&before) {
        item(&kept, "/id", text(&action["id"]));
    }
    let csv = run.picket("shadow report --csv").succeeds();
    let rows = items(&shadowed_actions(run).unwrap()).len();
    assert_eq!(csv.lines().count(), rows + 1);
    let status = run.picket("db status --json").json();
    assert!(text(&status["place"]).starts_with(database), "{status:#}");
    assert_eq!(status["trouble"], Value::Null);
    serde_json::from_value(run.picket("incident show --json").arg(incident).json()).unwrap()
}

fn assert_shadow_report_includes_adjudication(run: &MeshRun, incident: &str) {
    run.picket("shadow report").prints("precision: not known");
    let mut judge = run.picket("incident judge --correct");
    judge.arg(incident).succeeds();
    run.picket("shadow report --html")
        .eventually_prints("precision: 100 % (95 % interval: 21 to 100 %)");
}

async fn copies_audit_records(run: &MeshRun, record: &IncidentRecord) {
    // No action runs in Observe, so the test adds the record.
    let file = audit_log_file_name(record.incident.service.cluster.as_str());
    let folder = run.wiring.ensure_data_dir("audit").unwrap();
    let log = SqliteAuditLog::open(folder.join(file)).await;
    let entry = AuditEntry {
        at: record.incident.opened_at,
        actor: "test".into(),
        kind: "note".into(),
        subject: String::new(),
        detail: Value::Null,
    };
    let added = log.unwrap().append(entry).await.unwrap();
    let mut audit = run.picket("db audit --json");
    audit.eventually_prints(&added.hash.0);
}

/// Returns the stored baselines of this service, or of any.
async fn stored_baselines(run: &MeshRun, service: Option<&ServiceId>) -> Option<Baselines> {
    let (agent, mut after) = (AgentKind::FinOps, None);
    loop {
        let request = StoreRequest::Baselines { agent, after };
        let answer = connect_and_query_store(&run.wiring, &request).await;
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
async fn add_earlier_incidents(run: &MeshRun) {
    let unsigned = run.bus.clone().with_signer(None);
    for symptom in ["oom_killed", "memory_high", "restarts"] {
        let sample = include_str!("../fixtures/stored/incident.json");
        let mut record: IncidentRecord = serde_json::from_str(sample).unwrap();
        let incident = &mut record.incident;
        incident.id = format!("inc-yesterday-{symptom}").into();
        incident.service.name = "recommendations".into();
        incident.fingerprint = format!("{}|{symptom}", incident.service);
        let at = run.wiring.clock.now().plus_ms(-DAY_MS);
        [incident.onset, incident.opened_at, incident.updated_at] = [at; 3];
        let mut forged = record.clone();
        forged.incident.id = FORGED_INCIDENT.into();
        for (bus, record) in [(&unsigned, forged), (&run.bus, record)] {
            let topic = IncidentRecord::topic(&record.incident.id);
            bus.put(&topic, serde_json::to_vec(&record).unwrap())
                .await
                .unwrap();
        }
    }
}

/// The store has the signed incidents by now, so it has also read the forged one before them.
async fn assert_store_takes_no_unsigned_write(run: &MeshRun) {
    let unsigned = run.bus.clone().with_signer(None);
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

fn finds_earlier_incidents(run: &MeshRun, incident: &str) {
    let mut show = run.picket(&format!("incident show {incident}"));
    show.eventually_prints("seen before: once");
    show.arg("-v").prints("\ncause ");
    let mut search = run.picket("incident ls --since=30d --search=yesterday");
    assert_lacks(&search.prints("inc-yesterday"), &[incident]);
}

/// Stores a baseline value that telemetry cannot produce (99 idle days), and restarts the agents.
/// If they save that value again, they have loaded it from the store.
async fn restarted_agents_use_baselines(run: &MeshRun) {
    run.signal("agent", Signal::SIGSTOP);
    let mut stored = stored_baselines(run, None).await.unwrap();
    stored.at = run.wiring.clock.now();
    stored.learned["idle"]["longest_pause_ms"] = (99 * DAY_MS).into();
    let (agent, services) = (AgentKind::FinOps, vec![stored.clone()]);
    let put = StoreRequest::PutBaselines { agent, services };
    connect_and_query_store(&run.wiring, &put).await.unwrap();
    run.restart_role("agent");

    let newer = async || {
        let saved = stored_baselines(run, Some(&stored.service)).await;
        saved.filter(|saved| saved.at > stored.at)
    };
    let saved = run.until("the new agents have saved", newer).await;
    assert_eq!(saved.learned["idle"]["longest_pause_ms"], 99 * DAY_MS);
}

fn assert_store_keeps_runbooks(run: &MeshRun) {
    let advice = "If a container was OOMKilled, ask Ann, then increase the memory limit.";
    run.write("team/oom.md", format!("# Ask Ann first\n{advice}\n"));
    let added = run.picket("kb add team/oom.md").eventually_succeeds();
    assert_has(&added.stdout, &["added 1 documents"]);
    run.picket("kb confirm team/oom").succeeds();
    let documents = run.picket("kb ls --json").json();
    let document = item(&documents, "/id", "team/oom");
    assert_eq!(document["confirmed_by"], "operator", "{document:#}");
    let search = "kb search --json 'ask Ann about a container that was OOMKilled'";
    item(&run.picket(search).json(), "/document", "team/oom");
}
