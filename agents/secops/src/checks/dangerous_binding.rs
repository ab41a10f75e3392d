//! A binding that gives dangerous rights, or any right to users who have not signed in.

use crate::edits::Edits;
use crate::rights::{Grant, Right, Rights, bindings, principal, without_implied};
use crate::system::is_system_namespace;
use picket_agent_runtime::{Check, CheckInputs, Found};
use picket_core::finding::FindingSeverity;
use picket_inventory::fields::{array_at, string_at};
use picket_inventory::{Kind, Object};
use std::collections::{BTreeMap, BTreeSet};

pub const CHECK: Check = Check {
    name: "dangerous-binding",
    controls: &[
        "C-0002", "C-0015", "C-0035", "C-0037", "C-0063", "C-0065", "C-0186", "C-0188", "C-0191",
        "C-0262", "C-0265", "C-0282",
    ],
    kinds: &[
        Kind::Role,
        Kind::RoleBinding,
        Kind::ClusterRole,
        Kind::ClusterRoleBinding,
    ],
    run,
};

const ANONYMOUS: [&str; 2] = ["system:anonymous", "system:unauthenticated"];
const EVERYONE: &str = "system:authenticated";
/// The roles that Kubernetes and kubeadm give to anonymous users.
const PUBLIC_ROLES: [&str; 2] = [
    "system:public-info-viewer",
    "kubeadm:bootstrap-signer-clusterinfo",
];
/// The number of subjects that a summary names.
const NAMED_MAX: usize = 3;

const fn controls_of(right: Right) -> &'static [&'static str] {
    match right {
        Right::Administer => &["C-0035"],
        Right::Escalate | Right::Bind => &["C-0191"],
        Right::Impersonate => &["C-0065", "C-0191"],
        Right::ReadSecrets => &["C-0015", "C-0186"],
        Right::CreatePods => &["C-0188"],
        Right::Exec => &["C-0002"],
        Right::CreateTokens => &["C-0282"],
        Right::ChangeDns => &["C-0037"],
        Right::ForwardPorts => &["C-0063"],
        _ => &[],
    }
}

fn run(inputs: &CheckInputs<'_>) -> Vec<Found> {
    let rights = Rights::new(inputs.objects);
    let by_binding = rights
        .bindings
        .iter()
        .map(|grants| (grants[0].binding.subject(), grants.as_slice()));
    let by_binding: BTreeMap<_, _> = by_binding.collect();
    let grants_of = |binding: &Object| {
        by_binding
            .get(&binding.subject())
            .copied()
            .unwrap_or_default()
    };
    bindings(inputs.objects)
        .filter_map(|binding| describe(binding, grants_of(binding)))
        .collect()
}

fn describe(binding: &Object, grants: &[Grant<'_>]) -> Option<Found> {
    let subjects = array_at(&binding.fields, "/subjects");
    let is_anonymous = |name: &String| ANONYMOUS.contains(&name.as_str());
    let names = subjects.iter().map(|subject| principal(subject, binding));
    let (failing, others): (Vec<_>, Vec<_>) = names
        .enumerate()
        .partition(|(_, name)| !grants.is_empty() || is_anonymous(name));
    let names: Vec<_> = failing.iter().map(|(_, name)| name.clone()).collect();
    if names.is_empty() {
        return None;
    }
    let mut edits = Edits::of_object(binding);
    failing
        .iter()
        .for_each(|(index, _)| edits.blame(&format!("/subjects/{index}")));
    edits.also_set(
        "/subjects",
        Vec::from_iter(others.iter().map(|(index, _)| subjects[*index].clone())),
    );

    let (has_anonymous, has_everyone) = (
        names.iter().any(is_anonymous),
        names.iter().any(|name| name == EVERYONE),
    );
    let mut controls: BTreeSet<_> = grants
        .iter()
        .flat_map(|grant| controls_of(grant.right))
        .copied()
        .collect();
    controls.extend(has_anonymous.then_some("C-0262"));
    controls.extend(has_everyone.then_some("C-0265"));
    let severity = if has_anonymous || has_everyone {
        FindingSeverity::High
    } else {
        severity_of(grants)
    };

    let role = string_at(&binding.fields, "/roleRef/name");
    let mut who = names[..names.len().min(NAMED_MAX)].join(", ");
    if names.len() > NAMED_MAX {
        who += &format!(" and {} more", names.len() - NAMED_MAX);
    }
    let summary = match grants.first() {
        Some(worst) => format!("Through role {role}, {who} may {worst}"),
        None => format!("Anyone who reaches the API server has role {role}"),
    };
    let mut found = Found::new(binding.subject(), severity, summary)
        .with_fix("Bind the subjects to a role with only the rights that they need, then remove them here")
        .with_controls(controls);
    found.evidence.extend(
        without_implied(grants)
            .iter()
            .skip(1)
            .map(|grant| format!("They may also {grant}")),
    );
    found.is_system = names.iter().all(|name| is_component(name))
        || (grants.is_empty() && PUBLIC_ROLES.contains(&role.as_str()));
    Some(edits.add_to(found))
}

/// Most of these rights lead to all others, within the namespace or the cluster where they hold.
pub(super) fn severity_of<'a>(grants: impl IntoIterator<Item = &'a Grant<'a>>) -> FindingSeverity {
    let is_everywhere =
        |grant: &&Grant<'_>| grant.namespace.is_none_or(|name| name == "kube-system");
    let unlimited: Vec<_> = grants
        .into_iter()
        .filter(|grant| grant.names.is_empty())
        .collect();
    match (unlimited.iter().any(is_everywhere), unlimited.is_empty()) {
        (true, _) => FindingSeverity::High,
        (false, false) => FindingSeverity::Medium,
        (false, true) => FindingSeverity::Low,
    }
}

/// Returns true for an identity of the cluster's own components.
fn is_component(name: &str) -> bool {
    if let Some(account) = name.strip_prefix("system:serviceaccount:") {
        // Any pod that names no service account gets `default`.
        let parts = account.split_once(':');
        return parts
            .is_some_and(|(namespace, name)| is_system_namespace(namespace) && name != "default");
    }
    let is_wide =
        name == EVERYONE || ANONYMOUS.contains(&name) || name.starts_with("system:serviceaccounts");
    !is_wide
        && ["system:", "kubeadm:", "eks:"]
            .iter()
            .any(|prefix| name.starts_with(prefix))
}
