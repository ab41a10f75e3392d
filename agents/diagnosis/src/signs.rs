//! Signs: yes-or-no questions about a service in an incident. Each answer has a sentence and a
//! source.

use crate::intervals::{container_window_ms, window_ms};
pub use crate::reach::{callees_of, callers_of};
pub use crate::words::{describe_idle_time, figures, words};
use picket_core::anomaly::{Anomaly, DetectorKind, Symptom};
use picket_core::evidence::EvidenceSource;
use picket_core::ids::ServiceId;
use picket_core::incident::{ChangeEvent, ChangeKind, Incident};
use picket_core::ports::{DiagnosisContext, Readings};
use picket_core::time::Timestamp;
use std::collections::BTreeSet;

// Most of these times are minimums: for a service that reports rarely, they are extended to one or
// more of its reporting intervals.

/// Timestamps of symptoms may be this much earlier than that of the change that caused them.
const CHANGE_SLACK_MS: i64 = 20_000;
/// A rollout this soon before the first harm is suspicious.
pub const ROLLOUT_JUST_BEFORE_MS: i64 = 120_000;
/// A rollout this long before the first harm may still be the cause.
pub const ROLLOUT_RECENT_MS: i64 = 600_000;
/// If memory rises this long before the first kill, it is a leak; a limit that is
/// too low is reached sooner.
const LONG_RAMP_MS: i64 = 45_000;
const LONG_RAMP_REPORTS: i64 = 9;
/// A shorter rise of memory may only be the start of the service.
const SURE_RAMP_MS: i64 = 30_000;
const SURE_RAMP_REPORTS: i64 = 6;
/// A new revision this soon after an action of picket comes from that action.
const PICKET_ROLLOUT_MS: i64 = 60_000;
/// Onsets this close together count as simultaneous, because detectors need some points.
const ONSET_SLACK_MS: i64 = 20_000;
/// Traffic that has been high for this long is not just a short wave.
pub const SUSTAINED_MS: i64 = 35_000;
pub const SUSTAINED_REPORTS: i64 = 8;
/// Unrelated services that deviate within this time probably have a common cause.
const SPREAD_MS: i64 = 90_000;
/// Number of such services, without the candidate.
const SPREAD_SERVICES: usize = 2;
/// At this multiple of the usual traffic it counts as high; a surge is over below `TRAFFIC_NORMAL`.
const TRAFFIC_ABOVE: f64 = 1.5;
const TRAFFIC_NORMAL: f64 = 1.2;
/// From this share of its limit on, CPU use counts as near the limit; below `CPU_MODEST` it is low.
const CPU_NEAR: f64 = 0.8;
const CPU_MODEST: f64 = 0.6;
/// From this share of its limit on, the working set counts as at the limit.
const AT_LIMIT: f64 = 0.9;
/// With fewer requests per second, a service counts as unused.
const NO_TRAFFIC: f64 = 0.01;
/// Minimum score of a serious security finding (direct signals score 10).
pub(crate) const SERIOUS_FINDING_SCORE: f64 = 5.0;

/// A question about one service.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Sign {
    Shows(Symptom),
    /// Its requests are slow or fail, according to its own metrics or its callers'.
    Degraded,
    /// Its callers see slow or failing calls to it.
    CallersComplain,
    /// Its callers see slow calls to it.
    CallersSlow,
    /// It has no metrics of its own requests.
    Unmeasured,
    /// Its requests wait for a connection. Without pool metrics, only unusually low CPU usage shows
    /// this.
    RequestsWait,
    /// Only pods on one node have exhausted their connection pools.
    OneNodeOnly,
    /// A service that it calls has a problem.
    CalleeUnhealthy,
    /// It has a problem with its own memory, CPU, pods, connection pools or disks.
    OwnResourceProblem,
    /// It is a workload of the fleet.
    KnownPeer,
    /// It had a rollout within two minutes before its first harm.
    RolloutJustBefore,
    /// It had a rollout within ten minutes before its first harm.
    RolloutRecent,
    /// Its memory has risen for at least 30 s and is forecast to reach the limit.
    MemoryForecast,
    /// Its memory rose for at least 45 s, up to the first kill if there was one.
    MemoryRampLong,
    /// It was killed for memory without such a long rise.
    MemoryRampShort,
    WorkingSetAtLimit,
    /// It gets more requests than usual now.
    TrafficAbove,
    /// It has had more requests than usual for some time.
    TrafficSustained,
    NoTraffic,
    /// Picket scaled it to zero, and its replicas have not been changed since.
    ScaledToZero,
    CpuNearLimit,
    /// Its CPU use is well below the limit.
    CpuModest,
    /// No other service deviated earlier.
    FirstToShow,
    /// Several unrelated services deviated at the same time without a reason of their own.
    SpreadUnrelated,
    /// A security sensor reported a serious finding.
    SeriousFinding,
}

/// The answer to a question.
#[derive(Clone, Debug, PartialEq)]
pub struct Observation {
    /// `None` if there are no data to decide it.
    pub present: Option<bool>,
    /// The answer as a sentence.
    pub text: String,
    /// Source of the evidence.
    pub source: EvidenceSource,
    pub at: Timestamp,
}

/// Returns true for symptoms of a problem in the service itself and not in what it calls.
#[must_use]
pub const fn is_local_symptom(symptom: Symptom) -> bool {
    matches!(
        symptom,
        Symptom::OomKilled
            | Symptom::Restarts
            | Symptom::CrashLoop
            | Symptom::MemoryHigh
            | Symptom::CpuHigh
            | Symptom::ConnectionsSaturated
            | Symptom::ReplicasUnavailable
            | Symptom::FailedScheduling
            | Symptom::DiskFilling
            | Symptom::CertificateExpiring
            | Symptom::OverRequested
            | Symptom::Idle
            | Symptom::SecurityFinding
            | Symptom::NodeUnavailable
    )
}

/// Returns true for symptoms that have their own sensor and do not show when an incident began.
#[must_use]
pub const fn is_standalone(symptom: Symptom) -> bool {
    matches!(
        symptom,
        Symptom::DiskFilling
            | Symptom::CertificateExpiring
            | Symptom::OverRequested
            | Symptom::Idle
            | Symptom::SecurityFinding
            | Symptom::MetricUnusual
            | Symptom::AlertFiring
            | Symptom::AlertsSilent
    )
}

/// Returns the newest change of this kind on a service within `least_ms` before `first`, or within
/// three of its reporting intervals if these are longer.
#[must_use]
pub fn change_before<'a>(
    service: &ServiceId,
    kind: ChangeKind,
    first: Timestamp,
    least_ms: i64,
    context: &'a DiagnosisContext,
) -> Option<&'a ChangeEvent> {
    let within_ms =
        -window_ms(CHANGE_SLACK_MS, 1, service, context)..=window_ms(least_ms, 3, service, context);
    context
        .changes
        .iter()
        .filter(|c| &c.service == service && c.kind == kind)
        .filter(|c| within_ms.contains(&first.since_ms(c.at)))
        .filter(|c| !(by_picket(c, context) || was_rolled_back(c, first, context)))
        .max_by_key(|c| c.at)
}

/// Returns true if an action of picket made the new revision: restarts and new
/// limits also create revisions.
fn by_picket(change: &ChangeEvent, context: &DiagnosisContext) -> bool {
    let within_ms = -CHANGE_SLACK_MS..=window_ms(PICKET_ROLLOUT_MS, 2, &change.service, context);
    context
        .changes
        .iter()
        .filter(|c| {
            matches!(c.kind, ChangeKind::Picket | ChangeKind::PicketRollback)
                && c.service == change.service
        })
        .any(|c| within_ms.contains(&change.at.since_ms(c.at)))
}

/// Returns true if picket has rolled this release back since, so that it cannot be the cause.
fn was_rolled_back(change: &ChangeEvent, first: Timestamp, context: &DiagnosisContext) -> bool {
    context
        .changes
        .iter()
        .filter(|c| c.kind == ChangeKind::PicketRollback && c.service == change.service)
        .any(|c| c.at > change.at && c.at < first)
}

/// Answers questions about one service.
#[derive(Debug)]
pub struct Observer<'a> {
    incident: &'a Incident,
    context: &'a DiagnosisContext,
    service: &'a ServiceId,
    readings: Option<&'a Readings>,
    callees: BTreeSet<ServiceId>,
    related: BTreeSet<ServiceId>,
}

impl<'a> Observer<'a> {
    #[must_use]
    pub fn new(
        service: &'a ServiceId,
        incident: &'a Incident,
        context: &'a DiagnosisContext,
    ) -> Self {
        let mut callees: BTreeSet<_> = context.graph.callees(service).into_iter().collect();
        callees.extend(
            incident
                .subgraph
                .iter()
                .filter(|(caller, _)| caller == service)
                .map(|(_, callee)| callee.clone()),
        );
        let related = callers_of(service, incident, context)
            .into_iter()
            .chain(callees_of(service, incident, context))
            .collect();
        Self {
            incident,
            context,
            service,
            readings: context.readings.get(service),
            callees,
            related,
        }
    }

    fn on(&self, service: &'a ServiceId) -> impl Iterator<Item = &'a Anomaly> {
        self.incident
            .anomalies
            .iter()
            .filter(move |a| &a.service == service)
    }

    fn own(&self, symptom: Symptom) -> Option<&'a Anomaly> {
        // The readings of the connection pools are newer than the anomaly, which lasts two windows
        // longer than its cause.
        if symptom == Symptom::ConnectionsSaturated
            && self
                .readings
                .is_some_and(|r| matches!(r.pools_full, Some((0, ..))))
        {
            return None;
        }
        self.on(self.service)
            .filter(|a| a.symptom == symptom && a.is_established())
            .min_by_key(|a| a.onset)
    }

    fn caller_anomaly(&self, slow_only: bool) -> Option<&'a Anomaly> {
        let service = self.service;
        self.incident.anomalies.iter().find(move |a| {
            a.peer.as_ref() == Some(service)
                && &a.service != service
                && (a.symptom == Symptom::DependencyLatencyHigh
                    || (!slow_only && a.symptom == Symptom::DependencyErrorsHigh))
        })
    }

    fn degraded(&self) -> Option<&'a Anomaly> {
        self.own(Symptom::ErrorRateHigh)
            .or_else(|| self.own(Symptom::LatencyHigh))
            .or_else(|| self.caller_anomaly(false))
    }

    /// Returns when its first harmful symptom, or its callers' first complaint, began.
    #[must_use]
    pub fn first_harm(&self) -> Option<Timestamp> {
        self.incident
            .anomalies
            .iter()
            .filter(|a| {
                (&a.service == self.service && picket_core::severity::has_impact(a.symptom))
                    || a.peer.as_ref() == Some(self.service)
            })
            .map(|a| a.onset)
            .min()
    }

    fn first(&self) -> Option<Timestamp> {
        self.incident
            .anomalies
            .iter()
            .filter(|a| {
                (&a.service == self.service || a.peer.as_ref() == Some(self.service))
                    && !is_standalone(a.symptom)
            })
            .map(|a| a.onset)
            .min()
    }

    fn rollout(&self, least_ms: i64) -> Option<&'a ChangeEvent> {
        change_before(
            self.service,
            ChangeKind::Deployment,
            self.first_harm()?,
            least_ms,
            self.context,
        )
    }

    fn window_ms(&self, least_ms: i64, reports: i64) -> i64 {
        window_ms(least_ms, reports, self.service, self.context)
    }

    fn ramp_ms(&self, least_ms: i64, reports: i64) -> i64 {
        container_window_ms(least_ms, reports, self.service, self.context)
    }

    fn traffic_ratio(&self) -> Option<f64> {
        let readings = self.readings?;
        let (now, usual) = (readings.request_rate?, readings.request_rate_usual?);
        (usual > NO_TRAFFIC && now.is_finite()).then(|| now / usual)
    }

    fn traffic_above(&self) -> bool {
        let shown = self.own(Symptom::TrafficHigh).is_some();
        self.traffic_ratio().map_or(shown, |ratio| {
            ratio >= TRAFFIC_ABOVE || (shown && ratio >= TRAFFIC_NORMAL)
        })
    }

    fn cpu(&self) -> Option<f64> {
        self.readings
            .and_then(|r| r.cpu_utilization)
            .filter(|v| v.is_finite())
    }

    /// Returns how long memory rose, until the first kill or until the rise was last seen. Memory
    /// that is high but constant does not count.
    fn memory_ramp_ms(&self) -> Option<i64> {
        let rise = self
            .own(Symptom::MemoryHigh)
            .filter(|a| a.detector == DetectorKind::Forecast)?;
        let until = self
            .own(Symptom::OomKilled)
            .map_or(rise.last_seen, |kill| kill.onset);
        Some(until.since_ms(rise.onset))
    }

    /// Returns the services that deviated at the same time by themselves and have no
    /// calls to or from this one.
    fn spread(&self) -> Vec<&'a ServiceId> {
        let Some(first) = self.first() else {
            return Vec::new();
        };
        let spread_ms = self.window_ms(SPREAD_MS, 2);
        let bad = |service: &'a ServiceId| {
            self.on(service)
                .filter(|a| matches!(a.symptom, Symptom::LatencyHigh | Symptom::ErrorRateHigh))
                .map(|a| a.onset)
                .min()
        };
        self.incident
            .services
            .iter()
            .filter(|other| *other != self.service && !self.related.contains(*other))
            .filter(|other| {
                bad(other).is_some_and(|onset| onset.since_ms(first).abs() <= spread_ms)
            })
            .filter(|other| {
                !self
                    .on(other)
                    .any(|a| is_local_symptom(a.symptom) && !is_standalone(a.symptom))
            })
            .filter(|other| {
                bad(other).is_none_or(|onset| {
                    change_before(
                        other,
                        ChangeKind::Deployment,
                        onset,
                        ROLLOUT_RECENT_MS,
                        self.context,
                    )
                    .is_none()
                })
            })
            .filter(|other| {
                !self
                    .context
                    .graph
                    .callees(other)
                    .iter()
                    .any(|callee| is_unhealthy(callee, self.incident))
            })
            .collect()
    }

    fn known(&self) -> bool {
        match &self.context.facts {
            Some(facts) => facts.services.contains_key(self.service),
            None => {
                self.readings.is_some() || self.context.graph.services().any(|s| s == self.service)
            }
        }
    }

    #[must_use]
    pub fn observe(&self, sign: Sign) -> Observation {
        use EvidenceSource as E;
        let name = &self.service.name;
        let now = self.context.now;
        let answer = |present: bool, text: String, source: E, at: Option<Timestamp>| Observation {
            present: Some(present),
            text,
            source: if present { source } else { E::Absence },
            at: at.unwrap_or(now),
        };
        let by = |found: Option<&Anomaly>, yes: &str, no: &str| match found {
            Some(a) => answer(
                true,
                format!("{yes} ({})", figures(a)),
                E::Anomaly,
                Some(a.last_seen),
            ),
            None => answer(false, no.to_owned(), E::Absence, None),
        };
        let yes_or_no =
            |yes: bool, source: E, at: Option<Timestamp>, if_yes: String, if_no: String| {
                answer(yes, if yes { if_yes } else { if_no }, source, at)
            };
        let unread = |what: &str| Observation {
            present: None,
            text: format!("no reading of {what} of {name}"),
            source: E::Absence,
            at: now,
        };
        match sign {
            Sign::Shows(symptom) => {
                let words = words(symptom);
                by(
                    self.own(symptom),
                    &format!("{name}: {words}"),
                    &format!("{name} does not show: {words}"),
                )
            }
            Sign::Degraded => by(
                self.degraded(),
                &format!("requests to {name} are slow or fail"),
                &format!("requests to {name} are neither slow nor failing"),
            ),
            Sign::CallersComplain => by(
                self.caller_anomaly(false),
                &format!("services that call {name} see it"),
                &format!("no service that calls {name} sees slow or failing calls"),
            ),
            Sign::CallersSlow => by(
                self.caller_anomaly(true),
                &format!("services that call {name} wait for it"),
                &format!("no service that calls {name} waits for it longer than usual"),
            ),
            Sign::Unmeasured => yes_or_no(
                self.readings.is_none_or(|r| r.request_rate.is_none()),
                E::Graph,
                None,
                format!("{name} does not measure its own requests"),
                format!("{name} measures its own requests, and what it shows gives no reason"),
            ),
            Sign::RequestsWait => self.requests_wait(),
            Sign::OneNodeOnly => {
                let Some((full, all, node)) = self.readings.and_then(|r| r.pools_full.clone())
                else {
                    return unread("pools by pod");
                };
                let node_name = node.as_deref().unwrap_or("one node");
                yes_or_no(
                    node.is_some() && full > 0 && full < all,
                    E::Facts,
                    None,
                    format!(
                        "only {full} of {all} pods of {name} are affected, all on {node_name}: \
                         the node may be the cause"
                    ),
                    format!("the pods of {name} that are affected are not those of one node"),
                )
            }
            Sign::CalleeUnhealthy => {
                let own = self
                    .own(Symptom::DependencyLatencyHigh)
                    .or_else(|| self.own(Symptom::DependencyErrorsHigh));
                let callee = self
                    .callees
                    .iter()
                    .find(|callee| is_unhealthy(callee, self.incident));
                match (own, callee) {
                    (Some(a), _) => answer(
                        true,
                        format!("what {name} calls is slow or fails ({})", figures(a)),
                        E::Anomaly,
                        Some(a.last_seen),
                    ),
                    (None, Some(callee)) => answer(
                        true,
                        format!("{callee}, which {name} calls, is in trouble"),
                        E::Graph,
                        None,
                    ),
                    (None, None) => answer(
                        false,
                        format!("nothing that {name} calls is in trouble"),
                        E::Graph,
                        None,
                    ),
                }
            }
            Sign::OwnResourceProblem => by(
                self.on(self.service).find(|a| {
                    is_local_symptom(a.symptom)
                        && (!is_standalone(a.symptom) || a.symptom == Symptom::DiskFilling)
                }),
                &format!("{name} has trouble of its own"),
                &format!("memory, CPU, pods and connections of {name} are as usual"),
            ),
            Sign::KnownPeer => yes_or_no(
                self.known(),
                E::Graph,
                None,
                format!("{name} is a workload of this fleet"),
                format!("{name} is not a workload of this fleet"),
            ),
            Sign::RolloutJustBefore => self.rollout_sign(ROLLOUT_JUST_BEFORE_MS),
            Sign::RolloutRecent => self.rollout_sign(ROLLOUT_RECENT_MS),
            Sign::MemoryForecast => {
                let sure = self
                    .memory_ramp_ms()
                    .is_some_and(|ms| ms >= self.ramp_ms(SURE_RAMP_MS, SURE_RAMP_REPORTS));
                let yes =
                    format!("memory of {name} rises towards its limit and does not level off");
                yes_or_no(
                    sure,
                    E::Anomaly,
                    None,
                    yes,
                    format!("memory of {name} does not rise for long towards its limit"),
                )
            }
            Sign::MemoryRampLong => {
                let ramp = self.memory_ramp_ms();
                let seconds = ramp.unwrap_or(0) / 1000;
                let long =
                    ramp.is_some_and(|ms| ms >= self.ramp_ms(LONG_RAMP_MS, LONG_RAMP_REPORTS));
                yes_or_no(
                    long,
                    E::Anomaly,
                    None,
                    format!("memory of {name} rose for {seconds} s"),
                    format!("memory of {name} did not rise for long"),
                )
            }
            Sign::MemoryRampShort => {
                let long_ms = self.ramp_ms(LONG_RAMP_MS, LONG_RAMP_REPORTS);
                let short = self.own(Symptom::OomKilled).is_some()
                    && self.memory_ramp_ms().is_none_or(|ms| ms < long_ms);
                yes_or_no(
                    short,
                    E::Anomaly,
                    None,
                    format!("{name} was killed without a long rise of memory before"),
                    format!("{name} was not killed out of a short rise of memory"),
                )
            }
            Sign::WorkingSetAtLimit => {
                let both = self
                    .readings
                    .and_then(|r| r.memory_working_set_max_bytes.zip(r.memory_limit_bytes))
                    .filter(|(_, limit)| *limit > 0.0);
                let Some((used, limit)) = both else {
                    return unread("working set and limit");
                };
                let figures = format!(
                    "{:.0} of {:.0} MiB",
                    used / 1_048_576.0,
                    limit / 1_048_576.0
                );
                yes_or_no(
                    used >= AT_LIMIT * limit,
                    E::Facts,
                    None,
                    format!("the working set of {name} reaches its limit: {figures}"),
                    format!("the working set of {name} stays below its limit: {figures}"),
                )
            }
            Sign::TrafficAbove => {
                let figures = self.traffic_ratio().map_or_else(
                    || "by its detector".to_owned(),
                    |r| format!("{r:.1} times the usual"),
                );
                yes_or_no(
                    self.traffic_above(),
                    E::Facts,
                    None,
                    format!("{name} gets more requests than usual, {figures}"),
                    format!("{name} gets no more requests than usual"),
                )
            }
            Sign::TrafficSustained => {
                let Some(since) = self.own(Symptom::TrafficHigh) else {
                    return unread("how long traffic is high");
                };
                let seconds = now.since_ms(since.onset) / 1000;
                yes_or_no(
                    seconds * 1000 >= self.window_ms(SUSTAINED_MS, SUSTAINED_REPORTS),
                    E::Anomaly,
                    Some(since.last_seen),
                    format!("the higher load on {name} has lasted {seconds} s"),
                    format!("the higher load on {name} has lasted only {seconds} s"),
                )
            }
            Sign::NoTraffic => {
                let Some(rate) = self.readings.and_then(|r| r.request_rate) else {
                    return unread("the request rate");
                };
                yes_or_no(
                    rate <= NO_TRAFFIC,
                    E::Facts,
                    None,
                    format!("{name} gets no requests"),
                    format!("{name} gets {rate:.2} requests per second"),
                )
            }
            Sign::ScaledToZero => {
                let before = self
                    .readings
                    .filter(|r| r.replicas_desired == Some(0))
                    .and_then(|r| r.replicas_before_zero);
                yes_or_no(
                    before.is_some(),
                    E::Facts,
                    None,
                    format!(
                        "{name} has no replicas since picket scaled it from {} to zero",
                        before.unwrap_or_default()
                    ),
                    format!("{name} does not stand at zero replicas by picket's doing"),
                )
            }
            Sign::CpuNearLimit => {
                let figures = self.cpu().map_or_else(
                    || "by its detector".to_owned(),
                    |u| format!("{:.0} % of its limit", u * 100.0),
                );
                let near = self.cpu().map_or_else(
                    || self.own(Symptom::CpuHigh).is_some(),
                    |u| u >= CPU_NEAR || (u >= CPU_MODEST && self.own(Symptom::CpuHigh).is_some()),
                );
                yes_or_no(
                    near,
                    E::Facts,
                    None,
                    format!("CPU of {name} is near its limit ({figures})"),
                    format!("CPU of {name} is not near its limit ({figures})"),
                )
            }
            Sign::CpuModest => {
                let high = self.own(Symptom::CpuHigh).is_some();
                let modest = match self.cpu() {
                    Some(used) => Some(used < CPU_MODEST && !high),
                    None if high => Some(false),
                    None => self.own(Symptom::CpuLow).map(|_| true),
                };
                let Some(modest) = modest else {
                    return unread("CPU");
                };
                yes_or_no(
                    modest,
                    E::Facts,
                    None,
                    format!("CPU of {name} is well below its limit"),
                    format!("CPU of {name} is busy"),
                )
            }
            Sign::FirstToShow => {
                let earliest = self
                    .incident
                    .anomalies
                    .iter()
                    .filter(|a| !is_standalone(a.symptom))
                    .map(|a| a.onset)
                    .min();
                let (Some(first), Some(earliest)) = (self.first(), earliest) else {
                    return unread("the onset");
                };
                let late = first.since_ms(earliest);
                yes_or_no(
                    late <= self.window_ms(ONSET_SLACK_MS, 1),
                    E::Graph,
                    Some(first),
                    format!("no service deviated before {name}"),
                    format!("{name} deviated {} s after another service", late / 1000),
                )
            }
            Sign::SpreadUnrelated => {
                let others = self.spread();
                let names: Vec<_> = others.iter().take(4).map(|s| s.name.as_str()).collect();
                yes_or_no(
                    others.len() >= SPREAD_SERVICES,
                    E::Graph,
                    None,
                    format!(
                        "{} went bad at the same time and neither call {name} nor are called by it",
                        names.join(", ")
                    ),
                    format!("no group of unrelated services went bad together with {name}"),
                )
            }
            Sign::SeriousFinding => {
                let found = self
                    .on(self.service)
                    .filter(|a| a.symptom == Symptom::SecurityFinding)
                    .max_by(|a, b| a.score.total_cmp(&b.score));
                by(
                    found.filter(|a| a.score >= SERIOUS_FINDING_SCORE),
                    &format!("a grave security finding on {name}"),
                    &format!("no grave security finding on {name}"),
                )
            }
        }
    }

    fn requests_wait(&self) -> Observation {
        let (name, now) = (&self.service.name, self.context.now);
        let pool = self.own(Symptom::ConnectionsSaturated);
        let is_measured = pool.is_some() || self.readings.is_some_and(|r| r.pools_full.is_some());
        let (present, text, source, at) = match pool {
            Some(a) => (
                Some(true),
                format!("requests to {name} wait for a connection ({})", figures(a)),
                EvidenceSource::Anomaly,
                a.last_seen,
            ),
            None if is_measured => (
                Some(false),
                format!("{name} has connections left"),
                EvidenceSource::Absence,
                now,
            ),
            None if self.cpu().is_some() && self.own(Symptom::CpuLow).is_none() => (
                Some(false),
                format!("CPU of {name} is as busy as usual"),
                EvidenceSource::Absence,
                now,
            ),
            None => (
                None,
                format!("no reading of a connection pool of {name}"),
                EvidenceSource::Absence,
                now,
            ),
        };
        Observation {
            present,
            text,
            source,
            at,
        }
    }

    fn rollout_sign(&self, least_ms: i64) -> Observation {
        let name = &self.service.name;
        match self.rollout(least_ms) {
            Some(change) => {
                let before = self
                    .first_harm()
                    .map_or(0, |first| first.since_ms(change.at).max(0) / 1000);
                Observation {
                    present: Some(true),
                    text: format!(
                        "{name} was changed {before} s before the trouble: {}",
                        change.what
                    ),
                    source: EvidenceSource::Change,
                    at: change.at,
                }
            }
            None => Observation {
                present: Some(false),
                text: format!(
                    "no rollout of {name} in the {} minutes before the trouble",
                    least_ms / 60_000
                ),
                source: EvidenceSource::Absence,
                at: self.context.now,
            },
        }
    }
}

fn is_unhealthy(service: &ServiceId, incident: &Incident) -> bool {
    incident.anomalies.iter().any(|a| {
        &a.service == service
            && !is_standalone(a.symptom)
            && (is_local_symptom(a.symptom)
                || matches!(a.symptom, Symptom::LatencyHigh | Symptom::ErrorRateHigh))
    })
}
