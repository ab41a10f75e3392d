//! Finds other controllers that set the replicas or resources of a workload. They would revert
//! Picket's change.

use super::reader::text_at;
use super::{footprint, revisions};
use picket_core::outcome::ObjectRef;
use serde_json::Value;

/// Returns the kind and name of the object that controls a `HorizontalPodAutoscaler` and sets its
/// bounds, for example a `ScaledObject` of KEDA.
pub(crate) fn controller_of(autoscaler: &Value) -> Option<String> {
    let owners = autoscaler
        .pointer("/metadata/ownerReferences")
        .and_then(Value::as_array)?;
    let owner = owners.iter().find(|owner| owner["controller"] == true)?;
    Some(format!(
        "the {} {}",
        owner["kind"].as_str()?,
        owner["name"].as_str()?
    ))
}

/// Returns the `VerticalPodAutoscaler` that sets the requests and limits of this container.
pub(crate) fn find_vertical_autoscaler<'a>(
    autoscalers: &'a [Value],
    workload: &ObjectRef,
    container: &str,
) -> Option<&'a str> {
    let sets = |autoscaler: &&Value| {
        text_at(autoscaler, "/spec/targetRef/kind") == Some(&workload.kind)
            && text_at(autoscaler, "/spec/targetRef/name") == Some(&workload.name)
            && text_at(autoscaler, "/spec/updatePolicy/updateMode") != Some("Off")
            && !excludes_container(autoscaler, container)
    };
    text_at(autoscalers.iter().find(sets)?, "/metadata/name")
}

/// Returns whether the autoscaler ignores the container. The policy for all containers (`*`)
/// applies if the container has no policy of its own.
fn excludes_container(autoscaler: &Value, container: &str) -> bool {
    let policies = autoscaler
        .pointer("/spec/resourcePolicy/containerPolicies")
        .and_then(Value::as_array);
    let of = |name: &str| {
        policies?
            .iter()
            .find(|policy| policy["containerName"] == name)
    };
    of(container)
        .or_else(|| of("*"))
        .is_some_and(|policy| policy["mode"] == "Off")
}

/// Describes how the resources of a container in the pods differ from the template of the
/// workload. A difference means that another component, such as a webhook, rewrites the pods.
pub(crate) fn describe_rewritten_container(
    workload: &Value,
    newest: Option<&Value>,
    pods: &[Value],
    container: &str,
) -> Option<String> {
    let template = workload.pointer("/spec/template/spec")?;
    let planned = footprint::long_running_containers(template).find(|c| c["name"] == container)?;
    pods.iter()
        .filter(|pod| has_newest_template(pod, workload, newest))
        // A pod that was changed after its creation, as by a resize, says nothing about admission.
        .filter(|pod| pod["metadata"]["generation"].as_u64().unwrap_or(1) <= 1)
        .find_map(|pod| {
            let made = footprint::long_running_containers(pod.get("spec")?)
                .find(|c| c["name"] == container)?;
            ["limits", "requests"].into_iter().find_map(|part| {
                let declared = planned.get("resources")?.get(part)?.as_object()?;
                declared.iter().find_map(|(resource, declared)| {
                    let given = made.get("resources")?.get(part)?.get(resource)?;
                    let differs = picket_core::quantity::parse_json_field(given)?
                        != picket_core::quantity::parse_json_field(declared)?;
                    let word = if part == "limits" { "limit" } else { "request" };
                    differs.then(|| {
                        format!(
                            "its pods have a {resource} {word} of {}, but its template specifies \
                             {}",
                            format_quantity(given),
                            format_quantity(declared)
                        )
                    })
                })
            })
        })
}

/// Returns whether a pod belongs to the newest template; older pods may differ. A pod without an
/// owner is identified by its labels.
fn has_newest_template(pod: &Value, workload: &Value, newest: Option<&Value>) -> bool {
    if text_at(pod, "/metadata/deletionTimestamp").is_some() {
        return false;
    }
    let owners = pod
        .pointer("/metadata/ownerReferences")
        .and_then(Value::as_array)
        .filter(|owners| !owners.is_empty());
    if owners.is_some() {
        return newest.is_some_and(|revision| revisions::is_revision_of_pod(revision, pod));
    }
    let wanted = workload
        .pointer("/spec/selector/matchLabels")
        .and_then(Value::as_object);
    wanted.is_some_and(|wanted| {
        wanted.iter().all(|(key, value)| {
            pod.pointer("/metadata/labels")
                .and_then(|labels| labels.get(key))
                == Some(value)
        })
    })
}

fn format_quantity(amount: &Value) -> String {
    amount
        .as_str()
        .map_or_else(|| amount.to_string(), ToOwned::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn ignores_autoscaler_that_only_recommends() {
        let autoscaler = |spec: Value| {
            let mut autoscaler = json!({"metadata": {"name": "sizes"}, "spec": spec});
            autoscaler["spec"]["targetRef"] = json!({"kind": "Deployment", "name": "cart"});
            [autoscaler]
        };
        let deployment = |name| crate::Kind::Deployment.object_ref("shop", name);
        let policy = |name: &str| json!({"resourcePolicy": {"containerPolicies": [{"containerName": name, "mode": "Off"}]}});
        for (spec, sets) in [
            (json!({}), true),
            (json!({"updatePolicy": {"updateMode": "Recreate"}}), true),
            (json!({"updatePolicy": {"updateMode": "Off"}}), false),
            (policy("cart"), false),
            (policy("*"), false),
            (policy("proxy"), true),
        ] {
            assert_eq!(
                find_vertical_autoscaler(&autoscaler(spec.clone()), &deployment("cart"), "cart")
                    .is_some(),
                sets,
                "{spec}"
            );
        }
        assert_eq!(
            find_vertical_autoscaler(&autoscaler(json!({})), &deployment("pay"), "cart"),
            None
        );
    }

    #[test]
    fn detects_rewritten_pod_limits() {
        let of = |memory: &str| json!({"containers": [{"name": "cart", "resources": {"limits": { "memory": memory }}}]});
        let deployment = json!({"spec": {"selector": {"matchLabels": {"app": "cart"}}, "template": {"spec": of("256Mi")}}});
        let pod = |set: &str, memory: &str| json!({"metadata": {"ownerReferences": [{"kind": "ReplicaSet", "name": set}]}, "spec": of(memory)});
        let newest = json!({"metadata": {"name": "cart-2"}});
        let difference =
            |pods: &[Value]| describe_rewritten_container(&deployment, Some(&newest), pods, "cart");
        assert_eq!(
            difference(&[pod("cart-2", "262144Ki")]),
            None,
            "an equal quantity in another notation must not count as a difference"
        );
        assert_eq!(
            difference(&[pod("cart-1", "16Mi")]),
            None,
            "pods of an older template must be ignored"
        );
        assert_eq!(
            difference(&[pod("cart-2", "16Mi")]).unwrap(),
            "its pods have a memory limit of 16Mi, but its template specifies 256Mi"
        );
        let mut resized = pod("cart-2", "16Mi");
        resized["metadata"]["generation"] = json!(2);
        assert_eq!(difference(&[resized]), None);
        let by_labels = json!({"metadata": {"labels": {"app": "cart"}}, "spec": of("16Mi")});
        assert!(difference(std::slice::from_ref(&by_labels)).is_some());
        let other = json!({"metadata": {"labels": {"app": "pay"}}, "spec": of("16Mi")});
        assert_eq!(difference(&[other]), None);
    }
}
