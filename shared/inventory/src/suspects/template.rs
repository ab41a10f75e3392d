//! Changes of a workload's own pod template.

use super::target::{Trouble, containers};
use super::{Case, Fit, Support, keys};
use crate::history::differences;
use picket_core::change::{ChangeType, FieldChange, FieldPath, FieldValue, PathStep};
use picket_core::quantity::parse_json_field as amount;
use serde_json::Value;

/// The history and the pods get their times in whole seconds, from different writes.
const ROUNDING_MS: i64 = 2_000;

pub(super) fn rollout(case: &Case<'_>) -> Option<Fit> {
    let target = case.target;
    if !case.changes(target) {
        return None;
    }
    let (old, new) = (target.template(case.before), target.template(case.after));
    let is_in_use = target.trouble == Trouble::Rejected
        || (target.pods.iter()).any(|pod| pod.created.plus_ms(ROUNDING_MS) >= case.change.at);
    if old.is_null() || new.is_null() || old == new || !is_in_use {
        return None;
    }
    let replaced;
    let mut weighed: Vec<_> = if case.change.change_type == ChangeType::Created {
        // All its pods are new, so any field may be at fault.
        let whole = case.fields().filter_map(|field| weigh(case, field)).max();
        replaced = differences(case.versions().0, case.versions().1);
        let weigh_part = |field| {
            let is_of_pod =
                keys(field).any(|key| key == "template") && !is_bookkeeping(&field.path);
            Some((weigh(case, field).max(whole.filter(|_| is_of_pod))?, field))
        };
        // Of fields that only the whole speaks for, those that fit by themselves come first.
        let mut parts: Vec<_> = replaced.iter().filter_map(weigh_part).collect();
        parts.sort_by_cached_key(|(_, field)| std::cmp::Reverse(weigh(case, field)));
        parts
    } else {
        let weigh_field = |field| Some((weigh(case, field)?, field));
        case.fields().filter_map(weigh_field).collect()
    };
    // Many charts hash their labels too, so a checksum says nothing beside another field.
    let has_only_checksums = weighed.iter().all(|(_, field)| is_checksum(field));
    weighed.retain(|(_, field)| has_only_checksums || !is_checksum(field));
    weighed.sort_by_key(|(support, _)| std::cmp::Reverse(*support));
    let how = match target.trouble {
        _ if has_only_checksums => "read a ConfigMap or Secret that may have changed with it",
        Trouble::None => "run with the new template",
        Trouble::Rejected => "are refused with the new template",
        Trouble::Unscheduled => "find no node with the new template",
        Trouble::Image => "cannot pull their image",
        Trouble::Running => "fail with the new template",
    };
    let fit = Fit::new(
        weighed.first()?.0,
        format!("the pods of {} {how}", target.name()),
    );
    Some(fit.of_fields(weighed.into_iter().map(|(_, field)| field)))
}

/// Charts put the hash of a ConfigMap or Secret into the template, so that its change replaces the pods.
pub(super) fn is_checksum(field: &FieldChange) -> bool {
    let path: Vec<_> = keys(field).collect();
    matches!(path[..], [.., "template", "metadata", "annotations", key]
        if key.contains("checksum") || key.ends_with("hash"))
}

/// Returns true for labels and annotations, which every release rewrites.
pub(super) fn is_bookkeeping(path: &FieldPath) -> bool {
    let mut steps = path.0.iter();
    steps.any(|step| matches!(step, PathStep::Key(key) if key == "metadata"))
}

/// Returns how well one field fits the stage at which the pods fail.
fn weigh(case: &Case<'_>, field: &FieldChange) -> Option<Support> {
    let target = case.target;
    let path: Vec<_> = keys(field).collect();
    let within = match path.iter().position(|key| *key == "template") {
        Some(at) => &path[at + 1..],
        // The workload was replaced as a whole.
        None if path == ["spec"] => &["spec", "containers"],
        None => return None,
    };
    let (name, rest) = match within {
        ["spec", "containers" | "initContainers", name, rest @ ..] | ["spec", name, rest @ ..] => {
            (*name, rest)
        }
        ["metadata", "annotations", key] if key.contains("inject") => ("containers", &[][..]),
        ["metadata", "annotations", _] if is_checksum(field) => ("checksum", &[][..]),
        ["metadata", "labels", ..] => ("labels", &[][..]),
        _ => return None,
    };
    let is_container = matches!(name, "containers" | "initContainers");
    let is_new = field.before == FieldValue::Absent;
    let says_any = |texts: &[&str]| texts.iter().any(|text| target.says(text));
    let likely_if = |fits: bool| fits.then_some(Support::Likely);
    match (target.trouble, name) {
        (Trouble::Image, "image") => Some(Support::Certain),
        (Trouble::Image, "imagePullPolicy" | "imagePullSecrets") => Some(Support::Likely),
        (Trouble::Image, _) => likely_if(is_container),

        (Trouble::Unscheduled, "resources") => likely_if(target.says("Insufficient")),
        (Trouble::Unscheduled, "ports" | "hostNetwork") => likely_if(target.says("free ports")),
        // Not "claim": from Kubernetes 1.34, any pod can get "no new claims to deallocate".
        (Trouble::Unscheduled, "volumes") => likely_if(says_any(&[
            "olume",
            "pvc(s)",
            "free storage",
            "available disk",
        ])),
        (Trouble::Unscheduled, "tolerations") => likely_if(!is_new && target.says("taint")),
        (Trouble::Unscheduled, "labels") => target.says("affinity rules").then_some(Support::Weak),
        (
            Trouble::Unscheduled,
            "nodeSelector"
            | "affinity"
            | "topologySpreadConstraints"
            | "schedulingGates"
            | "runtimeClassName"
            | "priorityClassName"
            | "resourceClaims",
        ) => Some(Support::Likely),
        (Trouble::Unscheduled, _) => is_container.then_some(Support::Opaque),

        (Trouble::Rejected, "resources") => likely_if(says_any(&["cpu", "memory", "storage"])),
        (Trouble::Rejected, "serviceAccountName" | "serviceAccount") => {
            likely_if(target.says("serviceaccount"))
        }
        (Trouble::Rejected, "priorityClassName" | "runtimeClassName") => {
            likely_if(target.says("Class"))
        }
        (
            Trouble::Rejected,
            "securityContext" | "volumes" | "ports" | "hostNetwork" | "hostPID" | "hostIPC",
        ) if target.says("PodSecurity") => Some(Support::Likely),
        // A policy can object to any field.
        (Trouble::Rejected, _) => {
            (is_container || target.says("denied")).then_some(Support::Opaque)
        }

        _ if !target.misbehaves => None,
        (_, "resources") => lowered_limit(case),
        (_, "env") => {
            // These variables configure telemetry, and often carry the version of a release.
            let is_telemetry = field.path.0.iter().any(
                |step| matches!(step, PathStep::Item { value, .. } if value.starts_with("OTEL_")),
            );
            let lacks_source = says_any(&["couldn't find key", "\" not found"]);
            Some(match (&field.after, rest) {
                (_, ["valueFrom", ..]) if lacks_source => Support::Likely,
                (FieldValue::Json(text) | FieldValue::Redacted(text), _)
                    if lacks_source && text.contains("KeyRef") =>
                {
                    Support::Likely
                }
                _ if is_telemetry || (is_new && rest.is_empty()) => Support::Weak,
                _ => Support::Opaque,
            })
        }
        (_, "dnsPolicy" | "dnsConfig" | "hostAliases" | "hostNetwork") => Some(Support::Likely),
        (Trouble::Running, "readinessProbe" | "livenessProbe" | "startupProbe") => {
            let is_timing = rest
                .first()
                .is_some_and(|key| key.ends_with("Seconds") || key.ends_with("Threshold"));
            let support = if is_timing {
                Support::Opaque
            } else {
                Support::Likely
            };
            // The kubelet writes "Readiness probe failed".
            let is_named = target.says(&format!("{} probe", &name[1..name.len() - "Probe".len()]));
            Some(if is_named { support } else { Support::Weak })
        }
        // A probe can name its port.
        (Trouble::Running, "ports") if target.says(" probe ") => Some(Support::Weak),
        (Trouble::Running, "volumes" | "volumeMounts" | "envFrom")
            if says_any(&["MountVolume", "\" not found"]) =>
        {
            Some(Support::Likely)
        }
        (
            Trouble::Running,
            "command" | "args" | "securityContext" | "initContainers" | "nodeName"
            | "schedulerName" | "readinessGates" | "runtimeClassName",
        ) => Some(Support::Likely),
        (
            _,
            "labels"
            | "terminationGracePeriodSeconds"
            | "terminationMessagePath"
            | "terminationMessagePolicy"
            | "imagePullPolicy"
            | "imagePullSecrets"
            | "tolerations"
            | "affinity"
            | "nodeSelector"
            | "topologySpreadConstraints"
            | "priorityClassName"
            | "ports"
            | "readinessProbe"
            | "livenessProbe"
            | "startupProbe",
        ) => None,
        _ => Some(Support::Opaque),
    }
}

fn lowered_limit(case: &Case<'_>) -> Option<Support> {
    let target = case.target;
    let is_lowered = |resource: &str| {
        let limit = |container: &Value| amount(&container["resources"]["limits"][resource]);
        containers(target.template(case.after)).any(|new| {
            let mut old = containers(target.template(case.before));
            let old = old.find(|old| old["name"] == new["name"]).and_then(limit);
            limit(new).is_some_and(|new| old.is_none_or(|old| new < old))
        })
    };
    if (is_lowered("memory") && target.says("OOM"))
        || (is_lowered("ephemeral-storage") && target.says("ephemeral"))
    {
        Some(Support::Certain)
    } else {
        let is_starved = is_lowered("memory") && target.trouble == Trouble::Running;
        (is_starved || is_lowered("cpu")).then_some(Support::Opaque)
    }
}
