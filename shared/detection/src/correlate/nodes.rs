//! Makes a failed node the root cause of its workloads' incidents, even if those workloads call
//! each other.

use super::roots::Roots;
use picket_core::anomaly::Anomaly;
use picket_core::ids::ServiceId;

pub(super) fn is_node(id: &ServiceId) -> bool {
    id.kind() == Some("Node")
}

/// Makes each failed node the root cause of the workloads whose alerts name it. If a node is known
/// both by IP address and by name, the name is used.
pub(super) fn assign_node_roots(anomalies: &[Anomaly], roots: &mut Roots) {
    let taken_down = || {
        anomalies
            .iter()
            .filter_map(|a| Some((&a.service, a.peer.as_ref().filter(|peer| is_node(peer))?)))
    };
    let (nodes, workloads): (Vec<_>, Vec<_>) =
        taken_down().partition(|(service, _)| is_node(service));
    for (service, node) in nodes.into_iter().chain(workloads) {
        if let Some(root) = roots.get(node).cloned() {
            roots.set(service, &root, "alert_names_its_failed_node");
        }
    }
}
