//! Remembers how the runs of a CronJob ended. By default Kubernetes keeps only one failed Job, and
//! with a limit of 0 or a time to live it keeps none.

use crate::record::{Job, Pod};
use crate::{Inventory, Kind, NamespacedName, ProblemSubject};
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};

/// The first failure dates the problem, and the last one explains it.
const FAILED_RUNS_MAX: usize = 2;

#[derive(Debug, Default)]
pub struct PastRuns {
    last_success: Option<Timestamp>,
    /// The first and the last failed Job since then, by creation and name, each with its last pod.
    failed: BTreeMap<(Timestamp, String), (Job, Option<Pod>)>,
}

impl PastRuns {
    pub fn failed(&self) -> impl Iterator<Item = (&str, &Job, Option<&Pod>)> {
        let all = self.failed.iter();
        all.map(|((_, name), (job, pod))| (name.as_str(), job, pod.as_ref()))
    }
}

fn cron_job_of((namespace, _): &NamespacedName, job: &Job) -> Option<NamespacedName> {
    let owner = job.owner.as_ref()?;
    (owner.kind == Kind::CronJob.as_str()).then(|| (namespace.clone(), owner.name.clone()))
}

impl Inventory {
    /// Returns the time of a CronJob's latest success. Its status learns of that later than the
    /// Job, and never if the Job is deleted at once.
    #[must_use]
    pub fn last_success(
        &self,
        cron_job: &NamespacedName,
        jobs: &[(&str, &Job)],
    ) -> Option<Timestamp> {
        let in_status = self
            .cron_jobs
            .get(cron_job)
            .and_then(|own| own.last_success);
        let remembered = self
            .past_runs
            .get(cron_job)
            .and_then(|own| own.last_success);
        let of_jobs = jobs.iter().filter_map(|(_, job)| job.succeeded_at());
        of_jobs.max().max(in_status).max(remembered)
    }

    /// Returns the failed Jobs of each CronJob that has succeeded since.
    pub(crate) fn outdated_jobs(&self) -> BTreeMap<ProblemSubject, BTreeSet<String>> {
        let mut runs: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (key, job) in &self.jobs {
            if let Some(cron_job) = cron_job_of(key, job) {
                runs.entry(cron_job)
                    .or_default()
                    .push((key.1.as_str(), job));
            }
        }
        let outdated = runs.into_iter().filter_map(|(cron_job, mut jobs)| {
            let success = self.last_success(&cron_job, &jobs)?;
            jobs.retain(|(_, job)| job.failed_at().is_some_and(|at| at < success));
            let names: BTreeSet<_> = jobs.iter().map(|(name, _)| (*name).to_owned()).collect();
            let workload = ProblemSubject::new(Kind::CronJob.as_str(), &cron_job);
            (!names.is_empty()).then_some((workload, names))
        });
        outdated.collect()
    }

    /// Notes how a stored Job has ended, if it is a run of a CronJob.
    pub(crate) fn remember_run(&mut self, key: &NamespacedName) {
        let Some(job) = self.jobs.get(key).filter(|job| !job.is_unfinished()) else {
            return;
        };
        let cron_job = cron_job_of(key, job);
        let Some(cron_job) = cron_job.filter(|owner| self.cron_jobs.contains_key(owner)) else {
            return;
        };
        let runs = self.past_runs.entry(cron_job).or_default();
        runs.last_success = runs.last_success.max(job.succeeded_at());
        if job.failed_at() > runs.last_success {
            let pods = self.pods.range((key.0.clone(), String::new())..);
            let last_pod = pods
                .take_while(|((namespace, _), _)| *namespace == key.0)
                .map(|(_, pod)| pod)
                .filter(|pod| pod.owner.as_ref().is_some_and(|owner| owner.name == key.1))
                .max_by_key(|pod| pod.created);
            let id = (job.created, key.1.clone());
            let known = runs.failed.remove(&id).and_then(|(_, pod)| pod);
            runs.failed
                .insert(id, (job.clone(), last_pod.cloned().or(known)));
        }
        let success = runs.last_success;
        runs.failed.retain(|_, (job, _)| job.failed_at() > success);
        if runs.failed.len() > FAILED_RUNS_MAX
            && let Some(middle) = runs.failed.keys().nth(1).cloned()
        {
            runs.failed.remove(&middle);
        }
    }
}
