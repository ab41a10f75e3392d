//! Tests how a mesh with the reference configuration handles one fault.

use crate::reference_run::{REFERENCE_CONFIG, ReferenceRun};
use crate::run::{assert_fails, run_successfully};
use picket_core::coordination::{self, Answer, LedgerEntry};
use picket_core::ids::{AgentKind, Principal};
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use picket_core::investigation::Investigation;
use picket_core::ledger::EntryState;
use picket_core::phase::Phase;
use picket_core::ports::{Bus as _, Coordinator as _};
use serde_json::Value;
use std::process::Command;

#[test]
fn every_reference_config_key_is_documented() {
    fn assert_documented(table: &str, key: &str, value: &Value) {
        if let Some(section) = value.as_object() {
            return section.iter().for_each(|(name, value)| {
                assert_documented(table, &format!("{key}.{name}"), value)
            });
        }
        let start = format!("| `{}` |", &key[1..]);
        assert!(
            table
                .lines()
                .any(|row| row.starts_with(&start) && row.ends_with(". |")),
            "{key}"
        );
    }
    assert_documented(
        &picket_core::config::render_reference_page(),
        "",
        &serde_saphyr::from_str(REFERENCE_CONFIG).unwrap(),
    );
}

/// Starts a mesh, and a cluster in which a service soon runs out of memory.
async fn start_with_oom_fault(reference: &str) -> ReferenceRun {
    let mut run = ReferenceRun::start_with(reference).await;
    run.start_role(&["agent"]);
    // By default, Picket watches a new cluster for five minutes before it accepts a proposal.
    let mut policy = run.run_json_command(&["policy", "show"]);
    policy["limits"]["warmup_ms"] = 0.into();
    run.write("policy.json", &policy.to_string());
    run.run_json_command(&["policy", "set", "policy.json"]);
    // After two promotions, only `current_phase` in the configuration limits the agent's phase.
    run.run_json_command(&["phase", "promote", "sre"]);
    run.run_json_command(&["phase", "promote", "sre"]);
    let runbook = "# Recommendations is OOMKilled\nIf its container runs out of memory, ask Ann.\n";
    run.write("team/oom.md", runbook);
    run.run_json_command(&["kb", "add", "team"]);
    run.start_cluster().await;
    run
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, pgvector, redis"]
async fn observe_phase_records_the_decision() {
    let mut run = start_with_oom_fault(REFERENCE_CONFIG).await;
    let shadowed = assert_decision_is_stored(&run).await;
    dashboard_applies_new_phase(&mut run).await;
    assert_savings_show_the_estimate(&run, &shadowed).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, pgvector, redis"]
async fn assist_phase_acts_after_approval_despite_a_retired_model() {
    let run = start_with_oom_fault(&with_assist_phase(REFERENCE_CONFIG)).await;
    run.servers.lock_state().is_claude_retired = true;
    let waiting = assert_assist_phase_asks_for_approval(&run).await;
    assert_approval_applies_the_change(&run, &waiting).await;
    collector_has_the_trace_and_metrics(&run).await;
    assert_dashboard_is_marked_as_sandbox(&run).await;
    run.run_json_command(&["support-bundle", "bundle.json"]);
    let bundle = std::fs::read_to_string(run.path("bundle.json")).unwrap();
    assert!(bundle.contains(waiting.id.as_str()), "{bundle}");
    assert_fails(
        &mut run.command(&["cluster", "remove", "sandbox-west"]),
        "sandbox-west",
    );
}

/// The FinOps agent needs a day of data for a finding, so the test submits a proposal with its
/// identity.
async fn assert_savings_show_the_estimate(run: &ReferenceRun, template: &LedgerEntry) {
    let mut record = incident_of(run, template).await;
    let mut proposal = Box::new(template.proposal.clone());
    proposal.agent = AgentKind::FinOps;
    proposal.monthly_saving_usd = Some(12.5);
    let agent = run
        .wiring
        .coordinator_client(&Principal::Agent(AgentKind::FinOps))
        .unwrap();
    let answer = agent
        .submit("waste".into(), coordination::Command::Propose { proposal })
        .await;
    let Ok(Answer::Decided { entry, .. }) = answer else {
        panic!("{answer:?}")
    };
    record.entry = Some(entry);
    record.incident.id = "waste".into();
    record.incident.agent = AgentKind::FinOps;
    record.incident.status = IncidentStatus::Open;
    let topic = IncidentRecord::topic(&record.incident.id);
    run.bus
        .put(&topic, serde_json::to_vec(&record).unwrap())
        .await
        .unwrap();
    assert_eq!(
        run.run_json_command(&["savings"])["monthly_saving_usd"],
        12.5
    );
}

/// Waits for an entry of the SRE agent that has been in this state.
async fn wait_for_entry_in_state(run: &ReferenceRun, state: EntryState) -> LedgerEntry {
    run.wait_until(&format!("an entry is {state:?}"), async || {
        let mut entries = run.operator.entries(50).await.ok()?.into_iter();
        entries.find(|entry| {
            entry.proposal.agent == AgentKind::Sre
                && entry.history.iter().any(|step| step.1 == state)
        })
    })
    .await
}

async fn incident_of(run: &ReferenceRun, entry: &LedgerEntry) -> IncidentRecord {
    run.wait_until("the incident names its entry", async || {
        let mut records = run.incidents().await.into_iter();
        records.find(|record| record.entry.as_ref() == Some(&entry.id))
    })
    .await
}

async fn investigation_of(run: &ReferenceRun, entry: &LedgerEntry) -> Investigation {
    run.wait_until("the investigation ends", async || {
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
    assert_eq!(
        [&first.model, &second.model],
        ["claude-3-5-sonnet", "gpt-4o"]
    );
    assert!(first.conclusion.is_some() && first.dissent().is_none());
    let evidence = diagnosis.evidence;
    assert!(
        evidence
            .iter()
            .any(|one| one.text == "Recommendations is OOMKilled"),
        "{evidence:?}"
    );
    run.wait_until("PostgreSQL has the decision", async || {
        let report = run.run_json_command(&["shadow", "report", "--since", "1d"]);
        report["acts"]
            .as_array()?
            .iter()
            .any(|act| act["id"] == entry.id.as_str())
            .then_some(())
    })
    .await;
    entry
}

fn with_assist_phase(config: &str) -> String {
    config.replace("\"observe\"", "\"assist\"")
}

async fn dashboard_applies_new_phase(run: &mut ReferenceRun) {
    let config = std::fs::read_to_string(run.path("picket.yaml")).unwrap();
    run.write("picket.yaml", &with_assist_phase(&config));
    run.restart("dashboard").await;
    run.wait_until("the policy has the new cap", async || {
        let highest = run
            .operator
            .policy()
            .await
            .ok()?
            .highest_phase(AgentKind::Sre);
        (highest == Phase::Assist).then_some(())
    })
    .await;
    let phases = run.operator.status().await.unwrap().phases;
    assert_eq!(phases[&AgentKind::Sre].state.phase, Phase::Autonomous);
}

async fn assert_assist_phase_asks_for_approval(run: &ReferenceRun) -> LedgerEntry {
    let entry = wait_for_entry_in_state(run, EntryState::AwaitingApproval).await;
    let retired = investigation_of(run, &entry).await.end.to_string();
    assert!(retired.contains("it serves claude-sonnet-4-5"), "{retired}");
    let question = run.wait_until("Slack has the question", async || {
        let messages = run.servers.lock_state().slack.clone();
        messages
            .into_iter()
            .find(|message| message.contains(entry.id.as_str()))
    });
    assert!(question.await.contains("sandbox-east"));
    let top = run_successfully(&mut run.command(&["top"]));
    for expected in [
        "sre in assist",
        entry.id.as_str(),
        entry.proposal.incident.as_str(),
    ] {
        assert!(top.contains(expected), "{top}");
    }
    entry
}

async fn assert_approval_applies_the_change(run: &ReferenceRun, entry: &LedgerEntry) {
    // The second model warns against it.
    run.run_json_command(&["approve", entry.id.as_str(), "--yes"]);
    assert_eq!(
        wait_for_entry_in_state(run, EntryState::Observing).await.id,
        entry.id
    );
    let port = run.redis.port(0).to_string();
    let calls =
        run_successfully(Command::new("redis-cli").args(["-p", &port, "info", "commandstats"]));
    assert!(calls.contains("cmdstat_set:"), "no lock was taken: {calls}");
}

async fn collector_has_the_trace_and_metrics(run: &ReferenceRun) {
    run.wait_until(
        "the actuator's span is a child of the agent's",
        async || {
            let spans = run.servers.spans();
            let claim = spans.iter().find(|span| span.name == "claim")?;
            let parent = spans
                .iter()
                .find(|span| span.span_id == claim.parent_span_id)?;
            (parent.name == "propose" && parent.trace_id == claim.trace_id).then_some(())
        },
    )
    .await;
    assert!(
        run.servers
            .spans()
            .iter()
            .any(|span| span.name == "diagnose")
    );
    let metrics = format!("{:?}", run.servers.lock_state().metrics);
    for role in [
        "gateway",
        "observer",
        "agent",
        "coordinator",
        "actuator",
        "dashboard",
    ] {
        assert!(metrics.contains(&format!("picket-{role}")), "{role}");
    }
}

async fn assert_dashboard_is_marked_as_sandbox(run: &ReferenceRun) {
    let client = picket_http::client().no_proxy().build().unwrap();
    let request = client.get(format!(
        "http://{}/",
        run.wiring.config.mesh.dashboard_listen
    ));
    let page = request.send().await.unwrap().text().await.unwrap();
    assert!(
        page.contains("<title>Sandbox") && page.contains("\"sandbox\">Sandbox"),
        "{page}"
    );
}
