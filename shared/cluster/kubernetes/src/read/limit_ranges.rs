//! Applies a namespace's `LimitRange` objects to the pods of a workload: they set missing values
//! and refuse pods outside their bounds. The API server accepts a change of the workload in any
//! case, and the rollout then hangs.

use super::footprint::items_under;
use picket_core::quantity;
use serde_json::{Value, json};

/// Returns the workload with the default values for its containers.
pub(crate) fn with_defaults(ranges: &[Value], workload: &Value) -> Value {
    let mut workload = workload.clone();
    for name in ["initContainers", "containers"] {
        let containers = workload
            .pointer_mut("/spec/template/spec")
            .and_then(|spec| spec.get_mut(name)?.as_array_mut());
        for container in containers.into_iter().flatten() {
            // A missing request defaults to the container's own limit before any `LimitRange`
            // applies.
            let own = container
                .pointer("/resources/limits")
                .cloned()
                .unwrap_or_default();
            fill_missing_resources(container, "requests", &own);
            for item in limits_of_type(ranges, "Container") {
                fill_missing_resources(container, "limits", &item["default"]);
                fill_missing_resources(container, "requests", &item["defaultRequest"]);
            }
        }
    }
    workload
}

fn fill_missing_resources(container: &mut Value, part: &str, defaults: &Value) {
    for (resource, amount) in defaults.as_object().into_iter().flatten() {
        if container
            .pointer(&format!("/resources/{part}/{resource}"))
            .is_none_or(Value::is_null)
        {
            if !container["resources"][part].is_object() {
                container["resources"][part] = json!({});
            }
            container["resources"][part][resource] = amount.clone();
        }
    }
}

/// Returns the reason why the server would refuse the pods of this workload, or `None` if it
/// accepts them. Expects the result of [`with_defaults`].
pub(crate) fn find_limit_range_violation(ranges: &[Value], workload: &Value) -> Option<String> {
    let spec = workload.pointer("/spec/template/spec")?;
    let containers = || items_under(spec, "initContainers").chain(items_under(spec, "containers"));
    let of_containers = limits_of_type(ranges, "Container").find_map(|item| {
        let bounds = parse_bounds(item);
        containers().find_map(|container| {
            let requested = |part: &str, resource: &str| {
                quantity::parse_json_field(
                    container.pointer(&format!("/resources/{part}/{resource}"))?,
                )
            };
            let name = container["name"].as_str().unwrap_or_default();
            bounds
                .iter()
                .find_map(|bound| bound.describe_violation(requested))
                .map(|why| format!("container {name}: {why}"))
        })
    });
    of_containers.or_else(|| {
        let amounts = super::footprint::pod_resources(workload);
        let requested = |part: &str, resource: &str| {
            amounts
                .get(format!("{part}.{resource}").as_str())
                .copied()
                .filter(|amount| *amount > 0.0)
        };
        limits_of_type(ranges, "Pod")
            .flat_map(parse_bounds)
            .find_map(|bound| bound.describe_violation(requested))
            .map(|why| format!("one pod: {why}"))
    })
}

fn limits_of_type<'a>(
    ranges: &'a [Value],
    wanted: &'static str,
) -> impl Iterator<Item = &'a Value> {
    let all = ranges.iter().flat_map(|range| {
        range
            .pointer("/spec/limits")
            .and_then(Value::as_array)
            .into_iter()
            .flatten()
    });
    all.filter(move |item| item["type"] == wanted)
}

/// A lower or upper bound for one resource.
struct ResourceBound<'a> {
    resource: &'a str,
    amount: &'a Value,
    is_upper: bool,
}

fn parse_bounds(item: &Value) -> Vec<ResourceBound<'_>> {
    let of = |key: &str, is_upper: bool| {
        let declared = item
            .get(key)
            .and_then(Value::as_object)
            .into_iter()
            .flatten();
        declared
            .map(move |(resource, amount)| ResourceBound {
                resource,
                amount,
                is_upper,
            })
            .collect::<Vec<_>>()
    };
    of("min", false)
        .into_iter()
        .chain(of("max", true))
        .collect()
}

impl ResourceBound<'_> {
    fn describe_violation(&self, requested: impl Fn(&str, &str) -> Option<f64>) -> Option<String> {
        let Self {
            resource,
            amount,
            is_upper,
        } = self;
        let bound = quantity::parse_json_field(amount)?;
        // An upper bound requires that the pod has a limit, and a lower bound requires that it has
        // a request.
        let required = if *is_upper { "limits" } else { "requests" };
        let word = if *is_upper { "at most" } else { "at least" };
        let amount = amount
            .as_str()
            .map_or_else(|| amount.to_string(), ToOwned::to_owned);
        if requested(required, resource).is_none() {
            return Some(format!(
                "the namespace's LimitRange allows {word} {amount} of {resource}, but no value is \
                 set"
            ));
        }
        let out = |requested: f64| {
            if *is_upper {
                requested > bound
            } else {
                requested < bound
            }
        };
        let is_broken = ["requests", "limits"]
            .into_iter()
            .filter_map(|part| requested(part, resource))
            .any(out);
        is_broken
            .then(|| format!("the namespace's LimitRange allows {word} {amount} of {resource}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn workload(resources: &Value) -> Value {
        json!({"spec": {"template": {"spec": {"containers": [{"name": "cart", "resources": resources}]}}}})
    }

    fn limit_range(item: &Value) -> [Value; 1] {
        [json!({"spec": {"limits": [item]}})]
    }

    /// A real server gave the same results for pods in a namespace with this `LimitRange`.
    #[test]
    fn rejects_same_pods_as_api_server() {
        let ranges = limit_range(
            &json!({"type": "Container", "max": {"memory": "1Gi"}, "min": {"memory": "16Mi"},
            "default": {"memory": "256Mi"}, "defaultRequest": {"memory": "128Mi"}}),
        );
        let violation = |resources: Value| {
            find_limit_range_violation(&ranges, &with_defaults(&ranges, &workload(&resources)))
        };
        assert_eq!(violation(json!({})), None);
        assert_eq!(violation(json!({"limits": {"memory": "1Gi"}})), None);
        let message = violation(json!({"limits": {"memory": "2Gi"}})).unwrap();
        assert_eq!(
            message,
            "container cart: the namespace's LimitRange allows at most 1Gi of memory"
        );
        assert!(
            violation(json!({"limits": {"memory": "8Mi"}}))
                .unwrap()
                .contains("at least 16Mi")
        );
        assert!(
            violation(json!({"limits": {"memory": "8Mi"}, "requests": {"memory": "8Mi"}}))
                .is_some()
        );
    }

    #[test]
    fn applies_defaults_to_missing_values() {
        let ranges = limit_range(
            &json!({"type": "Container", "default": {"memory": "256Mi", "cpu": "1"}, "defaultRequest": {"memory": "128Mi"}}),
        );
        let resources = |given: Value| {
            with_defaults(&ranges, &workload(&given))
                .pointer("/spec/template/spec/containers/0/resources")
                .cloned()
                .unwrap()
        };
        assert_eq!(
            resources(Value::Null),
            json!({"limits": {"memory": "256Mi", "cpu": "1"}, "requests": {"memory": "128Mi"}})
        );
        let given = json!({"limits": {"memory": "64Mi"}});
        assert_eq!(
            resources(given),
            json!({"limits": {"memory": "64Mi", "cpu": "1"}, "requests": {"memory": "64Mi"}})
        );
        assert_eq!(
            with_defaults(&[], &workload(&json!({}))),
            workload(&json!({})),
            "without a LimitRange, the workload must be unchanged"
        );
    }

    #[test]
    fn pod_bounds_apply_to_whole_pod() {
        let ranges = limit_range(&json!({"type": "Pod", "max": {"memory": "1Gi"}}));
        let violation = |given: Value| find_limit_range_violation(&ranges, &workload(&given));
        assert_eq!(violation(json!({"limits": {"memory": "1Gi"}})), None);
        let above = violation(json!({"limits": {"memory": "1025Mi"}})).unwrap();
        assert!(above.starts_with("one pod"), "{above}");
        assert!(violation(json!({})).unwrap().contains("no value is set"));
    }
}
