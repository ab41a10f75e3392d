//! Grades the repair of a workload that runs again while others are still down. Requests then fail
//! or stay away whatever the repair has done, so its pods decide.
//!
//! The grade does not wait for the others, because their repairs may be waiting for it.

use super::rollout::{CRASHES_MIN, QUIET_MS_MIN, Rollout};
use super::sufferers::RECOVERY_MS_MAX;
use super::{ApiHealth, HealthSample, WatchedAction};
use picket_core::anomaly::Symptom;
use picket_core::cluster_problem::Impact;
use picket_core::ids::ServiceId;
use picket_core::outcome::Outcome;
use picket_core::pods::{PodGroup, WorkloadPods};
use picket_core::time::Timestamp;

/// The kubelet's longest wait before it restarts a container. One that runs for less than this
/// between its crashes is down for most of the time.
const BACK_OFF_MS_MAX: i64 = 5 * 60_000;

/// Workloads that are down or keep crashing, by their relation to an action's target.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Outages {
    /// One that the target calls, directly or through others.
    pub dependency: Option<ServiceId>,
    /// One that calls the target, or that such a caller needs too.
    pub nearby: Option<ServiceId>,
}

impl Outages {
    fn any(&self) -> Option<&ServiceId> {
        self.dependency.as_ref().or(self.nearby.as_ref())
    }
}

/// Returns whether a pod is ready, and not just between two crashes.
pub fn serves_steadily(pods: &WorkloadPods, now: Timestamp) -> bool {
    let keeps_crashing = |group: &PodGroup| {
        let ran_ms = group.ran_ms.unwrap_or(0);
        let is_recent = |crash| now.since_ms(crash) < BACK_OFF_MS_MAX + ran_ms;
        group.restarts >= CRASHES_MIN
            && ran_ms < BACK_OFF_MS_MAX
            && group.crashed_at.is_some_and(is_recent)
    };
    [pods.current, pods.old]
        .iter()
        .any(|group| group.ready > 0 && !keeps_crashing(group))
}

impl HealthSample {
    fn is_broken(&self) -> bool {
        let has_broken_pods = match self.pods {
            Some((at, pods)) => pods.lacking() > 0 || !serves_steadily(&pods, at),
            None => self.target.active.contains(&Symptom::ReplicasUnavailable),
        };
        has_broken_pods || matches!(self.api, ApiHealth::Problem(Impact::Down))
    }
}

impl WatchedAction {
    /// Returns the grade that replaces "recovered" if nothing got better until a dependency, which
    /// was down before the action, came back.
    pub(super) fn doubt_end_of_outage(&self) -> Option<Outcome> {
        let dependency = self.before.outages.dependency.as_ref()?;
        let is_down =
            |sample: &&HealthSample| sample.outages.dependency.as_ref() == Some(dependency);
        let is_better = |sample: &HealthSample| {
            !sample.is_broken() && (self.before.is_broken() || self.have_all_recovered(sample))
        };
        let mut during = self.after.iter().filter(is_down);
        let lasted_ms = during
            .clone()
            .next_back()?
            .target
            .at
            .since_ms(self.applied_at);
        if !self.is_repair() || is_down(&self.after.last()?) || during.any(is_better) {
            return None;
        }
        // Pods that crashed may have had a fault of their own as well.
        let has_crashed = |(_, pods): (_, WorkloadPods)| pods.current.crashed_at.is_some();
        let why = format!("the symptoms went on until its dependency {dependency} was back");
        if lasted_ms >= RECOVERY_MS_MAX && !self.before.pods.is_some_and(has_crashed) {
            return Some(Outcome::NoEffect { why });
        }
        Some(Outcome::Inconclusive { why })
    }

    /// The outer option is `None` if the requests decide as usual, and the inner one while it is too
    /// early.
    pub(super) fn grade_amid_outage(
        &self,
        now: Timestamp,
        window_ms: i64,
    ) -> Option<Option<Outcome>> {
        let rollout = self.rollout();
        if !self.is_repair()
            || !self.before.is_broken()
            || matches!(rollout, Rollout::InProgress { .. })
            || self.grade_crashes().is_some()
        {
            return None;
        }
        let began_at = self.effective_at(rollout);
        let is_running = |sample: &&HealthSample| {
            sample.pods.is_some_and(|(at, _)| at >= began_at) && !sample.is_broken()
        };
        let running: Vec<_> = self.after.iter().rev().take_while(is_running).collect();
        let (last, first) = (*running.first()?, *running.last()?);
        // Only a dependency explains failures of the target itself.
        let fails = last.target.is_reporting() && last.target.still_suffers(&self.before.target);
        let (seen_at, down) = running.iter().find_map(|sample| {
            let outages = &sample.outages;
            let down = if fails {
                outages.dependency.as_ref()
            } else {
                outages.any()
            };
            Some((sample.target.at, down?))
        })?;
        let over_for_ms = last.target.at.since_ms(seen_at);
        if over_for_ms > 0 && (fails || self.does_anyone_suffer(last)) {
            return (over_for_ms < RECOVERY_MS_MAX).then_some(None);
        }
        let (read_at, pods) = last.pods?;
        let since = first
            .pods?
            .0
            .max(pods.current.crashed_at.unwrap_or(began_at));
        let quiet_ms = read_at.since_ms(since);
        let needed_ms = self.before.quiet_needed_ms.unwrap_or(0).max(QUIET_MS_MIN);
        let quiet = format!(
            "the pods are ready and have not restarted for {} s",
            quiet_ms / 1000
        );
        if quiet_ms >= needed_ms {
            let why = format!("{quiet}. Requests do not count, because {down} was still down");
            return Some(Some(Outcome::Recovered { why }));
        }
        let why = format!(
            "{quiet}, but {} s are needed while {down} is down; the change stays",
            needed_ms / 1000
        );
        let is_over = now.since_ms(self.applied_at) >= window_ms;
        Some(is_over.then_some(Outcome::Inconclusive { why }))
    }
}
