//! Problems of Jobs, and of the CronJobs that start them.

use super::cron_job::Runs;
use super::pod::{PodContext, PodProblem, find_pod_problem, finished_pod_problem};
use super::{Impact, Problem, ProblemReason, pluralise, with_reason};
use picket_core::cluster_problem::Advice;
use picket_core::time::Timestamp;
use picket_inventory::WorkloadObjects;
use picket_inventory::record::{Container, Job, Pod, RestartPolicy};
use picket_inventory::{Kind, ProblemSubject};
use std::collections::BTreeMap;

/// A Job that failed longer ago than this is no longer reported, unless a CronJob has started it.
const FAILURE_AGE_MAX_MS: i64 = 24 * 60 * 60_000;
/// A Job that is still retrying is reported once it has failed this many times.
const FAILURES_TO_REPORT_RETRYING_JOB: u32 = 2;
/// A Job whose pods are rejected tries again at least this often.
const CREATION_RETRY_MS_MAX: i64 = 10 * 60_000;
/// Time for a sidecar to end after the work of its pod is done.
const SIDECAR_GRACE_MS: i64 = 2 * 60_000;
/// Time for a pod's first container to end after another one. It probably does the actual work.
const FIRST_CONTAINER_GRACE_MS: i64 = 6 * 60 * 60_000;
/// Parts of the names of common sidecars. Some are injected as a pod's first container.
const SIDECAR_NAMES: [&str; 6] = ["sidecar", "proxy", "envoy", "forwarder", "fluent", "agent"];

/// The Job and the pods of one run. Picket may be allowed to read only one of the two kinds.
#[derive(Default)]
struct Run<'a> {
    job: Option<&'a Job>,
    pods: Vec<&'a Pod>,
}

/// Returns the problem of a Job, or the worst problem among the runs of a CronJob.
pub fn find_job_problem(
    workload: &ProblemSubject,
    group: &WorkloadObjects<'_>,
    context: &PodContext<'_>,
) -> Option<Problem> {
    let mut runs: BTreeMap<&str, Run<'_>> = BTreeMap::new();
    for (name, job) in &group.jobs {
        runs.entry(name).or_default().job = Some(job);
    }
    for pod in &group.pods {
        if let Some(owner) = &pod.owner {
            runs.entry(&owner.name).or_default().pods.push(pod);
        }
    }
    let of_cron_job = Runs::of(workload, group, context);
    for (name, job, pod) in of_cron_job.iter().flat_map(Runs::remembered) {
        let run = runs.entry(name).or_default();
        run.job.get_or_insert(job);
        if run.pods.is_empty() {
            run.pods.extend(pod);
        }
    }
    let is_over = |failure: &Problem| match &of_cron_job {
        Some(all) => all.success > Some(failure.since) || all.cron_job.suspended,
        None => context.now.since_ms(failure.since) > FAILURE_AGE_MAX_MS,
    };
    let mut problems: Vec<Problem> = runs
        .iter()
        .filter(|(_, run)| run.job.is_none_or(|job| !job.is_complete && !job.suspended))
        .filter_map(|(name, run)| {
            failure(workload, name, run, context)
                .filter(|failure| !is_over(failure))
                .or_else(|| stuck_run(workload, name, run, context))
        })
        .collect();
    problems.sort_by_key(|problem| (problem.impact, std::cmp::Reverse(problem.since)));
    let worst = summarise(problems);
    match of_cron_job {
        Some(all) => all.judge(worst),
        // A single run that fails is urgent only at tier 1.
        None if group.jobs.iter().any(|(_, job)| job.is_tier_one) => worst,
        None => worst.map(|problem| Problem {
            impact: Impact::AtRisk,
            ..problem
        }),
    }
}

/// Returns the first problem, dated by the oldest one of its kind.
fn summarise(problems: Vec<Problem>) -> Option<Problem> {
    let mut problems = problems.into_iter();
    let mut worst = problems.next()?;
    let (reason, mut alike) = (worst.reason, 0);
    for other in problems.filter(|other| other.reason == reason) {
        worst.since = worst.since.min(other.since);
        alike += 1;
    }
    let alike = (alike > 0).then(|| format!("The same goes for {}", pluralise(alike, "other Job")));
    worst.evidence.extend(alike);
    Some(worst)
}

/// Returns the problem of a Job that has given up or keeps retrying.
fn failure(
    workload: &ProblemSubject,
    name: &str,
    run: &Run<'_>,
    context: &PodContext<'_>,
) -> Option<Problem> {
    let job = run.job?;
    let has_given_up = job.given_up.holds == Some(true);
    let disrupted = run.pods.iter().filter(|pod| pod.is_disrupted()).count() as u32;
    let keeps_failing = job.succeeded == 0
        && job.failed.saturating_sub(disrupted) >= FAILURES_TO_REPORT_RETRYING_JOB;
    let pods = pluralise(job.failed.max(1) as usize, "failed pod");
    let (state, impact) = match (has_given_up, job.given_up.reason.as_str()) {
        (false, _) if keeps_failing => (format!("keeps failing after {pods}"), Impact::Degraded),
        (false, _) => return None,
        (true, "DeadlineExceeded") => {
            let state = "ran longer than its activeDeadlineSeconds and was stopped";
            (state.to_owned(), Impact::Down)
        }
        (true, _) => (format!("gave up after {pods}"), Impact::Down),
    };
    let since = job.given_up.since.filter(|_| has_given_up);
    let since = since.unwrap_or(job.created);
    // A pod explains the Job's failure for as long as that is reported.
    let last = run
        .pods
        .iter()
        .filter(|pod| pod.is_finished() && job.given_up.reason != "DeadlineExceeded")
        .filter_map(|pod| finished_pod_problem(pod, context))
        .max_by_key(|finding| finding.since);
    let namespace = &workload.namespace;
    let why = last
        .as_ref()
        .map_or(job.given_up.message.as_str(), |last| &last.what);
    // Picket remembers the failed runs that Kubernetes has deleted.
    let key = |name: &str| (namespace.clone(), name.to_owned());
    let next_step = match &last {
        Some(last) if context.inventory.pods.contains_key(&key(&last.pod.name)) => {
            last.next_step(namespace)
        }
        _ if context.inventory.jobs.contains_key(&key(name)) => describe_job(namespace, name),
        _ => Advice::new(
            "Keep its failed Jobs (failedJobsHistoryLimit, ttlSecondsAfterFinished) to read their logs",
            format!("kubectl describe {}", workload.kubectl_arguments()),
        ),
    };
    let summary = with_reason(format!("Job {name} {state}"), why);
    let reason = ProblemReason::JobFailed;
    let mut problem = Problem::new(workload.clone(), reason, impact, summary, next_step, since);
    if let Some(last) = last {
        problem.log = last.log(namespace);
        // These reasons name the rule or the indexes that ended the Job.
        if has_given_up && !matches!(job.given_up.reason.as_str(), "" | "BackoffLimitExceeded") {
            let reason = job.given_up.reason.clone();
            problem.evidence = vec![with_reason(reason, &job.given_up.message)];
        }
    }
    Some(problem)
}

/// Returns the problem of a Job whose pods are not created, do not start, or do not end.
fn stuck_run(
    workload: &ProblemSubject,
    name: &str,
    run: &Run<'_>,
    context: &PodContext<'_>,
) -> Option<Problem> {
    if run.job.is_some_and(|job| !job.is_unfinished()) {
        return None;
    }
    let namespace = &workload.namespace;
    let found = |reason, impact, what: &str, next_step: Advice, since| {
        let summary = format!("Job {name}: {what}");
        Problem::new(workload.clone(), reason, impact, summary, next_step, since)
    };
    let live = || run.pods.iter().filter(|pod| !pod.is_finished());
    if let Some((what, since)) = live().find_map(|pod| describe_endless_sidecar(pod, context)) {
        let next_step = Advice::new(
            "Make the sidecar an init container with `restartPolicy: Always`, which ends with the \
             pod. Then delete the Job",
            format!("kubectl -n {namespace} delete job {name}"),
        );
        let reason = ProblemReason::JobNotFinishing;
        return Some(found(reason, Impact::Degraded, &what, next_step, since));
    }
    let stuck = live()
        .filter_map(|pod| find_pod_problem(pod, context))
        .filter(|finding| !is_normal_for_job(finding))
        .min_by_key(|finding| finding.reason);
    if let Some(stuck) = stuck {
        let next_step = stuck.next_step(namespace);
        return Some(Problem {
            log: stuck.log(namespace),
            ..found(
                stuck.reason,
                Impact::Down,
                &stuck.what,
                next_step,
                stuck.since,
            )
        });
    }
    let job = run.job.filter(|job| job.active == 0)?;
    let key = (namespace.clone(), name.to_owned());
    let event = context
        .warnings
        .newest_about(Kind::Job.as_str(), &key, &["FailedCreate"])
        .filter(|event| context.now.since_ms(event.at) < CREATION_RETRY_MS_MAX)
        .filter(|event| run.pods.iter().all(|pod| pod.created < event.at))?;
    let what = with_reason("its pods cannot be created".into(), &event.message);
    let (reason, next_step) = (ProblemReason::FailedCreate, describe_job(namespace, name));
    Some(found(reason, Impact::Down, &what, next_step, job.created))
}

/// Returns true for a wait in a queue, and for a first failure after which the Job tries again.
fn is_normal_for_job(finding: &PodProblem<'_>) -> bool {
    let PodProblem { pod, container, .. } = finding;
    match (finding.reason, container) {
        (ProblemReason::SchedulingGated, _) => true,
        (ProblemReason::CrashLoop, Some(failed)) if pod.restart_policy == RestartPolicy::Never => {
            // The Job learns of the failure only when the pod's other containers have ended.
            let keeps_pod = |own: &Container| own.is_running() && !own.is_sidecar;
            !failed.is_sidecar && !pod.containers.iter().any(keeps_pod)
        }
        (ProblemReason::CrashLoop, Some(failed)) => {
            failed.restarts < FAILURES_TO_REPORT_RETRYING_JOB
        }
        _ => false,
    }
}

fn describe_job(namespace: &str, name: &str) -> Advice {
    Advice::new(
        "See its conditions and events",
        format!("kubectl -n {namespace} describe job {name}"),
    )
}

/// Describes a pod whose work is done while other containers keep it running.
fn describe_endless_sidecar(pod: &Pod, context: &PodContext<'_>) -> Option<(String, Timestamp)> {
    let regular = || {
        pod.containers
            .iter()
            .filter(|own| !own.is_init && !own.is_sidecar)
    };
    let done = regular()
        .filter(|container| pod.has_completed(container))
        .max_by_key(|container| container.changed_at())?;
    let running: Vec<&Container> = regular()
        .filter(|container| container.is_running())
        .collect();
    let is_at_work = regular().next().is_some_and(|first| {
        running.contains(&first) && !SIDECAR_NAMES.iter().any(|part| first.name.contains(part))
    });
    let grace_ms = if is_at_work {
        FIRST_CONTAINER_GRACE_MS
    } else {
        SIDECAR_GRACE_MS
    };
    // A pod loses its readiness when a container ends.
    let since = done.changed_at().or(pod.ready.since);
    if running.is_empty() || since.is_some_and(|since| context.now.since_ms(since) < grace_ms) {
        return None;
    }
    let names: Vec<&str> = running.iter().map(|own| own.name.as_str()).collect();
    let what = format!(
        "container {} has finished, but the sidecar {} keeps running, so the Job never ends",
        done.name,
        names.join(" and ")
    );
    Some((what, since.unwrap_or(pod.created)))
}
