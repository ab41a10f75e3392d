//! Reports the nodes that could go, and what keeps further ones.

use crate::nodes::{self, KEPT_SHOWN_MAX, KeptNode, RemovableNodes};
use crate::price::Prices;
use picket_agent_runtime::{Check, CheckInputs, Found};
use picket_core::finding::FindingSeverity;
use picket_inventory::{Kind, ProblemSubject};

pub const CHECK: Check = Check {
    name: "spare-nodes",
    controls: &[],
    kinds: nodes::NEEDED_KINDS,
    run: |inputs| judge(inputs).unwrap_or_default(),
};

/// No finding has a saving of its own, which would count the money of the advice twice.
fn judge(inputs: &CheckInputs<'_>) -> Option<Vec<Found>> {
    let cluster = subject("Cluster", inputs.cluster?.as_str());
    let prices = Prices::of(inputs.supplied);
    let nodes = RemovableNodes::find(inputs.objects, inputs.advice.values(), &prices).ok()?;
    if nodes.now.is_empty() && nodes.after_advice.is_empty() && nodes.kept.is_empty() {
        return None;
    }
    let mut all = Vec::new();
    for node in nodes.kept.iter().take(KEPT_SHOWN_MAX) {
        let mut found = Found::new(
            subject(Kind::Node.as_str(), &node.name),
            FindingSeverity::Low,
            summary(node),
        );
        found.part_of = Some(cluster.to_string());
        all.push(found.with_fix(node.fixes()));
    }
    let mut found =
        Found::new(cluster, FindingSeverity::Low, nodes.headline()).with_fix(nodes::HOW_TO_REMOVE);
    found.evidence = nodes.details();
    all.push(found);
    Some(all)
}

fn subject(kind: &str, name: &str) -> ProblemSubject {
    ProblemSubject {
        namespace: String::new(),
        kind: kind.to_owned(),
        name: name.to_owned(),
    }
}

fn summary(node: &KeptNode) -> String {
    let room = if node.could_go {
        "could go"
    } else {
        "is also needed for room"
    };
    format!(
        "It costs {} and {room}. What keeps it: {}",
        node.cost,
        node.reasons()
    )
}
