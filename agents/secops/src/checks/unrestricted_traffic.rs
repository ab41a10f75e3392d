//! A pod that no network policy restricts accepts every connection and can open any.

use super::in_each_workload;
use super::unread_network_policy::without_unread;
use crate::edits::Edits;
use crate::traffic::Restrictions;
use picket_agent_runtime::{Check, CheckInputs, Found};
use picket_core::finding::FindingSeverity;
use picket_inventory::Kind;

pub const CHECK: Check = Check {
    name: "unrestricted-traffic",
    controls: &["C-0030", "C-0260"],
    kinds: picket_agent_runtime::workloads_and![
        Kind::NetworkPolicy,
        Kind::CiliumNetworkPolicy,
        Kind::CiliumClusterwideNetworkPolicy
    ],
    run: |inputs| without_unread(inputs.objects, open_workloads(inputs)),
};

pub(super) fn open_workloads(inputs: &CheckInputs<'_>) -> Vec<Found> {
    let restrictions = Restrictions::new(inputs.objects);
    in_each_workload(inputs, |workload| {
        let restricted = restrictions.of(workload);
        let (severity, open) = match restricted.unwrap_or_default() {
            [true, true] => return None,
            [false, false] => (FindingSeverity::Medium, "incoming or outgoing"),
            [false, true] => (FindingSeverity::Low, "incoming"),
            [true, false] => (FindingSeverity::Low, "outgoing"),
        };
        // Any policy that selects the pods passes the controls, unless it allows everything.
        let controls = CHECK.controls.iter().filter(|_| restricted.is_none());
        let mut edits = Edits::of_pod(workload);
        edits.blame("/metadata/labels");
        let summary = format!("No NetworkPolicy restricts the {open} traffic of its pods");
        let found = Found::new(workload.subject(), severity, summary)
            .with_fix("Select the pods with a NetworkPolicy for Ingress and Egress that allows only what they need, and with none that allows everything")
            .with_controls(controls.copied());
        Some(edits.add_to(found))
    })
}
