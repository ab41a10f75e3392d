//! An intruder can put tools into a writable root filesystem and replace its programs.

use super::{in_each_container, is_windows};
use crate::edits::Edits;
use picket_agent_runtime::{Check, CheckInputs, Found};
use picket_core::finding::FindingSeverity;
use picket_inventory::Kind;

pub const CHECK: Check = Check {
    name: "writable-root-filesystem",
    controls: &["C-0017"],
    kinds: &Kind::WORKLOADS,
    run,
};

fn run(inputs: &CheckInputs<'_>) -> Vec<Found> {
    in_each_container(inputs, |workload, container| {
        if container.fields["securityContext"]["readOnlyRootFilesystem"] == true
            || is_windows(workload)
        {
            return None;
        }
        let mut edits = Edits::of_container(workload, container);
        edits.set("/securityContext/readOnlyRootFilesystem", true);
        let summary = format!("{container} can change its own programs");
        let fix = "Set securityContext.readOnlyRootFilesystem, and mount an emptyDir where the container writes";
        Some(
            edits.add_to(
                Found::new(workload.subject(), FindingSeverity::Low, summary).with_fix(fix),
            ),
        )
    })
}
