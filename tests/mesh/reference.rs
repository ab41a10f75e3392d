//! Tests how a mesh with the reference configuration handles one fault.

use crate::json::find;
use crate::mesh_run::FIRST_FAULT_AFTER_S;
use crate::reference_run::{REFERENCE_CONFIG, ReferenceRun};
use crate::scripted::http;
use picket_core::coordination::{self, Answer, LedgerEntry};
use picket_core::ids::{AgentKind, Principal};
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use picket_core::investigation::Investigation;
use picket_core::ledger::EntryState;
use picket_core::phase::Phase;
use picket_core::ports::Coordinator as _;
use picket_test_kit::{Run as _, assert_has, command};
use serde_json::Value;

#[test]
fn every_reference_config_key_is_documented() {
    fn assert_documented(table: &str, key: &str, value: &Value) {
        if let Some(section) = value.as_object() {
            return section.iter().for_each(|(name, value)| {
                assert_documented(table, &format!("{key}.{name}"), value)
            });
        }
        let start = format!("| `{}` |", &key[1..]);
        let is_its_row = |row: &str| row.starts_with(&start) && row.ends_with(". |");
        assert!(table.lines().any(is_its_row), "{key}");
    }
    let config = serde_saphyr::from_str(REFERENCE_CONFIG).unwrap();
    assert_documented(&picket_core::config::render_reference_page(), "", &config);
}

/// Starts a mesh, and a cluster in which a service soon runs out of memory.
async fn start_with_oom_fault(reference: &str) -> ReferenceRun {
    let run = ReferenceRun::start(reference).await;
    run.start_role("agent");
    // By default, Picket watches a new cluster for five minutes before it accepts a proposal.
    let mut policy = run.picket("policy show --json").json();
    policy["limits"]["warmup_ms"] = 0.into();
    run.write("policy.json", policy.to_string());
    run.picket("policy set policy.json --json").json();
    // After two promotions, only `current_phase` in the configuration limits the agent's phase.
    run.picket("phase promote sre --json").json();
    run.picket("phase promote sre --json").json();
    let runbook = "# Recommendations is OOMKilled\nIf its container runs out of memory, ask Ann.\n";
    run.write("team/oom.md", runbook);
    run.picket("kb add team --json").json();
    run.start_cluster(FIRST_FAULT_AFTER_S).await;
    run
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, pgvector, redis, --thorough"]
async fn observe_phase_records_the_decision() {
    let run = start_with_oom_fault(REFERENCE_CONFIG).await;
    let shadowed = assert_decision_is_stored(&run).await;
    dashboard_applies_new_phase(&run).await;
    assert_savings_show_the_estimate(&run, &shadowed).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, pgvector, redis"]
async fn assist_phase_acts_after_approval_despite_a_retired_model() {
    let run = start_with_oom_fault(&with_assist_phase(REFERENCE_CONFIG)).await;
    run.servers.retire_claude().await;
    let waiting = assert_assist_phase_asks_for_approval(&run).await;
    assert_approval_applies_the_change(&run, &waiting).await;
    collector_has_the_trace_and_metrics(&run).await;
    assert_dashboard_is_marked_as_sandbox(&run).await;
    run.picket("support-bundle bundle.json --json").json();
    assert_has(&run.read("bundle.json"), &[waiting.id.as_str()]);
    let mut remove = run.picket("cluster remove sandbox-west");
    remove.fails("sandbox-west");
}

/// The FinOps agent needs a day of data for a finding, so the test submits a proposal with its
/// identity.
async fn assert_savings_show_the_estimate(run: &ReferenceRun, template: &LedgerEntry) {
    let mut record = incident_of(run, template).await;
    let mut proposal = Box::new(template.proposal.clone());
    proposal.agent = AgentKind::FinOps;
    proposal.monthly_saving_usd = Some(12.5);
    let finops = Principal::Agent(AgentKind::FinOps);
    let agent = run.wiring.coordinator_client(&finops).unwrap();
    let propose = coordination::Command::Propose { proposal };
    let answer = agent.submit("waste".into(), propose).await;
    let Ok(Answer::Decided { entry, .. }) = answer else {
        panic!("{answer:?}")
    };
    record.entry = Some(entry);
    record.incident.id = "waste".into();
    record.incident.agent = AgentKind::FinOps;
    record.incident.status = IncidentStatus::Open;
    run.publish(&record).await;
    let savings = run.picket("savings --json").json();
    assert_eq!(savings["monthly_saving_usd"], 12.5);
}

/// Waits for an entry of the SRE agent that has been in this state.
async fn wait_for_entry_in_state(run: &ReferenceRun, state: EntryState) -> LedgerEntry {
    let is_wanted = |entry: &LedgerEntry| {
        entry.proposal.agent == AgentKind::Sre && entry.history.iter().any(|step| step.1 == state)
    };
    run.entry(&format!("{state:?}"), &is_wanted).await
}

async fn incident_of(run: &ReferenceRun, entry: &LedgerEntry) -> IncidentRecord {
    let names_it = |record: &IncidentRecord| record.entry.as_ref() == Some(&entry.id);
    run.incident("an incident names the entry", &names_it).await
}

async fn investigation_of(run: &ReferenceRun, entry: &LedgerEntry) -> Investigation {
    run.until("the investigation ends", async || {
        let topic = picket_core::topics::INVESTIGATION.at(&entry.proposal.incident);
        let found = topic.get_new(&run.bus, &mut 0).await.ok()??.investigation;
        (found.end != picket_core::investigation::InvestigationEnd::Running).then_some(found)
    })
    .await
}

async fn assert_decision_is_stored(run: &ReferenceRun) -> LedgerEntry {
    let entry = wait_for_entry_in_state(run, EntryState::Shadowed).await;
    let diagnosis = incident_of(run, &entry).await.diagnosis.unwrap();
    let first = investigation_of(run, &entry).await;
    let second = first.second.as_deref().unwrap();
    assert_eq!(first.model, "claude-3-5-sonnet");
    assert_eq!(second.model, "gpt-4o");
    assert!(first.conclusion.is_some() && first.dissent().is_none());
    let cited: Vec<_> = diagnosis.evidence.iter().map(|fact| &*fact.text).collect();
    assert!(cited.contains(&"Recommendations is OOMKilled"), "{cited:?}");
    let is_stored = async || {
        let report = run.picket("shadow report --since 1d --json").json();
        find(&report["acts"], "/id", entry.id.as_str()).is_some()
    };
    run.until("PostgreSQL has the decision", is_stored).await;
    entry
}

fn with_assist_phase(config: &str) -> String {
    config.replace("\"observe\"", "\"assist\"")
}

async fn dashboard_applies_new_phase(run: &ReferenceRun) {
    run.write("picket.yaml", with_assist_phase(&run.read("picket.yaml")));
    run.restart_role("dashboard");
    let has_cap = async || {
        let policy = run.operator.policy().await;
        policy.is_ok_and(|policy| policy.highest_phase(AgentKind::Sre) == Phase::Assist)
    };
    run.until("the policy has the new cap", has_cap).await;
    let phases = run.operator.status().await.unwrap().phases;
    assert_eq!(phases[&AgentKind::Sre].state.phase, Phase::Autonomous);
}

async fn assert_assist_phase_asks_for_approval(run: &ReferenceRun) -> LedgerEntry {
    let entry = wait_for_entry_in_state(run, EntryState::AwaitingApproval).await;
    let retired = investigation_of(run, &entry).await.end.to_string();
    assert!(retired.contains("it serves claude-sonnet-4-5"), "{retired}");
    let (id, incident) = (entry.id.as_str(), entry.proposal.incident.as_str());
    let question = run.until("Slack has the question", async || {
        let mut messages = run.servers.slack_messages().await.into_iter();
        messages.find(|message| message.contains(id))
    });
    assert_has(&question.await, &["sandbox-east"]);
    assert_has(&run.picket("top").prints("sre in assist"), &[id, incident]);
    entry
}

async fn assert_approval_applies_the_change(run: &ReferenceRun, entry: &LedgerEntry) {
    // The second model warns against it.
    run.picket(&format!("approve {} --yes --json", entry.id))
        .json();
    let observed = wait_for_entry_in_state(run, EntryState::Observing).await;
    assert_eq!(observed.id, entry.id);
    // The actuator has taken its lock.
    let statistics = format!("-p {} info commandstats", run.redis_port);
    command("redis-cli", &statistics).prints("cmdstat_set:");
}

async fn collector_has_the_trace_and_metrics(run: &ReferenceRun) {
    let is_linked = async || {
        let spans = run.collector.spans();
        let claim = spans.iter().find(|span| span.name == "claim")?;
        let parent = spans.iter().find(|s| s.span_id == claim.parent_span_id)?;
        (parent.name == "propose" && parent.trace_id == claim.trace_id).then_some(spans.clone())
    };
    let spans = run.until("the claim follows the proposal", is_linked).await;
    assert!(spans.iter().any(|span| span.name == "diagnose"));
    let metrics = format!("{:?}", run.collector.state().metrics);
    for role in "gateway observer agent coordinator actuator dashboard".split(' ') {
        assert!(metrics.contains(&format!("picket-{role}")), "{role}");
    }
}

async fn assert_dashboard_is_marked_as_sandbox(run: &ReferenceRun) {
    let url = format!("http://{}/", run.wiring.config.mesh.dashboard_listen);
    let page = http().get(url).send().await.unwrap().text().await.unwrap();
    assert_has(&page, &["<title>Sandbox", "\"sandbox\">Sandbox"]);
}
