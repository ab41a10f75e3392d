//! The live service graph: which service calls which.

use crate::ids::ServiceId;
use crate::time::Timestamp;
use petgraph::Direction;
use petgraph::stable_graph::{NodeIndex, StableDiGraph};
use petgraph::visit::{EdgeRef as _, IntoEdgeReferences as _};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;

/// The kind of telemetry that shows an edge.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EdgeSource {
    Spans,
    /// The caller's metrics of its requests.
    ClientMetrics,
    /// The OpenTelemetry Collector's service graph connector.
    ServiceGraphConnector,
    Obi,
    /// `picket flows`.
    Probe,
    /// A source of a later release.
    #[serde(other)]
    Other,
}

/// The TCP connections of an edge, as the probe saw them on the caller's side.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct EdgeConnections {
    /// Connections that were established since the edge was added.
    pub opened: u64,
    /// Connections that failed since the edge was added.
    pub failed: u64,
    /// The latest mean round-trip time.
    pub rtt_ms: Option<f64>,
    /// The kind of database that usually listens on the callee's port.
    pub database: Option<String>,
}

/// Calls from one service to another.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct CallEdge {
    pub caller: ServiceId,
    pub callee: ServiceId,
    /// Event time of the last call.
    pub last_seen: Timestamp,
    /// Number of calls since the edge was added.
    pub count: u64,
    /// Each source that shows the edge, and when it last did.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub sources: BTreeMap<EdgeSource, Timestamp>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connections: Option<EdgeConnections>,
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
    /// When a probe last reported, if that was recently.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub probe_seen: Option<Timestamp>,
    /// The numbers of ready nodes and of all nodes; `None` if the observer does not know them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nodes: Option<(u32, u32)>,
}

impl GraphSnapshot {
    /// See [`ServiceGraph::has_source`].
    #[must_use]
    pub const fn has_source(&self) -> bool {
        !self.calls.is_empty() || self.probe_seen.is_some()
    }
}

/// What the graph stores about an edge. See [`CallEdge`].
#[derive(Clone, Debug, Default)]
struct Calls {
    last_seen: Timestamp,
    count: u64,
    sources: BTreeMap<EdgeSource, Timestamp>,
    connections: Option<EdgeConnections>,
}

impl ServiceId {
    /// Returns true for a host outside the cluster that is known only by its IP address.
    #[must_use]
    pub fn is_outside_address(&self) -> bool {
        self.namespace.is_empty() && self.name.parse::<IpAddr>().is_ok()
    }
}

/// A directed graph of services. An edge points from the caller to the callee.
#[derive(Clone, Debug, Default)]
pub struct ServiceGraph {
    version: u64,
    graph: StableDiGraph<ServiceId, Calls>,
    index: BTreeMap<ServiceId, NodeIndex>,
    probe_seen: Option<Timestamp>,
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
        self.add_calls(caller, callee, at, count);
    }

    /// Like [`Self::observe_call`], but also records which telemetry shows the calls.
    pub fn observe_call_from(
        &mut self,
        source: EdgeSource,
        (caller, callee): (&ServiceId, &ServiceId),
        at: Timestamp,
        count: u64,
    ) {
        if let Some(calls) = self.add_calls(caller, callee, at, count) {
            let seen = calls.sources.entry(source).or_insert(at);
            *seen = at.max(*seen);
        }
    }

    fn add_calls(
        &mut self,
        caller: &ServiceId,
        callee: &ServiceId,
        at: Timestamp,
        count: u64,
    ) -> Option<&mut Calls> {
        if caller == callee {
            return None;
        }
        let (from, to) = (self.get_or_add_node(caller)?, self.get_or_add_node(callee)?);
        let edge = self.graph.find_edge(from, to).unwrap_or_else(|| {
            self.version += 1;
            let calls = Calls {
                last_seen: at,
                ..Calls::default()
            };
            self.graph.add_edge(from, to, calls)
        });
        let calls = &mut self.graph[edge];
        calls.last_seen = calls.last_seen.max(at);
        calls.count = calls.count.saturating_add(count);
        Some(calls)
    }

    /// Returns the figures of an edge's connections for an update, if the probe shows the edge.
    pub fn connections_mut(
        &mut self,
        caller: &ServiceId,
        callee: &ServiceId,
    ) -> Option<&mut EdgeConnections> {
        let (from, to) = (*self.index.get(caller)?, *self.index.get(callee)?);
        let edge = self.graph.find_edge(from, to)?;
        let calls = &mut self.graph[edge];
        let is_probed = calls.sources.contains_key(&EdgeSource::Probe);
        is_probed.then(|| calls.connections.get_or_insert_default())
    }

    /// Records that a probe was running. This is forgotten like a call.
    pub fn observe_probe(&mut self, at: Timestamp) {
        self.probe_seen = self.probe_seen.max(Some(at));
    }

    /// Returns true if anything shows the cluster's calls: there is an edge, or a probe is running.
    /// Otherwise, a service without dependants may well have some.
    #[must_use]
    pub fn has_source(&self) -> bool {
        self.graph.edge_count() > 0 || self.has_probe()
    }

    #[must_use]
    pub const fn has_probe(&self) -> bool {
        self.probe_seen.is_some()
    }

    /// Removes edges without a call since `before`. Services stay, because a service without
    /// traffic still exists. A host that is known only by its address goes with its last edge.
    pub fn forget_calls_before(&mut self, before: Timestamp) {
        self.probe_seen = self.probe_seen.filter(|at| *at >= before);
        let edges = self.graph.edge_count();
        self.graph
            .retain_edges(|graph, edge| graph[edge].last_seen >= before);
        for calls in self.graph.edge_weights_mut() {
            calls.sources.retain(|_, seen| *seen >= before);
            if !calls.sources.contains_key(&EdgeSource::Probe) {
                calls.connections = None;
            }
        }
        if self.graph.edge_count() != edges {
            self.version += 1;
        }
        self.forget_unconnected(ServiceId::is_outside_address);
    }

    /// Removes the services without an edge that are `unwanted`.
    pub fn forget_unconnected(&mut self, unwanted: impl Fn(&ServiceId) -> bool) {
        let services = self.index.len();
        self.index.retain(|service, node| {
            let is_gone =
                unwanted(service) && self.graph.neighbors_undirected(*node).next().is_none();
            if is_gone {
                self.graph.remove_node(*node);
            }
            !is_gone
        });
        if self.index.len() != services {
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
        let mut calls = BTreeSet::new();
        for service in services {
            let (callers, callees) = (self.callers(service), self.callees(service));
            calls.extend(callers.into_iter().map(|one| (one, service.clone())));
            calls.extend(callees.into_iter().map(|one| (service.clone(), one)));
        }
        calls.into_iter().collect()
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
                last_seen: e.weight().last_seen,
                count: e.weight().count,
                sources: e.weight().sources.clone(),
                connections: e.weight().connections.clone(),
            })
            .collect();
        calls.sort_unstable_by(|a, b| (&a.caller, &a.callee).cmp(&(&b.caller, &b.callee)));
        GraphSnapshot {
            nodes: None,
            version: self.version,
            services: self.index.keys().cloned().collect(),
            calls,
            probe_seen: self.probe_seen,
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
            if let Some(calls) =
                graph.add_calls(&call.caller, &call.callee, call.last_seen, call.count)
            {
                calls.sources.clone_from(&call.sources);
                calls.connections.clone_from(&call.connections);
            }
        }
        graph.probe_seen = snapshot.probe_seen;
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
        let mut graph = call_chain_graph();
        let (cart, db) = (service_id("cart"), service_id("db"));
        graph.observe_call_from(EdgeSource::Probe, (&cart, &db), Timestamp(11), 1);
        graph.connections_mut(&cart, &db).unwrap().opened = 1;
        graph.observe_probe(Timestamp(11));
        assert_eq!(
            ServiceGraph::from_snapshot(&graph.snapshot()).snapshot(),
            graph.snapshot()
        );
    }

    #[test]
    fn deleted_service_stays_while_it_is_called() {
        let mut graph = call_chain_graph();
        graph.forget_unconnected(|service| service.name == "db");
        assert_eq!(graph.services().count(), 4);
        graph.forget_calls_before(Timestamp(50));
        graph.forget_unconnected(|service| service.name == "db");
        assert_eq!(graph.services().count(), 3);
    }
}
