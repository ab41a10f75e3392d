//! Says what the nodes have in common on which a workload's pods crash, if others run them well.

use picket_inventory::{Inventory, Kind};
use serde_json::Value;
use std::collections::BTreeSet;

const SHARED_LABELS_MAX: usize = 3;

pub fn describe_shared_nodes(
    inventory: &Inventory,
    failing: &BTreeSet<&str>,
    well: &BTreeSet<&str>,
) -> Option<String> {
    let first = failing
        .first()
        .filter(|_| !well.is_empty() && failing.is_disjoint(well))?;
    let labels = |name: &str| {
        let node = inventory.history.objects().get(Kind::Node, "", name);
        node.map_or(&Value::Null, |node| &node.fields["metadata"]["labels"])
    };
    let candidates = labels(first).as_object().into_iter().flatten();
    let shared: Vec<_> = candidates
        .filter(|(key, value)| {
            let has_it = |node: &&str| labels(node)[key] == **value;
            *key != "kubernetes.io/hostname"
                && failing.iter().all(has_it)
                && !well.iter().any(has_it)
        })
        .take(SHARED_LABELS_MAX)
        .map(|(key, value)| format!("{key}={}", value.as_str().unwrap_or_default()))
        .collect();
    let place = match failing.len() {
        1 => format!("node {first}"),
        count => format!("{count} nodes"),
    };
    Some(if shared.is_empty() {
        format!("Its pods crash only on {place}")
    } else {
        format!("Its pods crash only on {place}, with {}", shared.join(", "))
    })
}
