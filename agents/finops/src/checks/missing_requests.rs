//! Without requests, the scheduler cannot size nodes, and cost reports cannot price a container.

use picket_agent_runtime::{Check, CheckInputs, Found};
use picket_core::finding::FindingSeverity;
use picket_core::quantity::parse_json_field;
use picket_inventory::fields::array_at;
use picket_inventory::{ClusterObjects, ContainerRole, Kind, Object};
use serde_json::Value;

pub const CHECK: Check = Check {
    name: "missing-requests",
    controls: &[],
    kinds: picket_agent_runtime::workloads_and![Kind::LimitRange],
    run,
};

fn run(inputs: &CheckInputs<'_>) -> Vec<Found> {
    let (mut found, pods) = (Vec::new(), inputs.objects.newest_pods());
    for workload in inputs.objects.workloads() {
        let pod = pods.get(&workload.subject());
        // Kubernetes allows no resources for ephemeral containers.
        for container in (workload.containers()).filter(|c| c.role != ContainerRole::Ephemeral) {
            let admitted = pod.and_then(|pod| pod.containers().find(|c| c.name == container.name));
            let is_missing = |resource: &&str| {
                let own = request(container.fields, resource)
                    .or_else(|| default_request(inputs.objects, workload, resource));
                let of_pod = request(workload.pod_spec(), resource);
                let added = admitted.and_then(|one| request(one.fields, resource));
                [own, of_pod, added].into_iter().flatten().all(is_zero)
            };
            let missing: Vec<_> = ["cpu", "memory"].into_iter().filter(is_missing).collect();
            if missing.is_empty() {
                continue;
            }
            // An init container uses the room that the other containers have reserved.
            let severity = match container.role {
                ContainerRole::Init => FindingSeverity::Low,
                _ => FindingSeverity::Medium,
            };
            let summary = format!(
                "{container} requests no {}, so the scheduler and cost reports do not count its use",
                missing.join(" and no ").replace("cpu", "CPU")
            );
            let fix = format!(
                "Set resources.requests.{} to what the container usually needs",
                missing.join(" and resources.requests.")
            );
            let one = Found::new(workload.subject(), severity, summary);
            found.push(one.in_container(container.name).with_fix(fix));
        }
    }
    found
}

/// Returns the request of a container or a pod. Kubernetes copies the limit if there is none.
fn request<'a>(spec: &'a Value, resource: &str) -> Option<&'a Value> {
    first_set(&spec["resources"], &["requests", "limits"], resource)
}

/// Returns the request that a LimitRange will give to the containers of new pods.
fn default_request<'a>(
    objects: &'a ClusterObjects,
    workload: &'a Object,
    resource: &str,
) -> Option<&'a Value> {
    // A pod that exists has already got its defaults.
    if workload.kind == Kind::Pod && workload.fields["status"]["phase"].is_string() {
        return None;
    }
    objects
        .in_namespace(Kind::LimitRange, &workload.namespace)
        .flat_map(|range| array_at(&range.fields, "/spec/limits"))
        .filter(|limit| limit["type"] == "Container")
        // The API server fills in a missing `defaultRequest` in this order.
        .find_map(|limit| {
            first_set(
                limit,
                &["defaultRequest", "default", "max", "min"],
                resource,
            )
        })
}

fn first_set<'a>(section: &'a Value, keys: &[&str], resource: &str) -> Option<&'a Value> {
    let mut amounts = keys.iter().map(|key| &section[key][resource]);
    amounts.find(|amount| !amount.is_null())
}

fn is_zero(amount: &Value) -> bool {
    parse_json_field(amount) == Some(0.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// Returns each finding's summary up to its comma.
    fn missing(pod: &Value, limit_range: (&str, Value)) -> Vec<String> {
        let found = CHECK.find_in(&[
            json!({"kind": "Deployment", "metadata": {"namespace": "shop", "name": "web"}, "spec": {"template": {"spec": pod}}}),
            json!({"kind": "LimitRange", "metadata": {"namespace": limit_range.0, "name": "all"}, "spec": {"limits": [limit_range.1]}}),
        ]);
        let start = |found: Found| found.summary.split(',').next().unwrap().to_owned();
        found.into_iter().map(start).collect()
    }

    #[test]
    fn limits_and_defaults_count_as_requests() {
        let both = json!({"cpu": 1, "memory": "1Gi"});
        let range =
            |namespace, kind: &str, key: &str| (namespace, json!({"type": kind, key: both}));
        let none = || ("shop", json!({}));
        let all = Some("Container app requests no CPU and no memory");
        let cpu = Some("Container app requests no CPU");
        for (own, of_pod, range, expected) in [
            (json!(null), json!(null), none(), all),
            (
                json!({"requests": {"memory": "1Gi"}}),
                json!(null),
                none(),
                cpu,
            ),
            (json!({"requests": both}), json!(null), none(), None),
            (json!({"limits": both}), json!(null), none(), None),
            (
                json!({"requests": {"cpu": "0m"}, "limits": both}),
                json!(null),
                none(),
                cpu,
            ),
            (json!({}), json!({"requests": both}), none(), None),
            (json!({}), json!({"limits": {"memory": "1Gi"}}), none(), cpu),
            (
                json!({}),
                json!(null),
                range("shop", "Container", "defaultRequest"),
                None,
            ),
            (
                json!({}),
                json!(null),
                range("shop", "Container", "max"),
                None,
            ),
            (json!({}), json!(null), range("shop", "Pod", "max"), all),
            (
                json!({}),
                json!(null),
                range("other", "Container", "default"),
                all,
            ),
        ] {
            let pod =
                json!({"resources": of_pod, "containers": [{"name": "app", "resources": own}]});
            assert_eq!(missing(&pod, range), Vec::from_iter(expected), "{pod}");
        }
    }

    #[test]
    fn init_containers_matter_less_than_sidecars() {
        let spec = json!({"initContainers": [{"name": "setup"}, {"name": "proxy", "restartPolicy": "Always"}],
            "ephemeralContainers": [{"name": "debug"}]});
        let found =
            CHECK.find_in(&[json!({"kind": "Pod", "metadata": {"name": "web"}, "spec": spec})]);
        let severities: Vec<_> = found.iter().map(|found| found.severity).collect();
        assert_eq!(severities, [FindingSeverity::Low, FindingSeverity::Medium]);
    }
}
