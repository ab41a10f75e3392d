//! Explains why a pod has no node.

use super::pod::{PodContext, PodProblem};
use super::{ProblemReason, with_reason};
use picket_core::cluster_problem::Advice;
use picket_inventory::Kind;
use picket_inventory::record::{NODE_IS_COMING_REASONS, Pod};

/// Grace period for an unscheduled pod. It is short because the scheduler retries immediately.
const SCHEDULING_GRACE_MS: i64 = 10_000;
/// Grace period while an autoscaler adds a node for the pod, or other pods make room for it.
const NEW_NODE_GRACE_MS: i64 = 5 * 60_000;
/// Grace period for another controller to create the pod's volume, lift its gates or schedule it.
const OTHER_CONTROLLER_GRACE_MS: i64 = 2 * 60_000;

const DEVICE_ADVICE: &str = "Add a node with the devices that the pod claims, or free one";
const SELECTOR_ADVICE: &str = "Correct the pod's node selector or affinity, or label a node";
const VOLUME_ADVICE: &str = "Check which nodes can attach the pod's volumes";
/// Parts of the scheduler's message, each with the advice for it. The scheduler names only the
/// first check that each node fails. Its last checks come first here, because the nodes that got
/// furthest show what is missing.
const ADVICE_BY_OBSTACLE: [(&str, &str); 20] = [
    (
        "persistentvolumeclaim",
        "Create the claim, or correct its name",
    ),
    ("cannot allocate all claims", DEVICE_ADVICE),
    // The same obstacle in Kubernetes 1.30.
    ("resourceclaim cannot be allocated", DEVICE_ADVICE),
    // Despite its words, this is about the pod's node affinity.
    ("pod affinity terms conflict", SELECTOR_ADVICE),
    (
        "pod anti-affinity",
        "Add a node, or relax the pod's anti-affinity",
    ),
    (
        "pods anti-affinity",
        "Add a node, or relax the other pods' anti-affinity",
    ),
    (
        "pod affinity",
        "Start the pods that it must run beside, or relax its affinity",
    ),
    (
        "topology spread",
        "Add a node where pods are missing, or relax the spread constraints",
    ),
    ("ReadWriteOncePod", "Stop the other pod that uses the claim"),
    ("volume", VOLUME_ADVICE),
    ("PersistentVolume", VOLUME_ADVICE),
    ("non-existent pv", VOLUME_ADVICE),
    ("free storage", VOLUME_ADVICE),
    ("no available disk", VOLUME_ADVICE),
    (
        "Insufficient",
        "Add a node, or lower the pod's resource requests",
    ),
    (
        "Too many pods",
        "Add a node, or raise the nodes' limit on pods",
    ),
    (
        "free ports",
        "Choose another hostPort, or stop the pod that holds it",
    ),
    ("node affinity", SELECTOR_ADVICE),
    ("taint", "Give the pod a toleration, or remove the taint"),
    ("unschedulable", "Uncordon a node"),
];

/// Returns why the scheduler finds no node. The later sentences of its message say why preemption
/// and other last resorts do not help.
pub fn obstacles_of(pod: &Pod) -> &str {
    let mut sentences = pod.scheduled.message.split_inclusive(". ");
    sentences.next().unwrap_or_default()
}

pub fn scheduling_problem<'a>(pod: &'a Pod, context: &PodContext<'_>) -> Option<PodProblem<'a>> {
    let since = pod.scheduled.since.unwrap_or(pod.created);
    let found = |reason, what| PodProblem::new(pod, reason, what, since);
    let (message, obstacles) = (&pod.scheduled.message, obstacles_of(pod));
    let (grace_ms, finding) = if !pod.gates.is_empty() {
        let what = format!(
            "held back by the scheduling gate {}",
            pod.gates.join(" and ")
        );
        let advice = if pod.gates.iter().any(|gate| gate.starts_with("kueue.")) {
            "Kueue owns the gate; `kubectl get workloads -A` shows why it does not admit the pod. \
             See the pod's queue"
        } else {
            "Ask the controller that owns the gate why it does not remove it"
        };
        let finding = found(ProblemReason::SchedulingGated, what).with_advice(advice);
        (OTHER_CONTROLLER_GRACE_MS, finding)
    } else if pod.scheduled.holds.is_none() || pod.scheduled.reason == "SchedulerError" {
        let what = with_reason("its scheduler has not placed it".into(), message);
        let finding = found(ProblemReason::FailedScheduling, what)
            .with_advice("Check the pod's schedulerName, and that this scheduler works");
        (OTHER_CONTROLLER_GRACE_MS, finding)
    } else if let Some((grace_ms, what, claim)) = describe_unbound_claim(pod, obstacles, context) {
        let command = format!("kubectl -n {} describe pvc {claim}", context.namespace);
        let step = Advice::new("See why the claim is not bound", command);
        (
            grace_ms,
            found(ProblemReason::UnboundVolume, what).with_step(step),
        )
    } else {
        let what = if obstacles.contains("free ports") && !pod.host_ports.is_empty() {
            let ports: Vec<_> = pod.host_ports.iter().map(u32::to_string).collect();
            format!(
                "no node fits, and host port {} is taken",
                ports.join(" or ")
            )
        } else {
            "no node fits".to_owned()
        };
        let advice = ADVICE_BY_OBSTACLE
            .iter()
            .find(|(obstacle, _)| names(obstacles, obstacle))
            .map_or("See its events", |(_, advice)| advice);
        let is_node_coming = pod.is_nominated
            || !context
                .events(pod, None, &NODE_IS_COMING_REASONS)
                .is_empty();
        let grace_ms = if is_node_coming {
            NEW_NODE_GRACE_MS
        } else {
            SCHEDULING_GRACE_MS
        };
        let what = with_reason(what, obstacles);
        let finding = found(ProblemReason::FailedScheduling, what).with_advice(advice);
        (grace_ms, finding)
    };
    (context.now.since_ms(since) >= grace_ms).then_some(finding)
}

/// Returns true if the scheduler's own words include `obstacle`. Older schedulers quote a taint as
/// `{key: value}`, which can contain any word.
fn names(obstacles: &str, obstacle: &str) -> bool {
    let mut unquoted = obstacles.split(['{', '}']).step_by(2);
    unquoted.any(|text| text.contains(obstacle))
}

/// Describes the claim that keeps the pod from a node, with its grace period and its name.
fn describe_unbound_claim<'a>(
    pod: &'a Pod,
    obstacles: &str,
    context: &PodContext<'_>,
) -> Option<(i64, String, &'a String)> {
    let unbound = pod.claims.iter().filter_map(|name| {
        let key = (context.namespace.to_owned(), name.clone());
        let claim = context.inventory.claims.get(&key)?;
        if claim.phase == "Bound" {
            return None;
        }
        let kind = Kind::PersistentVolumeClaim.as_str();
        let what = format!("{kind} {name} has no volume");
        match context.warnings.newest_about(kind, &key, &[]) {
            Some(event) => Some((SCHEDULING_GRACE_MS, with_reason(what, &event.message), name)),
            // Many claims are bound only after their pod has a node.
            None => (names(obstacles, "unbound") || obstacles.contains("persistent volumes")).then(
                || {
                    (
                        OTHER_CONTROLLER_GRACE_MS,
                        with_reason(what, obstacles),
                        name,
                    )
                },
            ),
        }
    });
    unbound.min()
}
