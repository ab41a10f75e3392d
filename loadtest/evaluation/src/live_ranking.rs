//! Runs the correlation that agents use for live incidents on the data of a benchmark.

use crate::deviations::{CallGraph, Deviation, MetricKind, WindowEvidence};
use picket_core::anomaly::{Anomaly, DetectorKind, Direction, Symptom};
use picket_core::graph::ServiceGraph;
use picket_core::ids::ServiceId;
use picket_core::incident::Incident;
use picket_core::ports::DiagnosisContext;
use picket_core::time::Timestamp;
use picket_detection::{CorrelationSettings, Correlator};
use std::cmp::Reverse;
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

/// Correlates the anomalies. Returns the largest incident, and the services in the order in which
/// a person meets them: the roots of the incidents, and then their other members.
pub(crate) fn correlate(
    anomalies: &[Anomaly],
    graph: &ServiceGraph,
) -> Option<(Incident, Vec<ServiceId>)> {
    let settings = CorrelationSettings {
        settle_ms: 0,
        ..CorrelationSettings::default()
    };
    let mut correlator = Correlator::new(settings, anomalies.first()?.service.cluster.clone());
    correlator.ingest(anomalies, graph, None, NOW, NOW);
    let mut incidents = Vec::from_iter(correlator.open_incidents());
    incidents.sort_by_key(|incident| (incident.severity, Reverse(incident.anomalies.len())));
    let roots = incidents.iter().map(|incident| &incident.service);
    let members = incidents.iter().flat_map(|incident| &incident.services);
    let mut seen = BTreeSet::new();
    let ranked = roots.chain(members).filter(|service| seen.insert(*service));
    Some(((*incidents.first()?).clone(), ranked.cloned().collect()))
}

/// Returns the rank of `truth`, from 1, among the nodes for which `may_be` returns true. `None` if
/// it shows no anomaly.
///
/// Every significant deviation in `evidence` becomes an anomaly, so the result measures correlation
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
    let (_, ranked) = correlate(&anomalies, &graph)?;
    ranked
        .iter()
        .filter(|service| may_be(&service.name))
        .position(|service| service.name == truth)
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
        MetricKind::Availability => (Symptom::ErrorRateHigh, Direction::Up),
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
