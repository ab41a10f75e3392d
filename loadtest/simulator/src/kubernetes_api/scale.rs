//! The `scale` subresource of a Deployment. It contains the replica count and has no annotations.

use serde_json::{Value, json};

pub(super) fn from_deployment(deployment: &Value) -> Value {
    let metadata = &deployment["metadata"];
    json!({
        "kind": "Scale", "apiVersion": "autoscaling/v1",
        "metadata": {
            "name": metadata["name"], "namespace": metadata["namespace"], "uid": metadata["uid"],
            "resourceVersion": metadata["resourceVersion"], "creationTimestamp": metadata["creationTimestamp"],
        },
        "spec": {"replicas": deployment["spec"]["replicas"]},
        "status": {"replicas": deployment["status"]["replicas"].as_i64().unwrap_or(0)},
    })
}

/// Returns the Deployment with the replica count of `scale`.
pub(super) fn apply_to(deployment: &Value, scale: &Value) -> Value {
    let mut new = deployment.clone();
    new["spec"]["replicas"] = scale["spec"]["replicas"].clone();
    if let Some(version) = scale["metadata"]["resourceVersion"].as_str() {
        new["metadata"]["resourceVersion"] = json!(version);
    }
    new
}
