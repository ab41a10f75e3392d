//! Traffic that only a policy of another kind may restrict is neither known to be open nor checked.

use super::{open_namespace, unrestricted_traffic};
use picket_agent_runtime::{Check, CheckInputs, Found};
use picket_inventory::{ClusterObjects, Kind, ProblemSubject};

pub const CHECK: Check = Check {
    name: "unread-network-policy",
    controls: &[],
    kinds: picket_agent_runtime::workloads_and![
        Kind::Namespace,
        Kind::NetworkPolicy,
        Kind::CiliumNetworkPolicy,
        Kind::CiliumClusterwideNetworkPolicy
    ],
    run,
};

fn run(inputs: &CheckInputs<'_>) -> Vec<Found> {
    let add_ons = inputs.objects.of_manifests.as_ref();
    if add_ons.is_none_or(|add_ons| add_ons.policies.is_empty()) {
        return Vec::new();
    }
    // The policy may allow everything, so the severity stays that of open traffic.
    let describe = |open: Found| {
        let (policy, add_on) = policy_for(inputs.objects, &open.subject)?;
        let summary = format!(
            "{} {} of {add_on} may restrict its traffic, but Picket cannot evaluate that policy",
            policy.kind, policy.name
        );
        let fix = "Check that the policy restricts the traffic, and then add an exception for \
                   unread-network-policy";
        let mut found = Found::new(open.subject, open.severity, summary).with_fix(fix);
        found.paths = open.paths;
        Some(found)
    };
    let workloads = unrestricted_traffic::open_workloads(inputs).into_iter();
    let open = workloads.chain(open_namespace::open_namespaces(inputs));
    open.filter_map(describe).collect()
}

/// Returns an unread policy that may apply to a workload or a namespace, and its add-on.
fn policy_for<'a>(
    objects: &'a ClusterObjects,
    subject: &ProblemSubject,
) -> Option<&'a (ProblemSubject, &'static str)> {
    let namespace = if subject.kind == Kind::Namespace.as_str() {
        &subject.name
    } else {
        &subject.namespace
    };
    let policies = &objects.of_manifests.as_ref()?.policies;
    let find = |namespace: &str| {
        policies
            .iter()
            .find(|(policy, _)| policy.namespace == namespace)
    };
    find(namespace).or_else(|| find(""))
}

/// Leaves out the findings about open traffic that this check replaces.
pub(super) fn without_unread(objects: &ClusterObjects, mut open: Vec<Found>) -> Vec<Found> {
    open.retain(|found| policy_for(objects, &found.subject).is_none());
    if objects.of_manifests.is_none() {
        for found in &mut open {
            found.summary += "; Picket does not read a cluster's policies of Calico or Antrea";
        }
    }
    open
}
