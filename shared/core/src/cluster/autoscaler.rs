//! Which requests the decisions of an autoscaler may depend on.

use crate::requests::Requested;
use serde_json::Value;

/// Returns false only if a HorizontalPodAutoscaler or KEDA's ScaledObject with this `spec` certainly
/// ignores a container's request. The query behind any other metric may divide by it.
#[must_use]
pub fn may_measure(spec: &Value, container: &str, resource: Requested) -> bool {
    let is_about = |name: &Value, only: &Value| match name.as_str() {
        Some(name @ ("cpu" | "memory")) => {
            name == resource.key() && (only.is_null() || only == container)
        }
        _ => true,
    };
    if let Some(triggers) = spec["triggers"].as_array() {
        let mut triggers = triggers.iter();
        return triggers
            .any(|trigger| is_about(&trigger["type"], &trigger["metadata"]["containerName"]));
    }
    match spec["metrics"]
        .as_array()
        .filter(|metrics| !metrics.is_empty())
    {
        Some(metrics) => metrics.iter().any(|metric| {
            let source = metric
                .get("containerResource")
                .unwrap_or(&metric["resource"]);
            is_about(&source["name"], &source["container"])
        }),
        // Kubernetes then scales on CPU.
        None => resource == Requested::Cpu,
    }
}
