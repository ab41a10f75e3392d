//! Problems of nodes: not ready, or under resource pressure.

use super::{Impact, Problem, ProblemReason, with_reason};
use picket_core::cluster_problem::Advice;
use picket_core::time::Timestamp;
use picket_inventory::Inventory;
use picket_inventory::{Kind, ProblemSubject};

/// Returns the problem of each node that has one.
pub fn find_node_problems(inventory: &Inventory, now: Timestamp) -> impl Iterator<Item = Problem> {
    inventory.nodes.iter().filter_map(move |(key, node)| {
        let workload = ProblemSubject::new(Kind::Node.as_str(), key);
        let next_step = Advice::new(
            "See its conditions and events",
            format!("kubectl describe {}", workload.kubectl_arguments()),
        );
        let found = |reason, impact, summary, since| {
            Some(Problem::new(
                workload.clone(),
                reason,
                impact,
                summary,
                next_step.clone(),
                since,
            ))
        };
        if node.has_failed(now) {
            let what = with_reason(format!("Node {} is not ready", key.1), &node.ready.message);
            return found(
                ProblemReason::NodeNotReady,
                Impact::Degraded,
                what,
                node.ready.since.unwrap_or(node.created),
            );
        }
        // A node has no network while it joins the cluster.
        let mut pressures = node
            .pressures
            .iter()
            .filter(|(name, _)| *name != "NetworkUnavailable" || !node.is_new(now))
            .map(|(name, pressure)| {
                let what = format!("Node {} reports {name}", key.1);
                (with_reason(what, &pressure.message), pressure.since)
            });
        let (what, since) = pressures.next()?;
        let since = since.unwrap_or(node.created);
        Some(Problem {
            evidence: pressures.map(|(what, _)| what).collect(),
            ..found(ProblemReason::NodePressure, Impact::AtRisk, what, since)?
        })
    })
}
