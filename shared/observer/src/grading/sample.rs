//! Samples of service health, and the verdict that one sample gives on an action.

use super::rollout::Rollout;
use super::{ApiHealth, Outages, WatchedAction};
use picket_core::anomaly::Symptom;
use picket_core::harm::{BUDGET_BURNING, Degree, WORK_UNDONE, late_after_ms};
use picket_core::ids::ServiceId;
use picket_core::pods::WorkloadPods;
use picket_core::severity::has_impact;
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// The state of one service at one moment.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ServiceHealth {
    pub at: Timestamp,
    /// The active symptoms of the service.
    pub active: Vec<Symptom>,
    /// The service's 95th percentile latency in seconds; `None` if it had no requests.
    pub p95_s: Option<f64>,
    /// The baseline of `p95_s`.
    pub p95_usual_s: Option<f64>,
    /// The share of requests that fail, 0..1.
    pub error_ratio: Option<f64>,
    /// The baseline of `error_ratio`.
    pub error_ratio_usual: Option<f64>,
    /// The time of the report that these figures come from, and the usual time between two reports
    /// in ms; `None` if the service reports nothing.
    pub reported: Option<(Timestamp, i64)>,
    /// The shares of its newest requests that fail and that are late, beyond what is usual for their
    /// routes. Without them, the figures above are compared with their baselines.
    pub harm: Option<[f64; 2]>,
    /// Like `reported`, for the figures that show work left undone.
    pub work_reported: Option<(Timestamp, i64)>,
}

/// The health of an action's target, its callers and unrelated services at one moment.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct HealthSample {
    pub target: ServiceHealth,
    /// The callers of the target, because harm of the action appears there too.
    pub callers: BTreeMap<ServiceId, ServiceHealth>,
    /// Unrelated services without an action of their own. The action did not cause problems that
    /// they have too.
    pub peers: BTreeMap<ServiceId, ServiceHealth>,
    /// The target's pods and when they were read; `None` if the observer did not find the target in
    /// the cluster.
    pub pods: Option<(Timestamp, WorkloadPods)>,
    /// The target's requests per second.
    pub request_rate: Option<f64>,
    /// Whether no telemetry shows the target's requests or memory.
    pub is_blind: bool,
    /// Whether the cluster has lost the metrics that would show the target's harm.
    pub has_lost_metrics: bool,
    /// Before the action: how long pods must run to outlast the target's last crash.
    pub quiet_needed_ms: Option<i64>,
    /// Before the action: how long the target's pods usually need to start.
    pub usual_start_ms: Option<i64>,
    /// Whether unrelated workloads suffer from a cause that the target is exposed to as well.
    pub is_amid_shared_fault: bool,
    /// Known only for a revert or a restore.
    pub api: ApiHealth,
    pub outages: Outages,
}

/// Latency counts as harm if it exceeds this multiple of its value before the action, and of its
/// usual one.
const HARMFUL_LATENCY_FACTOR: f64 = 1.5;
/// The error ratio counts as harm if it has risen by more than this amount since the action.
pub(super) const HARMFUL_ERROR_RATIO_INCREASE: f64 = 0.05;
/// A service is not healthy for this long after a crash.
const CRASH_COUNTS_FOR_MS: i64 = 30_000;
/// A change of latency by less than this many seconds is ignored.
const NEGLIGIBLE_LATENCY_CHANGE_S: f64 = 0.05;
/// The minimum number of unrelated services needed to conclude that the whole cluster has
/// deteriorated.
const PEERS_MIN: usize = 3;

/// A service counts as silent after this many report intervals without a report, but not before
/// `SILENT_AFTER_MS_MIN`.
const SILENT_AFTER_MISSED_REPORTS: i64 = 3;
const SILENT_AFTER_MS_MIN: i64 = 20_000;

impl ServiceHealth {
    /// Returns whether the service's last report is recent enough that it does not count as silent.
    pub fn is_reporting(&self) -> bool {
        self.reported.is_some_and(|(last, every_ms)| {
            self.at.since_ms(last)
                <= SILENT_AFTER_MS_MIN.max(SILENT_AFTER_MISSED_REPORTS * every_ms)
        })
    }

    /// Returns whether the latency is normal or unknown. Among few requests, one or two are late by
    /// chance; if that lasts, it becomes a symptom.
    pub(super) fn has_normal_latency(&self) -> bool {
        self.harm.map_or(self.is_p95_in_time(), |[_, late]| {
            Degree::of(late) < Degree::Severe
        })
    }

    pub(super) fn is_p95_in_time(&self) -> bool {
        is_normal_or_unknown(self.p95_s, self.p95_usual_s, |now, usual| {
            now * 1000.0 <= late_after_ms(usual * 1000.0)
        })
    }

    /// Returns whether the error ratio is normal or unknown.
    pub(super) fn has_normal_errors(&self) -> bool {
        match self.harm {
            Some([failed, _]) => Degree::of(failed) == Degree::None,
            None => is_normal_or_unknown(self.error_ratio, self.error_ratio_usual, |now, usual| {
                Degree::of(now - usual) == Degree::None
            }),
        }
    }

    /// An outage is never usual, even if a young baseline has learned it.
    pub(super) fn is_out(&self) -> bool {
        self.error_ratio.map(Degree::of) == Some(Degree::Outage)
    }

    pub fn leaves_work_undone(&self) -> bool {
        self.active.iter().any(|one| WORK_UNDONE.contains(one))
    }

    /// Uses the baselines of `then`, because later ones may have learned the fault.
    fn has_bad_figures(&self, then: &Self) -> bool {
        let as_then = Self {
            p95_usual_s: then.p95_usual_s,
            error_ratio_usual: then.error_ratio_usual,
            ..self.clone()
        };
        !(as_then.has_normal_latency() && as_then.has_normal_errors()) || self.is_out()
    }

    /// Returns whether requests or calls are slow or fail, or work is left undone.
    pub fn suffers(&self, then: &Self) -> bool {
        self.has_bad_figures(then) || self.has_symptom_of_harm()
    }

    pub fn has_symptom_of_harm(&self) -> bool {
        let symptoms = [
            Symptom::ErrorRateHigh,
            Symptom::LatencyHigh,
            Symptom::DependencyErrorsHigh,
            Symptom::DependencyLatencyHigh,
        ];
        self.leaves_work_undone() || self.active.iter().any(|one| symptoms.contains(one))
    }

    /// An anomaly outlasts its fault by several reports, so figures tell better when that ended.
    pub(super) fn still_suffers(&self, then: &Self) -> bool {
        // With little traffic, the newest requests reach far back, so the last report must agree.
        let last_report = Self {
            harm: None,
            ..self.clone()
        };
        (self.has_bad_figures(then) && last_report.suffers(then))
            || (!then.has_bad_figures(then) && self.has_symptom_of_harm())
            || self.leaves_work_undone()
    }

    /// A figure that has gone missing since `then` is not a normal one.
    pub(super) fn has_recovered_from(&self, then: &Self) -> bool {
        let figures = [
            (then.p95_s, self.p95_s),
            (then.error_ratio, self.error_ratio),
        ];
        !self.suffers(then)
            && (self.work_reported > then.work_reported || !then.leaves_work_undone())
            && figures
                .iter()
                .all(|(then, now)| now.is_some() || then.is_none())
    }

    /// Takes the higher latency and error ratio of `other`, unless it was reported after `until`.
    pub(super) fn keep_worse(&mut self, other: &Self, until: Timestamp) {
        let higher = |a: Option<f64>, b: Option<f64>| if b > a { b } else { a };
        if other.reported.map_or(other.at, |(at, _)| at) <= until {
            self.p95_s = higher(self.p95_s, other.p95_s);
            self.error_ratio = higher(self.error_ratio, other.error_ratio);
        }
    }

    /// Describes how the service is worse than before, or returns `None` if it is not.
    fn describe_deterioration(&self, before: &Self) -> Option<String> {
        if let (Some(now), Some(before)) = (self.error_ratio, before.error_ratio)
            && now > before + HARMFUL_ERROR_RATIO_INCREASE
        {
            return Some(format!(
                "{:.1} % of requests fail, {:.1} % did before the action",
                now * 100.0,
                before * 100.0
            ));
        }
        // A request that fails often ends sooner than one that is served.
        let failed_more = (self.error_ratio.zip(before.error_ratio))
            .is_some_and(|(now, before)| before > now + HARMFUL_ERROR_RATIO_INCREASE);
        // During a fault, only the quickest requests may have ended at all.
        let usual_s = before.p95_usual_s.unwrap_or(0.0);
        if let (Some(now), Some(before)) = (self.p95_s, before.p95_s)
            && !failed_more
            && now > before.max(usual_s) * HARMFUL_LATENCY_FACTOR + NEGLIGIBLE_LATENCY_CHANGE_S
        {
            return Some(format!(
                "p95 is {:.0} ms, it was {:.0} ms before the action",
                now * 1000.0,
                before * 1000.0
            ));
        }
        None
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Harm {
    /// How the target or a caller is worse than before the action.
    Worse(String),
    /// How the target's requests fare, if nothing shows how they fared before.
    Uncompared(String),
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct SampleVerdict {
    /// Whether the target is healthy.
    pub healthy: bool,
    pub harm: Option<Harm>,
    /// Whether the whole cluster is worse too, so that the action may not be the cause.
    pub common: bool,
    /// The time and interval (in ms) of the telemetry report that the verdict is based on; `None`
    /// if the verdict is based on a new symptom.
    pub report: Option<(Timestamp, i64)>,
}

impl WatchedAction {
    /// Compares a sample with the state without the action.
    pub(super) fn evaluate_sample(
        &self,
        rollout: Rollout,
        before: &HealthSample,
        now: &HealthSample,
    ) -> SampleVerdict {
        let common = now.is_amid_shared_fault || is_harm_cluster_wide(before, now);
        if self.revert_for.is_some() {
            let verdict = self.evaluate_revert_sample(rollout, before, now);
            return SampleVerdict { common, ..verdict };
        }
        let counts = |s: &Symptom| {
            has_impact(*s)
                || ((is_early_warning(*s) || *s == BUDGET_BURNING) && self.symptoms.contains(s))
        };
        let healthy = !now.target.active.iter().any(counts)
            && now.target.has_normal_latency()
            && now.target.has_normal_errors()
            && are_pods_well(rollout, now);
        let happened = self.describe_new_symptom(rollout, now);
        let harm = happened
            .map(|why| (Harm::Worse(why), None))
            .or_else(|| self.find_request_harm(before, now));
        let (harm, report) = harm.map_or((None, now.target.reported), |(why, report)| {
            (Some(why), report)
        });
        SampleVerdict {
            healthy,
            harm,
            common,
            report: report.filter(|_| before.target.is_reporting()),
        }
    }

    /// Returns whether pods that the action made ready are not ready any more.
    pub(super) fn has_lost_ready_pods(&self, rollout: Rollout, now: &HealthSample) -> bool {
        (self.replaces_pods() || self.is_preventive())
            && !self.were_pods_broken()
            && has_fewer_ready_pods(rollout, now)
    }

    /// Telemetry does not say whether an old pod or a new one crashed, so its crashes count only
    /// where the API does not show the pods.
    fn describe_new_symptom(&self, rollout: Rollout, now: &HealthSample) -> Option<String> {
        if self.were_pods_broken() {
            return None;
        }
        let is_blind = now.pods.is_none();
        let active = now.target.active.iter();
        let mut new = active.filter(|symptom| !self.before.target.active.contains(symptom));
        let what = new.find_map(|symptom| match symptom {
            Symptom::CrashLoop if is_blind => Some("a container is in a crash loop"),
            Symptom::OomKilled if is_blind => Some("a container was OOMKilled"),
            Symptom::ReplicasUnavailable if is_blind || self.has_lost_ready_pods(rollout, now) => {
                Some("pods are unavailable")
            }
            _ => None,
        })?;
        Some(format!("{what}, which is new since the action"))
    }

    /// Describes how requests fare worse than without the action, with the report that shows it.
    fn find_request_harm(
        &self,
        before: &HealthSample,
        now: &HealthSample,
    ) -> Option<(Harm, Option<(Timestamp, i64)>)> {
        // A pod that crashes measures none of the requests that it loses, so its figures look
        // better than it was.
        let is_comparable = !self.were_pods_broken() || now.target.is_out();
        if !is_comparable || self.has_load_outgrown_new_pods(now) {
            return None;
        }
        let own = now.target.describe_deterioration(&before.target);
        let at_caller = find_harmed_caller(before, now);
        let is_steady = before
            .pods
            .is_none_or(|(at, pods)| super::serves_steadily(&pods, at));
        if is_steady && self.was_target_measured(before) {
            let harm = own.map(|why| (why, now.target.reported)).or(at_caller);
            return harm.map(|(why, report)| (Harm::Worse(why), report));
        }
        if let Some((why, report)) = at_caller {
            return Some((Harm::Worse(why), report));
        }
        let is_newly_out = now.target.is_out() && !before.target.is_out();
        (own.is_some() || is_newly_out).then(|| {
            let figures = super::format_metrics(Some(&now.target));
            let why = format!("requests fail or are slow{figures}");
            (Harm::Uncompared(why), now.target.reported)
        })
    }

    /// Returns whether each pod has as many requests as before a scale-up. Fewer pods would then do
    /// worse still.
    fn has_load_outgrown_new_pods(&self, now: &HealthSample) -> bool {
        let load = |sample: &HealthSample| {
            let ready = sample.pods?.1.ready();
            Some((ready, sample.request_rate? / f64::from(ready.max(1))))
        };
        let loads = load(&self.before).zip(load(now));
        !self.replaces_pods() && loads.is_some_and(|(then, now)| now.0 > then.0 && now.1 >= then.1)
    }
}

fn has_fewer_ready_pods(rollout: Rollout, now: &HealthSample) -> bool {
    matches!((rollout, now.pods), (Rollout::Complete { at, ready }, Some((read_at, pods)))
        if read_at >= at && pods.ready() < ready.min(pods.desired))
}

pub(super) fn are_pods_well(rollout: Rollout, now: &HealthSample) -> bool {
    match (rollout, now.pods) {
        (Rollout::InProgress { .. }, _) => false,
        (Rollout::Complete { at, .. }, Some((read_at, pods))) => {
            let is_recent = |crash| read_at.since_ms(crash) < CRASH_COUNTS_FOR_MS;
            read_at >= at
                && !has_fewer_ready_pods(rollout, now)
                && !pods.current.crashed_at.is_some_and(is_recent)
        }
        _ => true,
    }
}

/// Finds a caller that was healthy before the action and is worse now, and returns the reason with
/// the caller's report. A caller that was unhealthy or silent before proves nothing about the action.
fn find_harmed_caller(
    before: &HealthSample,
    now: &HealthSample,
) -> Option<(String, Option<(Timestamp, i64)>)> {
    now.callers.iter().find_map(|(service, health)| {
        let then = before.callers.get(service).filter(|then| {
            then.is_witness() && then.has_normal_latency() && then.has_normal_errors()
        })?;
        health
            .describe_deterioration(then)
            .map(|why| (format!("at its caller {service}: {why}"), health.reported))
    })
}

/// Returns whether at least half of the unrelated services have deteriorated too.
fn is_harm_cluster_wide(before: &HealthSample, now: &HealthSample) -> bool {
    let compared: Vec<_> = now
        .peers
        .iter()
        .filter_map(|(service, health)| Some((health, before.peers.get(service)?)))
        .collect();
    let worse = compared
        .iter()
        .filter(|(health, then)| health.describe_deterioration(then).is_some())
        .count();
    compared.len() >= PEERS_MIN && worse * 2 >= compared.len()
}

/// Returns whether a symptom is a risk without an effect on users yet. Traffic, CPU and memory
/// usage vary too much to grade an action.
const fn is_early_warning(symptom: Symptom) -> bool {
    matches!(
        symptom,
        Symptom::DiskFilling
            | Symptom::CertificateExpiring
            | Symptom::SecurityFinding
            | Symptom::FailedScheduling
    )
}

/// Applies the predicate `holds` to a metric's current value and its baseline. Returns true if
/// either is missing.
fn is_normal_or_unknown(
    now: Option<f64>,
    usual: Option<f64>,
    holds: impl Fn(f64, f64) -> bool,
) -> bool {
    match (now, usual) {
        (Some(now), Some(usual)) => holds(now, usual),
        _ => true,
    }
}
