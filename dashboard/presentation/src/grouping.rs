//! Folds a large dependency graph into one node per namespace.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// A picture of more services cannot be read.
pub const SERVICES_SHOWN_MAX: usize = 150;

pub struct Service<'a> {
    pub namespace: &'a str,
    /// If the open namespace has too many services, those with the highest priority are shown.
    pub priority: u64,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Node {
    /// The indices of the services that the node stands for.
    pub services: Vec<usize>,
    /// True if the node stands for a namespace, or for the rest of the open one.
    pub is_group: bool,
}

pub struct Grouped {
    pub nodes: Vec<Node>,
    /// Pairs of indices into `nodes`, each once.
    pub calls: Vec<(usize, usize)>,
}

/// Returns the nodes to draw. In a large graph, only the services of the namespace `open` are nodes
/// of their own.
#[must_use]
pub fn group(services: &[Service<'_>], calls: &[(usize, usize)], open: &str) -> Grouped {
    let is_small = services.len() <= SERVICES_SHOWN_MAX;
    let mut shown: Vec<usize> = (0..services.len())
        .filter(|&index| is_small || services[index].namespace == open)
        .collect();
    shown.sort_by_key(|&index| Reverse(services[index].priority));
    let shown: BTreeSet<usize> = shown.into_iter().take(SERVICES_SHOWN_MAX).collect();

    let mut nodes: Vec<Node> = Vec::new();
    let mut groups = BTreeMap::new();
    let mut node_of = Vec::with_capacity(services.len());
    for (index, service) in services.iter().enumerate() {
        let is_group = !shown.contains(&index);
        let node = if is_group {
            *groups.entry(service.namespace).or_insert(nodes.len())
        } else {
            nodes.len()
        };
        if node == nodes.len() {
            nodes.push(Node {
                services: Vec::new(),
                is_group,
            });
        }
        nodes[node].services.push(index);
        node_of.push(node);
    }
    let calls: BTreeSet<(usize, usize)> = calls
        .iter()
        .filter_map(|&(from, to)| Some((*node_of.get(from)?, *node_of.get(to)?)))
        .filter(|(from, to)| from != to)
        .collect();
    Grouped {
        nodes,
        calls: calls.into_iter().collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn services(in_shop: u64, in_data: u64) -> Vec<Service<'static>> {
        let of = |namespace, count| {
            (0..count).map(move |priority| Service {
                namespace,
                priority,
            })
        };
        of("shop", in_shop).chain(of("data", in_data)).collect()
    }

    #[test]
    fn a_small_graph_is_not_grouped() {
        let grouped = group(&services(100, 50), &[(0, 149)], "");
        assert_eq!(grouped.nodes.len(), 150);
        assert_eq!(grouped.calls, [(0, 149)]);
    }

    #[test]
    fn a_large_graph_has_one_node_per_namespace() {
        let grouped = group(&services(100, 51), &[(0, 1), (0, 150), (2, 120)], "");
        let sizes: Vec<_> = grouped.nodes.iter().map(|n| n.services.len()).collect();
        assert_eq!(sizes, [100, 51]);
        assert_eq!(grouped.calls, [(0, 1)]);
    }

    #[test]
    fn the_open_namespace_shows_its_most_important_services() {
        let grouped = group(&services(2000, 5), &[], "shop");
        let (groups, single): (Vec<_>, Vec<_>) = grouped.nodes.iter().partition(|n| n.is_group);
        assert_eq!(single.len(), SERVICES_SHOWN_MAX);
        assert!(single.iter().all(|node| node.services[0] >= 1850));
        let sizes: Vec<_> = groups.iter().map(|n| n.services.len()).collect();
        assert_eq!(sizes, [1850, 5]);
    }
}
