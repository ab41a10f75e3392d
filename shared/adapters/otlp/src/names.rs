//! Maps metric and attribute names from the OpenTelemetry semantic conventions to those that the
//! Collector's receivers use.

use std::collections::BTreeMap;

/// Metric names as pairs of the semantic conventions' name and the collector's name.
const METRIC_RENAMES: [(&str, &str); 9] = [
    ("k8s.container.restart.count", "k8s.container.restarts"),
    ("k8s.pod.status.phase", "k8s.pod.phase"),
    ("k8s.pod.volume.available", "k8s.volume.available"),
    ("k8s.pod.volume.capacity", "k8s.volume.capacity"),
    ("k8s.deployment.pod.desired", "k8s.deployment.desired"),
    ("k8s.deployment.pod.available", "k8s.deployment.available"),
    ("rpc.server.call.duration", "rpc.server.duration"),
    ("rpc.client.call.duration", "rpc.client.duration"),
    (
        "container.memory.working_set_bytes",
        "container.memory.working_set",
    ),
];

const ATTRIBUTE_RENAMES: [(&str, &str); 1] = [("service.peer.name", "peer.service")];

/// The names of the metric that counts the bytes of network flows. Each sender uses its own prefix.
const FLOW_METRICS: [&str; 3] = [
    "obi.network.flow.bytes",
    "otel_ebpf.network.flow.bytes",
    "beyla.network.flow.bytes",
];

/// The metric that reports why a container is waiting or has terminated, with one point per reason.
pub(super) const STATUS_REASON_METRIC: &str = "k8s.container.status.reason";
/// The resource attribute in which collectors report why a container last terminated.
pub(super) const LAST_TERMINATED_REASON: &str = "k8s.container.status.last_terminated_reason";
/// The resource attribute that reports why a container is waiting.
pub(super) const WAITING_REASON: &str = "k8s.container.status.waiting_reason";

const TERMINATION_REASONS: [&str; 7] = [
    "OOMKilled",
    "Error",
    "Completed",
    "ContainerCannotRun",
    "DeadlineExceeded",
    "Evicted",
    "StartError",
];

/// Returns the Collector's name for a metric, or `name` itself if it has no other.
pub(super) fn collector_metric_name(name: &str) -> &str {
    METRIC_RENAMES
        .iter()
        .find(|(convention, _)| *convention == name)
        .map_or(name, |(_, collector)| collector)
}

/// Returns true if the metric counts the bytes of network flows.
pub(super) fn is_flow_metric(name: &str) -> bool {
    FLOW_METRICS.contains(&name)
}

/// Renames attributes to the collector's names, without overwriting existing ones.
pub(super) fn rename_attributes(attributes: &mut BTreeMap<String, String>) {
    for (convention, collector) in ATTRIBUTE_RENAMES {
        if let Some(value) = attributes.remove(convention) {
            attributes.entry(collector.to_owned()).or_insert(value);
        }
    }
}

/// Returns true if [`rename_attributes`] changes the key.
pub(super) fn is_renamed_attribute(key: &str) -> bool {
    ATTRIBUTE_RENAMES.iter().any(|(old, _)| *old == key)
}

/// Returns the resource attribute for a container's status reason.
pub(super) fn reason_attribute(reason: &str) -> &'static str {
    if TERMINATION_REASONS.contains(&reason) {
        LAST_TERMINATED_REASON
    } else {
        WAITING_REASON
    }
}

/// Returns the number that the collector uses for a pod phase.
pub(super) fn pod_phase_number(phase: &str) -> f64 {
    match phase {
        "Pending" => 1.0,
        "Running" => 2.0,
        "Succeeded" => 3.0,
        "Failed" => 4.0,
        _ => 5.0,
    }
}
