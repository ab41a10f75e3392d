//! Problems of Jobs, and of the CronJobs that start them.

use super::pod::{PodContext, find_pod_problem};
use super::warnings::WarningEvents;
use super::workload::capitalise_first_letter;
use super::{ContainerLog, Impact, Problem, ProblemReason, with_reason};
use crate::inventory::{Inventory, NamespacedName};
use crate::record::{ContainerState, Job, Pod};
use crate::workload::WorkloadObjects;
use crate::{Kind, ProblemSubject};
use picket_core::time::Timestamp;

/// A Job that failed longer ago than this is no longer reported as a problem.
const FAILURE_AGE_MAX_MS: i64 = 24 * 60 * 60_000;
/// A Job that is still retrying is reported once it has failed this many times.
const FAILURES_TO_REPORT_RETRYING_JOB: u32 = 2;

/// Returns the problem of a Job. For a CronJob, only its newest Job is checked.
pub fn find_job_problem(
    workload: &ProblemSubject,
    group: &WorkloadObjects<'_>,
    inventory: &Inventory,
    warnings: &WarningEvents<'_>,
    now: Timestamp,
) -> Option<Problem> {
    let (key, job) = newest_job(workload, inventory)?;
    let own: Vec<&Pod> = group
        .pods
        .iter()
        .copied()
        .filter(|pod| pod.owner.as_ref().is_some_and(|owner| owner.name == key.1))
        .collect();
    let found = |reason, impact, summary: &str, next_step, since, log| {
        Some(Problem {
            log,
            ..Problem::new(
                workload.clone(),
                reason,
                impact,
                capitalise_first_letter(summary),
                next_step,
                since,
            )
        })
    };
    let has_given_up = job.given_up.holds == Some(true);
    if job.complete.holds == Some(true) || (job.succeeded > 0 && !has_given_up) {
        return None;
    }
    if has_given_up || job.failed >= FAILURES_TO_REPORT_RETRYING_JOB {
        let since = if has_given_up {
            job.given_up.since
        } else {
            Some(job.created)
        }
        .unwrap_or(job.created);
        if now.since_ms(since) > FAILURE_AGE_MAX_MS
            || has_succeeded_after(workload, inventory, since)
        {
            return None;
        }
        let (how, log) = describe_last_failure(&workload.namespace, &own)
            .unwrap_or((job.given_up.message.clone(), None));
        let state = if has_given_up {
            "gave up"
        } else {
            "keeps failing"
        };
        let what = with_reason(
            format!(
                "Job {} {state} after {} failed pods",
                key.1,
                job.failed.max(1)
            ),
            &how,
        );
        let next = format!(
            "Check its logs: kubectl -n {} logs job/{}",
            workload.namespace, key.1
        );
        let impact = if has_given_up {
            Impact::Down
        } else {
            Impact::Degraded
        };
        return found(ProblemReason::JobFailed, impact, &what, next, since, log);
    }
    let context = PodContext {
        inventory,
        warnings,
        namespace: &workload.namespace,
        has_enough_pods: false,
        now,
    };
    let stuck = own
        .iter()
        .filter(|pod| !pod.is_finished())
        .filter_map(|pod| find_pod_problem(pod, &context))
        .min_by_key(|finding| finding.reason)?;
    let next = format!(
        "See its events: kubectl -n {} describe pod {}",
        workload.namespace, stuck.pod.name
    );
    found(
        stuck.reason,
        Impact::Down,
        &format!("Job {}: {}", key.1, stuck.what),
        next,
        stuck.since,
        None,
    )
}

fn newest_job<'a>(
    workload: &ProblemSubject,
    inventory: &'a Inventory,
) -> Option<(&'a NamespacedName, &'a Job)> {
    if workload.kind == Kind::Job.as_str() {
        return inventory.jobs.get_key_value(&workload.key());
    }
    let is_own = |(key, job): &(&NamespacedName, &Job)| {
        key.0 == workload.namespace
            && job
                .owner
                .as_ref()
                .is_some_and(|owner| owner.name == workload.name)
    };
    inventory
        .jobs
        .iter()
        .filter(is_own)
        .max_by_key(|(_, job)| job.created)
}

fn has_succeeded_after(workload: &ProblemSubject, inventory: &Inventory, since: Timestamp) -> bool {
    let cron_job = inventory
        .cron_jobs
        .get(&workload.key())
        .filter(|_| workload.kind == Kind::CronJob.as_str());
    cron_job.is_some_and(|cron_job| {
        cron_job.suspended || cron_job.last_success.is_some_and(|success| success > since)
    })
}

fn describe_last_failure(namespace: &str, pods: &[&Pod]) -> Option<(String, Option<ContainerLog>)> {
    let failures = pods.iter().flat_map(|pod| {
        pod.containers
            .iter()
            .filter_map(move |container| match &container.state {
                ContainerState::Terminated(ended) if ended.exit_code != 0 => {
                    Some((ended, pod, container))
                }
                _ => None,
            })
    });
    let (ended, pod, container) = failures.max_by_key(|(ended, ..)| ended.at)?;
    let how = with_reason(
        format!(
            "container {} ended with exit code {}",
            container.name, ended.exit_code
        ),
        &ended.message,
    );
    let log = ContainerLog {
        namespace: namespace.to_owned(),
        pod: pod.name.clone(),
        container: container.name.clone(),
    };
    Some((how, Some(log)))
}
