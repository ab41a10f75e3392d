//! Derives the autoscaler that KEDA will create, without which a workload seems to have none.

use serde_json::{Value, json};

pub(crate) fn autoscaler_of(scaled: &Value) -> Option<Value> {
    if scaled["kind"] != "ScaledObject" {
        return None;
    }
    let (name, spec) = (scaled["metadata"]["name"].as_str()?, &scaled["spec"]);
    let own_name = spec["advanced"]["horizontalPodAutoscalerConfig"]["name"].as_str();
    let own_name = own_name.map_or_else(|| format!("keda-hpa-{name}"), str::to_owned);
    let target = &spec["scaleTargetRef"];
    let kind = target["kind"].as_str().unwrap_or("Deployment");
    // KEDA takes the step between no pod and one itself.
    let minimum = spec
        .get("minReplicaCount")
        .filter(|count| count.as_u64() != Some(0));
    Some(json!({
        "apiVersion": "autoscaling/v2",
        "kind": "HorizontalPodAutoscaler",
        "metadata": {
            "name": own_name,
            "namespace": scaled["metadata"]["namespace"],
            "ownerReferences": [{"kind": "ScaledObject", "name": name, "controller": true}],
        },
        "spec": {"scaleTargetRef": {"kind": kind, "name": target["name"]}, "minReplicas": minimum},
    }))
}
