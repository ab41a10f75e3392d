//! What the observer finds out about a pod that is to be quarantined.

use crate::action::Digest;
use crate::ids::{EntryId, IncidentId, ServiceId};
use crate::redact::Redacted;
use crate::time::Timestamp;
use crate::topics;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::net::IpAddr;

/// The result of an attempt to open a TCP connection. Of several results, the greatest counts.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Probe {
    /// No answer came in time, as when a network plugin drops the packets.
    Silent,
    /// No attempt was made.
    #[default]
    Unknown,
    /// An error came back, as when no process listens.
    Failed,
    Connected,
}

/// Where a pod is in the network.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodLocation {
    pub addresses: Vec<IpAddr>,
    pub node: String,
    pub node_addresses: Vec<IpAddr>,
}

/// The state of a pod at one moment.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PodInspection {
    /// The pod's uid and address.
    pub identity: (String, String),
    pub location: PodLocation,
    pub is_running: bool,
    /// Whether the kubelet's readiness probe, which no policy stops, reaches it over the network.
    pub answers_kubelet: bool,
    /// Whether it has the quarantine label.
    pub is_quarantined: bool,
    /// Why the NetworkPolicies do not deny all of its traffic; `None` if they do.
    pub policy_gap: Option<String>,
    pub probe: Probe,
    /// Not redacted yet.
    pub record: Option<PodRecord>,
}

/// What the cluster's API has about a pod.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PodRecord {
    pub manifest: Value,
    /// The last lines of each container, which begin with its name.
    pub logs: Vec<Redacted>,
    pub events: Vec<Redacted>,
    /// What could not be read, and why.
    pub missing: Vec<String>,
}

/// A call of the pod's workload that telemetry has shown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownConnection {
    pub peer: ServiceId,
    pub is_incoming: bool,
}

/// The redacted evidence about a pod, which is kept with its incident.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PodEvidence {
    pub incident: IncidentId,
    /// The action that quarantines the pod.
    pub entry: EntryId,
    pub service: ServiceId,
    pub pod: String,
    pub at: Timestamp,
    /// False if the pod was quarantined before the observer got to it.
    pub is_before_quarantine: bool,
    pub record: PodRecord,
    pub connections: Vec<KnownConnection>,
}

impl PodEvidence {
    pub const TOPIC_PREFIX: &'static str = topics::EVIDENCE.prefix;

    /// Returns the bus topic on which the observer publishes it.
    #[must_use]
    pub fn topic(&self) -> String {
        let digest = Digest::of(format!("{} {}", self.incident, self.entry).as_bytes());
        topics::EVIDENCE.of(&self.service.cluster).name + &digest.0
    }
}
