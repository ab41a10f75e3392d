//! Prints the nodes that could go, and what keeps further ones.

use crate::commands::scan::printable;
use crate::commands::table;
use picket_agent_finops::nodes::{Blocker, HOW_TO_REMOVE, KeptNode, RemovableNodes};
use picket_inventory::pluralise;
use serde_json::{Value, json};

pub(super) fn to_json(nodes: &Result<RemovableNodes, String>) -> Value {
    let blocker = |blocker: &Blocker| json!({"kind": blocker.kind, "subject": blocker.subject, "why": blocker.to_string(), "fix": blocker.fix()});
    let kept = |node: &KeptNode| {
        let blockers: Value = node.blockers.iter().map(blocker).collect();
        json!({"node": node.name, "monthly_cost": node.cost.value(), "could_go": node.could_go, "blockers": blockers})
    };
    match nodes {
        Ok(nodes) => json!({
            "now": nodes.now,
            "after_advice": nodes.after_advice,
            "drain_by_hand": nodes.drain_by_hand,
            "total": nodes.total,
            "monthly_saving_now": nodes.saving_now.value(),
            "monthly_saving_after_advice": nodes.saving_after_advice.value(),
            "kept": nodes.kept.iter().map(kept).collect::<Value>(),
            "unmeasured": nodes.unmeasured,
        }),
        Err(why) => json!({"now": [], "after_advice": [], "unknown": why}),
    }
}

pub(super) fn print(nodes: &Result<RemovableNodes, String>) {
    let nodes = match nodes {
        Ok(nodes) => nodes,
        Err(why) => {
            return println!(
                "Picket cannot tell which nodes could go: {}.\n",
                printable(why)
            );
        }
    };
    for line in std::iter::once(nodes.headline()).chain(nodes.details()) {
        println!("{}.", printable(&line));
    }
    if !nodes.unmeasured.is_empty() {
        let workloads = pluralise(nodes.unmeasured.len(), "workload");
        println!(
            "For lack of usage, this counts today's requests for {workloads}; --json has the names."
        );
    }
    if !nodes.after_advice.is_empty() || !nodes.now.is_empty() {
        println!("{HOW_TO_REMOVE}.");
    }
    println!();
    let mut rows = Vec::new();
    for node in &nodes.kept {
        let room = if node.could_go { "yes" } else { "no" };
        // Only a node's first row names it, so that its cost appears once.
        let mut about = [
            printable(&node.name),
            format!("{:.2}", node.cost.value()),
            room.to_owned(),
        ];
        for blocker in &node.blockers {
            let [name, cost, room] = std::mem::take(&mut about);
            let why = printable(&format!("{blocker}. {}", blocker.fix()));
            rows.push([name, cost, room, why]);
        }
    }
    if !rows.is_empty() {
        let cost = format!("{}/MONTH", nodes.saving_now.currency);
        table::print(
            ["KEPT NODE", &cost, "ROOM ELSEWHERE", "BLOCKER AND FIX"],
            &rows,
            "",
        );
        println!();
    }
}
