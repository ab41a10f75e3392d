//! Problems of nodes: not ready, or under resource pressure.

use super::{Impact, Problem, ProblemReason, with_reason};
use crate::inventory::Inventory;
use crate::{Kind, ProblemSubject};

/// Returns the problem of each node that has one.
pub fn find_node_problems(inventory: &Inventory) -> impl Iterator<Item = Problem> {
    inventory.nodes.iter().filter_map(|(key, node)| {
        let workload = ProblemSubject::new(Kind::Node.as_str(), key);
        let next_step = format!(
            "See its conditions and events: kubectl describe {}",
            workload.kubectl_arguments()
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
        if node.ready.holds != Some(true) {
            let what = with_reason(format!("Node {} is not ready", key.1), &node.ready.message);
            return found(
                ProblemReason::NodeNotReady,
                Impact::Degraded,
                what,
                node.ready.since.unwrap_or(node.created),
            );
        }
        let (name, pressure) = node.pressures.first()?;
        let what = with_reason(format!("Node {} reports {name}", key.1), &pressure.message);
        found(
            ProblemReason::NodePressure,
            Impact::AtRisk,
            what,
            pressure.since.unwrap_or(node.created),
        )
    })
}
