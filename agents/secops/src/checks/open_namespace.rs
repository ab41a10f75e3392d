//! In a namespace where no network policy restricts anything, every new pod is open to the whole
//! cluster.

use super::unread_network_policy::without_unread;
use crate::system::is_system_namespace;
use crate::traffic::restricts_namespace;
use picket_agent_runtime::{Check, CheckInputs, Found};
use picket_core::finding::FindingSeverity;
use picket_inventory::{Kind, Object};

pub const CHECK: Check = Check {
    name: "open-namespace",
    controls: &["C-0049", "C-0054", "C-0206"],
    kinds: &[
        Kind::Namespace,
        Kind::NetworkPolicy,
        Kind::CiliumNetworkPolicy,
        Kind::CiliumClusterwideNetworkPolicy,
    ],
    run: |inputs| without_unread(inputs.objects, open_namespaces(inputs)),
};

pub(super) fn open_namespaces(inputs: &CheckInputs<'_>) -> Vec<Found> {
    let objects = inputs.objects;
    let is_open = |namespace: &&Object| {
        !namespace.has_ended() && !restricts_namespace(objects, &namespace.name)
    };
    let describe = |namespace: &Object| {
        let summary = "No NetworkPolicy restricts any traffic of the namespace".to_owned();
        let mut found = Found::new(namespace.subject(), FindingSeverity::Low, summary)
            .at_path("metadata.name")
            .with_fix(
                "Add NetworkPolicies that allow what its pods need, then one that denies the rest",
            );
        found.is_system = is_system_namespace(objects, &namespace.name);
        found
    };
    objects
        .of_kind(Kind::Namespace)
        .filter(is_open)
        .map(describe)
        .collect()
}
