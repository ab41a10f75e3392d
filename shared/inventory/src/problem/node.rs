//! Problems of nodes: not ready, or under resource pressure.

use super::{Impact, Problem, Reason, with_reason};
use crate::inventory::Inventory;
use crate::{Kind, Subject};

/// Returns the problem of each node that has one.
pub fn problems(inventory: &Inventory) -> impl Iterator<Item = Problem> {
    inventory.nodes.iter().filter_map(|(key, node)| {
        let workload = Subject::new(Kind::Node.as_str(), key);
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
                Reason::NodeNotReady,
                Impact::Degraded,
                what,
                node.ready.since.unwrap_or(node.created),
            );
        }
        let (name, pressure) = node.pressures.first()?;
        let what = with_reason(format!("Node {} reports {name}", key.1), &pressure.message);
        found(
            Reason::NodePressure,
            Impact::AtRisk,
            what,
            pressure.since.unwrap_or(node.created),
        )
    })
}
