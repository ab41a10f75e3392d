//! Finds the problem of a single pod.

use super::warnings::WarningEvents;
use super::{ProblemReason, pluralise, sanitised_first_line, with_reason};
use crate::inventory::Inventory;
use crate::record::{Container, ContainerState, Pod, Terminated};
use picket_core::time::Timestamp;

/// Grace period for an unscheduled pod. It is short because the scheduler retries immediately. An
/// autoscaler may add a node, but that takes minutes, so the problem is reported meanwhile.
const SCHEDULING_GRACE_MS: i64 = 10_000;
/// Grace period for a pod to attach its volumes and set up its network.
const POD_SETUP_GRACE_MS: i64 = 2 * 60_000;
/// Time until a pod that has lost its readiness counts as a problem.
const LOST_READINESS_GRACE_MS: i64 = 10_000;
/// Grace period for a new pod to become ready while its workload has too few available pods.
const STARTUP_GRACE_MS: i64 = 60_000;
/// Time for a pod to become ready if enough others are available, because a slow start then does no
/// harm.
const STARTUP_GRACE_WITH_ENOUGH_PODS_MS: i64 = 5 * 60_000;
/// A crash counts as recent for this long. Kubernetes waits up to five minutes between restarts,
/// and a container may run for a while before it crashes again.
const RECENT_CRASH_AGE_MAX_MS: i64 = 10 * 60_000;
/// Number of restarts that counts as a crash loop.
const CRASH_LOOP_RESTARTS_MIN: u32 = 3;
/// Pod failures older than this are not reported.
const FAILURE_AGE_MAX_MS: i64 = 60 * 60_000;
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
    pub since: Timestamp,
}

/// The state of the cluster and the workload that is needed to diagnose a pod.
pub struct PodContext<'a> {
    pub inventory: &'a Inventory,
    pub warnings: &'a WarningEvents<'a>,
    pub namespace: &'a str,
    /// True if the pod's workload has enough available pods.
    pub has_enough_pods: bool,
    pub now: Timestamp,
}

/// Returns the problem of a pod. `None` if it works, or starts or ends normally.
pub fn find_pod_problem<'a>(pod: &'a Pod, context: &PodContext<'_>) -> Option<PodProblem<'a>> {
    let found = |reason, container, what: String, since| {
        Some(PodProblem {
            reason,
            pod,
            container,
            what,
            since,
        })
    };
    let age_ms = |since: Timestamp| context.now.since_ms(since);
    if let Some(deletion_deadline) = pod.deletion_deadline {
        return if age_ms(deletion_deadline) > TERMINATION_OVERDUE_MS {
            found(
                ProblemReason::Terminating,
                None,
                "still terminating after its grace period".into(),
                deletion_deadline,
            )
        } else {
            None
        };
    }
    match pod.phase.as_str() {
        "Succeeded" => return None,
        "Failed" => {
            return failed_pod_problem(pod)
                .filter(|finding| age_ms(finding.since) < FAILURE_AGE_MAX_MS);
        }
        _ => {}
    }
    if let Some(node) = context
        .inventory
        .nodes
        .get(&(String::new(), pod.node.clone()))
        && node.ready.holds != Some(true)
        && pod.ready.holds != Some(true)
    {
        return found(
            ProblemReason::NodeNotReady,
            None,
            format!("on node {}, which is not ready", pod.node),
            node.ready.since.unwrap_or(pod.created),
        );
    }
    if pod.scheduled.holds == Some(false) {
        let since = pod.scheduled.since.unwrap_or(pod.created);
        return if age_ms(since) < SCHEDULING_GRACE_MS {
            None
        } else {
            scheduling_problem(pod, context, since)
        };
    }
    if let Some(finding) = pod
        .containers
        .iter()
        .filter_map(|container| container_problem(pod, container, context))
        .min_by_key(|t| t.reason)
    {
        return Some(finding);
    }
    if pod.is_ready() {
        return None;
    }
    readiness_problem(pod, context)
}

fn failed_pod_problem(pod: &Pod) -> Option<PodProblem<'_>> {
    let since = pod.ready.since.unwrap_or(pod.created);
    if pod.reason == "Evicted" {
        let what = with_reason("evicted".into(), &pod.message);
        return Some(PodProblem {
            reason: ProblemReason::Evicted,
            pod,
            container: None,
            what,
            since,
        });
    }
    let ended = |container: &'_ Container| match &container.state {
        ContainerState::Terminated(ended) if ended.exit_code != 0 => Some(ended.clone()),
        _ => None,
    };
    let (container, how) = pod
        .containers
        .iter()
        .find_map(|container| Some((container, ended(container)?)))?;
    let (reason, what) = describe_crash(container, &how);
    Some(PodProblem {
        reason,
        pod,
        container: Some(container),
        what,
        since: how.at.unwrap_or(since),
    })
}

fn scheduling_problem<'a>(
    pod: &'a Pod,
    context: &PodContext<'_>,
    since: Timestamp,
) -> Option<PodProblem<'a>> {
    let unbound = pod.claims.iter().find(|claim| {
        let claim = context
            .inventory
            .claims
            .get(&(context.namespace.to_owned(), (*claim).clone()));
        claim.is_some_and(|claim| claim.phase != "Bound")
    });
    let (reason, what) = match unbound {
        Some(claim) => {
            let key = (context.namespace.to_owned(), claim.clone());
            let why = context
                .warnings
                .newest_about("PersistentVolumeClaim", &key, &[])
                .map_or(pod.scheduled.message.as_str(), |event| {
                    event.message.as_str()
                });
            (
                ProblemReason::UnboundVolume,
                with_reason(format!("PersistentVolumeClaim {claim} has no volume"), why),
            )
        }
        None => (
            ProblemReason::FailedScheduling,
            with_reason("no node fits".into(), &pod.scheduled.message),
        ),
    };
    Some(PodProblem {
        reason,
        pod,
        container: None,
        what,
        since,
    })
}

fn container_problem<'a>(
    pod: &'a Pod,
    container: &'a Container,
    context: &PodContext<'_>,
) -> Option<PodProblem<'a>> {
    let found = |reason, what, since| {
        Some(PodProblem {
            reason,
            pod,
            container: Some(container),
            what,
            since,
        })
    };
    let since = pod.ready.since.unwrap_or(pod.created);
    let is_recent = |ended: &Terminated, within_ms| {
        ended
            .at
            .is_some_and(|at| context.now.since_ms(at) < within_ms)
    };
    let last = container.last.as_ref();
    if let ContainerState::Waiting { reason, message } = &container.state {
        match reason.as_str() {
            "" | "ContainerCreating" | "PodInitializing" => {}
            "CrashLoopBackOff" => {
                let (reason, what) = last.map_or_else(
                    || {
                        (
                            ProblemReason::CrashLoop,
                            format!("container {} keeps exiting", container.name),
                        )
                    },
                    |last| describe_crash(container, last),
                );
                return found(reason, what, since);
            }
            "ErrImagePull"
            | "ImagePullBackOff"
            | "InvalidImageName"
            | "ErrImageNeverPull"
            | "ImageInspectError"
            | "RegistryUnavailable"
            | "SignatureValidationFailed" => {
                return found(
                    ProblemReason::ImagePull,
                    with_reason(
                        format!("image {} cannot be pulled", container.image),
                        message,
                    ),
                    since,
                );
            }
            _ => {
                return found(
                    ProblemReason::CannotStart,
                    with_reason(
                        format!("container {} cannot start ({reason})", container.name),
                        message,
                    ),
                    since,
                );
            }
        }
    }
    let last = last.filter(|last| last.exit_code != 0 || last.reason == "OOMKilled")?;
    let is_over = match container.state {
        ContainerState::Running { since: Some(since) } => {
            context.now.since_ms(since) > RECENT_CRASH_AGE_MAX_MS
        }
        _ => false,
    };
    let loops = container.restarts >= CRASH_LOOP_RESTARTS_MIN
        && is_recent(last, RECENT_CRASH_AGE_MAX_MS)
        && !is_over;
    if loops || (last.reason == "OOMKilled" && is_recent(last, FAILURE_AGE_MAX_MS)) {
        let (reason, what) = describe_crash(container, last);
        return found(
            reason,
            what,
            if pod.is_ready() {
                last.at.unwrap_or(since)
            } else {
                since
            },
        );
    }
    None
}

/// Describes why a container ended and how often.
fn describe_crash(container: &Container, last: &Terminated) -> (ProblemReason, String) {
    let Container {
        name, memory_limit, ..
    } = container;
    let times = if container.restarts == 0 {
        String::new()
    } else {
        format!(" ({})", pluralise(container.restarts as usize, "restart"))
    };
    if last.reason == "OOMKilled" {
        let limit = if memory_limit.is_empty() {
            "memory than was available".to_owned()
        } else {
            format!("than its memory limit of {memory_limit}")
        };
        return (
            ProblemReason::OutOfMemory,
            format!("container {name} used more {limit} and was killed{times}"),
        );
    }
    let how = match last.exit_code {
        0 => "exits with code 0, although it should keep running".to_owned(),
        code => format!("ends with exit code {code}{}", exit_code_meaning(code)),
    };
    (
        ProblemReason::CrashLoop,
        with_reason(format!("container {name} {how}{times}"), &last.message),
    )
}

/// Returns the conventional meaning of an exit code.
const fn exit_code_meaning(exit_code: i64) -> &'static str {
    match exit_code {
        126 => ", its command is not executable",
        127 => ", its command does not exist in the image",
        134 => ", it aborted",
        137 => ", it was killed",
        139 => ", a segmentation fault",
        143 => ", it received SIGTERM",
        _ => "",
    }
}

fn readiness_problem<'a>(pod: &'a Pod, context: &PodContext<'_>) -> Option<PodProblem<'a>> {
    let key = (context.namespace.to_owned(), pod.name.clone());
    let found = |reason, container, what, since| {
        Some(PodProblem {
            reason,
            pod,
            container,
            what,
            since,
        })
    };
    let since = pod.ready.since.unwrap_or(pod.created);
    let age_ms = context.now.since_ms(since);
    let started = pod
        .containers
        .iter()
        .filter_map(|container| match container.state {
            ContainerState::Running { since } => since,
            _ => None,
        });
    let Some(started) = started.max() else {
        let warning = context.warnings.newest_about("Pod", &key, &[]);
        let what = format!(
            "not started after {}",
            pluralise((age_ms / 60_000).max(1) as usize, "minute")
        );
        let why = warning.map_or("", |warning| warning.message.as_str());
        return if age_ms < POD_SETUP_GRACE_MS {
            None
        } else {
            found(
                ProblemReason::FailedSetup,
                None,
                with_reason(what, why),
                since,
            )
        };
    };
    // If the readiness changed some time after the containers started, the pod was ready before and
    // has lost its readiness.
    let grace_ms = match since.since_ms(started) > LOST_READINESS_GRACE_MS {
        true => LOST_READINESS_GRACE_MS,
        false if context.has_enough_pods => STARTUP_GRACE_WITH_ENOUGH_PODS_MS,
        false => STARTUP_GRACE_MS,
    };
    if age_ms < grace_ms {
        return None;
    }
    let container = pod
        .containers
        .iter()
        .find(|container| !container.is_init && !container.ready);
    let name = container.map_or("", |container| container.name.as_str());
    let why = context
        .warnings
        .newest_about("Pod", &key, &["Unhealthy", "ProbeWarning"])
        .map_or("", |warning| warning.message.as_str());
    found(
        ProblemReason::Unhealthy,
        container,
        with_reason(
            format!("container {name} is running but not ready"),
            &sanitised_first_line(why),
        ),
        since,
    )
}
