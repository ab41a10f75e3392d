//! Services without ready pods, and autoscalers at their limits. Both are often symptoms of a
//! problem of the workload behind them.

use super::relations::{Fault, Relations};
use super::selector::find_lost_workload;
use super::{Impact, Problem, ProblemReason, with_reason};
use picket_core::cluster_problem::Advice;
use picket_inventory::NamespacedName;
use picket_inventory::fields::{Condition, string_at};
use picket_inventory::record::{Autoscaler, Owner, Service};
use picket_inventory::{Kind, ProblemSubject};

/// Time after which a Service without endpoints, or a failing autoscaler, counts as a problem.
/// Endpoints follow their pods within seconds, but a new Service or autoscaler needs longer.
const NEW_OBJECT_GRACE_MS: i64 = 2 * 60_000;
/// A StatefulSet gives each pod this label, by which a Service can select one member.
const POD_NAME_LABEL: &str = "statefulset.kubernetes.io/pod-name";

/// A finding on an object that workloads depend on. If a workload behind it has a problem, the finding
/// becomes evidence for that problem.
pub struct IndirectSymptom {
    pub of: Vec<ProblemSubject>,
    /// The text to add as evidence to the problem of a workload.
    pub evidence: String,
    /// The problem to report if no workload explains the symptom. `None` if the symptom is harmless
    /// by itself.
    pub alone: Option<Problem>,
}

/// Returns the Services without a ready pod.
pub fn find_services_without_endpoints(relations: &Relations<'_>) -> Vec<IndirectSymptom> {
    let inventory = relations.inventory;
    if !inventory.has_read(Kind::EndpointSlice) || !inventory.has_read(Kind::Pod) {
        return Vec::new();
    }
    let mut slices: std::collections::HashMap<(&str, &str), (u32, Vec<&str>)> =
        std::collections::HashMap::new();
    for ((namespace, _), slice) in &inventory.slices {
        let entry = slices.entry((namespace, &slice.service)).or_default();
        entry.0 += slice.ready;
        entry.1.extend(slice.pods.iter().map(String::as_str));
    }
    let empty = inventory
        .services
        .iter()
        .filter(|(_, service)| !service.selector.is_empty())
        .filter_map(|(key, service)| {
            let (ready, pods) = slices
                .get(&(key.0.as_str(), key.1.as_str()))
                .cloned()
                .unwrap_or_default();
            (ready == 0).then_some((key, service, pods))
        });
    empty
        .filter_map(|(key, service, pods)| no_endpoints_symptom(relations, key, service, &pods))
        .collect()
}

fn no_endpoints_symptom(
    relations: &Relations<'_>,
    key: &NamespacedName,
    service: &Service,
    pods: &[&str],
) -> Option<IndirectSymptom> {
    let (inventory, now) = (relations.inventory, relations.now);
    let behind = pods
        .iter()
        .filter_map(|pod| inventory.pods.get(&(key.0.clone(), (*pod).to_owned())));
    let mut of: Vec<ProblemSubject> = behind
        .map(|pod| inventory.workload_of(&key.0, pod))
        .collect();
    for (kind, controllers) in inventory.controllers() {
        let selected = controllers
            .range((key.0.clone(), String::new())..)
            .take_while(|(at, _)| at.0 == key.0)
            .filter(|((_, workload), controller)| {
                service.selector.iter().all(|(name, value)| {
                    let is_member = kind == Kind::StatefulSet
                        && name == POD_NAME_LABEL
                        && value
                            .rsplit_once('-')
                            .is_some_and(|(set, _)| set == workload);
                    is_member || controller.template_labels.get(name) == Some(value)
                })
            });
        of.extend(selected.map(|(at, _)| ProblemSubject::new(kind.as_str(), at)));
    }
    of.sort();
    of.dedup();
    let named = ProblemSubject::new(Kind::Service.as_str(), key);
    let selector: Vec<_> = service
        .selector
        .iter()
        .map(|(name, value)| format!("{name}={value}"))
        .collect();
    if let Some(lost) = find_lost_workload(relations, &named) {
        let what = format!(
            "Service {} no longer selects its pods: no pod has the labels in spec.selector ({})",
            key.1,
            selector.join(", ")
        );
        let fault = Fault::new(
            named,
            ProblemReason::NoEndpoints,
            what,
            "Correct the selector",
        );
        return relations.outage(fault, lost, Impact::Down);
    }
    let alone = (of.is_empty() && now.since_ms(service.created) > NEW_OBJECT_GRACE_MS).then(|| {
        let what = format!(
            "No pod has the labels that the Service selects ({}) in spec.selector",
            selector.join(", ")
        );
        let next_step = Advice::new(
            "Correct the selector, or delete the Service if nothing needs it",
            format!("kubectl get {} -o yaml", named.kubectl_arguments()),
        );
        Problem::new(
            named,
            ProblemReason::NoEndpoints,
            Impact::AtRisk,
            what,
            next_step,
            service.created,
        )
    });
    Some(IndirectSymptom {
        of,
        evidence: format!("Service {} has no ready pod", key.1),
        alone,
    })
}

/// Returns the autoscalers that need more pods than their maximum, or that do not work.
pub fn find_autoscaler_symptoms(relations: &Relations<'_>) -> Vec<IndirectSymptom> {
    let (inventory, now) = (relations.inventory, relations.now);
    let found = inventory
        .autoscalers
        .iter()
        .filter_map(|(key, autoscaler)| {
            let workload = ProblemSubject {
                namespace: key.0.clone(),
                kind: autoscaler.target_kind.clone(),
                name: autoscaler.target.clone(),
            };
            let is_read = |(kind, _): &(Kind, _)| {
                kind.as_str() == workload.kind && inventory.history.covers(*kind, &key.0)
            };
            let of_kind = inventory.controllers().into_iter().find(is_read);
            if of_kind.is_some_and(|(_, all)| !all.contains_key(&workload.key())) {
                return missing_target_symptom(relations, key, workload, autoscaler.owner.as_ref());
            }
            let (reason, what, next, condition) = diagnose_autoscaler(autoscaler)?;
            let what = format!("HorizontalPodAutoscaler {} {what}", key.1);
            let since = condition
                .since
                .filter(|since| now.since_ms(*since) > NEW_OBJECT_GRACE_MS)?;
            let next_step = Advice::new(
                &next,
                format!("kubectl -n {} describe hpa {}", key.0, key.1),
            );
            let alone = Problem::new(
                workload.clone(),
                reason,
                Impact::AtRisk,
                what.clone(),
                next_step,
                since,
            );
            Some(IndirectSymptom {
                of: vec![workload],
                evidence: what,
                alone: Some(alone),
            })
        });
    found.collect()
}

fn missing_target_symptom(
    relations: &Relations<'_>,
    key: &NamespacedName,
    target: ProblemSubject,
    owner: Option<&Owner>,
) -> Option<IndirectSymptom> {
    let autoscaler = ProblemSubject::new(Kind::HorizontalPodAutoscaler.as_str(), key);
    let lost = relations.find_break(&autoscaler, |earlier| {
        let field = |name| string_at(&earlier["spec"]["scaleTargetRef"][name], "");
        let target = ProblemSubject::new(&field("kind"), &(key.0.clone(), field("name")));
        relations.workloads.contains_key(&target).then_some(target)
    });
    let what = format!(
        "HorizontalPodAutoscaler {} cannot scale its target: spec.scaleTargetRef names {} {}, \
         which does not exist",
        key.1, target.kind, target.name
    );
    let advice = format!("{}, or delete it", check_target(owner));
    let fault = Fault::new(
        autoscaler,
        ProblemReason::AutoscalerCannotScale,
        what,
        &advice,
    );
    if let Some(lost) = lost {
        return relations.outage(fault, lost, Impact::AtRisk);
    }
    let mut symptom = relations.risk(fault)?;
    symptom.alone.as_mut()?.workload = target;
    Some(symptom)
}

fn check_target(owner: Option<&Owner>) -> String {
    match owner {
        Some(owner) if owner.is_keda() => format!("Check spec.scaleTargetRef of {owner}"),
        Some(owner) => format!("Check the target in {owner}"),
        None => "Check its scaleTargetRef".to_owned(),
    }
}

/// Returns the reason, a description, the advice and the condition that shows the problem.
fn diagnose_autoscaler(
    autoscaler: &Autoscaler,
) -> Option<(ProblemReason, String, String, &Condition)> {
    let Autoscaler {
        able,
        active,
        limited,
        ..
    } = autoscaler;
    let owner = autoscaler.owner.as_ref();
    let (blind, stuck) = (
        ProblemReason::AutoscalerBlind,
        ProblemReason::AutoscalerCannotScale,
    );
    // The other reasons of `AbleToScale` only delay the next change.
    if able.holds == Some(false) && able.reason.starts_with("Failed") {
        let what = with_reason("cannot scale its target".into(), &able.message);
        return Some((stuck, what, check_target(owner), able));
    }
    if active.holds == Some(false) {
        let (reason, what, advice) = match active.reason.as_str() {
            "ScalingDisabled" => return None,
            "InvalidSelector" | "AmbiguousSelector" => (
                stuck,
                "cannot tell which pods are its own",
                "Give the workload one autoscaler, and a selector that matches only its own pods"
                    .to_owned(),
            ),
            _ if active.message.contains("missing request for") => (
                blind,
                "cannot compute the utilisation",
                "Give every container a request for that resource".to_owned(),
            ),
            _ if active.message.contains("missing pod-level request for") => (
                blind,
                "cannot compute the utilisation",
                "Add that resource to the pod's own resources.requests".to_owned(),
            ),
            "FailedGetExternalMetric" if let Some(owner) = owner.filter(|one| one.is_keda()) => (
                blind,
                "cannot read its metrics",
                format!("Check spec.triggers of {owner}, and the log of KEDA's operator"),
            ),
            _ => (
                blind,
                "cannot read its metrics",
                "Check metrics-server or the metrics adapter".to_owned(),
            ),
        };
        return Some((
            reason,
            with_reason(what.into(), &active.message),
            advice,
            active,
        ));
    }
    // The condition also holds at the minimum, and while a policy limits the rate of change.
    let is_at_maximum = limited.holds == Some(true)
        && limited.reason == "TooManyReplicas"
        && autoscaler.current >= autoscaler.max;
    is_at_maximum.then(|| {
        let what = format!(
            "has reached its maximum of {} pods and needs more",
            autoscaler.max
        );
        let field = owner.map(|owner| owner.field_for_bound("maxReplicas"));
        let field = field.as_deref().unwrap_or("maxReplicas");
        let advice = format!("Raise {field}, or look for what causes the load");
        (ProblemReason::AutoscalerAtMaximum, what, advice, limited)
    })
}
