//! Explains why a node is suspected.

use super::blame::NodeDeviations;
use super::call_graph::CallGraph;
use super::evidence::{Deviation, WindowEvidence};
use super::series::MetricKind;
use std::collections::BTreeMap;

const fn describe_change(kind: MetricKind) -> &'static str {
    match kind {
        MetricKind::Latency => "latency rose",
        MetricKind::Errors => "failures rose",
        MetricKind::Availability => "availability fell",
        MetricKind::Traffic => "traffic fell",
        MetricKind::Cpu => "processor time rose beyond what its traffic explains,",
        MetricKind::Memory => "memory rose",
        MetricKind::Network => "network latency rose",
        MetricKind::Sent => "bytes sent rose beyond what its traffic explains,",
        MetricKind::Other => "a metric moved",
    }
}

fn describe_deviation(deviation: &Deviation) -> String {
    let onset = deviation
        .onset
        .map(|step| format!(", first at step +{step}"))
        .unwrap_or_default();
    format!(
        "{:.1} times the 98th percentile of normal windows{onset}",
        deviation.sigma
    )
}

/// Returns sentences about one node, strongest reason first.
pub(crate) fn explain_suspect(
    node: &str,
    evidence: &WindowEvidence,
    graph: &CallGraph,
    signs: &BTreeMap<String, NodeDeviations>,
    blame: f64,
) -> Vec<String> {
    let mut sentences = Vec::new();
    let shown = evidence.nodes.get(node);
    let sign = signs.get(node);
    if let Some(sign) = sign.filter(|s| s.own_kind == Some(MetricKind::Traffic)) {
        sentences.push(format!(
            "{} lost its traffic while this node kept its own: calls are no longer made",
            sign.own.metric
        ));
    }
    let mut deviations: Vec<_> = shown
        .iter()
        .flat_map(|n| &n.deviations)
        .filter(|(_, t)| t.is_significant())
        .collect();
    deviations.sort_by(|a, b| b.1.sigma.total_cmp(&a.1.sigma));
    sentences.extend(deviations.iter().map(|(kind, t)| match kind {
        MetricKind::Traffic => format!(
            "traffic fell {}, which suggests a fault elsewhere",
            describe_deviation(t)
        ),
        _ => format!("{} {}", describe_change(**kind), describe_deviation(t)),
    }));
    let deviating = |node: &&str| signs.get(*node).is_some_and(|s| s.symptom.is_significant());
    let callers: Vec<_> = graph.callers(node).filter(deviating).collect();
    if blame > 0.0 && !callers.is_empty() {
        sentences.push(format!("its callers also deviate: {}", callers.join(", ")));
    }
    let callees: Vec<_> = graph.callees(node).filter(deviating).collect();
    if sign.is_some_and(|s| s.symptom.is_significant()) && !callees.is_empty() {
        sentences.push(format!(
            "{:.0} % of the deviation is attributed to this node, the rest to its callees: {}",
            blame * 100.0,
            callees.join(", ")
        ));
    }
    sentences
}
