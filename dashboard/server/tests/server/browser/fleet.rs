//! A large cluster for the browser: 2,000 workloads with their calls, 500 incidents, and findings.

use crate::fake::{RunningDashboard, now, samples, scenes};
use picket_core::anomaly::Symptom;
use picket_core::facts::ServiceFacts;
use picket_core::finding::{Finding, FindingSeverity};
use picket_core::finding_record::FindingRecord;
use picket_core::graph::{CallEdge, GraphSnapshot};
use picket_core::ids::{AgentKind, ClusterName, ServiceId};
use picket_core::incident::{ChangeEvent, ChangeKind};
use picket_core::incident_curves::{CitedPassage, Curve, IncidentCurves};
use picket_core::incident_record::IncidentRecord;
use picket_core::ledger::EntryState;
use picket_core::ports::Readings;
use picket_core::severity::Severity;
use picket_core::telemetry_coverage::{ServiceCoverage, TelemetryCoverage};
use picket_core::topics::{PublishedService, graph_topic};
use serde_json::json;

pub const WORKLOADS: usize = 2_000;
const INCIDENTS: usize = 500;
const FINDINGS: usize = 300;
/// The first namespace is too large to be drawn whole. The others have 40 workloads each.
const FIRST_NAMESPACE_WORKLOADS: usize = 400;
/// The page must show this as text.
const MARKUP: &str = "<img src=x>";

fn service(index: usize) -> ServiceId {
    let stems = [
        "cart",
        "api",
        "recommendation-engine-with-a-long-name",
        "db",
    ];
    let namespace = match index.checked_sub(FIRST_NAMESPACE_WORKLOADS) {
        None => "shop".to_owned(),
        Some(later) => format!("team-{}", later / 40),
    };
    let name = format!("{}-{index}", stems[index % stems.len()]);
    ServiceId::new("east", &namespace, &name)
}

/// The services form a tree, in which each calls three others.
fn caller_of(index: usize) -> ServiceId {
    service(index.saturating_sub(1) / 3)
}

pub async fn publish(running: &RunningDashboard) {
    let cluster = ClusterName::from("east");
    publish_workloads(running, &cluster).await;
    publish_findings(running, &cluster).await;
    for index in 0..INCIDENTS {
        publish_incident(running, index).await;
    }
}

async fn publish_workloads(running: &RunningDashboard, cluster: &ClusterName) {
    let mut coverage = TelemetryCoverage {
        cluster: cluster.clone(),
        at: now(),
        ..TelemetryCoverage::default()
    };
    for index in 0..WORKLOADS {
        let workload = PublishedService {
            service: service(index),
            facts: Some(ServiceFacts {
                ready: if index.is_multiple_of(97) { 1 } else { 3 },
                total: 3,
                desired: 3,
                ..ServiceFacts::default()
            }),
            readings: Readings::default(),
        };
        scenes::publish_workload(running, &workload).await;
        let is_measured = !index.is_multiple_of(7);
        let measured = ServiceCoverage {
            requests: is_measured,
            usage: true,
            per_s: is_measured.then_some(5_000.0 / (index + 1) as f32),
            failed: is_measured.then_some(0.002),
            p95_ms: is_measured.then_some(40.0),
            unusual: None,
        };
        coverage.services.insert(workload.service, measured);
    }
    running.publish(&coverage.topic(), &coverage).await;
    let calls = (1..WORKLOADS).map(|index| CallEdge {
        caller: caller_of(index),
        callee: service(index),
        last_seen: now(),
        count: 100,
        ..CallEdge::default()
    });
    let mut graph = GraphSnapshot {
        nodes: Some((11, 12)),
        version: 1,
        services: (0..WORKLOADS).map(service).collect(),
        calls: calls.collect(),
        probe_seen: None,
    };
    graph.services.sort();
    running.publish(&graph_topic(cluster), &graph).await;
}

async fn publish_findings(running: &RunningDashboard, cluster: &ClusterName) {
    let (waste, risk) = (
        "requests 2.1 cores and uses 0.2",
        "runs a privileged container",
    );
    for (agent, severity, monthly_saving_usd, problem) in [
        (AgentKind::FinOps, FindingSeverity::Low, Some(43.0), waste),
        (AgentKind::SecOps, FindingSeverity::High, None, risk),
    ] {
        let record = |index: usize| {
            let service = service(index);
            let subject = format!("{}/Deployment/{}", service.namespace, service.name);
            let id = Finding::id_of(Some(cluster), agent, "sample", &subject, None);
            let more = json!({
                "check": "sample", "severity": severity, "monthly_saving_usd": monthly_saving_usd,
                "summary": format!("{} {problem}. {MARKUP}", service.name), "evidence": [problem],
                "fix": "Change the manifest.", "first_seen": now(), "updated_at": now(),
            });
            samples::finding(&id, &agent.to_string(), &subject, more)
        };
        let page: Vec<_> = (0..FINDINGS / 2).map(record).collect();
        let topic = format!("{}0", FindingRecord::topic_prefix(cluster, agent));
        running.publish(&topic, &page).await;
    }
}

/// Every fifth incident is open. The newest ones have an action, and curves.
async fn publish_incident(running: &RunningDashboard, index: usize) {
    let (id, at_fault) = (format!("inc-{index}"), service(index * 4 + 1));
    let mut record = samples::undiagnosed_incident(&id, &at_fault.name);
    let incident = &mut record.incident;
    incident.opened_at = now().plus_ms(-60_000 * (index as i64 + 5));
    incident.onset = incident.opened_at.plus_ms(-22_000);
    incident.severity = [Severity::Two, Severity::Three, Severity::One][index % 3];
    incident.subgraph = vec![(caller_of(index * 4 + 1), at_fault.clone())];
    incident.services = vec![at_fault.clone()];
    incident.service = at_fault.clone();
    let sentence = format!(
        "{} loses pods because its memory limit is too low for its load. {MARKUP}",
        at_fault.name
    );
    let mut record = samples::with_diagnosis(record, &sentence);
    record.investigation = Some(Box::new(samples::investigation(&sentence)));
    if !index.is_multiple_of(5) {
        record = samples::mark_resolved(record);
    }
    if index < 40 {
        let state = match index % 10 {
            0 => EntryState::AwaitingApproval,
            5 => EntryState::Observing,
            _ => EntryState::Settled,
        };
        let action = format!("act-{index}");
        let entry = samples::entry_for_incident(&action, &record, state, record.incident.severity);
        record.entry = Some(entry.id.clone());
        running.put_entry(entry);
        running.store_curves(vec![recording(&record)]).await;
    }
    running.publish_incident(&record).await;
}

fn recording(record: &IncidentRecord) -> IncidentCurves {
    let incident = &record.incident;
    let curve = |symptom: Symptom, series: &str, usual: f32| {
        let points = (-60_i16..20).map(|step| {
            let rise = 1.0 + f32::from(step.max(0)) / 20.0;
            let wave = 1.0 + f32::from(step).sin() / 20.0;
            (
                incident.onset.plus_ms(i64::from(step) * 15_000),
                usual * rise * wave,
            )
        });
        Curve {
            service: incident.service.clone(),
            series: series.to_owned(),
            symptom,
            band: Some((usual * 0.8, usual * 1.2)),
            step_ms: 15_000,
            points: points.collect(),
        }
    };
    IncidentCurves {
        incident: incident.id.clone(),
        opened_at: incident.opened_at,
        curves: vec![
            curve(Symptom::MemoryHigh, "container.memory.working_set", 0.5),
            curve(Symptom::LatencyHigh, "http.server.request.duration", 120.0),
        ],
        changes: vec![ChangeEvent {
            service: incident.service.clone(),
            kind: ChangeKind::Deployment,
            at: incident.onset.plus_ms(-90_000),
            what: "revision 8".to_owned(),
            release: None,
        }],
        blast_radius: vec![(incident.subgraph[0].0.clone(), 1)],
        passages: vec![CitedPassage {
            document: "runbook/oom-kill-limit".into(),
            title: "Pods are killed for memory".to_owned(),
            heading: "Fix".to_owned(),
            text: format!("Raise the limit, then watch the working set.\n{MARKUP}"),
        }],
    }
}
