//! Distributes the blame for an alert: it starts at the alerting node and is
//! passed on along the calls.

use super::call_graph::CallGraph;
use super::evidence::{Deviation, WindowEvidence};
use super::series::MetricKind;
use std::collections::BTreeMap;

/// A callee's own problem can explain an alert even if the callers in between show no deviation.
/// Its effect is multiplied by this factor for each call on the path.
const EFFECT_DECAY_PER_CALL: f64 = 0.5;
/// Longest chain of calls that is followed.
const CALL_DEPTH_MAX: usize = 12;
/// Lower limit for the size of the alerting node's deviation, so that blame can be distributed even
/// if its series show no deviation.
const ALERT_EFFECT_MIN: f64 = 1e-6;

/// A node's deviations, split into symptoms and problems of the node itself.
#[derive(Clone, Debug, Default)]
pub struct NodeDeviations {
    /// Slow or failing responses, caused by the node or by its callees.
    pub symptom: Deviation,
    /// A problem of the node itself: CPU, memory, network, or calls that it no longer makes.
    pub own: Deviation,
    /// The kind of metric behind `own`; [`MetricKind::Traffic`] stands for calls
    /// that are no longer made.
    pub own_kind: Option<MetricKind>,
}

impl NodeDeviations {
    fn largest_deviation_size(&self) -> f64 {
        self.symptom.effect.max(self.own.effect)
    }

    /// Returns the larger of the symptom's deviation and the node's own, as a multiple of the 98th
    /// percentile of normal windows.
    #[must_use]
    pub fn largest_sigma(&self) -> f64 {
        self.symptom.sigma.max(self.own.sigma)
    }
}

/// Returns the kinds of metric that count as symptoms for this kind of alert.
#[must_use]
pub fn symptom_metric_kinds(alert: Option<MetricKind>) -> &'static [MetricKind] {
    match alert {
        Some(MetricKind::Latency) => &[MetricKind::Latency],
        Some(MetricKind::Availability | MetricKind::Errors) => {
            &[MetricKind::Errors, MetricKind::Availability]
        }
        _ => &[
            MetricKind::Latency,
            MetricKind::Errors,
            MetricKind::Availability,
        ],
    }
}

fn largest_deviation<'a>(
    deviations: impl Iterator<Item = (MetricKind, &'a Deviation)>,
) -> Option<(MetricKind, Deviation)> {
    deviations
        .filter(|(_, t)| t.sigma > 0.0)
        .max_by(|a, b| a.1.sigma.total_cmp(&b.1.sigma))
        .map(|(kind, t)| (kind, t.clone()))
}

/// Returns the deviations of every node. Those within the normal range are ignored, except for the
/// alerting node's symptom.
#[must_use]
pub fn deviations_by_node(
    evidence: &WindowEvidence,
    graph: &CallGraph,
    alert: &str,
    kind: Option<MetricKind>,
) -> BTreeMap<String, NodeDeviations> {
    let of = |node: &str| evidence.nodes.get(node);
    let one = |node: &str| {
        let known = |kinds: &'static [MetricKind]| {
            kinds
                .iter()
                .filter_map(|kind| Some((*kind, of(node)?.deviation(*kind)?)))
        };
        let symptom = largest_deviation(
            known(symptom_metric_kinds(kind)).filter(|(_, t)| node == alert || t.is_significant()),
        );
        let mut own = largest_deviation(
            known(&[MetricKind::Cpu, MetricKind::Memory, MetricKind::Network])
                .filter(|(_, t)| t.is_significant()),
        );
        if kind != Some(MetricKind::Latency)
            && let Some(stopped) = drop_in_outgoing_calls(evidence, graph, node)
            && own.as_ref().is_none_or(|(_, t)| stopped.sigma > t.sigma)
        {
            own = Some((MetricKind::Traffic, stopped));
        }
        let (own_kind, own) = own.map_or((None, Deviation::default()), |(kind, t)| (Some(kind), t));
        NodeDeviations {
            symptom: symptom.map(|(_, t)| t).unwrap_or_default(),
            own,
            own_kind,
        }
    };
    evidence
        .nodes
        .keys()
        .map(|node| (node.clone(), one(node)))
        .collect()
}

/// Returns the largest loss of traffic at a callee beyond the node's own loss, which suggests that
/// the node fails before it makes the call. This substitutes for error and availability metrics, so
/// callees that have them are skipped.
fn drop_in_outgoing_calls(
    evidence: &WindowEvidence,
    graph: &CallGraph,
    node: &str,
) -> Option<Deviation> {
    let loss = |node: &str| evidence.nodes.get(node)?.deviation(MetricKind::Traffic);
    let kept = loss(node).map_or(0.0, |t| t.effect);
    let measured = |node: &str| {
        [MetricKind::Errors, MetricKind::Availability]
            .iter()
            .any(|k| evidence.nodes[node].deviation(*k).is_some())
    };
    let lost = graph
        .callees(node)
        .filter_map(|callee| Some((callee, loss(callee)?)))
        .filter(|(callee, _)| !measured(callee));
    let beyond = lost.filter(|(_, t)| t.effect > kept).map(|(callee, t)| {
        let effect = t.effect - kept;
        Deviation {
            effect,
            sigma: t.sigma * effect / t.effect,
            metric: callee.to_owned(),
            onset: t.onset,
        }
    });
    beyond
        .filter(Deviation::is_significant)
        .max_by(|a, b| a.effect.total_cmp(&b.effect))
}

/// Returns each node's share of the blame; the shares add up to 1. All blame starts at the alerting
/// node. Each node passes on what its callees explain and keeps the rest:
/// - a callee explains the caller's symptom by the ratio of their effects, at most fully, and less
///   if other callees have a much higher weight;
/// - callees share the blame by effect times traffic, because time and failures add up over
///   requests; those with a problem of their own have full weight;
/// - a node's own problem keeps the blame there.
#[must_use]
pub fn distribute_blame(
    evidence: &WindowEvidence,
    graph: &CallGraph,
    alert: &str,
    signs: &BTreeMap<String, NodeDeviations>,
) -> BTreeMap<String, f64> {
    let busiest = evidence
        .nodes
        .values()
        .map(|n| n.traffic)
        .fold(f64::MIN_POSITIVE, f64::max);
    let traffic = |node: &str| {
        (evidence.nodes.get(node).map_or(0.0, |n| n.traffic) / busiest).max(f64::EPSILON)
    };
    let weight = |node: &str, s: &NodeDeviations| {
        if s.own.effect > 0.0 {
            s.largest_deviation_size()
        } else {
            s.largest_deviation_size() * traffic(node)
        }
    };
    // For each node, the largest local deviation among the node and its transitive callees.
    let mut reach: BTreeMap<&str, f64> = signs
        .iter()
        .map(|(node, s)| (node.as_str(), s.own.effect))
        .collect();
    for _ in 0..CALL_DEPTH_MAX {
        let below = |node: &str| {
            graph
                .callees(node)
                .filter_map(|c| reach.get(c))
                .fold(0.0, |most: f64, r| most.max(*r))
        };
        reach = reach
            .iter()
            .map(|(node, own)| (*node, own.max(EFFECT_DECAY_PER_CALL * below(node))))
            .collect();
    }
    let effects: BTreeMap<&str, f64> = signs
        .iter()
        .map(|(n, s)| {
            (
                n.as_str(),
                s.largest_deviation_size().max(reach[n.as_str()]),
            )
        })
        .collect();
    let weights: BTreeMap<&str, f64> = signs
        .iter()
        .map(|(n, s)| (n.as_str(), weight(n, s).max(reach[n.as_str()])))
        .collect();
    let (mut kept, mut moving) = (
        BTreeMap::<String, f64>::new(),
        BTreeMap::from([(alert, 1.0)]),
    );
    for _ in 0..CALL_DEPTH_MAX {
        let mut next: BTreeMap<&str, f64> = BTreeMap::new();
        for (node, amount) in moving {
            let mut symptom = signs.get(node).map_or(0.0, |s| s.symptom.effect);
            if node == alert {
                symptom = symptom.max(ALERT_EFFECT_MIN);
            }
            let own = signs.get(node).map_or(0.0, |s| s.own.effect);
            let callees: Vec<&str> = graph
                .callees(node)
                .filter(|c| weights.get(c).is_some_and(|w| *w > 0.0))
                .collect();
            let heaviest = callees
                .iter()
                .map(|c| weights[c])
                .fold(f64::MIN_POSITIVE, f64::max);
            let explains = |c: &str| {
                if symptom > 0.0 {
                    (effects[c] / symptom).min(1.0)
                } else {
                    1.0
                }
            };
            let unexplained: f64 = callees
                .iter()
                .map(|c| 1.0 - explains(c) * weights[c] / heaviest)
                .product();
            let deepest = callees.iter().map(|c| effects[c]).fold(0.0, f64::max);
            let passed = if callees.is_empty() {
                0.0
            } else {
                (1.0 - unexplained) * deepest / (deepest + own)
            };
            let total: f64 = callees.iter().map(|c| explains(c) * weights[c]).sum();
            for callee in &callees {
                *next.entry(callee).or_default() +=
                    amount * passed * explains(callee) * weights[callee] / total;
            }
            *kept.entry(node.to_owned()).or_default() += amount * (1.0 - passed);
        }
        moving = next;
    }
    // Blame that has not settled by now is in a cycle of calls. Assign it to its current node.
    for (node, amount) in moving {
        *kept.entry(node.to_owned()).or_default() += amount;
    }
    kept
}
