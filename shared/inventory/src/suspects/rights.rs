//! Roles and bindings that give rights to a workload's account.

use super::past::Moment;
use super::{Case, Fit, Support};
use crate::Kind;
use crate::fields::{array_at, str_at};
use serde_json::Value;

const KINDS: [Kind; 4] = [
    Kind::Role,
    Kind::RoleBinding,
    Kind::ClusterRole,
    Kind::ClusterRoleBinding,
];

/// Returns the rules that apply in `scope` to the account of a pod template of `namespace`.
pub(super) fn rules_of<'a>(
    moment: Moment<'a>,
    namespace: &str,
    template: &Value,
    scope: &'a str,
) -> Vec<&'a Value> {
    let account = str_at(template, "/spec/serviceAccountName").unwrap_or("default");
    let group = format!("system:serviceaccounts:{namespace}");
    let is_account = |subject: &Value| match subject["kind"].as_str() {
        Some("ServiceAccount") => {
            subject["name"] == account
                && str_at(subject, "/namespace").unwrap_or(scope) == namespace
        }
        Some("User") => subject["name"] == format!("system:serviceaccount:{namespace}:{account}"),
        _ => [&group, "system:serviceaccounts", "system:authenticated"]
            .iter()
            .any(|name| subject["name"] == *name),
    };
    let mut bindings = moment.list(Kind::ClusterRoleBinding, "");
    bindings.extend(moment.list(Kind::RoleBinding, scope));
    bindings.retain(|(_, binding)| array_at(binding, "/subjects").iter().any(is_account));
    let roles = bindings.into_iter().map(|(_, binding)| {
        let name = str_at(binding, "/roleRef/name").unwrap_or_default();
        if binding["roleRef"]["kind"] == "Role" {
            moment.get(Kind::Role, scope, name)
        } else {
            moment.get(Kind::ClusterRole, "", name)
        }
    });
    roles.flat_map(|role| array_at(role, "/rules")).collect()
}

/// Returns true if a list of a rule, such as `/verbs`, covers the word.
pub(super) fn covers(rule: &Value, list: &str, word: &str) -> bool {
    array_at(rule, list)
        .iter()
        .any(|one| one == word || one == "*")
}

pub(super) fn lost(case: &Case<'_>) -> Option<Fit> {
    let target = case.target;
    let is_relevant = KINDS.contains(&case.kind) || case.changes(target);
    let is_read = |kind: &Kind| case.after.covers(*kind, &target.id.namespace);
    if !is_relevant || !target.misbehaves || !KINDS.iter().all(is_read) {
        return None;
    }
    let (old_pod, new_pod) = (target.template(case.before), target.template(case.after));
    let mut sources = (array_at(old_pod, "/spec/volumes").iter())
        .flat_map(|volume| array_at(volume, "/projected/sources"));
    let has_token = old_pod["spec"]["automountServiceAccountToken"] != false
        || sources.any(|source| source.get("serviceAccountToken").is_some());
    if !has_token || old_pod.is_null() || new_pod.is_null() {
        return None;
    }
    let namespace = target.id.namespace.as_str();
    let scope = Some(case.change.object.namespace.as_str()).filter(|scope| !scope.is_empty());
    let scope = scope.unwrap_or(namespace);
    let kept = rules_of(case.after, namespace, new_pod, scope);
    for rule in rules_of(case.before, namespace, old_pod, scope) {
        let words = |list| array_at(rule, list).iter().filter_map(Value::as_str);
        let names = array_at(rule, "/resourceNames");
        let is_kept = |verb, resource| {
            kept.iter().any(|other| {
                let only = array_at(other, "/resourceNames");
                let has_names = !names.is_empty() && names.iter().all(|name| only.contains(name));
                covers(other, "/verbs", verb)
                    && covers(other, "/resources", resource)
                    && words("/apiGroups").all(|group| covers(other, "/apiGroups", group))
                    && (only.is_empty() || has_names)
            })
        };
        for resource in words("/resources") {
            if let Some(verb) = words("/verbs").find(|verb| !is_kept(*verb, resource)) {
                let is_named = target.says("forbidden") && target.says(resource);
                let support = if is_named {
                    Support::Certain
                } else {
                    Support::Likely
                };
                let why = format!(
                    "the account of {} may no longer {verb} {resource}",
                    target.name()
                );
                return Some(Fit::new(support, why));
            }
        }
    }
    None
}
