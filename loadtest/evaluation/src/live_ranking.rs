//! Runs the ranking that agents use for live incidents on the data of a benchmark.

use crate::series_ranking::{CallGraph, Deviation, MetricKind, WindowEvidence};
use picket_core::anomaly::{Anomaly, DetectorKind, Direction, Symptom};
use picket_core::graph::ServiceGraph;
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::incident::{Incident, IncidentStatus};
use picket_core::ports::DiagnosisContext;
use picket_core::severity::Severity;
use picket_core::time::Timestamp;
use picket_diagnosis::{RankedService, rank_services};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The time at which every incident begins.
pub(crate) const NOW: Timestamp = Timestamp(1_767_600_000_000);
/// Converts [`Deviation::sigma`] to standard deviations. The 98th percentile of a normal
/// distribution is this many standard deviations above its mean.
const Z_SCORE_OF_98TH_PERCENTILE: f64 = 2.054;

/// Returns a diagnosis context that has only the call graph, without cluster facts, metric values
/// or recent changes.
pub(crate) fn graph_only_context(graph: &Arc<ServiceGraph>) -> DiagnosisContext {
    DiagnosisContext {
        graph: graph.clone(),
        facts: None,
        changes: Vec::new(),
        readings: Default::default(),
        now: NOW,
        reliability: Default::default(),
        post_mortems: Default::default(),
        mitigations: picket_core::mitigation::MitigationScope::default(),
        notes: Default::default(),
    }
}

/// Builds an incident from the anomalies and ranks its services. The top-ranked service becomes the
/// incident's root service. Returns `None` if there are no anomalies.
pub(crate) fn build_and_rank_incident(
    name: &str,
    mut anomalies: Vec<Anomaly>,
    context: &DiagnosisContext,
) -> Option<(Incident, Vec<RankedService>)> {
    anomalies.truncate(Incident::ANOMALIES_MAX);
    let touched: BTreeSet<ServiceId> = anomalies.iter().map(|a| a.service.clone()).collect();
    let services: Vec<_> = touched.into_iter().collect();
    let mut incident = Incident {
        id: name.into(),
        agent: AgentKind::Sre,
        fingerprint: String::new(),
        service: services.first()?.clone(),
        merged_into: None,
        has_given_way: false,
        decided: Vec::new(),
        subgraph: context.graph.calls_around(&services),
        services,
        severity: Severity::Three,
        opened_at: NOW,
        onset: NOW,
        updated_at: NOW,
        status: IncidentStatus::Open,
        anomalies,
    };
    let ranked = rank_services(&incident, context);
    incident.service = ranked.first()?.service.clone();
    incident
        .services
        .sort_by_key(|service| *service != incident.service);
    Some((incident, ranked))
}

/// Returns the rank of `truth`, from 1, among the nodes for which `may_be` returns true. `None` if
/// it shows no anomaly.
///
/// Every significant deviation in `evidence` becomes an anomaly, so the result measures the ranking
/// and not the agents' detection. All anomalies begin at once, because a step of the data sets is
/// too long to order them.
pub(crate) fn rank_of_true_cause(
    evidence: &WindowEvidence,
    calls: &CallGraph,
    truth: &str,
    may_be: impl Fn(&str) -> bool,
) -> Option<usize> {
    let mut graph = ServiceGraph::default();
    let mut anomalies = Vec::new();
    for (node, shown) in &evidence.nodes {
        for callee in calls.callees(node) {
            graph.observe_call(
                &service_id_of_node(node),
                &service_id_of_node(callee),
                NOW,
                1,
            );
        }
        let deviations = shown.deviations.iter();
        anomalies.extend(
            deviations.filter_map(|(kind, found)| anomaly_from_deviation(node, *kind, found)),
        );
    }
    // An incident holds a limited number of anomalies; keep the strongest.
    anomalies.sort_by(|a, b| b.score.total_cmp(&a.score));
    let (_, ranked) =
        build_and_rank_incident("case", anomalies, &graph_only_context(&Arc::new(graph)))?;
    ranked
        .iter()
        .filter(|place| may_be(&place.service.name))
        .position(|place| place.service.name == truth)
        .map(|index| index + 1)
}

fn service_id_of_node(node: &str) -> ServiceId {
    ServiceId {
        cluster: "benchmark".into(),
        namespace: "default".to_owned(),
        name: node.to_owned(),
    }
}

fn anomaly_from_deviation(node: &str, kind: MetricKind, deviation: &Deviation) -> Option<Anomaly> {
    let (symptom, direction) = match kind {
        MetricKind::Latency | MetricKind::Network => (Symptom::LatencyHigh, Direction::Up),
        MetricKind::Errors | MetricKind::Availability => (Symptom::ErrorRateHigh, Direction::Up),
        MetricKind::Traffic => (Symptom::TrafficLow, Direction::Down),
        MetricKind::Cpu => (Symptom::CpuHigh, Direction::Up),
        MetricKind::Memory => (Symptom::MemoryHigh, Direction::Up),
        MetricKind::Sent | MetricKind::Other => return None,
    };
    deviation.is_significant().then(|| Anomaly {
        service: service_id_of_node(node),
        pod: None,
        symptom,
        detector: DetectorKind::Baseline,
        series: deviation.metric.clone(),
        score: deviation.sigma * Z_SCORE_OF_98TH_PERCENTILE,
        direction,
        value: deviation.effect,
        expected: 0.0,
        onset: NOW,
        last_seen: NOW,
        peer: None,
        object: None,
        alert: None,
        fault: None,
        harm: None,
    })
}
