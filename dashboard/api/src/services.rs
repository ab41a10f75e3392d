//! Clusters and their services.

use crate::restrictions::RestrictionCounts;
use crate::wire::{ClusterFreshness, Part, Tone, Unattributed};
use serde::{Deserialize, Serialize};

/// Services and the calls between them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Graph {
    /// Sorted by id.
    pub nodes: Vec<Node>,
    pub edges: Vec<Edge>,
    /// True if nothing shows the cluster's calls, so that every blast radius is unknown.
    pub calls_unknown: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Node {
    /// `CLUSTER/NAMESPACE/NAME`.
    pub id: String,
    pub namespace: String,
    pub name: String,
    /// Ready and desired pods; `None` if the cluster's API does not show the service.
    pub pods: Option<(u32, u32)>,
    pub requests_per_s: Option<f64>,
    /// The share of its requests that fail.
    pub failed: Option<f64>,
    pub p95_ms: Option<f64>,
    /// True if telemetry shows the service.
    pub is_measured: bool,
    pub tone: Tone,
    /// The state in words: `incident`, `0 of 2 pods ready`; empty if nothing is known to be wrong.
    pub state: String,
    /// Its worst open incident.
    pub incident: Option<String>,
    /// In an incident's graph: 0 for the service at fault, and the distance for each service that
    /// depends on it. `None` outside the blast radius.
    pub hops: Option<u32>,
}

impl Node {
    #[must_use]
    pub fn cluster(&self) -> &str {
        self.id.split('/').next().unwrap_or_default()
    }

    /// Returns true if its place, name or state has every word of `search`, in any case.
    #[must_use]
    pub fn matches(&self, search: &str) -> bool {
        let text = format!("{} {}", self.id, self.state).to_lowercase();
        let search = search.to_lowercase();
        search.split_whitespace().all(|word| text.contains(word))
    }
}

/// Calls from one node to another.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Edge {
    /// Index into [`Graph::nodes`].
    pub caller: u32,
    pub callee: u32,
    /// Number of calls seen; 0 if unknown.
    pub calls: u64,
    /// What shows the calls now: `spans`, `client metrics`, `service graph connector`, `OBI` or
    /// `probe`.
    pub sources: Vec<String>,
    pub connections: Option<Connections>,
}

/// The TCP connections of an edge since it appeared, as the probe saw them on the caller's side.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Connections {
    pub opened: u64,
    pub failed: u64,
    /// The latest mean round-trip time.
    pub rtt_ms: Option<f64>,
    /// The kind of database that usually listens on the callee's port.
    pub database: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Cluster {
    pub name: String,
    pub tone: Tone,
    /// The cluster's health in one sentence.
    pub sentence: String,
    /// For example `connected` or `silent for 6 min`.
    pub connection: String,
    pub is_connected: bool,
    /// The release of its observer; empty if that is unknown.
    pub version: String,
    /// Each agent's title and the phase that is in force here.
    pub modes: Vec<(String, String)>,
    /// The freezes and caps that reach this cluster, or a part of it.
    pub restrictions: RestrictionCounts,
    /// False if the cluster has no actuator; `None` if that is unknown.
    pub may_write: Option<bool>,
    pub monthly_saving_usd: f64,
    /// The open savings, in each currency.
    pub savings: Vec<crate::agents::Amounts>,
    /// False if that figure is out of date, or is 0 while a check for waste has no result.
    pub is_saving_measured: bool,
    /// Open findings of at least high severity that are not set apart.
    pub risks_high: u32,
    /// False if the cluster is silent, or that figure is 0 while a check has no current result.
    pub are_risks_measured: bool,
    pub freshness: ClusterFreshness,
    /// Its observer and actuator.
    pub parts: Vec<Part>,
    /// The numbers of ready nodes and of all nodes; `None` if they are unknown.
    pub nodes: Option<(u32, u32)>,
    pub workloads: u32,
    /// Workloads with fewer ready pods than desired.
    pub workloads_degraded: u32,
    /// Workloads whose requests are measured at present.
    pub workloads_measured: u32,
    pub incidents_open: u32,
    pub coverage: Vec<Coverage>,
    pub unattributed: Vec<Unattributed>,
    /// Why the circuit breaker is open; empty if it is closed.
    pub breaker: String,
    /// Who granted Assist without a track record, as a sentence; empty if nobody did.
    pub assist_grant: String,
    /// The commands that the caller may send: `grant-assist`, `revoke-assist`, `reset-breaker`.
    pub can: Vec<String>,
}

/// How many of a cluster's workloads have one kind of telemetry.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Coverage {
    /// `Requests`, `Memory and CPU` or `Calls between services`.
    pub title: String,
    pub covered: u32,
    pub of: u32,
    /// What Picket cannot do without it.
    pub without: String,
    /// The workloads that lack it.
    pub missing: Vec<String>,
}
