//! The agent's checks, one file each.

#[cfg(test)]
mod tests;

use crate::system::is_system;
use picket_agent_runtime::{CheckInputs, Found};
use picket_inventory::{ContainerSpec, Object};
use serde_json::Value;

picket_agent_runtime::checks! {
    mod dangerous_binding;
    mod ingress_without_tls;
    mod literal_credential;
    mod missing_hardening;
    mod missing_limits;
    mod mounted_token;
    mod open_namespace;
    mod powerful_workload;
    mod rejected_pod;
    mod root_group;
    mod secret_in_environment;
    mod unpinned_image;
    mod unread_network_policy;
    mod unrestricted_traffic;
    mod writable_root_filesystem;
}

/// Asks about each workload that has a pod specification of its own.
fn in_each_workload<I: IntoIterator<Item = Found>>(
    inputs: &CheckInputs<'_>,
    find: impl Fn(&Object) -> I,
) -> Vec<Found> {
    let mut all = Vec::new();
    for workload in inputs
        .objects
        .workloads()
        .filter(|workload| workload.pod_spec().is_object())
    {
        for mut found in find(workload) {
            found.is_system |= is_system(inputs.objects, workload);
            all.push(found);
        }
    }
    all
}

fn in_each_container(
    inputs: &CheckInputs<'_>,
    find: impl Fn(&Object, ContainerSpec<'_>) -> Option<Found>,
) -> Vec<Found> {
    in_each_workload(inputs, |workload| {
        let found = workload
            .containers()
            .filter_map(|one| Some(find(workload, one)?.in_container(one.name)));
        found.collect::<Vec<_>>()
    })
}

/// Returns a field of the container's security context, or else of the pod's.
fn security_setting<'a>(
    workload: &'a Object,
    container: ContainerSpec<'a>,
    name: &str,
) -> &'a Value {
    match &container.fields["securityContext"][name] {
        Value::Null => &workload.pod_spec()["securityContext"][name],
        own => own,
    }
}

/// The API server refuses Linux's settings in such a pod.
fn is_windows(workload: &Object) -> bool {
    workload.pod_spec()["os"]["name"] == "windows"
}
