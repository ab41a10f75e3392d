//! Evicts pods unless a PodDisruptionBudget forbids it.

use super::resource::ResourcePath;
use super::status::Status;
use crate::store::{ObjectKey, ObjectStore};
use serde_json::Value;
use std::sync::Arc;

/// Checks that the pod may be evicted. As in a real server, two budgets for one pod are an error.
pub(super) fn check_disruption_budgets(
    store: &ObjectStore,
    place: &ResourcePath,
    pod: &Value,
) -> Result<(), Status> {
    let namespace = place.namespace.as_deref();
    let budgets = store.list("policy/v1", "PodDisruptionBudget", namespace);
    let mut covering = budgets.iter().filter(|budget| selects(budget, pod));
    let Some(budget) = covering.next() else {
        return Ok(());
    };
    if covering.next().is_some() {
        return Err(Status::internal(
            "This pod has more than one PodDisruptionBudget, which the eviction subresource does \
             not support.",
        ));
    }
    // Evicting an unready pod does not reduce the number of healthy pods.
    let pods: Vec<Arc<Value>> = store
        .list("v1", "Pod", namespace)
        .into_iter()
        .filter(|other| selects(budget, other))
        .collect();
    let healthy = pods.iter().filter(|pod| is_ready(pod)).count() as i64;
    let needed = min_healthy_pods(budget, pods.len() as i64);
    let after = healthy - i64::from(is_ready(pod));
    if after >= needed {
        return Ok(());
    }
    let name = budget["metadata"]["name"].as_str().unwrap_or_default();
    Err(Status::disruption_budget(
        place,
        &format!(
            "The disruption budget {name} needs {needed} healthy pods and has {healthy} currently"
        ),
    ))
}

pub(super) fn evict(store: &mut ObjectStore, place: &ResourcePath) -> Result<(), Status> {
    let (namespace, name) = (
        place.namespace.as_deref().unwrap_or_default(),
        place.name.as_deref().unwrap_or_default(),
    );
    store
        .delete(&ObjectKey::new("v1", "Pod", namespace, name), None)
        .map(drop)
        .map_err(|error| Status::from_store_error(place.resource, error))
}

fn selects(budget: &Value, pod: &Value) -> bool {
    let wanted = budget["spec"]["selector"]["matchLabels"].as_object();
    wanted.is_some_and(|wanted| {
        wanted
            .iter()
            .all(|(key, value)| pod["metadata"]["labels"].get(key) == Some(value))
    })
}

fn is_ready(pod: &Value) -> bool {
    let mut conditions = pod["status"]["conditions"].as_array().into_iter().flatten();
    conditions.any(|condition| condition["type"] == "Ready" && condition["status"] == "True")
}

/// Returns the minimum number of healthy pods. Rounds percentages up, as the disruption controller
/// does.
fn min_healthy_pods(budget: &Value, pods: i64) -> i64 {
    let amount = |value: &Value| {
        let percent = value
            .as_str()
            .and_then(|text| text.strip_suffix('%')?.parse::<i64>().ok());
        percent.map_or_else(
            || value.as_i64().unwrap_or(0),
            |percent| (percent * pods + 99) / 100,
        )
    };
    match (
        &budget["spec"]["minAvailable"],
        &budget["spec"]["maxUnavailable"],
    ) {
        (Value::Null, Value::Null) => 0,
        (Value::Null, most) => pods - amount(most),
        (least, _) => amount(least),
    }
}
