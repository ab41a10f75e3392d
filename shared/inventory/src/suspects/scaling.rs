//! Changes of the number of pods: by hand, by deletion, or through an autoscaler.

use super::target::Trouble;
use super::{Case, Fit, Support, keys, routing};
use crate::{Kind, ProblemReason};
use picket_core::anomaly::Symptom;
use serde_json::Value;

pub(super) fn scales(case: &Case<'_>) -> Option<Fit> {
    if !case.is_in_namespace() {
        None
    } else if case.kind == Kind::HorizontalPodAutoscaler {
        autoscaler(case)
    } else if Kind::WORKLOADS.contains(&case.kind) {
        replicas(case)
    } else {
        None
    }
}

fn is_overloaded(case: &Case<'_>) -> bool {
    case.scene.failing.shows(&[
        Symptom::LatencyHigh,
        Symptom::ErrorRateHigh,
        Symptom::CpuHigh,
        Symptom::DependencyLatencyHigh,
        Symptom::DependencyErrorsHigh,
        Symptom::ConnectionsSaturated,
    ])
}

fn lacks_room(case: &Case<'_>) -> bool {
    case.target.trouble == Trouble::Unscheduled || case.target.says("exceeded quota")
}

fn replicas(case: &Case<'_>) -> Option<Fit> {
    let (target, name, (old, new)) = (case.target, case.target.name(), case.versions());
    let count = |workload: &Value| match workload {
        Value::Null => 0,
        _ => workload["spec"]["replicas"].as_u64().unwrap_or(1),
    };
    let fit = |support, why, key: &str| {
        let fields = case.fields().filter(|field| keys(field).eq(["spec", key]));
        Some(Fit::new(support, why).of_fields(fields))
    };
    let (from, to) = (count(old), count(new));
    if !case.changes(target) {
        let is_full = target.says("exceeded quota") || target.says("Insufficient");
        let why = format!("its new pods compete with those of {name} for room");
        return fit(Support::Weak, why, "replicas").filter(|_| to > from && is_full);
    }
    if to == 0 && from > 0 && target.loses_requests {
        // A workload that others have replaced behind its Services is no longer needed.
        let namespace = &target.id.namespace;
        let services = case.before.list(Kind::Service, namespace);
        let is_only_one = services.iter().any(|(_, service)| {
            let mut behind = routing::selected(case.before, namespace, service);
            behind.retain(|(kind, name, _)| count(case.before.get(*kind, namespace, name)) > 0);
            matches!(behind[..], [(_, only, _)] if only == name)
        });
        let support = if is_only_one {
            Support::Certain
        } else {
            Support::Weak
        };
        fit(support, format!("{name} has no pods left"), "replicas")
    } else if to < from && is_overloaded(case) {
        let support = if to * 2 <= from {
            Support::Opaque
        } else {
            Support::Weak
        };
        fit(
            support,
            format!("{name} has fewer pods for its requests"),
            "replicas",
        )
    } else if to > from && from > 0 && lacks_room(case) {
        fit(
            Support::Opaque,
            format!("there is no room for more pods of {name}"),
            "replicas",
        )
    } else {
        let is_paused = new["spec"]["paused"] == true && old["spec"]["paused"] != true;
        let is_stuck = case.scene.failing.reason == Some(ProblemReason::RolloutStuck);
        let why = format!("the rollout of {name} is paused");
        fit(Support::Likely, why, "paused").filter(|_| is_paused && is_stuck)
    }
}

fn autoscaler(case: &Case<'_>) -> Option<Fit> {
    let (target, name, (old, new)) = (case.target, case.target.name(), case.versions());
    let (old, new) = (&old["spec"], &new["spec"]);
    let scales_it = |spec: &Value| {
        let scaled = &spec["scaleTargetRef"];
        scaled["kind"] == target.kind.as_str() && scaled["name"] == name
    };
    if !scales_it(old) && !scales_it(new) {
        return None;
    }
    let reports = |reason| !target.is_callee && case.scene.failing.reason == Some(reason);
    let number = |spec: &Value, key: &str| spec[key].as_u64();
    let max = number(new, "maxReplicas");
    let is_capped = scales_it(new)
        && (!scales_it(old) || max < number(old, "maxReplicas"))
        && max <= Some(target.pods.len() as u64);
    let is_retargeted = !new.is_null() && old["scaleTargetRef"] != new["scaleTargetRef"];
    let has_new_metrics = !new.is_null() && old["metrics"] != new["metrics"];
    let is_at_maximum = reports(ProblemReason::AutoscalerAtMaximum);
    let (support, how) = if is_retargeted && reports(ProblemReason::AutoscalerCannotScale) {
        (Support::Certain, "no longer finds")
    } else if has_new_metrics && reports(ProblemReason::AutoscalerBlind) {
        (Support::Certain, "cannot read the new metrics of")
    } else if is_capped && is_at_maximum {
        (Support::Certain, "allows too few pods of")
    } else if is_capped && is_overloaded(case) {
        (Support::Likely, "allows no more pods of")
    } else if !scales_it(new) && is_overloaded(case) {
        (Support::Opaque, "no longer scales")
    } else if number(new, "minReplicas") > number(old, "minReplicas") && lacks_room(case) {
        (
            Support::Likely,
            "asks for more pods than there is room for of",
        )
    } else if has_new_metrics && (is_at_maximum || lacks_room(case)) {
        (Support::Likely, "has new targets for")
    } else if (has_new_metrics || old["behavior"] != new["behavior"]) && is_overloaded(case) {
        (Support::Weak, "has new rules for")
    } else {
        return None;
    };
    Some(Fit::new(support, format!("the autoscaler {how} {name}")))
}
