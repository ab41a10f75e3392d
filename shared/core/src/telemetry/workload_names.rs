//! The names that identify a workload in telemetry. Senders name the same program in different
//! ways.

use crate::ids::ServiceId;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

/// The names of one workload, read from the cluster's API.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkloadNames {
    pub workload: ServiceId,
    /// Its pods, by name.
    pub pods: BTreeMap<String, PodNames>,
    /// Names of the Services that select its pods, and the pods' labels `app.kubernetes.io/name`
    /// and `app.kubernetes.io/instance`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub aliases: BTreeSet<String>,
    /// Set if this is no workload but a Service or a node. It then has neither pods nor aliases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network: Option<NetworkNames>,
    /// True if its pods collect metrics from other pods.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_scraper: bool,
    /// The names of the Secrets that its pods read.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub secrets: BTreeSet<String>,
    /// The failed Jobs of a CronJob that has succeeded since. Kubernetes keeps them, so alerts about
    /// them go on firing.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub outdated_jobs: BTreeSet<String>,
    /// Set if this is a node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeState>,
}

/// What a node offers its pods.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeState {
    /// Its allocatable CPU; 0 if unknown.
    pub millicores: u64,
    /// The first condition that is wrong, such as `MemoryPressure` or `NotReady`.
    pub trouble: Option<String>,
}

/// The addresses of the cluster that are not those of pods.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NetworkNames {
    Service(ServiceAddresses),
    Node {
        ips: Vec<IpAddr>,
        /// `spec.podCIDRs`, as the first address and the length of the prefix.
        pod_ranges: Vec<(IpAddr, u8)>,
    },
}

/// Where clients reach a Service, and what is behind it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceAddresses {
    pub cluster_ips: Vec<IpAddr>,
    /// Addresses that it may share with other Services, each with a port: those of load balancers,
    /// external IPs, and endpoints that are not pods.
    pub sockets: BTreeSet<SocketAddr>,
    pub node_ports: BTreeSet<u16>,
    /// The workloads of its endpoints: the `name` of their ids, in the Service's namespace.
    pub workloads: BTreeSet<String>,
    /// The rules that send requests to it.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub rules: BTreeSet<RouteRule>,
}

/// A rule of an HTTPRoute, by which some proxies name their backends.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RouteRule {
    pub namespace: String,
    pub route: String,
    /// Its place in `spec.rules`.
    pub index: u32,
}

/// Identifiers of a pod other than its name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PodNames {
    /// `metadata.uid`.
    pub uid: String,
    /// Empty for a pod on the host network.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ips: Vec<String>,
    /// Ids of its containers, without the runtime's prefix.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub containers: Vec<String>,
    /// When the pod was created. Before that, its addresses were another pod's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub created: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
}
