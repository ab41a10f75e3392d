//! Finds the problem of a workload, based on the problems of its pods.

use super::pod::{PodContext, PodProblem, find_pod_problem};
use super::warnings::WarningEvents;
use super::{Impact, Problem, ProblemReason, with_reason};
use picket_core::cluster_problem::{Advice, PodFacts};
use picket_core::time::Timestamp;
use picket_core::workload::{DEPLOYMENT_CONFIG, describe_blocking_pod};
use picket_inventory::WorkloadObjects;
use picket_inventory::fields::Condition;
use picket_inventory::record::Controller;
use picket_inventory::{Inventory, NamespacedName};
use picket_inventory::{Kind, ProblemSubject};

/// Grace period before missing pods are reported. A controller normally creates them in seconds.
const POD_CREATION_GRACE_MS: i64 = 60_000;
/// After this time, a pod that is gone no longer explains why its workload lacks pods.
const REPLACEMENT_MS_MAX: i64 = 5 * 60_000;

/// Returns the problem of a workload that should keep running.
pub fn find_workload_problem(
    workload: &ProblemSubject,
    group: &WorkloadObjects<'_>,
    context: &PodContext<'_>,
) -> Option<Problem> {
    let PodContext {
        inventory,
        warnings,
        now,
        ..
    } = *context;
    let mut findings: Vec<PodProblem<'_>> = group
        .pods
        .iter()
        .filter_map(|pod| find_pod_problem(pod, context))
        .collect();
    findings.sort_by_key(|finding| (finding.pod.is_finished(), finding.reason, finding.since));
    let impact = match (group.ready_pod_count(), group.desired_pod_count()) {
        (0, 1..) => Impact::Down,
        (ready, desired) if ready < desired => Impact::Degraded,
        _ => Impact::AtRisk,
    };
    let of_controller = group.controller.and_then(|controller| {
        controller_problem(
            workload, controller, group, inventory, warnings, now, impact,
        )
    });
    let Some(first) = findings.first() else {
        return of_controller;
    };
    // Pods that are ready again, or were replaced long ago, do not explain a lack of pods.
    let is_past = findings.iter().all(|finding| {
        let is_gone = finding.pod.is_finished();
        finding.pod.is_ready() || (is_gone && now.since_ms(finding.since) > REPLACEMENT_MS_MAX)
    });
    let impact = match of_controller {
        Some(problem) if is_past && problem.reason < first.reason => return Some(problem),
        None if is_past => Impact::AtRisk,
        _ => impact,
    };
    let affected = findings
        .iter()
        .filter(|finding| finding.reason == first.reason)
        .count();
    let finished = findings.iter().filter(|finding| finding.pod.is_finished());
    let total = group.pods.iter().filter(|pod| !pod.is_finished()).count() + finished.count();
    let summary = if total > 1 {
        format!("{affected} of {total} pods: {}", first.what)
    } else {
        capitalise_first_letter(&first.what)
    };
    let mut next_step = advice_to_unblock_rollout(workload, group, first)
        .map_or_else(|| first.next_step(&workload.namespace), Advice::from);
    if workload.kind == DEPLOYMENT_CONFIG {
        next_step.more.push(format!(
            "Picket does not change DeploymentConfigs; to undo a release, run \
             `oc -n {} rollout undo dc/{}`",
            workload.namespace, workload.name
        ));
    }
    let others = findings
        .iter()
        .filter(|finding| finding.reason != first.reason);
    let mut evidence: Vec<String> = others
        .map(|finding| format!("pod {}: {}", finding.pod.name, finding.what))
        .take(3)
        .collect();
    if first.facts.restarts.is_some() {
        let failing = findings
            .iter()
            .map(|finding| finding.pod.node.as_str())
            .collect();
        // Pods of an earlier template say nothing about their nodes.
        let alike = group
            .pods
            .iter()
            .filter(|pod| pod.owner == first.pod.owner && pod.revision == first.pod.revision);
        let well = alike
            .filter(|pod| pod.is_ready())
            .map(|pod| pod.node.as_str())
            .collect();
        evidence.extend(super::placement::describe_shared_nodes(
            inventory, &failing, &well,
        ));
    }
    let node = (first.reason == ProblemReason::NodeNotReady).then(|| first.pod.node.clone());
    let log = first.log(&workload.namespace);
    let mut problem = Problem {
        evidence,
        log,
        node,
        ..Problem::new(
            workload.clone(),
            first.reason,
            impact,
            summary,
            next_step,
            first.since,
        )
    };
    problem.facts.pods = Some(PodFacts {
        what: first.what.clone(),
        failing: (total > 1).then_some((affected, total)),
        ..first.facts.clone()
    });
    Some(problem)
}

/// Returns problems that no pod shows: pods that are not created, and rollouts without progress.
fn controller_problem(
    workload: &ProblemSubject,
    controller: &Controller,
    group: &WorkloadObjects<'_>,
    inventory: &Inventory,
    warnings: &WarningEvents<'_>,
    now: Timestamp,
    impact: Impact,
) -> Option<Problem> {
    let found = |reason, summary: String, next_step: Advice, since| {
        Some(Problem::new(
            workload.clone(),
            reason,
            impact,
            capitalise_first_letter(&summary),
            next_step,
            since,
        ))
    };
    let describe = format!("kubectl describe {}", workload.kubectl_arguments());
    let missing = controller
        .desired
        .saturating_sub(group.live_pods().count() as u32);
    if missing > 0 && inventory.has_read(Kind::Pod) {
        let of = format!("{missing} of {} pods", controller.desired);
        if let Some((why, since)) = pod_creation_failure(workload, controller, inventory, warnings)
        {
            let (reason, what, next) = explain_rejection(&workload.namespace, &why, inventory);
            let summary = with_reason(format!("{of} cannot be created{what}"), &why);
            return found(reason, summary, next, since);
        }
        // The strategy `Recreate` waits until the old pods are gone.
        let is_waiting = group.pods.iter().any(|pod| pod.deletion_deadline.is_some());
        let since = [&controller.available, &controller.progressing]
            .into_iter()
            .find(|condition| condition.holds == Some(false));
        if let Some(since) = since
            .and_then(|condition| condition.since)
            .filter(|since| now.since_ms(*since) > POD_CREATION_GRACE_MS && !is_waiting)
        {
            return found(
                ProblemReason::MissingPods,
                format!("{of} are missing"),
                Advice::new("See why its controller does not create them", describe),
                since,
            );
        }
    }
    let Condition {
        holds: Some(false),
        since,
        message,
        ..
    } = &controller.progressing
    else {
        return None;
    };
    if controller.desired == 0 || controller.paused {
        return None;
    }
    let next = Advice::new(
        "See which pods are old",
        format!("kubectl -n {} get pods", workload.namespace),
    );
    let what = format!(
        "the rollout is stuck with {} of {} pods updated",
        controller.updated, controller.desired
    );
    found(
        ProblemReason::RolloutStuck,
        with_reason(what, message),
        next,
        since.unwrap_or(now),
    )
}

/// Returns the reason for rejected pods, what the summary adds to their number, and the next step.
/// `why` is the API server's message.
fn explain_rejection(
    namespace: &str,
    why: &str,
    inventory: &Inventory,
) -> (ProblemReason, String, Advice) {
    let quotas = inventory.quotas.iter();
    for ((_, name), quota) in quotas.filter(|(key, _)| key.0 == namespace) {
        let describe = format!("kubectl -n {namespace} describe resourcequota {name}");
        if why.contains(&format!("failed quota: {name}: must specify")) {
            let what = format!(": they lack requests or limits that ResourceQuota {name} demands");
            let step = "Set them in the pod template, or give them defaults with a LimitRange";
            return (
                ProblemReason::FailedCreate,
                what,
                Advice::new(step, describe),
            );
        }
        if why.contains(&format!("exceeded quota: {name},"))
            || (!why.contains(": ") && !quota.used_up.is_empty())
        {
            let what = format!(": ResourceQuota {name} is used up");
            let step = "Raise the quota or scale something down";
            return (
                ProblemReason::QuotaExceeded,
                what,
                Advice::new(step, describe),
            );
        }
    }
    // The events of a Deployment's pods are those of its ReplicaSet.
    let events = format!("kubectl -n {namespace} get events --field-selector reason=FailedCreate");
    let next = Advice::new("See why they are rejected", events);
    (ProblemReason::FailedCreate, String::new(), next)
}

fn pod_creation_failure(
    workload: &ProblemSubject,
    controller: &Controller,
    inventory: &Inventory,
    warnings: &WarningEvents<'_>,
) -> Option<(String, Timestamp)> {
    let failure = &controller.replica_failure;
    if failure.holds == Some(true) {
        return Some((
            failure.message.to_string(),
            failure.since.unwrap_or_default(),
        ));
    }
    let about =
        |kind: &str, key: &NamespacedName| warnings.newest_about(kind, key, &["FailedCreate"]);
    let is_own = |(key, owner): &(&NamespacedName, &str)| {
        key.0 == workload.namespace && *owner == workload.name
    };
    let sets = inventory
        .replica_sets
        .iter()
        .filter_map(|(key, set)| Some((key, set.owner.as_ref()?.name.as_str())))
        .filter(is_own);
    let by_sets = || {
        sets.filter_map(|(key, _)| about(Kind::ReplicaSet.as_str(), key))
            .max_by_key(|event| event.at)
    };
    let event = about(&workload.kind, &workload.key()).or_else(by_sets)?;
    Some((event.message.to_string(), event.at))
}

/// Returns the next step for a broken pod that its StatefulSet does not update.
fn advice_to_unblock_rollout(
    workload: &ProblemSubject,
    group: &WorkloadObjects<'_>,
    finding: &PodProblem<'_>,
) -> Option<String> {
    let (wanted, pod) = (group.controller?.ordered_revision.as_ref()?, finding.pod);
    let is_outdated = !pod.revision.is_empty() && pod.revision != *wanted;
    let can_be_deleted =
        pod.deletion_deadline.is_none() && finding.reason != ProblemReason::NodeNotReady;
    (is_outdated && can_be_deleted && !pod.is_ready()).then(|| {
        let what = describe_blocking_pod(&workload.namespace, &pod.name);
        format!("The pod has an outdated template, and {what}")
    })
}

pub fn capitalise_first_letter(text: &str) -> String {
    let mut letters = text.chars();
    letters.next().map_or_else(String::new, |first| {
        first.to_uppercase().chain(letters).collect()
    })
}
