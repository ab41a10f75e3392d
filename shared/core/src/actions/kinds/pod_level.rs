//! The requests and limits that a pod has beside those of its containers. The API server refuses a
//! pod if a container's limit exceeds the pod's, or if its containers together request more than
//! the pod's request or limit.

use super::requests::Requested;
use super::{Fields, Target};
use crate::quantity::{format_bytes, parse_json_field};
use serde_json::Value;

const POD_POINTER: &str = "/spec/template/spec";
pub const RESOURCES_POINTER: &str = "/spec/template/spec/resources";
pub const MEMORY_LIMIT_POINTER: &str = "/spec/template/spec/resources/limits/memory";
const MEMORY_REQUEST_POINTER: &str = "/spec/template/spec/resources/requests/memory";

/// Returns the limit at which a container of the workload is stopped: its own, or else the pod's.
#[must_use]
pub fn limit_in_force(workload: &Value, container: &Value, resource: &str) -> Option<f64> {
    let limit = |spec: &Value| parse_json_field(&spec["resources"]["limits"][resource]);
    limit(container).or_else(|| limit(workload.pointer(POD_POINTER)?))
}

/// Returns the `requests` or `limits` of a pod's containers together, in cores or bytes. A missing
/// request defaults to the limit. Init containers run one after another, each beside the sidecars
/// that were started before it.
#[must_use]
pub fn amount_of_containers(pod: &Value, part: &str, resource: &str) -> f64 {
    let containers = |list: &str| pod[list].as_array().into_iter().flatten();
    let amount = |container: &Value| {
        let declared = |part: &str| parse_json_field(&container["resources"][part][resource]);
        declared(part).or_else(|| declared("limits")).unwrap_or(0.0)
    };
    let (mut sidecars, mut most_at_start) = (0.0, 0.0f64);
    for container in containers("initContainers") {
        most_at_start = most_at_start.max(sidecars + amount(container));
        if container["restartPolicy"] == "Always" {
            sidecars += amount(container);
        }
    }
    let running: f64 = containers("containers").map(amount).sum();
    (running + sidecars).max(most_at_start)
}

/// Returns the pod as it is once these fields of resources are set.
fn pod_with(target: Target<'_>, fields: &Fields) -> Value {
    let mut workload = target.object.clone();
    for (pointer, value) in fields {
        if let Some((owner, path)) = pointer.split_once("/resources/")
            && let Some((part, resource)) = path.split_once('/')
            && let Some(owner) = workload.pointer_mut(owner)
            // Indexing panics on any other value, and no API server has checked a manifest.
            && [&*owner, &owner["resources"], &owner["resources"][part]]
                .iter()
                .all(|parent| parent.is_object() || parent.is_null())
        {
            owner["resources"][part][resource] = value.clone();
        }
    }
    workload.pointer(POD_POINTER).cloned().unwrap_or_default()
}

/// Raises the pod's memory where it has no room for the higher limit of a container in `fields`.
/// The pod's limit grows by as much as the container's, so that the others keep their room.
pub(super) fn make_room(target: Target<'_>, added_bytes: u64, fields: &mut Fields) {
    let pod = pod_with(target, fields);
    let needed = |part| amount_of_containers(&pod, part, "memory") as u64;
    let own = |part| Requested::Memory.amount_in(&pod, part);
    let (limits, requests) = (needed("limits"), needed("requests"));
    if let Some(limit) = own("limits")
        && added_bytes > 0
        && limits.max(requests) > limit
    {
        let raised = format_bytes(limit.saturating_add(added_bytes));
        target.set_quantity(MEMORY_LIMIT_POINTER.to_owned(), &raised, fields);
    }
    // A container without a request of its own requests its limit.
    if own("requests").is_some_and(|request| requests > request) {
        let raised = format_bytes(requests);
        target.set_quantity(MEMORY_REQUEST_POINTER.to_owned(), &raised, fields);
    }
}

/// Returns the fields if the API server would accept the pod with them. A Deployment with a bad
/// template can pass its dry run, and git has none.
pub(super) fn check(target: Target<'_>, fields: Fields) -> Result<Fields, String> {
    if target.value(RESOURCES_POINTER).is_null() {
        return Ok(fields);
    }
    let pod = pod_with(target, &fields);
    for resource in Requested::ALL {
        let requested =
            Some(resource.amount(amount_of_containers(&pod, "requests", resource.key())));
        let request = resource.amount_in(&pod, "requests");
        let limit = resource.amount_in(&pod, "limits");
        let containers = pod["containers"].as_array().into_iter().flatten();
        let limits = containers.filter_map(|container| resource.amount_in(container, "limits"));
        for (what, amount, bound_name, bound) in [
            ("its containers' requests", requested, "request", request),
            ("its containers' requests", requested, "limit", limit),
            ("a container's limit", limits.max(), "limit", limit),
            ("the pod's request", request, "limit", limit),
        ] {
            if let Some((amount, bound)) = amount.zip(bound)
                && amount > bound
            {
                let [amount, bound] = [amount, bound].map(|amount| resource.format(amount));
                return Err(format!(
                    "{what} of {amount} would exceed the pod's {resource} {bound_name} of {bound}"
                ));
            }
        }
    }
    Ok(fields)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::action::Remediation;
    use crate::requests::RequestChange;
    use serde_json::json;

    /// Returns the changed resources as `pointer=value`, or the refusal.
    fn written(remediation: &Remediation, pod: &Value, app: &Value, proxy: &Value) -> String {
        let containers =
            json!([{"name": "app", "resources": app}, {"name": "proxy", "resources": proxy}]);
        let spec = json!({"resources": pod, "containers": containers});
        let object = &json!({"spec": {"template": {"spec": spec}}});
        let [direct, in_git] = [false, true].map(|is_manifest| {
            remediation.fields(Target {
                object,
                is_manifest,
            })
        });
        assert_eq!(direct, in_git);
        let describe = |(pointer, value): (&String, &Value)| {
            let (owner, field) = pointer.split_once("/resources/")?;
            let owner = if owner == POD_POINTER { "pod" } else { "app" };
            Some(format!("{owner}/{field}={}", value.as_str()?))
        };
        match direct {
            Ok(fields) => {
                let all: Vec<_> = fields.iter().filter_map(describe).collect();
                all.join(" ")
            }
            Err(why) => why,
        }
    }

    fn limit(memory: &str) -> Value {
        json!({"limits": {"memory": memory}})
    }

    #[test]
    fn a_higher_memory_limit_fits_into_the_pod() {
        let raise = Remediation::SetMemoryLimit {
            container: "app".into(),
            limit_bytes: 384 << 20,
        };
        let (none, own) = (Value::Null, limit("256Mi"));
        let requesting = json!({"requests": {"memory": "256Mi"}, "limits": {"memory": "1Gi"}});
        let large_request = json!({"requests": {"memory": "512Mi"}, "limits": {"memory": "1Gi"}});
        for (pod, app, proxy, expected) in [
            (&none, &own, &none, "app/limits/memory=384Mi"),
            (&limit("1Gi"), &own, &own, "app/limits/memory=384Mi"),
            (&own, &none, &none, "pod/limits/memory=384Mi"),
            (&own, &none, &limit("64Mi"), "pod/limits/memory=384Mi"),
            (
                &limit("300Mi"),
                &own,
                &none,
                "app/limits/memory=384Mi pod/limits/memory=428Mi",
            ),
            (
                &limit("400Mi"),
                &own,
                &limit("128Mi"),
                "app/limits/memory=384Mi pod/limits/memory=528Mi",
            ),
            (
                &requesting,
                &own,
                &none,
                "app/limits/memory=384Mi pod/requests/memory=384Mi",
            ),
            (
                &large_request,
                &none,
                &none,
                "the pod's request of 512Mi would exceed the pod's memory limit of 384Mi",
            ),
        ] {
            assert_eq!(written(&raise, pod, app, proxy), expected);
        }
    }

    #[test]
    fn requests_stay_within_those_of_the_pod_and_its_limits() {
        let cpu = |to| Remediation::SetRequests {
            changes: vec![RequestChange {
                container: "app".into(),
                resource: Requested::Cpu,
                from: 200,
                to,
            }],
        };
        let resize = Remediation::SetResources {
            container: "app".into(),
            cpu_request_millicores: 200,
            memory_bytes: 512 << 20,
        };
        let each = json!({"requests": {"cpu": "200m"}});
        let requests = json!({"requests": {"cpu": "500m"}});
        let limits = json!({"limits": {"cpu": "500m", "memory": "256Mi"}});
        for (remediation, pod, expected) in [
            (cpu(300), &requests, "app/requests/cpu=300m"),
            (
                cpu(301),
                &requests,
                "501m would exceed the pod's CPU request",
            ),
            (cpu(301), &limits, "501m would exceed the pod's CPU limit"),
            (resize, &limits, "512Mi would exceed the pod's memory limit"),
        ] {
            let answer = written(&remediation, pod, &each, &each);
            assert!(answer.contains(expected), "{answer}");
        }
    }
}
