//! Without any of the kernel's means of confinement, only the runtime's defaults hold a container.

use super::{in_each_container, is_windows, security_setting};
use crate::edits::Edits;
use picket_agent_runtime::{Check, CheckInputs, Found};
use picket_core::finding::FindingSeverity;
use picket_inventory::fields::{array_at, str_at};
use picket_inventory::{ContainerSpec, Kind, Object};
use serde_json::json;

pub const CHECK: Check = Check {
    name: "unconfined-container",
    controls: &["C-0055"],
    kinds: &Kind::WORKLOADS,
    run,
};

fn run(inputs: &CheckInputs<'_>) -> Vec<Found> {
    in_each_container(inputs, |workload, container| {
        if is_confined(workload, container) || is_windows(workload) {
            return None;
        }
        let mut edits = Edits::of_container(workload, container);
        edits.set(
            "/securityContext/seccompProfile",
            json!({"type": "RuntimeDefault"}),
        );
        let summary = format!(
            "{container} has no seccomp, AppArmor or SELinux profile, and drops no capability"
        );
        let fix = "Set at least securityContext.seccompProfile.type to RuntimeDefault";
        Some(
            edits.add_to(
                Found::new(workload.subject(), FindingSeverity::Low, summary).with_fix(fix),
            ),
        )
    })
}

fn is_confined(workload: &Object, container: ContainerSpec<'_>) -> bool {
    let setting = |name| security_setting(workload, container, name);
    let annotation = format!(
        "container.apparmor.security.beta.kubernetes.io/{}",
        container.name
    );
    let profiles = [
        str_at(setting("seccompProfile"), "/type"),
        str_at(setting("appArmorProfile"), "/type"),
        workload.pod()["metadata"]["annotations"][annotation].as_str(),
    ];
    profiles
        .into_iter()
        .flatten()
        .any(|profile| !profile.eq_ignore_ascii_case("unconfined"))
        || setting("seLinuxOptions")
            .as_object()
            .is_some_and(|options| !options.is_empty())
        || !array_at(container.fields, "/securityContext/capabilities/drop").is_empty()
}
