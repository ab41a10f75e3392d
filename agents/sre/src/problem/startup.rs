//! Tells pods that are starting from pods that are stuck, and names the step at which they stand.

use super::pod::{PodContext, PodProblem};
use super::{ProblemReason, pluralise, with_reason};
use picket_core::cluster_problem::Advice;
use picket_core::pods::start_grace_ms;
use picket_core::time::Timestamp;
use picket_inventory::record::{Container, ContainerState, Pod};
use picket_inventory::{Inventory, Kind};
use std::collections::HashMap;

/// Time for one step of a start: the set-up of the pod, an init container, or the application.
const STEP_GRACE_MS: i64 = start_grace_ms(None);

/// Time for a step if a slow start does no harm because enough other pods are available, or if the
/// kubelet warns of nothing and may be pulling a large image.
const PATIENT_STEP_GRACE_MS: i64 = 5 * 60_000;
/// Additional time for each other pod that starts on the same node, because they share its CPU.
const GRACE_PER_NEIGHBOUR_MS: i64 = 5_000;
/// Pods older than this do not count as starting, and neighbours add no more time than this.
const START_MS_MAX: i64 = 10 * 60_000;
/// A pod counts as a neighbour for this long after it became ready, so that the last pods of a
/// batch keep their time.
const NEIGHBOUR_AFTER_START_MS: i64 = 60_000;
/// Time until a pod that has lost its readiness counts as a problem.
const LOST_READINESS_GRACE_MS: i64 = 10_000;
/// Time for a ConfigMap or Secret to appear that is created together with its pod.
const MISSING_SOURCE_GRACE_MS: i64 = 15_000;

const VOLUME_WARNINGS: [&str; 3] = ["FailedMount", "FailedAttachVolume", "FailedMapVolume"];
const SETUP_WARNINGS: [&str; 5] = [
    "FailedCreatePodSandBox",
    "FailedCreatePodContainer",
    "FailedPrepareDynamicResources",
    "NetworkNotReady",
    "Failed",
];

/// The number of pods that are starting on each node.
pub struct StartingPods<'a>(HashMap<&'a str, i64>);

impl<'a> StartingPods<'a> {
    pub fn from_inventory(inventory: &'a Inventory, now: Timestamp) -> Self {
        let mut counts = HashMap::new();
        for pod in inventory.pods.values() {
            let is_new = now.since_ms(pod.created) < START_MS_MAX && !pod.is_finished();
            let changed_ms = now.since_ms(pod.ready.since.unwrap_or(pod.created));
            let is_starting = !pod.is_ready() || changed_ms < NEIGHBOUR_AFTER_START_MS;
            if is_new && is_starting && !pod.containers.iter().any(has_failed) {
                *counts.entry(pod.node.as_str()).or_default() += 1;
            }
        }
        Self(counts)
    }

    fn extra_time_ms(&self, pod: &Pod) -> i64 {
        let neighbours = self.0.get(pod.node.as_str()).map_or(0, |count| count - 1);
        (neighbours * GRACE_PER_NEIGHBOUR_MS).min(START_MS_MAX)
    }
}

fn has_failed(container: &Container) -> bool {
    container.last.is_some()
        || matches!(&container.state, ContainerState::Waiting { message, .. } if !message.is_empty())
}

/// Returns the problem of a pod that is not ready, although none of its containers has failed.
pub fn readiness_problem<'a>(pod: &'a Pod, context: &PodContext<'_>) -> Option<PodProblem<'a>> {
    if pod.is_ready() {
        return None;
    }
    let since = pod.ready.since.unwrap_or(pod.created);
    let found = |reason, what| PodProblem::new(pod, reason, what, since);
    let last_step = pod
        .containers
        .iter()
        .filter_map(Container::changed_at)
        .max();
    let progress = last_step
        .max(pod.scheduled.since)
        .unwrap_or(since)
        .max(since);
    let stalled_ms = context.now.since_ms(progress);
    let extra_ms = context.starting.extra_time_ms(pod);
    let grace_ms = if context.has_enough_pods {
        context.usual_start_ms.map_or(PATIENT_STEP_GRACE_MS, |ms| {
            start_grace_ms(Some(ms)).clamp(STEP_GRACE_MS, PATIENT_STEP_GRACE_MS)
        })
    } else {
        STEP_GRACE_MS
    };
    let mut running = pod.containers.iter().filter(|own| own.is_running());
    let Some(container) = running.find(|container| container.is_init || !container.ready) else {
        let is_waiting =
            |container: &Container| matches!(container.state, ContainerState::Waiting { .. });
        if pod.phase != "Running" || pod.containers.iter().any(is_waiting) {
            return setup_problem(pod, context, stalled_ms, extra_ms);
        }
        // A pod whose work is done is never ready again.
        if pod
            .containers
            .iter()
            .any(|own| !own.is_init && pod.has_completed(own))
        {
            return None;
        }
        let what = if pod.ready.reason == "ReadinessGatesNotReady" {
            "its containers are ready, but a readiness gate is not"
        } else {
            "running but not ready"
        };
        let what = with_reason(what.into(), &pod.ready.message);
        return (stalled_ms >= grace_ms + extra_ms)
            .then(|| found(ProblemReason::Unhealthy, what).with_advice("See its conditions"));
    };
    let name = &container.name;
    if container.is_init {
        let what = format!("init container {name} has not finished, so the pod cannot start");
        return (stalled_ms >= grace_ms + extra_ms)
            .then(|| found(ProblemReason::Initializing, what).in_container(container));
    }
    // If the readiness changed some time after the containers started, the pod was ready before.
    let was_ready = last_step.is_some_and(|step| since.since_ms(step) > LOST_READINESS_GRACE_MS);
    let grace_ms = if was_ready {
        LOST_READINESS_GRACE_MS + extra_ms.min(NEIGHBOUR_AFTER_START_MS)
    } else {
        grace_ms.max(container.declared_startup_ms) + extra_ms
    };
    if stalled_ms < grace_ms {
        return None;
    }
    let probes = context.events(pod, Some(container), &["Unhealthy", "ProbeWarning"]);
    let why = probes.first().map_or("", |event| &event.message);
    let what = with_reason(format!("container {name} is running but not ready"), why);
    let mut problem = found(ProblemReason::Unhealthy, what);
    let status = why.rsplit_once("statuscode: ");
    problem.facts.probe_status = status.and_then(|(_, status)| status.trim().parse().ok());
    Some(problem.in_container(container))
}

/// Returns the problem of a pod whose next container the kubelet has not started.
fn setup_problem<'a>(
    pod: &'a Pod,
    context: &PodContext<'_>,
    stalled_ms: i64,
    extra_ms: i64,
) -> Option<PodProblem<'a>> {
    let since = pod.ready.since.unwrap_or(pod.created);
    let warnings = |reasons: &[&str]| context.events(pod, None, reasons);
    // The kubelet creates the sandbox after it has mounted all volumes.
    let mut mounts = warnings(&VOLUME_WARNINGS);
    mounts.retain(|_| !pod.has_sandbox);
    // Kubernetes adds its own CA to each new namespace, which may take a while.
    let missing = mounts.iter().find(|event| {
        ["not found", "non-existent"]
            .iter()
            .any(|text| event.message.contains(text))
            && !event.message.contains("kube-root-ca.crt")
    });
    if let Some(event) = missing.or(mounts.first()) {
        let grace_ms = match missing {
            // Picket's own pods wait for a Job to make their keys, at each installation and upgrade.
            Some(event)
                if event.message.contains("-keys\"")
                    && pod.applications.iter().any(|name| name == "picket") =>
            {
                PATIENT_STEP_GRACE_MS
            }
            Some(_) => MISSING_SOURCE_GRACE_MS,
            None => STEP_GRACE_MS + extra_ms,
        };
        let what = with_reason("a volume cannot be mounted".into(), &event.message);
        return (stalled_ms >= grace_ms).then(|| {
            let problem = PodProblem::new(pod, ProblemReason::FailedMount, what, since);
            if missing.is_some() {
                problem.with_advice("Create what the volume refers to, or correct the volume")
            } else if mounts
                .iter()
                .any(|event| event.message.contains("Multi-Attach"))
            {
                problem.with_step(advice_to_free_volume(pod, context))
            } else {
                problem.with_advice("See its events, and the log of the volume's driver")
            }
        });
    }
    let warning = warnings(&SETUP_WARNINGS).first().copied();
    let grace_ms = warning.map_or(PATIENT_STEP_GRACE_MS, |_| STEP_GRACE_MS) + extra_ms;
    let minutes = (context.now.since_ms(since) / 60_000).max(1) as usize;
    let what = format!("not started after {}", pluralise(minutes, "minute"));
    let what = with_reason(what, warning.map_or("", |event| &event.message));
    (stalled_ms >= grace_ms).then(|| PodProblem::new(pod, ProblemReason::FailedSetup, what, since))
}

/// Returns the step for a pod whose volume is attached to another node.
fn advice_to_free_volume(pod: &Pod, context: &PodContext<'_>) -> Advice {
    let (inventory, namespace) = (context.inventory, context.namespace);
    let neighbours = inventory
        .pods
        .range((namespace.to_owned(), String::new())..);
    let mut neighbours = neighbours.take_while(|(key, _)| key.0 == namespace);
    let holder = neighbours.find(|(_, other)| {
        other.phase == "Running"
            && other.node != pod.node
            && other.deletion_deadline.is_none()
            && other.claims.iter().any(|claim| pod.claims.contains(claim))
    });
    let Some((_, holder)) = holder else {
        let step = "See why the volume's former node does not release it";
        return Advice::new(step, "kubectl get volumeattachments".to_owned());
    };
    let (name, node) = (&holder.name, &holder.node);
    let workload = inventory.workload_of(namespace, pod);
    if inventory.workload_of(namespace, holder) != workload {
        return format!(
            "Pod {name} holds the volume on node {node}. Stop it, or run both on that node"
        )
        .into();
    }
    if holder.owner == pod.owner || workload.kind != Kind::Deployment.as_str() {
        return format!(
            "Its own pod {name} holds the volume on node {node}. Run one replica, or give each its own volume"
        )
        .into();
    }
    // A deleted old pod would be replaced, and its successor might get the volume first.
    Advice::new(
        &format!(
            "Its own old pod {name} holds the volume until the new one is ready, so the rollout cannot end. \
             Let it stop old pods first, also in its manifest or chart"
        ),
        format!(
            r#"kubectl -n {namespace} patch deployment {} -p '{{"spec":{{"strategy":{{"type":"Recreate","rollingUpdate":null}}}}}}'"#,
            workload.name
        ),
    )
}

/// Returns the longest time that one of the ready pods needed to start.
pub fn usual_start_ms<'a>(pods: impl Iterator<Item = &'a Pod>) -> Option<i64> {
    let ready = pods.filter(|pod| pod.is_ready());
    ready
        .filter_map(|pod| Some(pod.ready.since?.since_ms(pod.created)))
        .max()
}
