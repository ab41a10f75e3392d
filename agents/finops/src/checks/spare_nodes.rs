//! Reports the nodes that could go, and what keeps further ones.

use crate::nodes::{self, KeptNode, RemovableNodes};
use crate::price::Prices;
use picket_agent_runtime::{Check, CheckInputs, Found};
use picket_core::finding::FindingSeverity;
use picket_core::saving::SPARE_NODES_CHECK;
use picket_inventory::{Kind, ProblemSubject, pluralise};

pub const CHECK: Check = Check {
    name: SPARE_NODES_CHECK,
    controls: &[],
    kinds: nodes::NEEDED_KINDS,
    run: |inputs| judge(inputs).unwrap_or_default(),
};

fn judge(inputs: &CheckInputs<'_>) -> Option<Vec<Found>> {
    let cluster = subject("Cluster", inputs.cluster?.as_str());
    let prices = Prices::of(inputs.supplied);
    let nodes = RemovableNodes::find(inputs.objects, inputs.advice.values(), &prices).ok()?;
    if nodes.now.is_empty() && nodes.after_advice.is_empty() && nodes.kept.is_empty() {
        return None;
    }
    let mut all = Vec::new();
    for node in &nodes.kept {
        let mut found = Found::new(
            subject(Kind::Node.as_str(), &node.name),
            FindingSeverity::Low,
            summary(node),
        );
        found.part_of = Some(cluster.to_string());
        found.evidence = node.reasons();
        all.push(found.with_fix(node.fixes()));
    }
    let mut found =
        Found::new(cluster, FindingSeverity::Low, nodes.headline()).with_fix(nodes::HOW_TO_REMOVE);
    found.evidence = nodes.details();
    if !nodes.unmeasured.is_empty() {
        found.evidence.push(format!(
            "Too little is known of their usage, so these keep their requests: {}",
            nodes.unmeasured.join(", ")
        ));
    }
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
        "It costs {} and {room}. It has {}",
        node.cost,
        pluralise(node.blockers.len(), "blocker")
    )
}
