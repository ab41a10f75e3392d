//! Checks whether a namespace's `ResourceQuota` objects have room for what an action adds.
//!
//! The API server applies quotas to pods, not to workloads: it accepts the change of a Deployment
//! and then refuses its pods, and the rollout hangs. The executor therefore checks this before the
//! claim (Kubernetes documentation, "Resource Quotas", "Deployments: Max Unavailable, Max Surge").

use super::footprint::{ResourceAmounts, items_under, pod_resources};
use super::strategy::{self, max_unavailable};
use picket_core::quantity;
use serde_json::Value;

/// The keys of quotas, each with the name of the resource that it limits.
const RESOURCE_BY_QUOTA_KEY: [(&str, &str); 8] = [
    ("pods", "pods"),
    ("count/pods", "pods"),
    ("cpu", "requests.cpu"),
    ("requests.cpu", "requests.cpu"),
    ("memory", "requests.memory"),
    ("requests.memory", "requests.memory"),
    ("limits.cpu", "limits.cpu"),
    ("limits.memory", "limits.memory"),
];

/// Tolerance for rounding errors, so that an exact fit is not refused. It is smaller than a
/// millicore or a byte.
const ROUNDING_TOLERANCE: f64 = 1e-6;

/// Returns how much more of each resource the workload needs `after` the change than `before`,
/// during the rollout or at its end. Resources without an increase are left out.
pub(crate) fn additional_resources(before: &Value, after: &Value) -> ResourceAmounts {
    let existing = pod_resources(before);
    // A rollout that must not remove an old pod first starts with an additional new one.
    let replaces = before.pointer("/spec/template") != after.pointer("/spec/template")
        && replicas(after) > 0.0;
    let beside = replaces && max_unavailable(after).unwrap_or(0) == 0;
    let more = |(name, one): (&'static str, f64)| {
        let in_the_end = one * replicas(after) - existing[name] * replicas(before);
        (
            name,
            if beside {
                in_the_end.max(one)
            } else {
                in_the_end
            },
        )
    };
    pod_resources(after)
        .into_iter()
        .map(more)
        .filter(|(_, amount)| *amount > 0.0)
        .collect()
}

fn replicas(workload: &Value) -> f64 {
    f64::from(strategy::desired_replicas(workload))
}

fn containers(workload: &Value) -> impl Iterator<Item = &Value> {
    let spec = workload
        .pointer("/spec/template/spec")
        .unwrap_or(&Value::Null);
    items_under(spec, "initContainers").chain(items_under(spec, "containers"))
}

/// Returns the reason why the quotas have no room for the change to `after`, or `None` if they
/// have.
pub(crate) fn find_exceeded_quota(
    quotas: &[Value],
    after: &Value,
    added: &ResourceAmounts,
) -> Option<String> {
    quotas
        .iter()
        .filter(|quota| applies_to(quota, after))
        .find_map(|quota| {
            let hard = quota.pointer("/spec/hard").and_then(Value::as_object)?;
            hard.iter().find_map(|(key, hard)| {
                let (_, name) = RESOURCE_BY_QUOTA_KEY
                    .iter()
                    .find(|(known, _)| known == key)?;
                let (more, hard) = (added.get(name)?, quantity::parse_json_field(hard)?);
                // If the controller has not reported the usage yet, assume that the quota is used
                // up.
                let used = quota
                    .pointer("/status/used")
                    .and_then(|used| quantity::parse_json_field(used.get(key)?))
                    .unwrap_or(hard);
                let name = quota["metadata"]["name"]
                    .as_str()
                    .unwrap_or("without a name");
                let why = || {
                    format!(
                        "ResourceQuota {name} allows {hard} of {key}, {used} are used, and the \
                         action adds {more}"
                    )
                };
                (used + more > hard + ROUNDING_TOLERANCE).then(why)
            })
        })
}

/// Returns whether the quota applies to the workload's pods. Quotas for priority classes are left
/// to the server, because the priority is not known here.
fn applies_to(quota: &Value, workload: &Value) -> bool {
    let resources = containers(workload).filter_map(|container| container.get("resources"));
    let best_effort = resources.into_iter().all(|r| {
        ["requests", "limits"]
            .iter()
            .all(|list| r.get(list).is_none_or(is_empty))
    });
    let scopes = quota
        .pointer("/spec/scopes")
        .and_then(Value::as_array)
        .into_iter()
        .flatten();
    let counts = |scope: &Value| match scope.as_str() {
        Some("NotTerminating") => true,
        Some("BestEffort") => best_effort,
        Some("NotBestEffort") => !best_effort,
        _ => false,
    };
    scopes.into_iter().all(counts)
        && quota
            .pointer("/spec/scopeSelector")
            .is_none_or(Value::is_null)
}

fn is_empty(resources: &Value) -> bool {
    resources.as_object().is_none_or(serde_json::Map::is_empty)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use std::collections::BTreeMap;

    fn deployment(replicas: u32, memory: &str) -> Value {
        json!({"spec": {"replicas": replicas, "template": {"spec": {"containers": [
            {"resources": {"requests": {"cpu": "250m"}, "limits": {"memory": memory, "cpu": "1"}}}, {"name": "proxy"}]}}}})
    }

    fn quota(spec: &Value, used: &Value) -> Value {
        json!({"metadata": {"name": "team"}, "spec": spec, "status": {"used": used}})
    }

    #[test]
    fn multiplies_increase_by_replicas() {
        let more = additional_resources(&deployment(3, "512Mi"), &deployment(5, "512Mi"));
        let gib = f64::from(1 << 30);
        let expected = [
            ("limits.cpu", 2.0),
            ("limits.memory", gib),
            ("pods", 2.0),
            ("requests.cpu", 0.5),
            ("requests.memory", gib),
        ];
        assert_eq!(more, BTreeMap::from(expected));
        let larger = additional_resources(&deployment(4, "512Mi"), &deployment(4, "768Mi"));
        assert_eq!(
            larger,
            BTreeMap::from([("limits.memory", gib), ("requests.memory", gib)]),
            "a missing request must default to the limit"
        );
        assert_eq!(
            additional_resources(&deployment(5, "512Mi"), &deployment(3, "512Mi")),
            BTreeMap::new()
        );
    }

    #[test]
    fn zero_max_unavailable_needs_one_extra_pod() {
        let of = |replicas: u32, strategy: Value| {
            let with = |memory: &str| {
                let mut deployment = deployment(replicas, memory);
                deployment["spec"]["strategy"] = strategy.clone();
                deployment
            };
            additional_resources(&with("512Mi"), &with("520Mi"))
                .get("limits.memory")
                .map(|bytes| bytes / f64::from(1 << 20))
        };
        let rolling = |most: Value| json!({"type": "RollingUpdate", "rollingUpdate": { "maxUnavailable": most }});
        for (replicas, strategy, mebibytes) in [
            // Three replicas need an extra pod, because 25 % of 3 rounds down to 0.
            (3, Value::Null, 520.0),
            (4, Value::Null, 32.0),
            (3, rolling(json!("50%")), 24.0),
            (3, rolling(json!(0)), 520.0),
            (3, rolling(json!(1)), 24.0),
            (3, json!({"type": "Recreate"}), 24.0),
        ] {
            let more = of(replicas, strategy.clone());
            assert_eq!(more, Some(mebibytes), "{replicas} replicas, {strategy}");
        }
    }

    #[test]
    fn reports_first_exceeded_quota() {
        let after = deployment(5, "512Mi");
        let more = additional_resources(&deployment(3, "512Mi"), &after);
        let full = |hard: Value, used: Value| {
            find_exceeded_quota(&[quota(&json!({ "hard": hard }), &used)], &after, &more)
        };
        assert_eq!(
            full(
                json!({"pods": 20, "limits.memory": "8Gi"}),
                json!({"pods": "18", "limits.memory": "7Gi"})
            ),
            None
        );
        let message = full(json!({"count/pods": "20"}), json!({"count/pods": "19"})).unwrap();
        assert!(
            message.contains("ResourceQuota team allows 20 of count/pods"),
            "{message}"
        );
        assert!(full(json!({"memory": "8Gi"}), json!({"memory": "7500Mi"})).is_some());
        assert!(
            full(json!({"cpu": "8"}), json!({})).is_some(),
            "a quota without a reported usage must count as used up"
        );
        assert_eq!(
            full(
                json!({"services": "1", "limits.memory": "lots"}),
                json!({"services": "1"})
            ),
            None,
            "unrelated and invalid limits are ignored"
        );
        let exactly = [("requests.cpu", 0.2 + 0.1 - 0.1)].into();
        let hundreds = quota(&json!({"hard": {"cpu": "300m"}}), &json!({"cpu": "100m"}));
        assert_eq!(
            find_exceeded_quota(&[hundreds], &after, &exactly),
            None,
            "an exact fit is allowed"
        );
    }

    #[test]
    fn respects_quota_scopes() {
        let bare = json!({"spec": {"replicas": 2, "template": {"spec": {"containers": [{"name": "cart"}]}}}});
        for (scopes, usual, best_effort) in [
            (json!(["NotTerminating"]), true, true),
            (json!(["BestEffort"]), false, true),
            (json!(["NotBestEffort"]), true, false),
            (json!(["PriorityClass"]), false, false),
        ] {
            let scoped = quota(
                &json!({"hard": {"pods": "1"}, "scopes": scopes}),
                &json!({"pods": "1"}),
            );
            let counts = |after: &Value| {
                find_exceeded_quota(
                    std::slice::from_ref(&scoped),
                    after,
                    &[("pods", 1.0)].into(),
                )
                .is_some()
            };
            assert_eq!(
                (counts(&deployment(3, "1Gi")), counts(&bare)),
                (usual, best_effort),
                "{scopes}"
            );
        }
    }
}
