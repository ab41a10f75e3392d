//! Names of the bus topics on which observers and actuators publish their latest values. For the
//! incident and freshness topics, see `crate::incident_record`.

use crate::action::Digest;
use crate::facts::{ClusterFacts, ServiceFacts};
use crate::ids::{ClusterName, ServiceId};
use crate::ports::{PortError, PortResult, Readings};
use crate::signal::sanitize_subject_token;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Returns the topic for the service graph of a cluster; value: [`crate::graph::GraphSnapshot`].
#[must_use]
pub fn graph_topic(cluster: &ClusterName) -> String {
    format!("graph.{}", sanitize_subject_token(cluster.as_str()))
}

/// Returns the topic for the latest snapshot of a cluster; value: [`PublishedFacts`].
#[must_use]
pub fn facts_topic(cluster: &ClusterName) -> String {
    format!("facts.{}", sanitize_subject_token(cluster.as_str()))
}

/// Returns the topic for the time when the observer first scanned a cluster for problems; value: a
/// [`crate::time::Timestamp`].
#[must_use]
pub fn first_scan_topic(cluster: &ClusterName) -> String {
    format!("first-look.{}", sanitize_subject_token(cluster.as_str()))
}

/// Returns the topic whose loss tells a cluster's observer that the bus has lost all its values.
#[must_use]
pub fn marker_topic(cluster: &ClusterName) -> String {
    format!("marker.{}", sanitize_subject_token(cluster.as_str()))
}

/// Returns the topic for the last STOP that a cluster confirmed; value: [`StopReport`].
#[must_use]
pub fn stop_report_topic(cluster: &ClusterName) -> String {
    format!("stop.{}.report", sanitize_subject_token(cluster.as_str()))
}

/// What an actuator found when it blocked older writes in its cluster after a STOP.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StopReport {
    pub stop_epoch: u64,
    /// Namespaces in which the actuator set no fencing token, because it may not write there.
    pub read_only_namespaces: Vec<String>,
    /// Why a running action cannot be blocked yet, such as a branch whose server is down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<String>,
}

/// Returns the prefix of the topics of a cluster's services.
#[must_use]
pub fn service_topic_prefix(cluster: &ClusterName) -> String {
    format!("service.{}.", sanitize_subject_token(cluster.as_str()))
}

/// Returns the topic for a service; value: [`PublishedService`]. It contains a digest, because
/// names may be longer than a token or contain characters that a token cannot.
#[must_use]
pub fn service_topic(service: &ServiceId) -> String {
    format!(
        "{}{}",
        service_topic_prefix(&service.cluster),
        Digest::of(service.to_string().as_bytes())
    )
}

/// Returns the prefix of the topics for the names of a cluster's workloads.
#[must_use]
pub fn workload_names_topic_prefix(cluster: &ClusterName) -> String {
    format!("names.{}.", sanitize_subject_token(cluster.as_str()))
}

/// Returns the topic for the names of a workload; value: [`crate::workload_names::WorkloadNames`],
/// without pods and aliases once the workload no longer exists.
#[must_use]
pub fn workload_names_topic(workload: &ServiceId) -> String {
    format!(
        "{}{}",
        workload_names_topic_prefix(&workload.cluster),
        Digest::of(workload.to_string().as_bytes())
    )
}

/// The cluster snapshot that the observer publishes for the agents each time it reads the cluster.
/// The coordinator receives its copy separately.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PublishedFacts {
    /// The cluster snapshot. Services that are published on separate topics are left out.
    pub facts: ClusterFacts,
    /// Each service's resource settings and measurements from the cluster's API, if the services
    /// are in `facts`.
    pub readings: BTreeMap<ServiceId, Readings>,
    /// Whether each service has its own topic. Observers of the first releases publish all services
    /// in this topic.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub services_apart: bool,
}

/// The state of one service, which the observer publishes for the agents when it has changed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PublishedService {
    pub service: ServiceId,
    /// The observed state of the service; `None` if it no longer exists.
    pub facts: Option<ServiceFacts>,
    /// The service's resource settings and measurements from the cluster's API.
    pub readings: Readings,
}

/// Checks that a topic consists of tokens of letters, digits, `-` and `_`, joined by dots.
///
/// # Errors
/// Returns `Refused` if the topic is invalid.
pub fn validate(topic: &str) -> PortResult<()> {
    let token = |token: &str| {
        !token.is_empty()
            && token
                .bytes()
                .all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_')
    };
    if topic.len() <= 255 && topic.split('.').all(token) {
        return Ok(());
    }
    let why = "a topic must consist of dot-separated tokens of letters, digits, - and _, and have \
               at most 255 bytes"
        .to_owned();
    Err(PortError::refused(format!("topic `{topic}`"), why))
}
