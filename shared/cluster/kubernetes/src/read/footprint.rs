//! Computes the resources of one pod as the API server does (Kubernetes documentation, "Sidecar
//! Containers", "Resource sharing within containers").

use picket_core::kinds::pod_level::amount_of_containers;
use picket_core::quantity;
use serde_json::Value;
use std::collections::BTreeMap;

/// Amounts of resources, by the names that quotas use.
pub(crate) type ResourceAmounts = BTreeMap<&'static str, f64>;

/// For each resource: its name in quotas, and the two keys under `resources` of a container.
const QUOTA_RESOURCES: [(&str, &str, &str); 4] = [
    ("requests.cpu", "requests", "cpu"),
    ("requests.memory", "requests", "memory"),
    ("limits.cpu", "limits", "cpu"),
    ("limits.memory", "limits", "memory"),
];

/// Returns the containers that run as long as the pod: the regular ones and native sidecars.
pub(crate) fn long_running_containers(pod_spec: &Value) -> impl Iterator<Item = &Value> {
    items_under(pod_spec, "containers")
        .chain(items_under(pod_spec, "initContainers").filter(|container| is_sidecar(container)))
}

/// Returns whether an init container is a native sidecar, which keeps running beside the regular
/// containers.
pub(crate) fn is_sidecar(init_container: &Value) -> bool {
    init_container["restartPolicy"] == "Always"
}

pub(crate) fn items_under<'a>(pod_spec: &'a Value, name: &str) -> impl Iterator<Item = &'a Value> {
    pod_spec
        .get(name)
        .and_then(Value::as_array)
        .into_iter()
        .flatten()
}

/// Returns the resources of each pod of this workload's template.
pub(crate) fn pod_resources(workload: &Value) -> ResourceAmounts {
    let spec = workload
        .pointer("/spec/template/spec")
        .unwrap_or(&Value::Null);
    let amounts = QUOTA_RESOURCES
        .into_iter()
        .map(|(name, part, resource)| (name, pod_resource_amount(spec, part, resource)));
    amounts.chain([("pods", 1.0)]).collect()
}

/// Returns a pod's effective request or limit for one resource.
fn pod_resource_amount(spec: &Value, part: &str, resource: &str) -> f64 {
    let overhead = spec
        .get("overhead")
        .and_then(|overhead| quantity::parse_json_field(overhead.get(resource)?))
        .unwrap_or(0.0);
    let of_containers = amount_of_containers(spec, part, resource);
    // The pod's own amount goes first. Its limit becomes its request only if no container has one.
    let own = |part: &str| quantity::parse_json_field(&spec["resources"][part][resource]);
    let of_pod = own(part).or_else(|| own("limits").filter(|_| of_containers == 0.0));
    of_pod.unwrap_or(of_containers) + overhead
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn amounts_of_the_pod_replace_those_of_its_containers() {
        let spec = json!({
            "resources": {"limits": {"cpu": "4", "memory": "900"}},
            "containers": [{"name": "cart", "resources": {"requests": {"cpu": "1"}}}],
        });
        let amounts = pod_resources(&json!({"spec": {"template": {"spec": spec}}}));
        let names = ["requests.cpu", "limits.cpu", "requests.memory"];
        assert_eq!(names.map(|name| amounts[name]), [1.0, 4.0, 900.0]);
    }

    #[test]
    fn counts_sidecars_and_init_containers() {
        let container = |name: &str, memory: &str| json!({"name": name, "resources": {"limits": {"memory": memory}}});
        let small = container("migrate", "200Mi");
        let large = container("migrate", "700Mi");
        let mut sidecar = container("proxy", "200Mi");
        sidecar["restartPolicy"] = json!("Always");
        for (init_containers, mebibytes) in [
            (json!([]), 310),
            // A small init container adds nothing, because it ends before the others start.
            (json!([small]), 310),
            (json!([large]), 710),
            (json!([sidecar]), 510),
            // A real server returned this value for the same pod without the overhead: 900Mi.
            (json!([sidecar, large]), 910),
            // An init container is not added to a sidecar that starts after it.
            (json!([large, sidecar]), 710),
        ] {
            let spec = json!({"initContainers": init_containers, "containers": [container("cart", "300Mi")], "overhead": {"memory": "10Mi"}});
            let amounts = pod_resources(&json!({"spec": {"template": {"spec": spec}}}));
            assert_eq!(
                amounts["limits.memory"],
                f64::from(mebibytes << 20),
                "{spec}"
            );
        }
    }
}
