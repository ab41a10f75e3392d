//! A pod that no network policy selects accepts every connection and can open any.

use super::in_each_workload;
use crate::edits::Edits;
use picket_agent_runtime::{Check, CheckInputs, Found};
use picket_core::finding::FindingSeverity;
use picket_inventory::fields::array_at;
use picket_inventory::{ClusterObjects, Kind, Object, Selectors};
use serde_json::{Map, Value};

pub const CHECK: Check = Check {
    name: "unrestricted-traffic",
    controls: &["C-0030", "C-0260"],
    kinds: picket_agent_runtime::workloads_and![
        Kind::NetworkPolicy,
        Kind::CiliumNetworkPolicy,
        Kind::CiliumClusterwideNetworkPolicy
    ],
    run,
};

pub(super) const UNREAD_POLICIES: &str =
    "Picket does not read the policies of Calico, Antrea or a service mesh";

fn run(inputs: &CheckInputs<'_>) -> Vec<Found> {
    let kinds = [
        Kind::CiliumNetworkPolicy,
        Kind::CiliumClusterwideNetworkPolicy,
    ];
    let of_cilium = kinds
        .into_iter()
        .flat_map(|kind| inputs.objects.of_kind(kind))
        .flat_map(|policy| {
            cilium_rules(policy)
                .map(|rule| (policy.namespace.as_str(), &rule["endpointSelector"], rule))
        });
    let (policies, of_cilium) = (network_policies(inputs.objects), Selectors::new(of_cilium));
    in_each_workload(inputs, |workload| {
        let restricted = restricted_directions(&policies, &of_cilium, workload);
        let (severity, open) = match restricted.unwrap_or_default() {
            (true, true) => return None,
            (false, false) => (FindingSeverity::Medium, "incoming or outgoing"),
            (false, true) => (FindingSeverity::Low, "incoming"),
            (true, false) => (FindingSeverity::Low, "outgoing"),
        };
        // Any policy that selects the pods passes the controls.
        let controls = CHECK.controls.iter().filter(|_| restricted.is_none());
        let mut edits = Edits::of_pod(workload);
        edits.blame("/metadata/labels");
        let summary =
            format!("No NetworkPolicy restricts the {open} traffic of its pods; {UNREAD_POLICIES}");
        let found = Found::new(workload.subject(), severity, summary)
            .with_fix("Add a NetworkPolicy for Ingress and Egress that selects the pods and allows what they need")
            .with_controls(controls.copied());
        Some(edits.add_to(found))
    })
}

/// The `spec` of each policy, by its selector.
pub(crate) type Policies<'a> = Selectors<'a, &'a Value>;

pub(crate) fn network_policies(objects: &ClusterObjects) -> Policies<'_> {
    Selectors::new(objects.of_kind(Kind::NetworkPolicy).map(|policy| {
        let spec = &policy.fields["spec"];
        (policy.namespace.as_str(), &spec["podSelector"], spec)
    }))
}

/// Returns whether a policy covers the incoming and the outgoing traffic of a workload; `None` if
/// no policy selects it.
fn restricted_directions(
    policies: &Policies<'_>,
    of_cilium: &Policies<'_>,
    workload: &Object,
) -> Option<(bool, bool)> {
    let (mut is_selected, mut incoming, mut outgoing) = (false, false, false);
    let has = |rule: &Value, list| !array_at(rule, list).is_empty();
    for spec in policies.matching(&workload.namespace, &workload.pod()["metadata"]["labels"]) {
        let types = array_at(spec, "/policyTypes");
        let names = |direction: &str| types.iter().any(|own| own == direction);
        is_selected = true;
        incoming |= names("Ingress") || types.is_empty();
        outgoing |= names("Egress") || (types.is_empty() && has(spec, "/egress"));
    }
    let labels = cilium_labels(workload);
    for rule in [workload.namespace.as_str(), ""]
        .into_iter()
        .flat_map(|namespace| of_cilium.matching(namespace, &labels))
    {
        is_selected = true;
        // Cilium ignores an empty list.
        incoming |= has(rule, "/ingress") || has(rule, "/ingressDeny");
        outgoing |= has(rule, "/egress") || has(rule, "/egressDeny");
    }
    is_selected.then_some((incoming, outgoing))
}

/// Returns the rules of a Cilium policy that are for pods, and not for nodes.
pub(super) fn cilium_rules(policy: &Object) -> impl Iterator<Item = &Value> {
    let rules = array_at(&policy.fields, "/specs")
        .iter()
        .chain([&policy.fields["spec"]]);
    rules.filter(|rule| rule["endpointSelector"].is_object())
}

/// Cilium adds the namespace as a label, and a selector may name a label's source.
fn cilium_labels(workload: &Object) -> Value {
    let namespace = Value::from(workload.namespace.as_str());
    let own = workload
        .pod_labels()
        .map(|(name, value)| (name.as_str(), value));
    let mut labels = Map::new();
    for (name, value) in own.chain([("io.kubernetes.pod.namespace", &namespace)]) {
        labels
            .extend(["", "k8s:", "any:"].map(|source| (format!("{source}{name}"), value.clone())));
    }
    labels.into()
}
