//! Problems of a CronJob that none of its Jobs shows alone: runs that never succeed or never end.

use super::pod::PodContext;
use super::{Impact, Problem, ProblemReason, format_duration, with_reason};
use picket_core::cluster_problem::Advice;
use picket_core::time::Timestamp;
use picket_inventory::WorkloadObjects;
use picket_inventory::record::CronJob;
use picket_inventory::{Kind, ProblemSubject};

/// A CronJob is reported once this many runs in a row were due without a success.
const MISSED_RUNS_MIN: i64 = 2;
/// A run that is shorter than this is never reported as endless.
const ENDLESS_RUN_MS_MIN: i64 = 60 * 60_000;
/// A run is endless only if it takes this many times as long as the longest successful one.
const ENDLESS_RUN_FACTOR: i64 = 3;
/// The warnings with which the controller says that it starts no Job.
const NOT_STARTED_WARNINGS: [&str; 4] = [
    "FailedCreate",
    "UnparseableSchedule",
    "InvalidSchedule",
    "UnknownTimeZone",
];

/// Returns the time of the latest success. The CronJob's status learns of it later than the Job.
pub fn last_success(cron_job: &CronJob, group: &WorkloadObjects<'_>) -> Option<Timestamp> {
    let complete = group.jobs.iter().filter(|(_, job)| job.is_complete);
    let times = complete.map(|(_, job)| job.completed.unwrap_or(job.created));
    times.max().max(cron_job.last_success)
}

pub fn find_schedule_problem(
    workload: &ProblemSubject,
    cron_job: &CronJob,
    group: &WorkloadObjects<'_>,
    context: &PodContext<'_>,
) -> Option<Problem> {
    if cron_job.suspended || !context.inventory.has_read(Kind::Job) {
        return None;
    }
    let found = |reason, impact, summary, advice: &str, since| {
        let next_step = Advice::new(
            advice,
            format!("kubectl describe {}", workload.kubectl_arguments()),
        );
        let workload = workload.clone();
        Some(Problem::new(
            workload, reason, impact, summary, next_step, since,
        ))
    };
    let jobs = || group.jobs.iter().map(|(_, job)| job);
    let newest = jobs().map(|job| job.created).max();
    let last_start = cron_job.last_schedule.or(newest);
    let warning = context
        .warnings
        .newest_about(&workload.kind, &workload.key(), &NOT_STARTED_WARNINGS)
        .filter(|event| Some(event.at) > newest.max(last_start).max(cron_job.edited));
    if let Some(event) = warning {
        let summary = with_reason("It cannot start its Jobs".into(), &event.message);
        let reason = ProblemReason::FailedCreate;
        return found(
            reason,
            Impact::Down,
            summary,
            "See its events",
            event.first_at,
        );
    }
    let missed_ms = MISSED_RUNS_MIN * cron_job.pause_ms_max?;
    let active = group
        .jobs
        .iter()
        .filter(|(_, job)| job.is_unfinished() && !job.suspended)
        .min_by_key(|(_, job)| job.created);
    let reason = ProblemReason::JobNotFinishing;
    if let Some((name, job)) = active.filter(|_| !cron_job.replaces_runs) {
        let usual_ms = jobs().filter_map(|job| Some(job.completed?.since_ms(job.created)));
        let limit_ms = (ENDLESS_RUN_FACTOR * usual_ms.max().unwrap_or(0))
            .max(missed_ms)
            .max(ENDLESS_RUN_MS_MIN);
        let age_ms = context.now.since_ms(job.created);
        if age_ms < limit_ms {
            return None;
        }
        let summary = format!(
            "Job {name} has not ended after {}, although later runs were due",
            format_duration(age_ms)
        );
        let advice = "See what its pod waits for, and set activeDeadlineSeconds";
        return found(reason, Impact::Degraded, summary, advice, job.created);
    }
    let success = last_success(cron_job, group);
    let since = success.unwrap_or(cron_job.created);
    // No runs were due while it was suspended or had another schedule.
    let due_since = cron_job.edited.map_or(since, |edited| edited.max(since));
    // Jobs that have failed are reported one by one.
    let has_failed_job = jobs().any(|job| job.given_up.holds == Some(true) && job.created > since);
    if last_start?.since_ms(due_since) < missed_ms || has_failed_job {
        return None;
    }
    let summary = format!(
        "It is started again and again, and has {} {}",
        success.map_or("never succeeded in", |_| "not succeeded for"),
        format_duration(context.now.since_ms(since))
    );
    let advice = if cron_job.replaces_runs {
        "Each run replaces the one before (concurrencyPolicy: Replace). See why a run does not end \
         in time, or start it less often"
    } else {
        "Keep its failed Jobs (failedJobsHistoryLimit) to see why they fail"
    };
    found(reason, Impact::Down, summary, advice, since)
}
