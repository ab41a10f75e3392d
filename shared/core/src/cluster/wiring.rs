//! What the cluster's objects say about a workload's dependencies and its data.

use crate::ids::ServiceId;
use crate::kept_data::KeptData;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Wiring {
    /// The workloads behind the Services that its variables and arguments name. Such a hint can
    /// locate a fault, but never shows that an action is safe.
    pub hinted_callees: BTreeSet<ServiceId>,
    /// The names of the Services that select its pods.
    pub hosts: BTreeSet<String>,
    /// When the newest of those Services was created, and so got its address.
    pub address_since: Option<Timestamp>,
    /// When a route lately moved its requests to another Service, if that has ready pods.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub route_moved_at: Option<Timestamp>,
    /// The newest Jobs that name one of those Services.
    pub jobs: Vec<ClientJob>,
    /// When the oldest of its running main containers started.
    pub running_since: Option<Timestamp>,
    /// True if it seems to keep data for others, as a database, a cache or a broker does.
    pub is_stateful: bool,
    /// True if its pods write to a volume that outlasts them.
    pub has_lasting_volume: bool,
    /// True if it is a store with a schema, which its clients may migrate, or a proxy of one.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_database: bool,
    /// True if it only passes requests on or exports metrics, so that it holds none of a store's data.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_proxy: bool,
    /// `None` if its observer is older than this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data: Option<KeptData>,
    /// The volumes that are deleted with a pod, such as an `emptyDir`.
    pub scratch_volumes: Vec<String>,
    /// Its claims whose volumes no provisioner has made.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub static_claims: BTreeSet<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientJob {
    pub name: String,
    pub started_at: Timestamp,
    /// `None` while it runs.
    pub ended_at: Option<Timestamp>,
}
