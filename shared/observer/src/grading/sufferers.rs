//! Judges a repair by the services whose requests it should have helped. Its target may have no
//! figures, or may never have been at fault.

use super::rollout::Rollout;
use super::sample::SampleVerdict;
use super::{
    FINAL_HEALTHY_SAMPLES_MIN, HealthSample, ServiceHealth, WatchedAction, format_metrics,
};
use picket_core::action::RemediationKind;
use picket_core::anomaly::Symptom;
use picket_core::ids::ServiceId;
use picket_core::outcome::Outcome;
use picket_core::pods::start_grace_ms;
use picket_core::time::Timestamp;
use std::collections::BTreeSet;

/// A repair shows within this time after its rollout. A later recovery has another reason.
pub(super) const RECOVERY_MS_MAX: i64 = 120_000;

/// A new pod may first have to pull its image.
const SLOW_START_MARGIN_MS: i64 = 60_000;

/// Whose requests were slow or failing, or whose work was left undone, when a repair began.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Sufferers {
    pub has_target: bool,
    /// Their health is in [`HealthSample::callers`].
    pub others: BTreeSet<ServiceId>,
    /// False if they are only near the target.
    pub are_callers: bool,
    /// The clients of a restarted workload that had no ready pod, and so no requests to judge.
    /// Their health is in [`HealthSample::callers`] too.
    pub down_clients: BTreeSet<ServiceId>,
    /// True if the cluster's API showed the fault, so that it can also show the repair.
    pub has_broken_pods: bool,
    /// The first other change that may have ended the fault instead.
    pub other_change: Option<(Timestamp, String)>,
}

impl Sufferers {
    fn is_empty(&self) -> bool {
        !self.has_target && self.others.is_empty() && !self.has_broken_pods
    }
}

impl WatchedAction {
    /// Returns true if a person asked for the action while all measurements were good.
    pub fn is_request_without_fault(&self) -> bool {
        self.is_requested
            && self.symptoms.is_empty()
            && self.sufferers.as_ref().is_some_and(Sufferers::is_empty)
    }

    /// Returns each sufferer's health before the action and in a sample. The target has no name.
    pub(super) fn suffering<'a>(
        &'a self,
        now: &'a HealthSample,
    ) -> impl Iterator<Item = (Option<&'a ServiceId>, &'a ServiceHealth, &'a ServiceHealth)> {
        self.sufferers.iter().flat_map(move |all| {
            let other =
                move |id| Some((Some(id), self.before.callers.get(id)?, now.callers.get(id)?));
            let target = all
                .has_target
                .then_some((None, &self.before.target, &now.target));
            target
                .into_iter()
                .chain(all.others.iter().filter_map(other))
        })
    }

    pub(super) fn have_all_recovered(&self, now: &HealthSample) -> bool {
        let mut clients = self.sufferers.iter().flat_map(|all| &all.down_clients);
        let is_down =
            |health: &ServiceHealth| health.active.contains(&Symptom::ReplicasUnavailable);
        !clients.any(|client| now.callers.get(client).is_some_and(is_down))
            && self
                .suffering(now)
                .all(|(_, then, now)| now.has_recovered_from(then))
    }

    pub(super) fn does_anyone_suffer(&self, now: &HealthSample) -> bool {
        self.suffering(now)
            .any(|(_, then, now)| now.is_reporting() && now.still_suffers(then))
    }

    /// A sample is healthy only if all sufferers are, and it counts only if all have reported again.
    pub(super) fn ask_sufferers(
        &self,
        mut verdict: SampleVerdict,
        now: &HealthSample,
    ) -> SampleVerdict {
        verdict.healthy &= self.have_all_recovered(now);
        let reports =
            self.suffering(now)
                .filter_map(|(_, then, now)| match then.leaves_work_undone() {
                    true => now.work_reported.or(then.work_reported),
                    false => now.reported.or(then.reported),
                });
        if verdict.harm.is_none() {
            verdict.report = reports
                .min_by_key(|(at, every_ms)| at.plus_ms(-every_ms))
                .or(verdict.report);
        }
        verdict
    }

    /// Returns how long after the rollout the time that a service's report covers began.
    fn waited_ms(&self, rollout: Rollout, health: &ServiceHealth) -> i64 {
        let (at, every_ms) = match health.leaves_work_undone() {
            // A worker that does nothing may report nothing.
            true => (health.at, health.work_reported.map_or(0, |(_, ms)| ms)),
            false => health.reported.unwrap_or((health.at, 0)),
        };
        at.plus_ms(-every_ms).since_ms(self.effective_at(rollout))
    }

    /// Returns the grade of a repair if a service still suffers after `RECOVERY_MS_MAX`.
    pub(super) fn grade_lasting_harm(
        &self,
        rollout: Rollout,
        last: &HealthSample,
        verdicts: &[SampleVerdict],
    ) -> Option<Outcome> {
        let mut end = verdicts
            .rchunks_exact(FINAL_HEALTHY_SAMPLES_MIN)
            .next()?
            .iter();
        let (who, then, now) = self.suffering(last).find(|(_, then, now)| {
            now.still_suffers(then) && self.waited_ms(rollout, now) >= RECOVERY_MS_MAX
        })?;
        let what = match who {
            None if super::has_improved(then, now) => Outcome::HELPED_PARTLY.to_owned(),
            None => "the symptoms persist".to_owned(),
            Some(other) => format!("{other} has not recovered"),
        };
        let why = format!("{what}{}", format_metrics(Some(now)));
        end.all(|one| !one.healthy && !one.common)
            .then_some(Outcome::NoEffect { why })
    }

    /// Returns the grade that replaces "recovered" if the recovery is not known to be the action's.
    pub(super) fn doubt_recovery(&self) -> Option<Outcome> {
        let (all, rollout) = (self.sufferers.as_ref()?, self.rollout());
        if all.is_empty() {
            return Some(match self.symptoms.is_empty() {
                // Nobody claimed a fault, so this is no reason to page.
                true if self.is_requested => Outcome::NoEffect {
                    why: Outcome::NO_FAULT.to_owned(),
                },
                true => Outcome::Inconclusive {
                    why: "no measurement showed the fault, so none shows that it has ended"
                        .to_owned(),
                },
                false => Outcome::NoEffect {
                    why: "the symptoms had ended before the action".to_owned(),
                },
            });
        }
        let is_down = |sample: &HealthSample| {
            sample.target.active.contains(&Symptom::ReplicasUnavailable)
                || sample
                    .pods
                    .is_some_and(|(_, pods)| pods.desired > 0 && pods.ready() == 0)
        };
        let last_bad = self
            .after
            .iter()
            .rfind(|sample| is_down(sample) || !self.have_all_recovered(sample));
        let still_bad = self.after.iter().flat_map(|sample| self.suffering(sample));
        let still_bad = still_bad.filter(|(_, then, now)| now.still_suffers(then));
        let waited_ms = still_bad
            .map(|(.., now)| self.waited_ms(rollout, now))
            .max();
        let last_down = self.after.iter().rfind(|sample| is_down(sample));
        let waited_ms = waited_ms
            .max(last_down.map(|sample| sample.target.at.since_ms(self.effective_at(rollout))));
        // A revert has more time, and its own limit.
        if let Some(ms) = waited_ms.filter(|ms| *ms >= RECOVERY_MS_MAX && self.put_back.is_empty())
        {
            let why = format!(
                "the symptoms went on for {} s, so something else ended them",
                ms / 1000
            );
            return Some(Outcome::NoEffect { why });
        }
        let effective_at = self.effective_at(rollout);
        let well_since = last_bad.map_or(effective_at, |sample| sample.target.at.max(effective_at));
        if let Some((_, object)) = all.other_change.as_ref().filter(|(at, _)| *at < well_since) {
            let why =
                format!("the symptoms are gone, but a change of {object} may have ended them");
            return Some(Outcome::Inconclusive { why });
        }
        self.doubt_failed_start(effective_at)
            .or_else(|| self.doubt_slow_start().filter(|_| all.has_broken_pods))
    }

    /// Restarted pods that fail, and keep the rollout from ending for minutes, have met the fault too.
    fn doubt_failed_start(&self, effective_at: Timestamp) -> Option<Outcome> {
        let is_restart = self.kind == RemediationKind::RolloutRestart && self.put_back.is_empty();
        let crashed_at = self.after.last()?.pods?.1.current.crashed_at?;
        let rollout_ms = effective_at.since_ms(self.applied_at);
        let why = format!(
            "a new pod failed too, and all were ready only after {} s, so something else ended the fault",
            rollout_ms / 1000
        );
        (is_restart && crashed_at > self.applied_at && rollout_ms >= RECOVERY_MS_MAX)
            .then_some(Outcome::NoEffect { why })
    }

    /// New pods that stay unready far longer than usual have met the fault too.
    fn doubt_slow_start(&self) -> Option<Outcome> {
        let usual_ms = self
            .before
            .usual_start_ms
            .filter(|_| self.kind == RemediationKind::RolloutRestart)?;
        let needed_ms = self.after.last()?.pods?.1.startup_ms?;
        (needed_ms > start_grace_ms(Some(usual_ms)) + SLOW_START_MARGIN_MS).then(|| Outcome::Inconclusive {
            why: format!(
                "the new pods were ready only after {} s instead of {} s, so something else may have ended the fault",
                needed_ms / 1000,
                usual_ms / 1000
            ),
        })
    }
}
