//! Finds containers that cannot start or that crash, and explains why.

use super::pod::{FAILURE_AGE_MAX_MS, PodContext, PodProblem};
use super::{ProblemReason, pluralise, with_reason};
use picket_core::quantity;
use picket_core::time::Timestamp;
use picket_inventory::record::{Container, ContainerState, Pod, RestartPolicy, Terminated};

/// The kubelet forgets a container's crashes once it has run this long.
const STABLE_RUN_MS: i64 = 10 * 60_000;
/// A container that crashes at longer intervals than this is not in a loop.
const LOOP_RUN_MS_MAX: i64 = 30 * 60_000;
/// A container must run at least this long before an early crash is over.
const RECOVERY_MS_MIN: i64 = 60_000;
/// Number of restarts that counts as a crash loop.
const CRASH_LOOP_RESTARTS_MIN: u32 = 3;
/// The kubelet's delay before a restart doubles from the first value to the second.
const BACK_OFF_MS: (i64, i64) = (10_000, 5 * 60_000);
/// The time that the kubelet may need for a restart, besides that delay.
const RESTART_OVERHEAD_MS: i64 = 20_000;

const IMAGE_ERRORS: [&str; 7] = [
    "ErrImagePull",
    "ImagePullBackOff",
    "InvalidImageName",
    "ErrImageNeverPull",
    "ImageInspectError",
    "RegistryUnavailable",
    "SignatureValidationFailed",
];
/// Parts of the messages of a kubelet that is merely busy. Its next attempt usually works.
const BUSY_KUBELET_MESSAGES: [&str; 3] = [
    "pull QPS exceeded",
    "failed to sync",
    "failed to reserve container name",
];
const HOOK_ADVICE: &str = "Correct or remove the container's postStart hook";

pub fn container_problem<'a>(
    pod: &'a Pod,
    container: &'a Container,
    context: &PodContext<'_>,
) -> Option<PodProblem<'a>> {
    let name = &container.name;
    let crash = |ended| Some(describe_crash(pod, container, ended, context));
    let (reason, message) = match &container.state {
        ContainerState::Waiting { reason, message } => (reason.as_str(), message.as_str()),
        ContainerState::Terminated(_) if pod.has_completed(container) => return None,
        _ => ("", ""),
    };
    let why = match reason {
        // Older kubelets give the cause only in an event while they wait for the next attempt.
        "ImagePullBackOff" if !message.contains(": ") => {
            let events = context
                .events(pod, Some(container), &["Failed"])
                .into_iter();
            let mut texts = events.map(|event| event.message.as_str());
            texts
                .find(|text| text.contains("Failed to pull image"))
                .unwrap_or(message)
        }
        _ => message,
    };
    let found = |reason, what| {
        let since = pod.ready.since.unwrap_or(pod.created);
        PodProblem::new(pod, reason, with_reason(what, why), since).in_container(container)
    };
    match (reason, container.latest_end()) {
        _ if BUSY_KUBELET_MESSAGES.iter().any(|busy| why.contains(busy)) => None,
        ("" | "ContainerCreating" | "PodInitializing" | "ContainerStatusUnknown", ended) => {
            crash(ended.filter(|ended| is_current(pod, container, ended, context))?)
        }
        ("CrashLoopBackOff", Some(ended)) => crash(ended),
        ("CrashLoopBackOff", None) => Some(found(
            ProblemReason::CrashLoop,
            format!("container {name} keeps exiting"),
        )),
        ("PostStartHookError", _) => {
            let what = format!("the postStart hook of container {name} fails");
            Some(found(ProblemReason::CrashLoop, what).with_advice(HOOK_ADVICE))
        }
        _ if IMAGE_ERRORS.contains(&reason) => Some(found(
            ProblemReason::ImagePull,
            format!("image {} cannot be pulled", container.image),
        )),
        _ => Some(found(
            ProblemReason::CannotStart,
            format!("container {name} cannot start ({reason})"),
        )),
    }
}

/// Returns true if the end of a container's latest run is still a problem. A container that crashes
/// again and again looks healthy in between, so it must outlast its last run by far.
fn is_current(
    pod: &Pod,
    container: &Container,
    ended: &Terminated,
    context: &PodContext<'_>,
) -> bool {
    let Some(age_ms) = ended.at.map(|at| context.now.since_ms(at)) else {
        return false;
    };
    if ended.reason == "OOMKilled" {
        return age_ms < FAILURE_AGE_MAX_MS;
    }
    let is_failure = ended.is_failure() || find_kill(pod, container, ended, context).is_some();
    // The runtime loses its containers when a node reboots.
    if ended.is_lost() || (!is_failure && container.restarts < CRASH_LOOP_RESTARTS_MIN) {
        return false;
    }
    let running_ms = match container.state {
        ContainerState::Running { since: Some(since) } => context.now.since_ms(since).min(age_ms),
        _ => 0,
    };
    let run_ms = ended.run_ms().unwrap_or(0);
    let outlasted_ms = RECOVERY_MS_MIN.max(2 * run_ms);
    if container.restarts >= CRASH_LOOP_RESTARTS_MIN && is_failure {
        let is_loop = run_ms < LOOP_RUN_MS_MAX;
        running_ms < STABLE_RUN_MS.max(if is_loop { outlasted_ms } else { 0 })
    } else {
        // After one crash that ends a long run, the container is merely starting again.
        let is_for_good =
            pod.restart_policy == RestartPolicy::Never && !container.has_restarted_since_end();
        is_for_good || (run_ms < STABLE_RUN_MS && running_ms < outlasted_ms)
    }
}

/// Why the kubelet itself has ended a container.
struct Kill {
    /// The probe or hook that fails.
    by: String,
    why: String,
    advice: &'static str,
}

/// Finds the probe or hook that ended a run. The container's status shows only the signal.
fn find_kill(
    pod: &Pod,
    container: &Container,
    ended: &Terminated,
    context: &PodContext<'_>,
) -> Option<Kill> {
    let events = |reasons: &[&str]| context.events(pod, Some(container), reasons);
    // The kubelet drops events that repeat often. An earlier event therefore explains this run
    // too, if the run ended as it does after a signal.
    let is_signalled = matches!(ended.exit_code, 0 | 137 | 143);
    let kill = events(&["Killing", "FailedPostStartHook"])
        .into_iter()
        .find(|event| is_signalled || ended.started.is_some_and(|start| event.at >= start))?;
    if kill.reason == "FailedPostStartHook" {
        return Some(Kill {
            by: "postStart hook".to_owned(),
            why: kill.message.to_string(),
            advice: HOOK_ADVICE,
        });
    }
    let (probe, advice) = if kill.message.contains("startup probe") {
        let advice = "Correct the startup probe, or raise its failureThreshold for a slow start";
        ("startup", advice)
    } else {
        let advice = "Correct the liveness probe, or add a startup probe for a slow start";
        ("liveness", advice)
    };
    let failures = events(&["Unhealthy"]);
    let failure = failures
        .iter()
        .find(|event| event.message.to_lowercase().starts_with(probe));
    Some(Kill {
        by: format!("{probe} probe"),
        why: failure
            .map(|event| event.message.to_string())
            .unwrap_or_default(),
        advice,
    })
}

/// Describes why a container ended and how often.
pub fn describe_crash<'a>(
    pod: &'a Pod,
    container: &'a Container,
    ended: &Terminated,
    context: &PodContext<'_>,
) -> PodProblem<'a> {
    let since = first_crash_time(pod, container, ended, context);
    let found = |reason, what: String, why: &str| {
        let what = match container.restarts as usize {
            0 => what,
            restarts => format!("{what} ({})", pluralise(restarts, "restart")),
        };
        let mut problem = PodProblem::new(pod, reason, with_reason(what, why), since);
        problem.facts.restarts = (container.restarts > 0).then_some(container.restarts);
        problem.in_container(container)
    };
    let init = if container.is_init { "init " } else { "" };
    let name = format!("{init}container {}", container.name);
    if ended.reason == "OOMKilled" {
        let limit = match container.memory_limit.as_str() {
            "" => "memory than was available".to_owned(),
            limit => format!("than its memory limit of {limit}"),
        };
        let what = format!("{name} used more {limit} and was killed");
        let mut problem = found(ProblemReason::OutOfMemory, what, "");
        problem.facts.reached_limit_bytes = quantity::parse(&container.memory_limit);
        return problem;
    }
    if matches!(ended.reason.as_str(), "StartError" | "ContainerCannotRun") {
        let what = format!("{name} cannot start");
        return found(ProblemReason::CannotStart, what, &ended.message);
    }
    if let Some(kill) = find_kill(pod, container, ended, context) {
        let what = format!(
            "container {} is killed because its {} fails",
            container.name, kill.by
        );
        let mut problem = found(ProblemReason::CrashLoop, what, &kill.why);
        problem.facts.killed_by = Some(kill.by);
        return problem.with_advice(kill.advice);
    }
    let what = match ended.exit_code {
        0 => format!("{name} exits with code 0, although it should keep running"),
        code => format!(
            "{name} ends with exit code {code}{}",
            exit_code_meaning(code)
        ),
    };
    let mut problem = found(ProblemReason::CrashLoop, what, &ended.message);
    problem.facts.exit_code = Some(ended.exit_code);
    problem
}

/// Estimates when a series of crashes began. The status has only the time of the latest one, but
/// the number of restarts limits how far back the series can reach.
fn first_crash_time(
    pod: &Pod,
    container: &Container,
    ended: &Terminated,
    context: &PodContext<'_>,
) -> Timestamp {
    let unready_since = pod.ready.since.filter(|_| !pod.is_ready());
    let Some(at) = ended.at else {
        return unready_since.unwrap_or(pod.created);
    };
    let run_ms = ended.run_ms().unwrap_or(0);
    let earlier_runs = container
        .restarts
        .saturating_sub(u32::from(container.is_running()));
    let back_off_ms = |run: u32| (BACK_OFF_MS.0 << run.min(5)).min(BACK_OFF_MS.1);
    let series_ms: i64 = (0..earlier_runs.min(5)).map(back_off_ms).sum::<i64>()
        + i64::from(earlier_runs.saturating_sub(5)) * BACK_OFF_MS.1
        + i64::from(earlier_runs) * (run_ms.min(LOOP_RUN_MS_MAX) + RESTART_OVERHEAD_MS);
    context
        .events(pod, Some(container), &["BackOff", "Killing"])
        .iter()
        .map(|event| event.first_at)
        .chain([pod.created.plus_ms(run_ms)])
        .filter(|first| at.since_ms(*first) <= series_ms)
        .chain(unready_since)
        .fold(at, Timestamp::min)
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
