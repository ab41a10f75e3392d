//! In a namespace without any network policy, every new pod is open to the whole cluster.

use super::unrestricted_traffic::{UNREAD_POLICIES, cilium_rules};
use crate::system::is_system_namespace;
use picket_agent_runtime::{Check, CheckInputs, Found};
use picket_core::finding::FindingSeverity;
use picket_inventory::fields::array_at;
use picket_inventory::{Kind, Object};
use serde_json::Value;

pub const CHECK: Check = Check {
    name: "open-namespace",
    controls: &["C-0049", "C-0054", "C-0206"],
    kinds: &[
        Kind::Namespace,
        Kind::NetworkPolicy,
        Kind::CiliumNetworkPolicy,
        Kind::CiliumClusterwideNetworkPolicy,
    ],
    run,
};

fn run(inputs: &CheckInputs<'_>) -> Vec<Found> {
    let objects = inputs.objects;
    let everywhere = objects.of_kind(Kind::CiliumClusterwideNetworkPolicy);
    if everywhere.flat_map(cilium_rules).any(selects_all) {
        return Vec::new();
    }
    let is_open = |namespace: &&Object| {
        let has_none = |kind| objects.in_namespace(kind, &namespace.name).next().is_none();
        has_none(Kind::NetworkPolicy)
            && has_none(Kind::CiliumNetworkPolicy)
            && !namespace.has_ended()
    };
    let describe = |namespace: &Object| {
        let summary = format!("The namespace has no NetworkPolicy; {UNREAD_POLICIES}");
        let mut found = Found::new(namespace.subject(), FindingSeverity::Low, summary)
            .at_path("metadata.name")
            .with_fix(
                "Add NetworkPolicies that allow what its pods need, then one that denies the rest",
            );
        found.is_system = is_system_namespace(&namespace.name);
        found
    };
    objects
        .of_kind(Kind::Namespace)
        .filter(is_open)
        .map(describe)
        .collect()
}

fn selects_all(rule: &Value) -> bool {
    let selector = &rule["endpointSelector"];
    selector["matchLabels"]
        .as_object()
        .is_none_or(serde_json::Map::is_empty)
        && array_at(selector, "/matchExpressions").is_empty()
}
