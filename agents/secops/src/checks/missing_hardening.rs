//! Asks for a proposal to harden a workload, where the policy wants such proposals.

use crate::hardening::{SPARE_PRIVILEGES, changes_for};
use picket_agent_runtime::{Check, CheckInputs, Found, FoundSymptom};
use picket_core::finding::FindingSeverity;
use picket_inventory::{Kind, Object};

pub const CHECK: Check = Check {
    name: "missing-hardening",
    controls: &[],
    kinds: &[Kind::Deployment, Kind::StatefulSet, Kind::DaemonSet],
    run,
};

fn run(inputs: &CheckInputs<'_>) -> Vec<Found> {
    let workloads = CHECK.kinds.iter().flat_map(|k| inputs.objects.of_kind(*k));
    let describe = |workload: &Object| {
        let changes = changes_for(workload, inputs);
        if changes.is_empty() {
            return None;
        }
        let texts: Vec<_> = changes.iter().map(ToString::to_string).collect();
        let summary = "Its pods have privileges that the policy's hardening level takes away";
        let symptom = FoundSymptom::new(SPARE_PRIVILEGES, changes.len() as f64);
        let found = Found::new(workload.subject(), FindingSeverity::Low, summary.into());
        let found = found.with_fix(format!("Set {}", texts.join(", ")));
        Some(found.with_symptom(workload.subject(), symptom))
    };
    workloads.filter_map(describe).collect()
}
