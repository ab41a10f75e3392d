//! Compares a manifest with values from the cluster, to which the API server has added defaults.

use super::difference::is_same;
use serde_json::{Map, Value, json};

/// The user chooses the keys below these, so they have no defaults.
const FREE_MAPS: [&str; 6] = [
    "binaryData",
    "data",
    "matchLabels",
    "metadata",
    "nodeSelector",
    "selector",
];

/// Returns true if both objects mean the same to Kubernetes. A default that is not known here counts
/// as a difference.
pub(super) fn is_equivalent(one: &Value, other: &Value) -> bool {
    is_same("", &without_defaults(one), &without_defaults(other))
}

fn without_defaults(value: &Value) -> Value {
    match value {
        Value::Array(items) => items.iter().map(without_defaults).collect(),
        Value::Object(map) => {
            let mut kept = Map::new();
            for (key, inner) in map {
                if FREE_MAPS.contains(&key.as_str()) {
                    kept.insert(key.clone(), inner.clone());
                } else if !is_default(value, key, inner) {
                    kept.insert(key.clone(), without_defaults(inner));
                }
            }
            Value::Object(kept)
        }
        _ => value.clone(),
    }
}

fn is_default(parent: &Value, key: &str, value: &Value) -> bool {
    let default = match key {
        // The server assigns these.
        "clusterIPs" | "ipFamilies" => return true,
        "clusterIP" => return *value != "None",
        "type" => return *value == "RollingUpdate" || *value == "ClusterIP",
        "imagePullPolicy" => json!(default_pull_policy(parent["image"].as_str())),
        "targetPort" => parent["port"].clone(),
        "apiVersion" => json!("v1"),
        "defaultMode" => json!(0o644),
        "dnsPolicy" => json!("ClusterFirst"),
        "failureThreshold" => json!(3),
        "initialDelaySeconds" | "minReadySeconds" | "partition" => json!(0),
        "internalTrafficPolicy" => json!("Cluster"),
        "ipFamilyPolicy" => json!("SingleStack"),
        "maxSurge" | "maxUnavailable" => json!("25%"),
        "path" => json!("/"),
        "periodSeconds" | "revisionHistoryLimit" => json!(10),
        "progressDeadlineSeconds" => json!(600),
        "protocol" => json!("TCP"),
        "publishNotReadyAddresses" | "readOnly" => json!(false),
        "replicas" | "successThreshold" | "timeoutSeconds" => json!(1),
        "schedulerName" => json!("default-scheduler"),
        "scheme" => json!("HTTP"),
        "sessionAffinity" => json!("None"),
        "terminationGracePeriodSeconds" => json!(30),
        "terminationMessagePath" => json!("/dev/termination-log"),
        "terminationMessagePolicy" => json!("File"),
        _ => json!(""),
    };
    *value == default
}

fn default_pull_policy(image: Option<&str>) -> &'static str {
    let name = image.and_then(|image| image.rsplit('/').next());
    if name.is_some_and(|name| !name.contains(':') || name.ends_with(":latest")) {
        "Always"
    } else {
        "IfNotPresent"
    }
}
