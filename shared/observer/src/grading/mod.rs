//! Grades an applied action by measurements, without a model (I10).
//!
//! The target and its callers are compared with their own state before the action. A deterioration
//! counts against the action only if the rest of the cluster has not deteriorated too. Each sample
//! gives a yes or a no, and a sequential test decides when there are enough samples.

pub(crate) mod breach;
mod damage;
mod isolation;
mod outage;
mod revert;
mod rollout;
mod sample;
mod sequential;
mod sufferers;
#[cfg(test)]
mod tests;
mod trigger;
mod undoing;

pub use breach::{BreachWatch, FlowNames};
pub use isolation::IsolationCheck;
pub use outage::{Outages, serves_steadily};
pub use revert::ApiHealth;
pub use rollout::PodChange;
pub use sample::{HealthSample, ServiceHealth};
pub use sufferers::Sufferers;
pub use trigger::WatchedTrigger;
pub use undoing::left_to_a_person;

use picket_core::action::{Remediation, RemediationKind};
use picket_core::anomaly::Symptom;
use picket_core::change::ChangedObject;
use picket_core::harm::{BUDGET_BURNING, Degree, WORK_UNDONE};
use picket_core::ids::ServiceId;
use picket_core::outcome::{Outcome, Receipt};
use picket_core::severity::has_impact;
use picket_core::time::Timestamp;
use rollout::Rollout;
use sample::{HARMFUL_ERROR_RATIO_INCREASE, Harm, SampleVerdict};
use sequential::CusumTest;
use std::collections::BTreeSet;

/// An applied action under observation, with health samples from before and after it.
#[derive(Clone, Debug, PartialEq)]
pub struct WatchedAction {
    /// A revert that restarts pods counts as a restart.
    pub kind: RemediationKind,
    pub pod_change: PodChange,
    /// For a revert or a restore: its workloads, and those whose failures it should end.
    pub revert_for: Option<BTreeSet<ServiceId>>,
    /// The objects of a revert or a restore.
    pub put_back: Vec<ChangedObject>,
    /// The revert or the restore itself.
    pub way_back: Option<Remediation>,
    /// The workloads that a restore writes besides its target. Their pods count as the target's.
    pub other_workloads: BTreeSet<ServiceId>,
    /// Whether only some of its workloads served before, which their pods together do not show.
    pub was_other_down: bool,
    /// What a direct write has set, to notice if another client overwrites it.
    pub written: Option<Receipt>,
    /// The pull request that a person has merged.
    pub request_url: Option<String>,
    /// Whether the watched action undoes an earlier action.
    pub undo: bool,
    /// Whether a person asked for the action, perhaps although nothing was wrong.
    pub is_requested: bool,
    /// The symptoms that led to the action.
    pub symptoms: Vec<Symptom>,
    /// `None` unless the action is a repair.
    pub sufferers: Option<Sufferers>,
    /// What must end for the action to be a success.
    pub trigger: Option<WatchedTrigger>,
    /// The time at which the action took effect (event time).
    pub applied_at: Timestamp,
    /// The last sample before the action.
    pub before: HealthSample,
    /// The samples after the action, oldest first.
    pub after: Vec<HealthSample>,
}

/// Samples within this time after a write are ignored, because pods are still being replaced.
const IGNORE_SAMPLES_AFTER_WRITE_MS: i64 = 15_000;
/// The approximate minimum time between two samples. It bounds the number of samples in a window.
const SAMPLE_INTERVAL_MS_MIN: i64 = 5_000;
/// The test for harm chooses its threshold as if the window had at least this many samples (ten
/// minutes). Otherwise two bad samples in a row would trigger it in a short window.
const HARM_TEST_SAMPLES_MIN: f64 = 120.0;
/// The probability that a sample seems worse: by chance without a change, and after a real
/// deterioration.
const WORSE_SAMPLE_PROBABILITIES: (f64, f64) = (0.02, 0.6);
/// The probability that a sample seems healthy: without a recovery, and after one.
const HEALTHY_SAMPLE_PROBABILITIES: (f64, f64) = (0.3, 0.95);
/// The maximum probability that a harmless action is graded as harmful.
const FALSE_ALARM_RATE: f64 = 0.05;
/// The CUSUM threshold at which a service counts as recovered; three healthy samples in a row reach
/// it. It can be low, because the incident soon reopens after a wrong result.
const RECOVERY_TEST_THRESHOLD: f64 = 3.0;
/// The CUSUM threshold at which a cost-saving action counts as successful; six samples without harm
/// reach it.
const COST_SAVING_TEST_THRESHOLD: f64 = 6.5;
/// The CUSUM threshold at which a volume expansion counts as successful; seven healthy samples in a
/// row reach it. The disk forecast restarts after a resize and needs six new points before it can
/// report that the volume is still filling.
const VOLUME_EXPANSION_TEST_THRESHOLD: f64 = 7.5;
/// The minimum number of samples for a grade.
const SAMPLES_MIN: usize = 3;
/// The number of samples at the end of the window that must be healthy.
const FINAL_HEALTHY_SAMPLES_MIN: usize = 2;
/// The action has no effect if this many samples in a row show neither health nor an improvement.
const STAGNANT_SAMPLES_MIN: usize = 5;
/// The service counts as improving if its error ratio or latency falls below this fraction of its
/// value at the start of the last `STAGNANT_SAMPLES_MIN` samples.
const IMPROVEMENT_RATIO: f64 = 0.8;

impl WatchedAction {
    /// Returns the action's grade, or `None` if more samples are needed. `window_ms` is the maximum
    /// time for which the action is watched once its pods have started.
    #[must_use]
    pub fn grade(&self, now: Timestamp, window_ms: i64) -> Option<Outcome> {
        let measured = match self.grade_by_health(now, window_ms) {
            good @ Some(Outcome::Recovered { .. }) => self
                .doubt_recovery()
                .or_else(|| self.doubt_end_of_outage())
                .or_else(|| self.doubt_end_of_delay())
                .or(good),
            useless @ Some(Outcome::NoEffect { .. }) => self.grade_lost_pods().or(useless),
            other => other,
        };
        let measured = match measured {
            Some(Outcome::Recovered { .. }) => measured,
            _ => self.grade_amid_outage(now, window_ms).unwrap_or(measured),
        };
        let grade = match &self.trigger {
            Some(watched) => self.grade_by_trigger(watched, measured, now, window_ms),
            None => measured,
        };
        let has_lost_metrics = self.after.last().unwrap_or(&self.before).has_lost_metrics;
        match grade {
            Some(Outcome::Recovered { .. }) if has_lost_metrics => {
                let why = "the cluster has lost its metrics, so the effect is unknown".to_owned();
                (now.since_ms(self.applied_at) >= window_ms)
                    .then_some(Outcome::Inconclusive { why })
            }
            grade => grade,
        }
    }

    fn grade_by_health(&self, now: Timestamp, window_ms: i64) -> Option<Outcome> {
        let rollout = self.rollout();
        let (samples, verdicts) = self.samples_with_new_reports(rollout);
        let last = samples.last().map(|l| &l.target);
        if let Some(harm) = self
            .grade_crashes()
            .or_else(|| self.detect_harm(&verdicts, window_ms))
        {
            return Some(harm);
        }
        let window_begin = match rollout {
            Rollout::InProgress { progressed_at } => {
                return self.grade_stall(now.since_ms(progressed_at), window_ms);
            }
            // A slow rollout must not use up the time for the samples.
            Rollout::Complete { at, .. } if verdicts.len() < 2 * SAMPLES_MIN => at,
            _ => self.applied_at,
        };
        let has_witness = self
            .sufferers
            .as_ref()
            .is_some_and(|all| !all.others.is_empty());
        match self.grade_by_pods_alone(rollout, now, window_ms) {
            Some(Some(Outcome::Recovered { .. })) if has_witness => {}
            Some(grade) => return grade,
            None => {}
        }
        let bound = if self.is_preventive() {
            COST_SAVING_TEST_THRESHOLD
        } else if self.kind == RemediationKind::ExpandVolume {
            VOLUME_EXPANSION_TEST_THRESHOLD
        } else {
            RECOVERY_TEST_THRESHOLD
        };
        let healthy = CusumTest {
            p_null: HEALTHY_SAMPLE_PROBABILITIES.0,
            p_alternative: HEALTHY_SAMPLE_PROBABILITIES.1,
            bound,
        };
        let is_healthy =
            |verdict: &SampleVerdict| verdict.healthy && (verdict.harm.is_none() || verdict.common);
        if verdicts.last().is_some_and(is_healthy)
            && healthy.reaches_bound(verdicts.iter().map(|w| Some(is_healthy(w))))
        {
            let what = match self.kind {
                RemediationKind::Harden => "no harm is seen",
                _ => "the symptoms are gone",
            };
            return Some(Outcome::Recovered {
                why: format!(
                    "{what} after {} samples{}",
                    samples.len(),
                    format_metrics(last)
                ),
            });
        }
        let targets: Vec<_> = samples.iter().map(|l| &l.target).collect();
        if self.revert_for.is_some() {
            let useless =
                |last: &&HealthSample| self.grade_useless_revert(rollout, last, &verdicts);
            if let Some(grade) = samples.last().and_then(useless) {
                return Some(grade);
            }
        } else if !self.undo && !self.is_preventive() && is_stagnant(&targets, &verdicts) {
            // Report `NoEffect` before the window ends, so that another remediation can start
            // sooner.
            let before = self.state_without_action().target;
            let what = if last.is_some_and(|last| has_improved(&before, last)) {
                Outcome::HELPED_PARTLY.to_owned()
            } else {
                format!("no improvement in {STAGNANT_SAMPLES_MIN} samples")
            };
            return Some(Outcome::NoEffect {
                why: format!("{what}{}", format_metrics(last)),
            });
        } else if let Some(last) = samples.last()
            && let Some(grade) = self.grade_lasting_harm(rollout, last, &verdicts)
        {
            return Some(grade);
        }
        if now.since_ms(window_begin) < window_ms {
            return None;
        }
        let lacks_pods = samples.len() >= SAMPLES_MIN
            && samples[samples.len() - FINAL_HEALTHY_SAMPLES_MIN..]
                .iter()
                .all(|sample| self.has_lost_ready_pods(rollout, sample));
        if lacks_pods && !self.undo {
            let why = "new pods are not ready, although the old pods were ready";
            return Some(self.harmful(why.to_owned()));
        }
        Some(self.final_grade(&verdicts, last, window_ms))
    }

    /// Detects harm from a preventive action that was already graded `Recovered` or `NoEffect`.
    /// Returns `None` for other actions: their undo would bring back the fault that they fixed, and
    /// the harm may come from a new fault.
    #[must_use]
    pub fn detect_late_harm(&self, window_ms: i64) -> Option<Outcome> {
        if !self.is_preventive() {
            return None;
        }
        // Only a regression can replace a grade. Other harm reaches a person as an incident.
        self.grade_harm(window_ms)
            .filter(|grade| matches!(grade, Outcome::Regressed { .. }))
    }

    fn grade_harm(&self, window_ms: i64) -> Option<Outcome> {
        let (_, verdicts) = self.samples_with_new_reports(self.rollout());
        self.grade_crashes()
            .or_else(|| self.detect_harm(&verdicts, window_ms))
    }

    /// Returns the samples that contain a new telemetry report, each with its verdict. Services
    /// report less often than the observer samples, so several samples can show the same report. A
    /// report counts only if its interval began after the rollout and hardly overlaps that of the
    /// previous report. A preventive action found no fault, so all harm during its rollout counts.
    fn samples_with_new_reports(
        &self,
        rollout: Rollout,
    ) -> (Vec<&HealthSample>, Vec<SampleVerdict>) {
        let begin = match rollout {
            Rollout::Complete { at, .. } if !self.is_preventive() => at,
            Rollout::InProgress { .. } if !self.is_preventive() => return Default::default(),
            _ => self.applied_at,
        };
        let earliest = begin.max(self.applied_at.plus_ms(IGNORE_SAMPLES_AFTER_WRITE_MS));
        let settled = self
            .after
            .iter()
            .filter(|l| l.target.at >= earliest && !l.has_lost_metrics);
        let mut last = None;
        let is_new = |(_, verdict): &(&HealthSample, SampleVerdict)| {
            let Some((reported, every_ms)) = verdict.report else {
                return true;
            };
            let is_next = reported >= earliest.max(begin.plus_ms(2 * every_ms))
                && last.is_none_or(|last| reported.since_ms(last) >= (every_ms * 4 / 5).max(1));
            if is_next {
                last = Some(reported);
            }
            is_next
        };
        let before = self.state_without_action();
        let read = |sample| {
            let verdict = self.evaluate_sample(rollout, &before, sample);
            (sample, self.ask_sufferers(verdict, sample))
        };
        settled.map(read).filter(is_new).unzip()
    }

    fn detect_harm(&self, verdicts: &[SampleVerdict], window_ms: i64) -> Option<Outcome> {
        let harm = CusumTest::with_false_alarm_rate(
            ((window_ms / SAMPLE_INTERVAL_MS_MIN) as f64).max(HARM_TEST_SAMPLES_MIN),
            FALSE_ALARM_RATE,
            WORSE_SAMPLE_PROBABILITIES.0,
            WORSE_SAMPLE_PROBABILITIES.1,
        );
        // The newest sample must show harm, because harm that has ended needs no undo.
        let Some(SampleVerdict {
            harm: Some(newest),
            common: false,
            ..
        }) = verdicts.last()
        else {
            return None;
        };
        let holds = harm.reaches_bound(verdicts.iter().map(|w| {
            if w.common && w.harm.is_some() {
                None
            } else {
                Some(w.harm.is_some())
            }
        }));
        holds.then(|| match newest.clone() {
            Harm::Worse(why) => self.harmful(why),
            Harm::Uncompared(why) => self.harmful_without_comparison(why),
        })
    }

    fn final_grade(
        &self,
        verdicts: &[SampleVerdict],
        last: Option<&ServiceHealth>,
        window_ms: i64,
    ) -> Outcome {
        let samples = if self.is_preventive() {
            2 * SAMPLES_MIN
        } else {
            SAMPLES_MIN
        };
        let end = &verdicts[verdicts.len().saturating_sub(FINAL_HEALTHY_SAMPLES_MIN)..];
        if verdicts.len() < samples {
            Outcome::Inconclusive {
                why: format!(
                    "only {} samples in {} s: too little telemetry to grade",
                    verdicts.len(),
                    window_ms / 1000
                ),
            }
        } else if end.iter().all(|w| w.healthy) {
            Outcome::Recovered {
                why: format!("healthy at the end of the window{}", format_metrics(last)),
            }
        } else if end.iter().all(|w| w.common) {
            Outcome::Inconclusive {
                why: format!(
                    "the rest of the cluster is worse too, so the effect is unknown{}",
                    format_metrics(last)
                ),
            }
        } else {
            let lacks_pods = last.is_some_and(|h| h.active.contains(&Symptom::ReplicasUnavailable));
            let what = if lacks_pods {
                "pods are still unavailable"
            } else if end.last().is_some_and(|w| w.healthy) {
                "the service is not yet steady"
            } else {
                "the symptoms persist"
            };
            Outcome::NoEffect {
                why: format!(
                    "{what} after {} s{}",
                    window_ms / 1000,
                    format_metrics(last)
                ),
            }
        }
    }

    /// Returns whether the action should end harm. An answer to a forecast only prevents it.
    pub fn is_repair(&self) -> bool {
        let forecasts = [Symptom::DiskFilling, Symptom::CertificateExpiring];
        // The symptoms of a catalogued remedy leave out work that is undone.
        let is_undone = self.before.target.leaves_work_undone()
            || self.symptoms.iter().any(|one| WORK_UNDONE.contains(one));
        let is_forecast = forecasts.iter().any(|one| self.symptoms.contains(one))
            || !(is_undone
                || self.symptoms.is_empty()
                || self.symptoms.iter().copied().any(has_impact));
        !self.undo && !self.is_preventive() && !is_forecast
    }

    /// Returns whether the action only saves costs or hardens. Nothing was broken before it, so
    /// "healthy" means "no harm". The same is assumed if the observer cannot measure any of the symptoms.
    pub fn is_preventive(&self) -> bool {
        if self.revert_for.is_some() {
            return false;
        }
        let is_measured =
            |s: &Symptom| s.is_built_in() || WORK_UNDONE.contains(s) || *s == BUDGET_BURNING;
        let mut symptoms = self.symptoms.iter();
        self.kind == RemediationKind::Harden
            || self.is_request_without_fault()
            || symptoms.any(|s| matches!(s, Symptom::OverRequested | Symptom::Idle))
            || (!self.symptoms.is_empty() && !self.symptoms.iter().any(is_measured))
    }
}

/// Returns whether requests fail or are slow without an improvement, and none of the last samples
/// was healthy.
fn is_stagnant(targets: &[&ServiceHealth], verdicts: &[SampleVerdict]) -> bool {
    let Some(from) = targets.len().checked_sub(STAGNANT_SAMPLES_MIN) else {
        return false;
    };
    let (Some(first), Some(last)) = (targets[from..].first(), targets.last()) else {
        return false;
    };
    let failing = last.error_ratio.map(Degree::of) >= Some(Degree::Severe);
    (failing || !(last.has_normal_latency() || last.is_p95_in_time()))
        && !has_improved(first, last)
        && verdicts[from..].iter().all(|w| !w.healthy && !w.common)
}

/// Returns whether a high error ratio or a high latency has fallen clearly.
fn has_improved(first: &ServiceHealth, last: &ServiceHealth) -> bool {
    let better = |then: Option<f64>, now: Option<f64>| {
        then.zip(now)
            .is_some_and(|(then, now)| now < then * IMPROVEMENT_RATIO)
    };
    let fewer = first
        .error_ratio
        .is_some_and(|then| then > HARMFUL_ERROR_RATIO_INCREASE)
        && better(first.error_ratio, last.error_ratio);
    fewer || (!first.has_normal_latency() && better(first.p95_s, last.p95_s))
}

fn format_metrics(health: Option<&ServiceHealth>) -> String {
    let Some(health) = health else {
        return String::new();
    };
    let latency = health
        .p95_s
        .map(|s| format!("; p95 {:.0} ms", s * 1000.0))
        .unwrap_or_default();
    let errors = health
        .error_ratio
        .map(|r| format!(", {:.1} % of requests fail", r * 100.0))
        .unwrap_or_default();
    format!("{latency}{errors}")
}
