//! What a pod reserves on its node.

use picket_core::quantity::parse_json_field;
use picket_inventory::{ContainerRole, Object};
use serde_json::Value;

/// Returns the cores and bytes that a pod, or one pod of a workload, reserves.
pub fn reserved(pod: &Object) -> (f64, f64) {
    let of_spec = |resource| reserved_with(pod, resource, |_, request| request);
    (of_spec("cpu"), of_spec("memory"))
}

/// Returns what a pod would reserve of `cpu` or `memory`. `resize` gets each container's name and
/// request, and returns the request to count.
pub fn reserved_with(pod: &Object, resource: &str, resize: impl Fn(&str, f64) -> f64) -> f64 {
    let request = |spec: &Value| {
        // Kubernetes copies the limit if there is no request.
        let amount = |list: &str| parse_json_field(&spec["resources"][list][resource]);
        amount("requests").or_else(|| amount("limits"))
    };
    let (mut running, mut starting) = (0.0_f64, 0.0_f64);
    for container in pod.containers() {
        let amount = resize(container.name, request(container.fields).unwrap_or(0.0));
        match container.role {
            ContainerRole::Init => starting = starting.max(running + amount),
            ContainerRole::Sidecar | ContainerRole::Regular => running += amount,
            ContainerRole::Ephemeral => {}
        }
    }
    let spec = pod.pod_spec();
    let of_pod = parse_json_field(&spec["resources"]["requests"][resource]);
    let overhead = parse_json_field(&spec["overhead"][resource]).unwrap_or(0.0);
    of_pod.unwrap_or(running.max(starting)) + overhead
}
