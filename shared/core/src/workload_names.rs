//! The names that identify a workload in telemetry. Senders name the same program in different
//! ways.

use crate::ids::ServiceId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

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
}
