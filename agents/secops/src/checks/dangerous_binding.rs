//! A binding that gives dangerous rights, or any right to users who have not signed in.

use crate::edits::Edits;
use crate::originals::{is_of_chart, is_of_kubernetes};
use crate::rights::{
    Grant, Right, Rights, bindings, has_token, principal, principal_of, without_implied,
};
use crate::system::is_system;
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
    // The finding of a component is set apart, so it cannot stand for that of its binding.
    let objects = inputs.objects;
    let holders = objects.workloads().filter(|one| {
        one.pod_spec().is_object() && has_token(objects, one) && !is_system(objects, one)
    });
    let holders: BTreeMap<_, _> = holders.map(|one| (principal_of(one), one)).collect();
    let find = |binding: &Object| {
        let grants = grants_of(binding);
        let mut found = describe(binding, grants)?;
        found.is_system =
            is_of_kubernetes(objects, binding, grants) || is_of_chart(objects, binding);
        let subjects = array_at(&binding.fields, "/subjects").iter();
        let own: Option<Vec<_>> = subjects
            .map(|one| holders.get(&principal(one, binding)))
            .collect();
        found.part_of = own.and_then(|all| Some(all.first()?.subject().to_string()));
        Some(found)
    };
    bindings(objects).filter_map(find).collect()
}

fn describe(binding: &Object, grants: &[Grant<'_>]) -> Option<Found> {
    let subjects = array_at(&binding.fields, "/subjects");
    let is_anonymous = |name: &String| ANONYMOUS.contains(&name.as_str());
    let names = subjects.iter().map(|subject| principal(subject, binding));
    let failing = names
        .enumerate()
        .filter(|(_, name)| !grants.is_empty() || is_anonymous(name));
    let failing: Vec<_> = failing.collect();
    let names: Vec<_> = failing.iter().map(|(_, name)| name.clone()).collect();
    if names.is_empty() {
        return None;
    }
    let mut edits = Edits::of_object(binding);
    failing
        .iter()
        .for_each(|(index, _)| edits.blame(&format!("/subjects/{index}")));
    // Any other subject would also lose the harmless rights of the role.
    if names.iter().any(is_anonymous) {
        let others = subjects
            .iter()
            .filter(|one| !is_anonymous(&principal(one, binding)));
        edits.also_set("/subjects", Vec::from_iter(others.cloned()));
    }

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
        grants.first()?.severity()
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
        .with_fix("Take these rights out of the role, or bind the subjects to one with only what they need")
        .with_controls(controls);
    found.evidence.extend(
        without_implied(grants)
            .iter()
            .skip(1)
            .map(|grant| format!("They may also {grant}")),
    );
    if names.len() > NAMED_MAX {
        found
            .evidence
            .push(format!("The subjects are {}", names.join(", ")));
    }
    Some(edits.add_to(found))
}
