//! Judges the samples after a revert or a restore.
//!
//! While a Service or an Ingress is broken, no request reaches the target, so its own telemetry
//! looks healthy or is silent. The failure shows at its callers and in the cluster's API.

use super::rollout::Rollout;
use super::sample::{HARMFUL_ERROR_RATIO_INCREASE, Harm, SampleVerdict, are_pods_well};
use super::{HealthSample, IMPROVEMENT_RATIO, ServiceHealth, WatchedAction};
use picket_core::anomaly::Symptom;
use picket_core::cluster_problem::Impact;
use picket_core::outcome::Outcome;
use picket_core::severity::has_impact;
use picket_core::time::Timestamp;

/// The figures of a service with few requests include those of the last half minute, and proxies
/// follow a Service late. Until then, failures may be those of the fault.
const FAULT_SHOWS_FOR_MS: i64 = 45_000;
/// The kubelet takes up to this long to update the files of a mounted ConfigMap.
const MOUNT_UPDATE_MS: i64 = 90_000;
/// A revert has no effect if nothing is healthy for this long. An autoscaler, or a pod that waits
/// for its next restart, needs a few minutes.
const NO_EFFECT_AFTER_MS: i64 = 3 * 60_000;

/// Whether the cluster's API shows a problem of the workloads that a revert is for.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub enum ApiHealth {
    #[default]
    Unknown,
    Well,
    /// The worst of the problems.
    Problem(Impact),
}

impl WatchedAction {
    pub(super) fn evaluate_revert_sample(
        &self,
        rollout: Rollout,
        before: &HealthSample,
        now: &HealthSample,
    ) -> SampleVerdict {
        let callers = now.callers.iter();
        let callers = callers.filter_map(|(id, now)| Some((before.callers.get(id)?, now)));
        let all = callers.chain([(&before.target, &now.target)]);
        // These show whether the revert has worked.
        let failed: Vec<_> = all.filter(|(then, _)| do_requests_fail(then)).collect();
        let had_problem = matches!(before.api, ApiHealth::Problem(_));
        let has_problem = match now.api {
            // The API lists a crash as a risk for long after the pods are ready again, and a risk
            // that fails no request may have nothing to do with the change.
            ApiHealth::Problem(Impact::AtRisk) => before.api == now.api && failed.is_empty(),
            ApiHealth::Problem(_) => true,
            ApiHealth::Well | ApiHealth::Unknown => false,
        };
        let healthy = !has_problem
            && are_pods_well(rollout, now)
            && is_well(&now.target)
            && failed.iter().all(|(_, now)| is_well(now));
        let reporting = failed.iter().filter(|(then, _)| then.is_reporting());
        // This report is too old to count.
        let nothing = (self.applied_at, 0);
        let report = match reporting.map(|(_, now)| now.reported).min() {
            _ if had_problem && now.api == ApiHealth::Unknown => Some(nothing),
            Some(oldest) => oldest.or(Some(nothing)),
            None if had_problem => None,
            None => now.target.reported.or(Some(nothing)),
        };
        let has_helped = failed.iter().any(|(then, now)| {
            let ratios = then.error_ratio.zip(now.error_ratio);
            ratios.is_some_and(|(then, now)| now < then * IMPROVEMENT_RATIO)
        });
        let waited_ms = now.target.at.since_ms(self.effective_at(rollout));
        let can_tell = waited_ms >= FAULT_SHOWS_FOR_MS;
        let mut objects = self.put_back.iter();
        let is_mounted = !self.replaces_pods() && objects.any(|object| object.kind == "ConfigMap");
        let has_arrived = !is_mounted || waited_ms >= MOUNT_UPDATE_MS + FAULT_SHOWS_FOR_MS;
        // A target that was down, or that no request reached, counted none of those that were lost.
        let was_measured =
            before.api != ApiHealth::Problem(Impact::Down) && self.was_target_measured(before);
        let harm = (can_tell && has_arrived && !has_helped)
            .then(|| find_harm(rollout, before, now, was_measured));
        let (harm, report) = match harm.flatten() {
            Some((why, report)) => (Some(Harm::Worse(why)), report),
            None => (None, report),
        };
        SampleVerdict {
            // Until harm could show, only an end of failed requests proves a recovery.
            healthy: healthy && (can_tell || !failed.is_empty()),
            harm,
            common: false,
            report,
        }
    }

    /// Returns the grade of a revert after which no sample has been healthy for long.
    pub(super) fn grade_useless_revert(
        &self,
        rollout: Rollout,
        last: &HealthSample,
        verdicts: &[SampleVerdict],
    ) -> Option<Outcome> {
        let waited_ms = last.target.at.since_ms(self.effective_at(rollout));
        let mut end = verdicts.rchunks_exact(super::SAMPLES_MIN).next()?.iter();
        let is_useless = waited_ms >= NO_EFFECT_AFTER_MS && end.all(|verdict| !verdict.healthy);
        is_useless.then(|| Outcome::NoEffect {
            why: format!("the failure persists after {} s", waited_ms / 1000),
        })
    }

    pub(super) const fn effective_at(&self, rollout: Rollout) -> Timestamp {
        match rollout {
            Rollout::Complete { at, .. } => at,
            _ => self.applied_at,
        }
    }
}

fn do_requests_fail(health: &ServiceHealth) -> bool {
    let symptoms = [Symptom::ErrorRateHigh, Symptom::DependencyErrorsHigh];
    let is_high = !health.has_normal_errors() || health.is_out();
    (is_high && health.is_reporting()) || health.active.iter().any(|s| symptoms.contains(s))
}

fn is_well(health: &ServiceHealth) -> bool {
    !do_requests_fail(health) && !health.active.iter().copied().any(has_impact)
}

/// Describes what is worse than before, with the report that shows it. Latency does not count,
/// because a request that is refused ends sooner than one that is served.
fn find_harm(
    rollout: Rollout,
    before: &HealthSample,
    now: &HealthSample,
    was_target_measured: bool,
) -> Option<(String, Option<(Timestamp, i64)>)> {
    let is_problem_worse = match (before.api, now.api) {
        (ApiHealth::Well, ApiHealth::Problem(now)) => now != Impact::AtRisk,
        (ApiHealth::Problem(then), ApiHealth::Problem(now)) => now < then,
        _ => false,
    };
    if is_problem_worse {
        let why = "the cluster's API shows a worse problem than before the action";
        return Some((why.to_owned(), None));
    }
    // The old pods still have the harmful configuration.
    if matches!(rollout, Rollout::InProgress { .. }) {
        return None;
    }
    let more_errors = |place: String, then: &ServiceHealth, now: &ServiceHealth| {
        let (was, is) = then.error_ratio.zip(now.error_ratio)?;
        (is > was + HARMFUL_ERROR_RATIO_INCREASE).then(|| {
            let (was, is) = (was * 100.0, is * 100.0);
            let why =
                format!("{place}{is:.1} % of requests fail, {was:.1} % did before the action");
            (why, now.reported)
        })
    };
    let mut callers = now.callers.iter();
    let at_caller = callers.find_map(|(id, now)| {
        more_errors(
            format!("at its caller {id}: "),
            before.callers.get(id).filter(|then| then.is_witness())?,
            now,
        )
    });
    at_caller
        .or(more_errors(String::new(), &before.target, &now.target).filter(|_| was_target_measured))
}
