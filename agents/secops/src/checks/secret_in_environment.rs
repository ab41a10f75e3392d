//! The environment of a process ends up in its children, in crash reports and in logs.

use super::in_each_container;
use crate::edits::Edits;
use picket_agent_runtime::{Check, CheckInputs, Found};
use picket_core::finding::FindingSeverity;
use picket_inventory::Kind;
use picket_inventory::fields::array_at;

pub const CHECK: Check = Check {
    name: "secret-in-environment",
    controls: &["C-0012", "C-0207", "C-0259"],
    kinds: &Kind::WORKLOADS,
    run,
};

fn run(inputs: &CheckInputs<'_>) -> Vec<Found> {
    in_each_container(inputs, |workload, container| {
        let mut edits = Edits::of_container(workload, container);
        let mut blame = |list: &str, field: &str| {
            let items = array_at(container.fields, list).iter().enumerate();
            let failing: Vec<_> = items
                .filter(|(_, item)| item.pointer(field).is_some())
                .collect();
            failing
                .iter()
                .for_each(|(index, _)| edits.blame(&format!("{list}/{index}{field}")));
            !failing.is_empty()
        };
        let (what, controls) = match (
            blame("/envFrom", "/secretRef"),
            blame("/env", "/valueFrom/secretKeyRef"),
        ) {
            (true, _) => ("a whole Secret", CHECK.controls),
            (false, true) => ("keys of a Secret", &["C-0207"][..]),
            (false, false) => return None,
        };
        let summary = format!("{container} has {what} in its environment");
        let found = Found::new(workload.subject(), FindingSeverity::Low, summary)
            .with_fix("Mount the keys that it needs as files, and let the program read them")
            .with_controls(controls.iter().copied());
        Some(edits.add_to(found))
    })
}
