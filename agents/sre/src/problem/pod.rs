//! Finds the problem of a single pod.

use super::container::{container_problem, describe_crash};
use super::scheduling::scheduling_problem;
use super::startup::{StartingPods, readiness_problem};
use super::warnings::WarningEvents;
use super::{ContainerLog, ProblemReason, with_reason};
use picket_core::cluster_problem::{Advice, PodFacts};
use picket_core::time::Timestamp;
use picket_inventory::record::{Container, ContainerState, Event, Pod};
use picket_inventory::{Inventory, Kind};

/// Pod failures older than this are not reported.
pub const FAILURE_AGE_MAX_MS: i64 = 60 * 60_000;
/// A controller replaces a pod that a node has rejected. An older rejection than this is over.
const REJECTION_AGE_MAX_MS: i64 = 2 * 60_000;
/// A deleted pod is reported as stuck once it has outlived its termination grace period by this
/// long.
const TERMINATION_OVERDUE_MS: i64 = 5 * 60_000;

/// The problem of one pod.
pub struct PodProblem<'a> {
    pub reason: ProblemReason,
    pub pod: &'a Pod,
    pub container: Option<&'a Container>,
    /// A description that does not name the pod.
    pub what: String,
    /// How its container ends, if it does.
    pub facts: PodFacts,
    pub since: Timestamp,
    /// What to do, if the reason alone would suggest the wrong thing.
    advice: Option<Advice>,
}

impl<'a> PodProblem<'a> {
    pub fn new(pod: &'a Pod, reason: ProblemReason, what: String, since: Timestamp) -> Self {
        Self {
            reason,
            pod,
            container: None,
            what,
            since,
            facts: PodFacts::default(),
            advice: None,
        }
    }

    pub fn in_container(self, container: &'a Container) -> Self {
        let container = Some(container);
        Self { container, ..self }
    }

    pub fn with_advice(self, advice: &'static str) -> Self {
        self.with_step(advice.to_owned().into())
    }

    /// A step without a command gets the one that describes the pod.
    pub fn with_step(self, advice: Advice) -> Self {
        let advice = Some(advice);
        Self { advice, ..self }
    }

    /// Returns the log that may explain the problem.
    pub fn log(&self, namespace: &str) -> Option<ContainerLog> {
        let container = self.container?;
        let previous = match self.reason {
            ProblemReason::CrashLoop => container.has_restarted_since_end(),
            ProblemReason::Initializing => false,
            _ => return None,
        };
        Some(ContainerLog {
            namespace: namespace.to_owned(),
            pod: self.pod.name.clone(),
            container: container.name.clone(),
            previous,
            restarts: container.restarts,
        })
    }

    pub fn next_step(&self, namespace: &str) -> Advice {
        let pod = &self.pod.name;
        let describe = format!("kubectl -n {namespace} describe pod {pod}");
        if let Some(mut advice) = self.advice.clone() {
            advice.command.get_or_insert(describe);
            return advice;
        }
        let container = self
            .container
            .map_or(String::new(), |container| format!(" -c {}", container.name));
        let logs = format!("kubectl -n {namespace} logs {pod}{container}");
        match self.reason {
            // `kubectl top` needs a metrics server and a container that runs.
            ProblemReason::OutOfMemory => {
                Advice::new("Raise the memory limit, or look for a leak", describe)
            }
            ProblemReason::CrashLoop if let Some(container) = self.container => {
                match container.latest_end() {
                    None => Advice::new("See its events", describe),
                    Some(_) if container.restarts > 0 && container.has_restarted_since_end() => {
                        Advice::new("Check its logs", format!("{logs} --previous"))
                    }
                    Some(_) => Advice::new("Check its logs", logs),
                }
            }
            ProblemReason::Initializing => Advice::new("See what it waits for", logs),
            ProblemReason::Unhealthy => {
                Advice::new("Check the probe's response and the logs", logs)
            }
            ProblemReason::ImagePull => Advice::new(
                "Check the image's name and tag, and the pull secret",
                describe,
            ),
            ProblemReason::CannotStart => {
                Advice::new("Check the pod's command, ConfigMaps and Secrets", describe)
            }
            ProblemReason::Evicted => Advice::new(
                "Check its node for resource pressure",
                format!("kubectl describe node {}", self.pod.node),
            ),
            ProblemReason::Terminating => Advice::new(
                "See its finalizers and its node",
                format!("kubectl -n {namespace} get pod {pod} -o yaml"),
            ),
            _ => Advice::new("See its events", describe),
        }
    }
}

/// The state of the cluster and the workload that is needed to diagnose a pod.
#[derive(Clone, Copy)]
pub struct PodContext<'a> {
    pub inventory: &'a Inventory,
    pub warnings: &'a WarningEvents<'a>,
    pub starting: &'a StartingPods<'a>,
    pub namespace: &'a str,
    /// True if the pod's workload has enough available pods.
    pub has_enough_pods: bool,
    /// How long the ready pods of that workload needed to start.
    pub usual_start_ms: Option<i64>,
    pub now: Timestamp,
}

impl<'a> PodContext<'a> {
    /// Returns the events about a pod with one of these reasons, newest first. It leaves out those
    /// about other containers, and about an earlier pod of the same name.
    pub fn events(
        &self,
        pod: &Pod,
        container: Option<&Container>,
        reasons: &[&str],
    ) -> Vec<&'a Event> {
        let key = (self.namespace.to_owned(), pod.name.clone());
        let mut events = self.warnings.about("Pod", &key, reasons);
        events.retain(|event| {
            let is_about =
                |own: &Container| event.container.is_empty() || event.container == own.name;
            event.at >= pod.created && container.is_none_or(is_about)
        });
        events
    }
}

/// Returns the problem of a pod. `None` if it works, or starts or ends normally.
pub fn find_pod_problem<'a>(pod: &'a Pod, context: &PodContext<'_>) -> Option<PodProblem<'a>> {
    let age_ms = |since: Timestamp| context.now.since_ms(since);
    if let Some(deadline) = pod.deletion_deadline {
        let what = "still terminating after its grace period".to_owned();
        let what = match pod.finalizers.join(", ") {
            names if names.is_empty() => what,
            names => format!("{what}, with metadata.finalizers {names}"),
        };
        return (age_ms(deadline) > TERMINATION_OVERDUE_MS)
            .then(|| PodProblem::new(pod, ProblemReason::Terminating, what, deadline));
    }
    if pod.is_finished() {
        return finished_pod_problem(pod, context)
            .filter(|finding| age_ms(finding.since) < FAILURE_AGE_MAX_MS);
    }
    if let Some(node) = context
        .inventory
        .nodes
        .get(&(String::new(), pod.node.clone()))
        && node.has_failed(context.now)
        && pod.ready.holds != Some(true)
    {
        let what = format!("on node {}, which is not ready", pod.node);
        let since = node.ready.since.unwrap_or(pod.created);
        let reason = ProblemReason::NodeNotReady;
        return Some(PodProblem::new(pod, reason, what, since));
    }
    if pod.scheduled.holds == Some(false) || (pod.node.is_empty() && pod.phase == "Pending") {
        return scheduling_problem(pod, context);
    }
    pod.containers
        .iter()
        .filter_map(|container| container_problem(pod, container, context))
        .min_by_key(|finding| finding.reason)
        .or_else(|| readiness_problem(pod, context))
}

/// Returns why a finished pod has failed, however long ago that was.
pub fn finished_pod_problem<'a>(pod: &'a Pod, context: &PodContext<'_>) -> Option<PodProblem<'a>> {
    let since = pod.ready.since.unwrap_or(pod.created);
    let found =
        |reason, what: String| PodProblem::new(pod, reason, with_reason(what, &pod.message), since);
    if pod.reason == "Evicted" {
        let evicted = found(ProblemReason::Evicted, "evicted".into());
        // The kubelet gives the same reason for the pod's own limits as for those of the node.
        let is_own_limit = pod.message.contains("limit") && !pod.message.contains("The node ");
        let (inventory, node) = (context.inventory, (String::new(), pod.node.clone()));
        return Some(if is_own_limit {
            evicted.with_advice("Raise the pod's own storage limit, or make it write less")
        } else if inventory.has_read(Kind::Node) && !inventory.nodes.contains_key(&node) {
            evicted.with_advice("Its node is gone. See what that was short of")
        } else {
            evicted
        });
    }
    if pod.phase == "Succeeded" {
        return None;
    }
    if pod.is_disrupted() {
        let what = "ended by the cluster, and no controller replaces it";
        return pod.owner.is_none().then(|| {
            found(ProblemReason::Evicted, what.into())
                .with_advice("Create the pod again, or let a controller run it")
        });
    }
    if pod.reason == "DeadlineExceeded" {
        let what = "ran longer than its activeDeadlineSeconds";
        return Some(found(ProblemReason::Evicted, what.into()).with_advice("See why it is slow"));
    }
    // All other reasons come from the kubelet's admission: `OutOfcpu`, `NodeAffinity`, and so on.
    if !pod.reason.is_empty() {
        let is_replaced = pod.owner.is_some()
            && (context.has_enough_pods || context.now.since_ms(since) > REJECTION_AGE_MAX_MS);
        let what = format!("rejected by node {} ({})", pod.node, pod.reason);
        return (!is_replaced).then(|| {
            found(ProblemReason::FailedScheduling, what)
                .with_advice("Compare what the pod needs with what this node offers")
        });
    }
    let failures = pod
        .containers
        .iter()
        .filter_map(|container| match &container.state {
            ContainerState::Terminated(ended) if ended.is_failure() => Some((container, ended)),
            _ => None,
        });
    // The kubelet stops the sidecars after a failure, so the first end is the cause.
    let (container, ended) = failures.min_by_key(|(_, ended)| ended.at)?;
    Some(describe_crash(pod, container, ended, context))
}
