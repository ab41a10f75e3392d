//! Finds the alerts that a failed node caused.
//!
//! Pod alerts rarely name the node, so it is taken from telemetry. Without telemetry, an alert is
//! attributed to the node if it began at about the same time and is typical of a node failure.

use super::FiringAlert;
use crate::detector::ServiceTable;
use picket_core::alert::Level;
use picket_core::anomaly::Symptom;
use picket_core::ids::ServiceId;
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};

/// Pods that became unavailable within this time of a node failure are attributed to it. Rules wait
/// up to 15 minutes before they fire.
const NODE_FAILURE_ATTRIBUTION_WINDOW_MS: i64 = 30 * 60_000;
/// A warning from an unknown alert rule is attributed to a node failure if it began within this
/// time of it.
const UNKNOWN_WARNING_WINDOW_MS: i64 = 10 * 60_000;

/// A node that is not ready.
#[derive(Clone, Debug)]
pub(super) struct FailedNode {
    pub(super) id: ServiceId,
    pub(super) since: Timestamp,
    /// True if the node is identified by its IP address. Another alert may identify it by name.
    pub(super) is_address: bool,
}

impl FailedNode {
    pub(super) fn from_alert(alert: &FiringAlert) -> Option<Self> {
        let is_node = alert.symptom == Symptom::NodeUnavailable;
        is_node.then(|| Self {
            id: alert.service.clone(),
            since: alert.since,
            is_address: node_name(&alert.service)
                .parse::<std::net::IpAddr>()
                .is_ok(),
        })
    }
}

/// Marks the alerts that failed nodes have caused.
pub(super) fn attribute_alerts_to_failed_nodes<'a>(
    alerts: impl Iterator<Item = &'a mut FiringAlert>,
    nodes: &[FailedNode],
    services: &ServiceTable,
) {
    if nodes.is_empty() {
        return;
    }
    let mut alerts: Vec<&mut FiringAlert> = alerts
        .filter(|alert| alert.can_result_from_node_failure() && alert.taken_down_by.is_none())
        .collect();
    let mut down: BTreeMap<ServiceId, ServiceId> = BTreeMap::new();
    for alert in &mut alerts {
        alert.taken_down_by = nodes
            .iter()
            .find(|node| node_failure_explains_alert(node, alert, services))
            .map(|node| node.id.clone());
        if let Some(node) = &alert.taken_down_by {
            down.insert(alert.service.clone(), node.clone());
        }
    }
    // All other alerts of an affected workload have the same cause.
    for alert in alerts
        .into_iter()
        .filter(|alert| alert.taken_down_by.is_none())
    {
        alert.taken_down_by = down.get(&alert.service).cloned();
    }
}

fn node_failure_explains_alert(
    node: &FailedNode,
    alert: &FiringAlert,
    services: &ServiceTable,
) -> bool {
    let apart_ms = alert.since.since_ms(node.since).abs();
    if alert.service == node.id
        || alert.service.cluster != node.id.cluster
        || apart_ms > NODE_FAILURE_ATTRIBUTION_WINDOW_MS
    {
        return false;
    }
    if alert.symptom == Symptom::NodeUnavailable {
        // The node exporter reports the same node under its IP address.
        return !node.is_address
            && node_name(&alert.service)
                .parse::<std::net::IpAddr>()
                .is_ok();
    }
    let name = node_name(&node.id);
    if let Some(named) = &alert.node {
        return named == name;
    }
    if services
        .get(&alert.service)
        .is_some_and(|state| state.has_pod_on_node(name))
    {
        return true;
    }
    match alert.symptom {
        Symptom::ReplicasUnavailable => true,
        Symptom::AlertFiring => {
            alert.level <= Level::Warning && apart_ms <= UNKNOWN_WARNING_WINDOW_MS
        }
        _ => false,
    }
}

fn node_name(node: &ServiceId) -> &str {
    node.name
        .split_once('/')
        .map_or(&node.name, |(_, name)| name)
}

/// Returns the nodes that are the cause of at least one firing alert.
pub(super) fn nodes_causing_alerts<'a>(
    alerts: impl Iterator<Item = &'a FiringAlert>,
) -> BTreeSet<ServiceId> {
    alerts
        .filter_map(|alert| alert.taken_down_by.clone())
        .collect()
}
