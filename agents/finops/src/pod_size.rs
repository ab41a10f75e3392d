//! What a pod reserves on its node.

use crate::sizing::Resource;
use picket_core::advice::WHOLE_POD;
use picket_core::quantity::parse_json_field;
use picket_inventory::{ContainerRole, Object};

/// Returns the cores and bytes that a pod, or one pod of a workload, reserves.
pub fn reserved(pod: &Object) -> (f64, f64) {
    let of_spec = |resource: Resource| reserved_with(pod, resource.key(), |_, request| request);
    (of_spec(Resource::Cpu), of_spec(Resource::Memory))
}

/// Returns what a pod would reserve of a resource. `resize` gets each container's name and
/// request, and returns the request to count.
pub fn reserved_with(pod: &Object, key: &str, resize: impl Fn(&str, f64) -> f64) -> f64 {
    let (mut running, mut starting) = (0.0_f64, 0.0_f64);
    for container in pod.containers() {
        let amount = |list: &str| parse_json_field(&container.fields["resources"][list][key]);
        let request = amount("requests").or_else(|| amount("limits"));
        let amount = resize(container.name, request.unwrap_or(0.0));
        match container.role {
            ContainerRole::Init => starting = starting.max(running + amount),
            ContainerRole::Sidecar | ContainerRole::Regular => running += amount,
            ContainerRole::Ephemeral => {}
        }
    }
    let spec = pod.pod_spec();
    let of_pod = parse_json_field(&spec["resources"]["requests"][key]);
    let of_pod = of_pod.map(|request| resize(WHOLE_POD, request));
    let overhead = parse_json_field(&spec["overhead"][key]).unwrap_or(0.0);
    of_pod.unwrap_or(running.max(starting)) + overhead
}
