//! Ranks the candidate nodes and decides whether the top one deviates enough to be named as the
//! cause.

use super::blame::{NodeDeviations, deviations_by_node, distribute_blame, symptom_metric_kinds};
use super::call_graph::CallGraph;
use super::evidence::WindowEvidence;
use super::reasons::explain_suspect;
use super::series::MetricKind;

/// No cause is reported unless the alerting node deviates by at least this multiple of the 98th
/// percentile of normal windows.
const ALERT_DEVIATION_MIN: f64 = 0.3;
/// A cause is named if the geometric mean of the alert's and the first suspect's deviations reaches
/// this value; 1 is the limit that 98 % of normal windows stay below.
const CAUSE_DEVIATION_MIN: f64 = 1.0;
/// A share of the blame below this value is treated as zero.
const BLAME_MIN: f64 = 1e-9;

/// The alert to find the root cause of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Alert {
    /// The node that the alert is about.
    pub node: String,
    /// The kind of metric that raised the alert, if known.
    pub kind: Option<MetricKind>,
}

/// A node that may be the cause.
#[derive(Clone, Debug, PartialEq)]
pub struct SuspectNode {
    pub node: String,
    /// Share of the blame, 0 to 1.
    pub blame: f64,
    /// How unlikely the node's metrics are in normal operation (Fisher's sum of log tail
    /// probabilities). It breaks ties between nodes with equal blame.
    pub surprise: f64,
    /// The reasons, in words.
    pub reasons: Vec<String>,
}

/// All nodes, most likely cause first; equal ones are ordered by name.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SuspectRanking {
    pub suspects: Vec<SuspectNode>,
    /// True if the top-ranked node deviates enough to be reported as the cause.
    pub stands_out: bool,
}

impl SuspectRanking {
    /// Returns the top-ranked node if it deviates enough to be reported as the cause.
    #[must_use]
    pub fn cause(&self) -> Option<&SuspectNode> {
        self.suspects.first().filter(|_| self.stands_out)
    }

    /// Returns a node's rank, from 1.
    #[must_use]
    pub fn position(&self, node: &str) -> Option<usize> {
        self.suspects
            .iter()
            .position(|s| s.node == node)
            .map(|i| i + 1)
    }
}

/// Ranks the nodes. If the callees of the alerting node are known, they are ordered by blame and
/// then by surprise. Otherwise every node with traffic is a suspect, ordered by surprise.
#[must_use]
pub fn rank_suspects(
    evidence: &WindowEvidence,
    graph: &CallGraph,
    alert: &Alert,
) -> SuspectRanking {
    let signs = deviations_by_node(evidence, graph, &alert.node, alert.kind);
    let calls_known = graph.callees(&alert.node).next().is_some();
    let blamed = if calls_known {
        distribute_blame(evidence, graph, &alert.node, &signs)
    } else {
        std::collections::BTreeMap::new()
    };
    let suspect = |(node, shown): (&String, &super::evidence::NodeEvidence)| {
        if !calls_known && shown.traffic <= 0.0 {
            return None;
        }
        // The alerting node's latency is the reason for the alert, so it is no evidence that
        // the node is the cause.
        let surprise = if *node == alert.node {
            shown.local_anomaly_score()
        } else {
            shown.anomaly_score()
        };
        let blame = blamed
            .get(node)
            .copied()
            .filter(|b| *b > BLAME_MIN)
            .unwrap_or(0.0);
        let reasons = explain_suspect(node, evidence, graph, &signs, blame);
        Some(SuspectNode {
            node: node.clone(),
            blame,
            surprise,
            reasons,
        })
    };
    let mut suspects: Vec<_> = evidence.nodes.iter().filter_map(suspect).collect();
    suspects.sort_by(|a, b| {
        let order = b
            .blame
            .total_cmp(&a.blame)
            .then_with(|| b.surprise.total_cmp(&a.surprise));
        order.then_with(|| a.node.cmp(&b.node))
    });
    let complaint = evidence.nodes.get(&alert.node).map_or(0.0, |n| {
        symptom_metric_kinds(alert.kind)
            .iter()
            .filter_map(|kind| n.deviation(*kind))
            .map(|t| t.sigma)
            .fold(0.0, f64::max)
    });
    let first = suspects
        .first()
        .and_then(|s| signs.get(&s.node))
        .map_or(0.0, NodeDeviations::largest_sigma);
    let stands_out = (complaint.max(ALERT_DEVIATION_MIN) * first).sqrt() >= CAUSE_DEVIATION_MIN;
    SuspectRanking {
        suspects,
        stands_out,
    }
}
