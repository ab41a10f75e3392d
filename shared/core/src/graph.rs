//! The live service graph: which service calls which.

use crate::ids::ServiceId;
use crate::time::Timestamp;
use petgraph::Direction;
use petgraph::stable_graph::{NodeIndex, StableDiGraph};
use petgraph::visit::{EdgeRef as _, IntoEdgeReferences as _};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Calls from one service to another.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CallEdge {
    pub caller: ServiceId,
    pub callee: ServiceId,
    /// Event time of the last call.
    pub last_seen: Timestamp,
    /// Number of calls since the edge was added.
    pub count: u64,
}

/// The serialisable form of the graph.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct GraphSnapshot {
    /// Increases when services or edges are added or removed.
    pub version: u64,
    /// All services, sorted.
    pub services: Vec<ServiceId>,
    /// All edges, sorted.
    pub calls: Vec<CallEdge>,
}

/// A directed graph of services. An edge points from the caller to the callee.
#[derive(Clone, Debug, Default)]
pub struct ServiceGraph {
    version: u64,
    graph: StableDiGraph<ServiceId, (Timestamp, u64)>,
    index: BTreeMap<ServiceId, NodeIndex>,
}

impl ServiceGraph {
    /// Maximum number of services. Further ones are ignored, so that a payload cannot grow the
    /// graph without limit.
    pub const SERVICES_MAX: usize = 20_000;

    /// Returns the version. It increases when services or edges are added or removed, but not with
    /// a call on a known edge.
    #[must_use]
    pub const fn version(&self) -> u64 {
        self.version
    }

    /// Returns all services, sorted.
    pub fn services(&self) -> impl Iterator<Item = &ServiceId> {
        self.index.keys()
    }

    /// Adds a service without calls. Returns false if the graph is full.
    pub fn observe_service(&mut self, service: &ServiceId) -> bool {
        self.get_or_add_node(service).is_some()
    }

    fn get_or_add_node(&mut self, service: &ServiceId) -> Option<NodeIndex> {
        if let Some(node) = self.index.get(service) {
            return Some(*node);
        }
        if self.index.len() >= Self::SERVICES_MAX {
            return None;
        }
        let node = self.graph.add_node(service.clone());
        self.index.insert(service.clone(), node);
        self.version += 1;
        Some(node)
    }

    /// Records `count` calls. Calls of a service to itself are ignored.
    pub fn observe_call(
        &mut self,
        caller: &ServiceId,
        callee: &ServiceId,
        at: Timestamp,
        count: u64,
    ) {
        if caller == callee {
            return;
        }
        let (Some(from), Some(to)) = (self.get_or_add_node(caller), self.get_or_add_node(callee))
        else {
            return;
        };
        if let Some(edge) = self.graph.find_edge(from, to) {
            let (seen, calls) = &mut self.graph[edge];
            *seen = (*seen).max(at);
            *calls += count;
        } else {
            self.graph.add_edge(from, to, (at, count));
            self.version += 1;
        }
    }

    /// Removes edges without a call since `before`. Services stay, because a service without
    /// traffic still exists.
    pub fn forget_calls_before(&mut self, before: Timestamp) {
        let edges = self.graph.edge_count();
        self.graph
            .retain_edges(|graph, edge| graph[edge].0 >= before);
        if self.graph.edge_count() != edges {
            self.version += 1;
        }
    }

    fn neighbours(&self, service: &ServiceId, direction: Direction) -> Vec<ServiceId> {
        let Some(node) = self.index.get(service) else {
            return Vec::new();
        };
        let mut found: Vec<_> = self
            .graph
            .neighbors_directed(*node, direction)
            .map(|n| self.graph[n].clone())
            .collect();
        found.sort_unstable();
        found
    }

    /// Returns the services that `service` calls, sorted.
    #[must_use]
    pub fn callees(&self, service: &ServiceId) -> Vec<ServiceId> {
        self.neighbours(service, Direction::Outgoing)
    }

    /// Returns the services that call `service`, sorted.
    #[must_use]
    pub fn callers(&self, service: &ServiceId) -> Vec<ServiceId> {
        self.neighbours(service, Direction::Incoming)
    }

    fn hops_to_reachable_services(
        &self,
        service: &ServiceId,
        direction: Direction,
    ) -> BTreeMap<ServiceId, u32> {
        let mut found = BTreeMap::new();
        let Some(start) = self.index.get(service) else {
            return found;
        };
        let mut seen = BTreeSet::from([*start]);
        let mut queue = VecDeque::from([(*start, 0)]);
        while let Some((node, hops)) = queue.pop_front() {
            for next in self.graph.neighbors_directed(node, direction) {
                if seen.insert(next) {
                    found.insert(self.graph[next].clone(), hops + 1);
                    queue.push_back((next, hops + 1));
                }
            }
        }
        found
    }

    /// Returns the blast radius: all direct and indirect callers of `service`, with the number of
    /// hops.
    #[must_use]
    pub fn dependants(&self, service: &ServiceId) -> BTreeMap<ServiceId, u32> {
        self.hops_to_reachable_services(service, Direction::Incoming)
    }

    /// Returns all direct and indirect dependencies of `service`, with the number of hops.
    #[must_use]
    pub fn dependencies(&self, service: &ServiceId) -> BTreeMap<ServiceId, u32> {
        self.hops_to_reachable_services(service, Direction::Outgoing)
    }

    /// Returns the number of hops between two services, whatever the direction of the calls. `None`
    /// if they are not connected.
    #[must_use]
    pub fn distance(&self, a: &ServiceId, b: &ServiceId) -> Option<u32> {
        let (start, goal) = (*self.index.get(a)?, *self.index.get(b)?);
        let mut seen = BTreeSet::from([start]);
        let mut queue = VecDeque::from([(start, 0)]);
        while let Some((node, hops)) = queue.pop_front() {
            if node == goal {
                return Some(hops);
            }
            for next in self.graph.neighbors_undirected(node) {
                if seen.insert(next) {
                    queue.push_back((next, hops + 1));
                }
            }
        }
        None
    }

    /// Returns the calls among these services and their direct neighbours.
    #[must_use]
    pub fn calls_around(&self, services: &[ServiceId]) -> Vec<(ServiceId, ServiceId)> {
        let near: BTreeSet<_> = services
            .iter()
            .filter_map(|s| self.index.get(s))
            .copied()
            .collect();
        let mut calls: Vec<_> = self
            .graph
            .edge_references()
            .filter(|e| near.contains(&e.source()) || near.contains(&e.target()))
            .map(|e| {
                (
                    self.graph[e.source()].clone(),
                    self.graph[e.target()].clone(),
                )
            })
            .collect();
        calls.sort_unstable();
        calls
    }

    /// Returns the graph in its serialisable form.
    #[must_use]
    pub fn snapshot(&self) -> GraphSnapshot {
        let mut calls: Vec<_> = self
            .graph
            .edge_references()
            .map(|e| CallEdge {
                caller: self.graph[e.source()].clone(),
                callee: self.graph[e.target()].clone(),
                last_seen: e.weight().0,
                count: e.weight().1,
            })
            .collect();
        calls.sort_unstable_by(|a, b| (&a.caller, &a.callee).cmp(&(&b.caller, &b.callee)));
        GraphSnapshot {
            version: self.version,
            services: self.index.keys().cloned().collect(),
            calls,
        }
    }

    /// Creates a graph from a snapshot, with the same version.
    #[must_use]
    pub fn from_snapshot(snapshot: &GraphSnapshot) -> Self {
        let mut graph = Self::default();
        for service in &snapshot.services {
            graph.observe_service(service);
        }
        for call in &snapshot.calls {
            graph.observe_call(&call.caller, &call.callee, call.last_seen, call.count);
        }
        graph.version = snapshot.version;
        graph
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service_id(name: &str) -> ServiceId {
        ServiceId::new("c", "n", name)
    }

    fn call_chain_graph() -> ServiceGraph {
        let mut graph = ServiceGraph::default();
        for (caller, callee) in [("web", "cart"), ("cart", "db"), ("web", "search")] {
            graph.observe_call(&service_id(caller), &service_id(callee), Timestamp(10), 1);
        }
        graph
    }

    #[test]
    fn dependants_are_transitive_callers() {
        let graph = call_chain_graph();
        assert_eq!(
            graph.dependants(&service_id("db")),
            BTreeMap::from([(service_id("cart"), 1), (service_id("web"), 2)])
        );
        assert_eq!(graph.dependencies(&service_id("web")).len(), 3);
        assert_eq!(
            graph.distance(&service_id("db"), &service_id("search")),
            Some(3)
        );
        assert_eq!(
            graph.distance(&service_id("db"), &service_id("nobody")),
            None
        );
    }

    #[test]
    fn expiring_edges_increases_version() {
        let mut graph = call_chain_graph();
        let version = graph.version();
        graph.observe_call(&service_id("web"), &service_id("cart"), Timestamp(99), 1);
        assert_eq!(
            graph.version(),
            version,
            "a call on a known edge must not change the graph's version"
        );
        graph.forget_calls_before(Timestamp(50));
        assert!(graph.version() > version);
        assert_eq!(graph.callees(&service_id("web")), [service_id("cart")]);
        assert_eq!(graph.services().count(), 4);
    }

    #[test]
    fn snapshot_round_trips() {
        let graph = call_chain_graph();
        assert_eq!(
            ServiceGraph::from_snapshot(&graph.snapshot()).snapshot(),
            graph.snapshot()
        );
    }
}
