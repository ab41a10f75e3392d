//! Judges the runs of a CronJob together: whether they fail in a row, pile up, never end or never
//! start.

use super::pod::PodContext;
use super::{Impact, Problem, ProblemReason, with_reason};
use picket_core::cluster_problem::Advice;
use picket_core::time::{Timestamp, format_duration_ms};
use picket_inventory::WorkloadObjects;
use picket_inventory::record::{CronJob, Job, Pod};
use picket_inventory::{Kind, PastRuns, ProblemSubject};
use std::collections::BTreeMap;

/// One failure may be chance, and the next run may make up for it.
const MISSED_RUNS_MIN: i64 = 2;
/// A run is overdue once the next one would be due, but not before a new node could have come.
const OVERDUE_MS_MIN: i64 = 5 * 60_000;
/// The owner of a nightly run hears of it after 26 hours without one.
const OVERDUE_MS_MAX: i64 = 2 * 60 * 60_000;
/// A change of the clocks lengthens a pause by this much.
const CLOCK_CHANGE_MS: i64 = 60 * 60_000;
/// A run that is shorter than this is never reported as endless.
const ENDLESS_RUN_MS_MIN: i64 = 60 * 60_000;
/// A run is endless only if it takes this many times as long as the longest successful one.
const ENDLESS_RUN_FACTOR: i64 = 3;
/// This many runs in a row that should have ended are a pile. One or two may be slow by chance.
const PILE_RUNS_MIN: usize = 3;
/// It takes this many if other runs succeed in between, or if nothing shows how long a run takes.
const UNCLEAR_PILE_RUNS_MIN: usize = 10;
/// With shorter pauses, a later run may have replaced a pod before a person reads its name.
const LASTING_RUN_PAUSE_MS_MIN: i64 = 60 * 60_000;
/// The warnings with which the controller says that it starts no Job.
const NOT_STARTED_WARNINGS: [&str; 4] = [
    "FailedCreate",
    "UnparseableSchedule",
    "InvalidSchedule",
    "UnknownTimeZone",
];

/// A CronJob, and what is known about its runs.
pub struct Runs<'a> {
    workload: &'a ProblemSubject,
    pub cron_job: &'a CronJob,
    jobs: &'a [(&'a str, &'a Job)],
    past: Option<&'a PastRuns>,
    pub success: Option<Timestamp>,
    context: &'a PodContext<'a>,
}

impl<'a> Runs<'a> {
    /// Returns `None` for a workload that is no CronJob.
    pub fn of(
        workload: &'a ProblemSubject,
        group: &'a WorkloadObjects<'a>,
        context: &'a PodContext<'a>,
    ) -> Option<Self> {
        let (inventory, key) = (context.inventory, workload.key());
        let cron_job = inventory.cron_jobs.get(&key);
        Some(Self {
            workload,
            cron_job: cron_job.filter(|_| workload.kind == Kind::CronJob.as_str())?,
            jobs: &group.jobs,
            past: inventory.past_runs.get(&key),
            success: inventory.last_success(&key, &group.jobs),
            context,
        })
    }

    /// Returns the failed runs that Kubernetes may have deleted.
    pub fn remembered(
        &self,
    ) -> impl Iterator<Item = (&'a str, &'a Job, Option<&'a Pod>)> + use<'a> {
        self.past.into_iter().flat_map(PastRuns::failed)
    }

    /// Returns the CronJob's problem with its impact. `of_run` is the worst problem of a single run.
    pub fn judge(&self, of_run: Option<Problem>) -> Option<Problem> {
        let (failed, first_failure) = self.failures_in_a_row();
        let is_tier_one = self.cron_job.is_tier_one;
        let failed_min = if is_tier_one { 1 } else { MISSED_RUNS_MIN };
        let keeps_failing = failed >= failed_min && !self.cron_job.suspended;
        let pile = self.pile(of_run.as_ref());
        let is_piling_up = pile.is_some();
        let late = self.refused_start().or(pile).or_else(|| self.endless_run());
        let late = late.or_else(|| self.missing_run());
        // A run that retries ends by itself, but one that is stuck does not.
        let stuck = of_run
            .iter()
            .filter(|run| run.reason != ProblemReason::JobFailed);
        // An old run that hangs holds nothing up while later ones succeed.
        let is_overdue = stuck
            .chain(&late)
            .any(|problem| self.is_overdue(problem) && self.success < Some(problem.since));
        let mut problem = match of_run {
            Some(mut problem) => {
                problem.evidence.extend(late.map(|late| late.summary));
                self.avoid_passing_names(&mut problem);
                problem
            }
            None => late.or_else(|| keeps_failing.then(|| self.vanished_runs()))?,
        };
        let is_urgent = keeps_failing || is_piling_up || (is_overdue && !self.cron_job.suspended);
        problem.impact = match (is_urgent, is_tier_one) {
            (false, _) => Impact::AtRisk,
            (true, false) => Impact::Degraded,
            (true, true) => Impact::Down,
        };
        problem.since = first_failure.map_or(problem.since, |at| at.min(problem.since));
        if let Some(success) = self.success.filter(|_| problem.impact != Impact::AtRisk) {
            let remark = format!("Its last success was at {}", success.to_rfc3339());
            problem.evidence.push(remark);
        }
        Some(problem)
    }

    /// Replaces a command about one run, if the next runs will soon delete that.
    fn avoid_passing_names(&self, of_run: &mut Problem) {
        let is_frequent = self
            .pause_ms()
            .is_some_and(|ms| ms < LASTING_RUN_PAUSE_MS_MIN);
        let is_replaced = of_run.reason == ProblemReason::JobFailed || self.cron_job.replaces_runs;
        if is_frequent && is_replaced && !self.jobs.is_empty() {
            let namespace = &self.workload.namespace;
            of_run.edit_advice(|next| {
                next.step.push_str(". To find its newest run");
                next.command = Some(format!("kubectl -n {namespace} get jobs,pods"));
            });
        }
    }

    fn all_jobs(&self) -> BTreeMap<&'a str, &'a Job> {
        let remembered = self.remembered().map(|(name, job, _)| (name, job));
        remembered.chain(self.jobs.iter().copied()).collect()
    }

    fn last_start(&self) -> Option<Timestamp> {
        let newest = self.all_jobs().values().map(|job| job.created).max();
        self.cron_job.last_schedule.max(newest)
    }

    /// Returns the longest pause between two runs, if runs are due and Picket can see them.
    fn pause_ms(&self) -> Option<i64> {
        let is_due = !self.cron_job.suspended && self.context.inventory.has_read(Kind::Job);
        self.pause_ms_max().filter(|_| is_due)
    }

    fn pause_ms_max(&self) -> Option<i64> {
        Some(self.cron_job.schedule.as_ref()?.pause_ms_max)
    }

    /// Returns the time without due runs that the start of summer time has added between two times.
    fn skipped_ms(&self, from: Timestamp, until: Timestamp) -> i64 {
        let schedule = self.cron_job.schedule.as_ref();
        schedule.map_or(0, |schedule| schedule.skipped_ms(from, until))
    }

    fn overdue_ms(&self) -> i64 {
        let pause_ms = self.pause_ms_max().unwrap_or(OVERDUE_MS_MAX);
        pause_ms.clamp(OVERDUE_MS_MIN, OVERDUE_MS_MAX)
    }

    fn is_overdue(&self, problem: &Problem) -> bool {
        self.context.now.since_ms(problem.since) >= self.overdue_ms()
    }

    /// Returns how many runs at least have failed since the last success, and when the first did.
    /// The schedule shows the runs that were deleted before Picket could see them.
    fn failures_in_a_row(&self) -> (i64, Option<Timestamp>) {
        let mut failed = Vec::from_iter(self.all_jobs().into_values());
        failed.retain(|job| job.failed_at() > self.success);
        let first_seen = failed.iter().filter_map(|job| job.failed_at()).min();
        let seen = failed.len() as i64;
        let Some((pause_ms, last_start)) = self.pause_ms().zip(self.last_start()) else {
            return (seen, first_seen);
        };
        // No runs were due while it was suspended or had another schedule.
        let since = self.success.unwrap_or(self.cron_job.created);
        let since = self
            .cron_job
            .edited
            .map_or(since, |edited| edited.max(since));
        // A long run may hold back later ones, so those are not taken from the schedule.
        let oldest = failed.iter().map(|job| job.created).min();
        let oldest = oldest.filter(|_| !self.cron_job.replaces_runs);
        let until = oldest.unwrap_or(last_start);
        let span_ms = until.since_ms(since);
        let slack_ms = (pause_ms / 4).min(CLOCK_CHANGE_MS) + self.skipped_ms(since, until);
        let earlier = (span_ms - slack_ms).max(0) / pause_ms;
        let active = self.jobs.iter().filter(|(_, job)| job.is_unfinished());
        let (count, unseen) = if let Some(oldest) = oldest {
            let older = active.filter(|(_, job)| job.created < oldest).count();
            let unseen = (earlier - older as i64).max(0);
            (seen + unseen, unseen)
        } else {
            let active = active.count().max(self.cron_job.active) as i64;
            let ended = earlier + i64::from(span_ms > 0) - active;
            (ended.max(seen), ended - seen)
        };
        let first_due = (unseen > 0).then(|| since.plus_ms(pause_ms).min(last_start));
        (count, first_due.into_iter().chain(first_seen).min())
    }

    fn problem(
        &self,
        reason: ProblemReason,
        summary: String,
        advice: &str,
        since: Timestamp,
    ) -> Problem {
        let command = format!("kubectl describe {}", self.workload.kubectl_arguments());
        let (workload, next_step) = (self.workload.clone(), Advice::new(advice, command));
        Problem::new(workload, reason, Impact::AtRisk, summary, next_step, since)
    }

    fn refused_start(&self) -> Option<Problem> {
        let (workload, cron_job) = (self.workload, self.cron_job);
        let event = self
            .context
            .warnings
            .newest_about(&workload.kind, &workload.key(), &NOT_STARTED_WARNINGS)
            .filter(|event| Some(event.at) > self.last_start().max(cron_job.edited))
            .filter(|_| !cron_job.suspended && self.context.inventory.has_read(Kind::Job))?;
        let summary = with_reason("It cannot start its Jobs".into(), &event.message);
        let reason = ProblemReason::FailedCreate;
        Some(self.problem(reason, summary, "See its events", event.first_at))
    }

    fn unfinished_jobs(&self) -> impl Iterator<Item = (&'a str, &'a Job)> + use<'a> {
        let jobs = self.jobs.iter().copied();
        jobs.filter(|(_, job)| job.is_unfinished() && !job.suspended)
    }

    /// Returns how long the longest of the successful Jobs that still exist has taken.
    fn usual_run_ms(&self) -> Option<i64> {
        let jobs = self.jobs.iter();
        jobs.filter_map(|(_, job)| Some(job.completed?.since_ms(job.created)))
            .max()
    }

    /// Returns the problem of runs that start and do not end. Long runs that overlap are no pile,
    /// because as many end as start.
    fn pile(&self, of_run: Option<&Problem>) -> Option<Problem> {
        let age_ms = |job: &Job| self.context.now.since_ms(job.created);
        let usual_ms = self.usual_run_ms();
        let limit_ms = ENDLESS_RUN_FACTOR * usual_ms.unwrap_or(0);
        let mut late: Vec<_> = self.unfinished_jobs().collect();
        late.retain(|(_, job)| age_ms(job) >= limit_ms);
        late.sort_by_key(|(_, job)| job.created);
        let is_before_success = |(_, job): &(&str, &Job)| Some(job.created) <= self.success;
        let in_a_row = &late[late.partition_point(is_before_success)..];
        let (piled, runs_min) = match usual_ms {
            Some(_) if late.len() >= UNCLEAR_PILE_RUNS_MIN => (&late[..], UNCLEAR_PILE_RUNS_MIN),
            Some(_) => (in_a_row, PILE_RUNS_MIN),
            None => (in_a_row, UNCLEAR_PILE_RUNS_MIN),
        };
        let (name, oldest) = piled.first().filter(|_| !self.cron_job.suspended)?;
        // No wait ends a run that a sidecar keeps.
        let cannot_end = of_run.is_some_and(|run| run.reason == ProblemReason::JobNotFinishing);
        let is_pile = (piled.len() >= runs_min && age_ms(oldest) >= OVERDUE_MS_MIN)
            || (cannot_end && in_a_row.len() >= PILE_RUNS_MIN);
        let summary = format!(
            "Its runs pile up: {} Jobs have not ended, and the oldest is {name}",
            piled.len()
        );
        let next_step = Advice::new(
            "Set activeDeadlineSeconds or concurrencyPolicy Forbid. To see what the runs wait for",
            format!(
                "kubectl -n {} describe pods {name}",
                self.workload.namespace
            ),
        );
        let (workload, reason) = (self.workload.clone(), ProblemReason::JobNotFinishing);
        is_pile.then(|| {
            Problem::new(
                workload,
                reason,
                Impact::AtRisk,
                summary,
                next_step,
                oldest.created,
            )
        })
    }

    fn endless_run(&self) -> Option<Problem> {
        let pause_ms = self.pause_ms().filter(|_| !self.cron_job.replaces_runs)?;
        let (name, job) = self.unfinished_jobs().min_by_key(|(_, job)| job.created)?;
        let limit_ms = (ENDLESS_RUN_FACTOR * self.usual_run_ms().unwrap_or(0))
            .max(pause_ms + self.overdue_ms())
            .max(ENDLESS_RUN_MS_MIN);
        let age_ms = self.context.now.since_ms(job.created);
        let summary = format!(
            "Job {name} has not ended after {}, although later runs were due",
            format_duration_ms(age_ms)
        );
        let advice = "See what its pod waits for, and set activeDeadlineSeconds";
        let reason = ProblemReason::JobNotFinishing;
        (age_ms >= limit_ms).then(|| self.problem(reason, summary, advice, job.created))
    }

    /// Returns the problem of a CronJob that has run before, and that its controller does not start.
    fn missing_run(&self) -> Option<Problem> {
        let jobs = self.all_jobs();
        let is_active = self.cron_job.active > 0 || jobs.values().any(|job| job.is_unfinished());
        // A run holds back those that become due before it ends.
        let last_end = jobs.values().filter_map(|job| job.failed_at()).max();
        let last_start = self.last_start()?;
        let idle_since = last_end.max(self.success).max(self.cron_job.edited);
        let idle_since = idle_since.map_or(last_start, |at| at.max(last_start));
        let due = idle_since.plus_ms(self.pause_ms()?);
        let due = due.plus_ms(self.skipped_ms(idle_since, due));
        let summary = format!(
            "It has not been started for {}, although a run was due",
            format_duration_ms(self.context.now.since_ms(last_start))
        );
        let advice = "See its events, and check startingDeadlineSeconds";
        let reason = ProblemReason::JobNotFinishing;
        let problem = self.problem(reason, summary, advice, due);
        (!is_active && self.is_overdue(&problem)).then_some(problem)
    }

    /// Returns the problem of runs that end without a success and leave no Job behind.
    fn vanished_runs(&self) -> Problem {
        let now = self.context.now;
        let summary = format!(
            "It is started again and again, and has {} {}",
            self.success
                .map_or("never succeeded in", |_| "not succeeded for"),
            format_duration_ms(now.since_ms(self.success.unwrap_or(self.cron_job.created)))
        );
        let advice = if self.cron_job.replaces_runs {
            "Each run replaces the one before (concurrencyPolicy: Replace). See why a run does not \
             end in time, or start it less often"
        } else {
            "Keep its failed Jobs (failedJobsHistoryLimit) to see why they fail"
        };
        self.problem(ProblemReason::JobNotFinishing, summary, advice, now)
    }
}
