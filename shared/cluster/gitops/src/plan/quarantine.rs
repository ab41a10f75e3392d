//! The file with the NetworkPolicy that isolates a workload.

use crate::yaml;
use picket_core::ids::ServiceId;
use picket_core::quarantine::policy_name;
use serde_json::{Value, json};

/// The label that marks Picket's own policies.
const MANAGED_BY_LABEL: &str = "app.kubernetes.io/managed-by";

pub(crate) fn file_name(service: &str) -> String {
    format!("{}.yaml", policy_name(service))
}

/// Returns true if Picket created the policy.
pub(super) fn is_created_by_picket(policy: &Value) -> bool {
    policy
        .pointer("/metadata/labels")
        .and_then(|labels| labels.get(MANAGED_BY_LABEL))
        .and_then(Value::as_str)
        == Some("picket")
}

pub(super) fn network_policy_yaml(service: &ServiceId, spec: &Value) -> String {
    let head = json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy"});
    let metadata = json!({"metadata": {
        "name": policy_name(&service.name), "namespace": service.namespace, "labels": {(MANAGED_BY_LABEL): "picket"}}});
    // Built in three parts to get the usual order of keys.
    [head, metadata, json!({ "spec": spec })]
        .iter()
        .map(yaml::to_block_yaml)
        .collect()
}
