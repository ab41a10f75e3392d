//! Answers what a workload's pods and calls show in detail, and what loads the nodes.

use super::Detector;
use crate::service::PodUsage;
use picket_core::clues::{Clues, RequestCounts, SeenError};
use picket_core::graph::ServiceGraph;
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::signal::MetricPoint;
use picket_core::time::Timestamp;
use picket_core::workload_names::{NodeState, WorkloadNames};
use std::collections::{BTreeMap, BTreeSet};

/// The point by which a converter reports a new version of the Secret in [`SECRET_ATTRIBUTE`].
pub(crate) const SECRET_CHANGED_METRIC: &str = "k8s.secret.changed";
pub(crate) const SECRET_ATTRIBUTE: &str = "k8s.secret.name";
/// A server's metrics show refusals for this long after its client has got the new value.
const REFUSALS_LAG_MS: i64 = 120_000;
const SECRETS_MAX: usize = 10_000;
/// The Services of the cluster's DNS: that of Kubernetes, OpenShift and RKE2.
const DNS_SERVICES: [&str; 3] = [
    "kube-dns.kube-system",
    "dns-default.openshift-dns",
    "rke2-coredns-rke2-coredns.kube-system",
];

/// A node, and what runs on it.
#[derive(Clone, Debug, Default)]
pub struct NodeLoad {
    pub state: NodeState,
    pub pods: Vec<(ServiceId, PodUsage)>,
    /// How many of its workloads report their requests.
    pub monitored: usize,
}

impl Detector {
    pub(super) fn observe_secret_change(&mut self, point: &MetricPoint) {
        if let Some(name) = point.attributes.value(SECRET_ATTRIBUTE) {
            if self.secrets.len() >= SECRETS_MAX {
                self.secrets.pop_first();
            }
            let namespace = point.resource.service.namespace.clone();
            self.secrets.insert((namespace, name.to_owned()), point.at);
        }
    }

    fn changed_secret(&self, names: &WorkloadNames) -> Option<(String, Timestamp)> {
        let oldest = names.pods.values().filter_map(|pod| pod.created).min()?;
        let newest = self.last_secret_change(&names.workload);
        newest.filter(|(_, at)| *at > oldest)
    }

    /// Returns the Secret that changed last among those that a workload reads, and when.
    #[must_use]
    pub fn last_secret_change(&self, service: &ServiceId) -> Option<(String, Timestamp)> {
        let secrets = self.directory.names(service)?.secrets.iter();
        let changed = secrets.filter_map(|name| {
            let key = (service.namespace.clone(), name.clone());
            Some((name.clone(), *self.secrets.get(&key)?))
        });
        changed.max_by_key(|(_, at)| *at)
    }

    /// Returns the nodes on which the cluster's API shows a workload's pods.
    #[must_use]
    pub fn nodes_of(&self, service: &ServiceId) -> BTreeSet<String> {
        let pods = self
            .directory
            .names(service)
            .map(|names| names.pods.values());
        (pods
            .into_iter()
            .flatten()
            .filter_map(|pod| pod.node.clone()))
        .collect()
    }

    /// Returns true if an exporter has described the workload as a database, cache or broker.
    #[must_use]
    pub fn has_store_exporter(&self, service: &ServiceId) -> bool {
        matches!(self.services.get(service), Some(state) if state.has_store_exporter())
    }

    #[must_use]
    pub fn clues(&self, service: &ServiceId, graph: &ServiceGraph, now: Timestamp) -> Clues {
        let state = self.services.get(service);
        let mut clues = state
            .map(|s| s.clues(now, &self.settings))
            .unwrap_or_default();
        for (name, calls) in state.into_iter().flat_map(|state| state.calls(now)) {
            let callee = self.resolve_callee(service, name);
            let all: &mut RequestCounts = clues.calls.entry(callee).or_default();
            *all = *all + calls;
        }
        clues.callees_unknown &= !graph.has_probe() && graph.callees(service).is_empty();
        clues.nodes = self.nodes_of(service);
        clues.siblings = self.siblings(service);
        if let Some(names) = self.directory.names(service) {
            // Of a client and a server that both read it, the one that is refused needs the new value.
            let is_server = clues.failing_callee().is_none();
            let is_refusing = state.is_some_and(|s| s.is_refusing());
            let has_client = |secret: &String| {
                let mut others = self.directory.in_namespace_of(service);
                others.any(|other| {
                    let mut created = other.pods.values().filter_map(|pod| pod.created);
                    let is_new = created.any(|at| now.since_ms(at) < REFUSALS_LAG_MS);
                    let changed = self.changed_secret(other);
                    other.workload != *service
                        && other.secrets.contains(secret)
                        && (is_new
                            || (is_refusing && changed.is_some_and(|(name, _)| name == *secret)))
                })
            };
            let changed = self.changed_secret(names);
            clues.changed_secret = changed.filter(|(name, _)| !(is_server && has_client(name)));
            for pod in &mut clues.pods {
                let listed = names.pods.get(&pod.name).and_then(|one| one.node.clone());
                pod.node = listed.or(pod.node.take());
            }
        }
        (clues.nodes).extend(clues.pods.iter().filter_map(|pod| pod.node.clone()));
        clues
    }

    /// Returns the errors in a workload's spans, and in the logs that it sends.
    #[must_use]
    pub fn errors(&self, service: &ServiceId) -> Vec<&SeenError> {
        let state = self.services.get(service);
        state.into_iter().flat_map(|state| state.errors()).collect()
    }

    /// Returns the workload that serves the cluster's DNS.
    #[must_use]
    pub fn cluster_dns(&self, cluster: &ClusterName) -> Option<ServiceId> {
        let caller = ServiceId::new(cluster.clone(), "", "");
        let mut names = DNS_SERVICES.iter();
        names.find_map(|name| self.directory.resolve_callee(&caller, name).cloned())
    }

    /// Returns the workloads that were always busy and now use no CPU, each with the time.
    #[must_use]
    pub fn stalled_workloads(&self, now: Timestamp) -> BTreeMap<ServiceId, Timestamp> {
        (self.services.iter())
            .filter_map(|(one, state)| Some((one, state.stalled_since(now, &self.settings)?)))
            .map(|(one, since)| (one.clone(), since))
            .collect()
    }

    /// Returns the nodes that the cluster's API shows, by name.
    #[must_use]
    pub fn node_loads(&self, now: Timestamp) -> BTreeMap<String, NodeLoad> {
        let load = |(name, state): (&String, &NodeState)| {
            let load = NodeLoad {
                state: state.clone(),
                ..NodeLoad::default()
            };
            (name.clone(), load)
        };
        let mut nodes: BTreeMap<_, _> = self.directory.nodes().iter().map(load).collect();
        for (service, state) in self.services.iter() {
            let Some(names) = self.directory.names(service) else {
                continue;
            };
            for usage in state.pod_usages(now, &self.settings) {
                let node = names.pods.get(&usage.pod).and_then(|pod| pod.node.as_ref());
                if let Some(load) = node.and_then(|node| nodes.get_mut(node)) {
                    load.pods.push((service.clone(), usage));
                }
            }
            if state.is_monitored(now, &self.settings) {
                for node in self.nodes_of(service) {
                    nodes.entry(node).or_default().monitored += 1;
                }
            }
        }
        nodes
    }
}
