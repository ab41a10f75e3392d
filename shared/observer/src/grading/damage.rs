//! Counts what an action itself has broken against it, and never as the fault that it repaired.

use super::rollout::Rollout;
use super::sample::HARMFUL_ERROR_RATIO_INCREASE;
use super::{HealthSample, ServiceHealth, WatchedAction, serves_steadily};
use picket_core::action::RemediationKind;
use picket_core::anomaly::Symptom;
use picket_core::outcome::Outcome;

/// Users still get an answer that takes less than this, so a failed request is worse.
const BEARABLE_P95_S: f64 = 2.0;

impl HealthSample {
    /// Returns true if the API shows all pods ready and up to date, and none has ever crashed.
    pub fn has_sound_pods(&self) -> bool {
        let crashes = [Symptom::OomKilled, Symptom::CrashLoop, Symptom::Restarts];
        let is_whole = self.pods.is_some_and(|(_, pods)| {
            pods.ready() > 0
                && pods.lacking() == 0
                && !pods.is_rolling_out
                && pods.current.merge(pods.old).crashed_at.is_none()
        });
        is_whole && !crashes.iter().any(|it| self.target.active.contains(it))
    }
}

impl ServiceHealth {
    fn is_at_most_slow(&self) -> bool {
        let failures = [Symptom::ErrorRateHigh, Symptom::DependencyErrorsHigh];
        self.has_normal_errors()
            && !self.is_out()
            && !self.leaves_work_undone()
            && !failures.iter().any(|it| self.active.contains(it))
    }
}

impl WatchedAction {
    pub fn is_rolling_out(&self) -> bool {
        matches!(self.rollout(), Rollout::InProgress { .. })
    }

    /// Returns true if the action has replaced sound pods, and none serves now. A container that is
    /// killed at a higher limit would have been killed at the old one.
    pub(super) fn has_stopped_target(&self) -> bool {
        let now = self.after.last().and_then(|sample| sample.pods);
        self.replaces_pods()
            && self.kind != RemediationKind::SetMemoryLimit
            && self.before.has_sound_pods()
            && now.is_some_and(|(at, pods)| pods.desired > 0 && !serves_steadily(&pods, at))
    }

    pub(super) fn grade_lost_pods(&self) -> Option<Outcome> {
        let why = "no pod serves since the action, although the old pods were ready";
        self.has_stopped_target()
            .then(|| self.harmful(why.to_owned()))
    }

    /// Returns the grade that replaces "recovered" if requests were only slow before the action.
    pub(super) fn doubt_end_of_delay(&self) -> Option<Outcome> {
        let all = self.sufferers.as_ref()?;
        let earlier = || self.suffering(&self.before).map(|(_, then, _)| then);
        let was_only_slow = !all.has_broken_pods
            && all.down_clients.is_empty()
            && earlier().all(ServiceHealth::is_at_most_slow);
        if !was_only_slow || !self.put_back.is_empty() {
            return None;
        }
        let was_bearable = earlier().all(|then| then.p95_s.is_some_and(|s| s < BEARABLE_P95_S));
        let was_shared = self.before.is_amid_shared_fault;
        // Other repairs change what runs, so a gap in their rollout buys something.
        if self.kind == RemediationKind::RolloutRestart
            && ((was_bearable && !all.has_target) || was_shared)
            && let Some(share) = self.share_that_it_failed()
        {
            let percent = share * 100.0;
            let why = format!(
                "requests were only slow before the restart, and it made {percent:.0} % of them fail"
            );
            return Some(Outcome::NoEffect { why });
        }
        let has_shared_ended = was_shared && !self.after.last()?.is_amid_shared_fault;
        (was_bearable && has_shared_ended).then(|| Outcome::Inconclusive {
            why: "the delay is gone, but so is the cause that slowed other workloads too".into(),
        })
    }

    /// Returns by how much a sufferer's share of failed requests rose after the action, if that
    /// counts as harm.
    fn share_that_it_failed(&self) -> Option<f64> {
        let all = self.after.iter().flat_map(|sample| self.suffering(sample));
        all.filter_map(|(_, then, now)| Some(now.error_ratio? - then.error_ratio?))
            .reduce(f64::max)
            .filter(|rise| *rise > HARMFUL_ERROR_RATIO_INCREASE)
    }
}
