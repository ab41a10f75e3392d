//! Finds the main container of a workload.

use super::footprint::{is_sidecar, items_under};
use picket_core::kinds::pod_level::limit_in_force;
use picket_core::ports::{ContainerReading, ContainerRole};
use picket_core::requests::{ContainerRequest, requests_of};
use picket_core::workload::KNOWN_SIDECARS;
use serde_json::Value;

/// The annotation with the container that `kubectl logs` and `kubectl exec` use by default.
const DEFAULT_CONTAINER_ANNOTATION: &str = "kubectl.kubernetes.io/default-container";

/// Returns the container that the annotation names, else the one with the name of the workload,
/// else the only container that is not a known sidecar. Never guesses the first one.
pub(crate) fn main_container(workload: &Value) -> Option<&Value> {
    let template = workload.pointer("/spec/template")?;
    let all = || items_under(&template["spec"], "containers");
    let named = |name: &Value| {
        all().find(|container| container["name"].is_string() && container["name"] == *name)
    };
    let declared = template
        .pointer("/metadata/annotations")
        .and_then(|annotations| named(annotations.get(DEFAULT_CONTAINER_ANNOTATION)?));
    declared
        .or_else(|| named(&workload["metadata"]["name"]))
        .or_else(|| {
            let is_helper = |container: &&Value| {
                container["name"]
                    .as_str()
                    .is_some_and(|name| KNOWN_SIDECARS.contains(&name))
            };
            exactly_one(all())
                .or_else(|| exactly_one(all().filter(|container| !is_helper(container))))
        })
}

fn exactly_one<'a>(mut containers: impl Iterator<Item = &'a Value>) -> Option<&'a Value> {
    containers.next().filter(|_| containers.next().is_none())
}

/// Returns the requests of all containers in the pod template.
pub(crate) fn requests(workload: &Value) -> Vec<ContainerRequest> {
    let spec = &workload["spec"]["template"]["spec"];
    requests_of(items_under(spec, "containers").chain(items_under(spec, "initContainers")))
}

/// Returns all containers of a workload that has more than one, and an empty list otherwise.
pub(crate) fn container_settings_if_multiple(workload: &Value) -> Vec<ContainerReading> {
    let spec = workload
        .pointer("/spec/template/spec")
        .unwrap_or(&Value::Null);
    let main = items_under(spec, "containers").map(|container| (container, ContainerRole::Main));
    let before = items_under(spec, "initContainers").map(|container| {
        (
            container,
            if is_sidecar(container) {
                ContainerRole::Sidecar
            } else {
                ContainerRole::Init
            },
        )
    });
    let reading = |(container, role): (&Value, ContainerRole)| {
        Some(ContainerReading {
            name: container["name"].as_str()?.to_owned(),
            role,
            memory_limit_bytes: limit_in_force(workload, container, "memory"),
        })
    };
    let all: Vec<_> = main.chain(before).filter_map(reading).collect();
    if all.len() > 1 { all } else { Vec::new() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn deployment(containers: &[&str]) -> Value {
        let containers: Vec<Value> = containers
            .iter()
            .map(|name| json!({ "name": name }))
            .collect();
        json!({"metadata": {"name": "cart"}, "spec": {"template": {"metadata": {"annotations": {}}, "spec": { "containers": containers }}}})
    }

    #[test]
    fn main_container_does_not_default_to_first() {
        for (containers, expected) in [
            (&["proxy", "cart"][..], Some("cart")),
            (&["istio-proxy", "app"], Some("app")),
            (&["app"], Some("app")),
            (&["envoy"], Some("envoy")),
            (&["app", "worker"], None),
            (&[], None),
        ] {
            let deployment = deployment(containers);
            assert_eq!(
                main_container(&deployment).and_then(|container| container["name"].as_str()),
                expected,
                "{containers:?}"
            );
        }
        let mut declared = deployment(&["cart", "worker"]);
        declared["spec"]["template"]["metadata"]["annotations"][DEFAULT_CONTAINER_ANNOTATION] =
            json!("worker");
        assert_eq!(main_container(&declared).unwrap()["name"], "worker");
    }

    #[test]
    fn distinguishes_sidecars_from_init_containers() {
        let mut cart = deployment(&["cart"]);
        assert_eq!(container_settings_if_multiple(&cart), []);
        cart["spec"]["template"]["spec"]["initContainers"] = json!([{"name": "migrate"}, {"name": "mesh", "restartPolicy": "Always", "resources": {"limits": {"memory": "64Mi"}}}]);
        let roles: Vec<_> = container_settings_if_multiple(&cart)
            .into_iter()
            .map(|one| (one.name, one.role, one.memory_limit_bytes))
            .collect();
        assert_eq!(
            roles,
            [
                ("cart".to_owned(), ContainerRole::Main, None),
                ("migrate".to_owned(), ContainerRole::Init, None),
                (
                    "mesh".to_owned(),
                    ContainerRole::Sidecar,
                    Some(f64::from(64 << 20))
                ),
            ]
        );
    }
}
