//! Samples of service health, and the verdict that one sample gives on an action.

use picket_core::action::RemediationKind;
use picket_core::anomaly::Symptom;
use picket_core::ids::ServiceId;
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
    /// Whether a pod of the target is missing or not ready; `None` if the observer did not find the
    /// target in the cluster.
    pub lacks_pods: Option<bool>,
}

/// Latency is normal up to this multiple of its baseline.
const NORMAL_LATENCY_FACTOR_MAX: f64 = 1.5;
/// The error ratio is normal up to this amount above its baseline.
const NORMAL_ERROR_RATIO_INCREASE_MAX: f64 = 0.02;
/// Latency counts as harm if it exceeds this multiple of its value before the action.
const HARMFUL_LATENCY_FACTOR: f64 = 1.5;
/// The error ratio counts as harm if it has risen by more than this amount since the action.
pub(super) const HARMFUL_ERROR_RATIO_INCREASE: f64 = 0.05;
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
    pub(super) fn is_reporting(&self) -> bool {
        self.reported.is_some_and(|(last, every_ms)| {
            self.at.since_ms(last)
                <= SILENT_AFTER_MS_MIN.max(SILENT_AFTER_MISSED_REPORTS * every_ms)
        })
    }

    /// Returns whether the latency is normal or unknown.
    pub(super) fn has_normal_latency(&self) -> bool {
        is_normal_or_unknown(self.p95_s, self.p95_usual_s, |now, usual| {
            now <= usual * NORMAL_LATENCY_FACTOR_MAX + NEGLIGIBLE_LATENCY_CHANGE_S
        })
    }

    /// Returns whether the error ratio is normal or unknown.
    pub(super) fn has_normal_errors(&self) -> bool {
        is_normal_or_unknown(self.error_ratio, self.error_ratio_usual, |now, usual| {
            now <= usual + NORMAL_ERROR_RATIO_INCREASE_MAX
        })
    }

    /// Describes how the service is worse than before, or returns `None` if it is not.
    fn describe_deterioration(&self, before: &Self) -> Option<String> {
        if let (Some(now), Some(before)) = (
            self.error_ratio,
            before.error_ratio.or(self.error_ratio_usual),
        ) && now > before + HARMFUL_ERROR_RATIO_INCREASE
        {
            return Some(format!(
                "{:.1} % of requests fail, {:.1} % did before the action",
                now * 100.0,
                before * 100.0
            ));
        }
        if let (Some(now), Some(before)) = (self.p95_s, before.p95_s.or(self.p95_usual_s))
            && now > before * HARMFUL_LATENCY_FACTOR + NEGLIGIBLE_LATENCY_CHANGE_S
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

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct SampleVerdict {
    /// Whether the target is healthy.
    pub healthy: bool,
    /// How the target or a caller is worse than before the action.
    pub harm: Option<String>,
    /// Whether the whole cluster is worse too, so that the action may not be the cause.
    pub common: bool,
    /// The time and interval (in ms) of the telemetry report that the verdict is based on; `None`
    /// if the verdict is based on a new symptom.
    pub report: Option<(Timestamp, i64)>,
}

/// Compares a sample with the one before the action. The metrics of a quarantined workload are
/// ignored, because the action blocks its traffic on purpose.
pub(super) fn evaluate_sample(
    kind: RemediationKind,
    symptoms: &[Symptom],
    before: &HealthSample,
    now: &HealthSample,
) -> SampleVerdict {
    if kind == RemediationKind::Quarantine {
        return SampleVerdict {
            healthy: !now.target.active.contains(&Symptom::SecurityFinding),
            ..SampleVerdict::default()
        };
    }
    let counts = |s: &Symptom| has_impact(*s) || (is_early_warning(*s) && symptoms.contains(s));
    let healthy = !now.target.active.iter().any(counts)
        && now.target.has_normal_latency()
        && now.target.has_normal_errors();
    let happened = describe_new_symptom(kind, symptoms, before, now).map(|why| (why, None));
    let harm = happened
        .or_else(|| {
            Some((
                now.target.describe_deterioration(&before.target)?,
                now.target.reported,
            ))
        })
        .or_else(|| find_harmed_caller(before, now));
    let (harm, report) = harm.map_or((None, now.target.reported), |(why, report)| {
        (Some(why), report)
    });
    SampleVerdict {
        healthy,
        harm,
        common: is_harm_cluster_wide(before, now),
        report: report.filter(|_| before.target.is_reporting()),
    }
}

fn describe_new_symptom(
    kind: RemediationKind,
    symptoms: &[Symptom],
    before: &HealthSample,
    now: &HealthSample,
) -> Option<String> {
    let had = |s: Symptom| before.target.active.contains(&s) || symptoms.contains(&s);
    // A pod in a crash loop is reported as unavailable only minutes later, which must not count
    // against a rollback: undoing it would restore the release that crashes.
    let was_unavailable = kind == RemediationKind::Rollback
        && had(Symptom::CrashLoop)
        && before.lacks_pods != Some(false);
    let mut new = now.target.active.iter().filter(|s| !had(**s));
    let what = new.find_map(|symptom| match symptom {
        Symptom::CrashLoop => Some("a container is in a crash loop"),
        Symptom::OomKilled => Some("a container was OOMKilled"),
        Symptom::ReplicasUnavailable if !was_unavailable => Some("pods are unavailable"),
        _ => None,
    })?;
    Some(format!("{what}, which is new since the action"))
}

/// Finds a caller that was healthy before the action and is worse now, and returns the reason with
/// the caller's report. A caller that was unhealthy before proves nothing about the action.
fn find_harmed_caller(
    before: &HealthSample,
    now: &HealthSample,
) -> Option<(String, Option<(Timestamp, i64)>)> {
    now.callers.iter().find_map(|(service, health)| {
        let then = before
            .callers
            .get(service)
            .filter(|then| then.has_normal_latency() && then.has_normal_errors())?;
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
