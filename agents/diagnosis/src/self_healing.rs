//! Recognises self-healing incidents. Picket must not act on these, even if their cause is clear.

use crate::catalogue::CauseProfile;
use crate::engine::EngineSettings;
use crate::intervals::{reporting_interval_ms, window_for_reports_ms};
use crate::signs::{
    HIGH_TRAFFIC_RATIO, SUSTAINED_TRAFFIC_MIN_MS, SUSTAINED_TRAFFIC_MIN_REPORTS,
    is_independent_of_request_metrics, latest_change_before,
};
use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::clues::RequestCounts;
use picket_core::decided::Rule;
use picket_core::harm::{Degree, Harm, WORK_UNDONE};
use picket_core::ids::ServiceId;
use picket_core::incident::{ChangeKind, Incident};
use picket_core::ports::{DiagnosisContext, Readings};
use picket_core::severity::has_impact;

/// Errors and latency count as recovering once they fall below this share of the last minute's
/// peak.
const RECOVERING_SHARE_OF_PEAK: f64 = 0.65;
/// Replaces `RECOVERING_SHARE_OF_PEAK` for the errors of a service with a long reporting interval.
/// They are compared over at least three minutes, so they are less noisy.
const RECOVERING_SHARE_OF_PEAK_IF_REPORTS_ARE_RARE: f64 = 0.75;
/// A reporting interval of at least this length counts as long.
const LONG_REPORTING_INTERVAL_MS: i64 = 10_000;
/// Load counts as falling once it is below this share of the last minute's peak.
const FALLING_LOAD_SHARE_OF_PEAK: f64 = 0.9;
/// Replaces `FALLING_LOAD_SHARE_OF_PEAK` for a service with a long reporting interval. Its peak is
/// the highest of several minutes, which a steady load misses by a tenth now and then.
const FALLING_LOAD_SHARE_OF_PEAK_IF_REPORTS_ARE_RARE: f64 = 0.75;
/// Time after a rollout in which a crash loop may still end by itself.
const CRASH_LOOP_GRACE_AFTER_ROLLOUT_MS: i64 = 30_000;
/// Picket waits for a service to recover by itself only while its rollout is younger than this, or
/// than `RECOVERY_WAIT_REPORTING_INTERVALS` reporting intervals. Caches may take ten minutes to fill, and an
/// incident stays open for a few reports after the recovery.
const RECOVERY_WAIT_MAX_MS: i64 = 90_000;
/// Replaces `RECOVERY_WAIT_MAX_MS` for a service with a long reporting interval.
const RECOVERY_WAIT_MAX_IF_REPORTS_ARE_RARE_MS: i64 = 1_000_000;
const RECOVERY_WAIT_REPORTING_INTERVALS: i64 = 20;
/// An incident counts as ended after this many reports without impact.
const HEALTHY_REPORTS_TO_END_INCIDENT: i64 = 2;
/// Minimum number of reports before a rollout can be blamed. The trend compares the last two
/// reports with earlier ones, the first of which still include the old pods.
const REPORTS_BEFORE_BLAMING_ROLLOUT: i64 = 7;
/// Minimum age of a rollout before it can be blamed, for a service with a long reporting interval.
/// A cache that fills slowly shows no trend before then.
const ROLLOUT_GRACE_IF_REPORTS_ARE_RARE_MS: i64 = 180_000;
/// Minimum duration of high load before it can be blamed, for a service with a long reporting
/// interval: a peak of two minutes, a report that shows its end, and time for that to arrive.
const SUSTAINED_LOAD_IF_REPORTS_ARE_RARE_MS: i64 = 200_000;
/// Replaces `SUSTAINED_LOAD_IF_REPORTS_ARE_RARE_MS` if spans show the load, and so its end, at once.
const SUSTAINED_LOAD_IN_SPANS_MS: i64 = 135_000;
/// A release that does severe harm for this long without a break gets no more time to settle.
const SEVERE_HARM_PATIENCE_MS: i64 = 45_000;
/// A delay is severe if requests take this many times as long as usual.
const SEVERE_LATENCY_FACTOR: f64 = 2.0;
/// Load below this multiple of the usual load no longer counts as a surge.
const SURGE_RATIO_MIN: f64 = 1.2;

/// What a reason to wait depends on.
#[derive(Copy, Clone, Debug)]
pub struct WaitInputs<'a> {
    pub incident: &'a Incident,
    pub context: &'a DiagnosisContext,
    pub settings: &'a EngineSettings,
    /// Whether a cause is probable enough to be named.
    pub has_cause: bool,
}

type Waits = &'static [Rule<fn(WaitInputs<'_>) -> Option<String>>];

/// While no cause leads. A cause lists those that apply to it.
const WITHOUT_CAUSE: Waits = &[
    Rule {
        name: "load_may_fall",
        test: reason_to_wait_for_load_to_fall,
    },
    Rule {
        name: "rollout_is_young",
        test: reason_to_wait_for_recent_rollout,
    },
    Rule {
        name: "impact_recedes",
        test: reason_to_wait_for_recovery,
    },
];

/// Returns the rule by which the incident may resolve by itself, and its reason. `leading` is the
/// best candidate if its confidence is high enough. Its own waits go by its name.
pub(crate) fn self_healing_reason(
    incident: &Incident,
    context: &DiagnosisContext,
    leading: Option<&'static CauseProfile>,
    settings: &EngineSettings,
) -> Option<(&'static str, String)> {
    if leading.is_some_and(|cause| cause.standalone && !cause.excludes_others) {
        return None;
    }
    let mut anomalies = incident.anomalies.iter();
    if leading.is_none() && anomalies.any(|a| WORK_UNDONE.contains(&a.symptom)) {
        return None;
    }
    if let Some(why) = symptoms_ended_reason(incident, context, settings) {
        return Some(("symptoms_ended", why));
    }
    let inputs = WaitInputs {
        incident,
        context,
        settings,
        has_cause: leading.is_some(),
    };
    match leading {
        Some(cause) => cause
            .waits
            .iter()
            .find_map(|wait| Some((cause.cause.as_str(), wait(inputs)?))),
        None => WITHOUT_CAUSE
            .iter()
            .find_map(|rule| Some((rule.name, (rule.test)(inputs)?))),
    }
}

/// Returns a reason to wait if no symptom was seen recently. Ignores OOM kills and crash loops,
/// which are intermittent, and alerts, which are sent only once. A service that has stopped
/// reporting may be down, so it does not count as recovered.
pub(crate) fn symptoms_ended_reason(
    incident: &Incident,
    context: &DiagnosisContext,
    settings: &EngineSettings,
) -> Option<String> {
    let lasting = |s: Symptom| {
        is_independent_of_request_metrics(s)
            || matches!(
                s,
                Symptom::OomKilled | Symptom::CrashLoop | Symptom::Restarts
            )
    };
    let lacks_pods = |a: &Anomaly| {
        let pods = context
            .readings
            .get(&a.service)
            .and_then(|known| known.pods);
        matches!(
            a.symptom,
            Symptom::FailedScheduling | Symptom::ReplicasUnavailable
        ) && pods.is_some_and(|pods| pods.lacking() > 0)
    };
    if incident
        .anomalies
        .iter()
        .any(|a| lasting(a.symptom) || lacks_pods(a) || a.alert_level().is_some())
    {
        return None;
    }
    let hurts = incident
        .anomalies
        .iter()
        .filter(|a| has_impact(a.symptom))
        .max_by_key(|a| a.last_seen);
    let newest = hurts.or_else(|| incident.anomalies.iter().max_by_key(|a| a.last_seen))?;
    let reported = context
        .readings
        .get(&newest.service)
        .and_then(|readings| readings.requests_reported);
    let has_reported = reported.is_none_or(|(at, _)| at > newest.last_seen);
    let quiet_ms = context.now.since_ms(newest.last_seen);
    (has_reported
        && quiet_ms
            > window_for_reports_ms(
                settings.fading_ms,
                HEALTHY_REPORTS_TO_END_INCIDENT,
                &newest.service,
                context,
            ))
    .then(|| format!("nothing has deviated for {} s", quiet_ms / 1000))
}

/// Returns a reason to wait if the increased load is harmless or already falling.
#[must_use]
pub fn reason_to_wait_for_load_to_fall(inputs: WaitInputs<'_>) -> Option<String> {
    let WaitInputs {
        incident,
        context,
        has_cause,
        ..
    } = inputs;
    // The long, harmless load of a neighbour says nothing about the peak that does the harm.
    let suffers = |service| incident.symptoms_of(service).into_iter().any(has_impact);
    let Some(loaded) = incident
        .anomalies
        .iter()
        .filter(|a| a.symptom == Symptom::TrafficHigh)
        .min_by_key(|a| (!suffers(&a.service), a.service != incident.service))
    else {
        // The latest metrics already show more load, but the detector needs a few more measurement
        // windows to confirm it.
        let has_peaked = |service| has_unconfirmed_load_peak(service, incident, context);
        let is_crashing = (incident.symptoms_of(&incident.service)).contains(&Symptom::CrashLoop);
        if !is_crashing && incident.services.iter().any(has_peaked) {
            return Some("the load has only just risen and may fall again".to_owned());
        }
        return has_cause.then(|| "no measurement confirms that the load has risen".to_owned());
    };
    let name = &loaded.service.name;
    if !incident.anomalies.iter().any(|a| has_impact(a.symptom)) {
        return Some(format!(
            "{name} gets more requests than usual but serves them normally"
        ));
    }
    let readings = context.readings.get(&loaded.service)?;
    let ratio =
        readings.request_rate? / readings.request_rate_usual.filter(|usual| *usual > 0.0)?;
    if ratio < SURGE_RATIO_MIN {
        return Some(format!(
            "the load on {name} is back to {ratio:.1} times the usual"
        ));
    }
    let falling_share = if reports_rarely(&loaded.service, context) {
        FALLING_LOAD_SHARE_OF_PEAK_IF_REPORTS_ARE_RARE
    } else {
        FALLING_LOAD_SHARE_OF_PEAK
    };
    if let Some(of_peak) = readings
        .receding
        .request_rate
        .filter(|share| *share < falling_share)
    {
        return Some(format!(
            "the load on {name} is falling: it is at {:.0} % of its recent peak",
            of_peak * 100.0
        ));
    }
    let since_ms = context.now.since_ms(loaded.onset);
    let least_ms = if reports_rarely(&loaded.service, context) {
        SUSTAINED_LOAD_IF_REPORTS_ARE_RARE_MS
    } else if readings.metrics_interval_ms >= Some(LONG_REPORTING_INTERVAL_MS) {
        SUSTAINED_LOAD_IN_SPANS_MS
    } else {
        SUSTAINED_TRAFFIC_MIN_MS
    };
    (has_cause
        && since_ms
            < window_for_reports_ms(
                least_ms,
                SUSTAINED_TRAFFIC_MIN_REPORTS,
                &loaded.service,
                context,
            ))
    .then(|| {
        format!(
            "the load on {name} has been high for only {} s and may fall again",
            since_ms / 1000
        )
    })
}

/// Returns true if a recent report of a young incident shows high load. A short peak may end before
/// enough reports confirm it.
fn has_unconfirmed_load_peak(
    service: &ServiceId,
    incident: &Incident,
    context: &DiagnosisContext,
) -> bool {
    let peak_ratio = context.readings.get(service).and_then(|r| {
        let share_of_peak = r.receding.request_rate.filter(|share| *share > 0.0);
        let usual = r.request_rate_usual.filter(|usual| *usual > 0.0)?;
        Some(r.request_rate? / share_of_peak.unwrap_or(1.0) / usual)
    });
    reports_rarely(service, context)
        && context.now.since_ms(incident.onset) < 2 * SUSTAINED_LOAD_IF_REPORTS_ARE_RARE_MS
        && peak_ratio.is_some_and(|ratio| ratio >= HIGH_TRAFFIC_RATIO)
}

fn recent_requests(service: &ServiceId, context: &DiagnosisContext) -> Option<RequestCounts> {
    let clues = context.readings.get(service)?.clues.as_ref()?;
    Some(clues.recent()).filter(|recent| recent.all >= 1.0)
}

/// Returns true if the service's latest requests went well. Its symptoms take longer to end.
pub(crate) fn has_recovered(service: &ServiceId, context: &DiagnosisContext) -> bool {
    context.readings.get(service).is_some_and(serves_well_now)
}

/// Without a ready pod, the latest requests are from before the fault.
fn serves_well_now(readings: &Readings) -> bool {
    let has_ready_pod = readings.pods.is_none_or(|pods| pods.ready() > 0);
    let clues = readings.clues.as_ref().filter(|_| has_ready_pod);
    clues.is_some_and(|clues| {
        let recent = clues.recent();
        let is_fast = clues.usual_ms.is_some_and(|ms| recent.mean_ms() < 2.0 * ms);
        recent.all >= 1.0 && is_fast && clues.is_well(recent)
    })
}

/// Returns true if the service's own requests have failed or been slow, severely and without a
/// break, for longer than new pods need to warm up. Its baseline shows that the old pods did
/// better.
#[must_use]
pub fn has_lasting_severe_harm(
    service: &ServiceId,
    incident: &Incident,
    context: &DiagnosisContext,
) -> bool {
    let since = context.readings.get(service).and_then(|r| r.harmed_since());
    // Harm that has ended still shows for two reports. The counts by pod reveal its end sooner.
    let reports = if recent_requests(service, context).is_some() {
        1
    } else {
        2
    };
    let lag_ms =
        reporting_interval_ms(service, context).filter(|_| reports_rarely(service, context));
    let needed_ms = SEVERE_HARM_PATIENCE_MS + reports * lag_ms.unwrap_or(0);
    let mut own = incident.anomalies.iter().filter(|a| &a.service == service);
    own.any(|a| {
        let is_severe = match a.symptom {
            Symptom::ErrorRateHigh => {
                let of_route = a.ongoing_harm().filter(|harm| harm.route.is_some());
                a.value >= a.expected + Degree::Severe.share()
                    || of_route.is_some_and(|harm| Degree::of(harm.share()) == Degree::Outage)
            }
            Symptom::LatencyHigh => a.value >= a.expected * SEVERE_LATENCY_FACTOR,
            _ => false,
        };
        is_severe
            && !a.is_harmless_now()
            && a.alert_level().is_none()
            && !has_recovered(service, context)
            && since.is_some_and(|since| a.last_seen.since_ms(since) >= needed_ms)
    })
}

/// Returns a reason to wait if a rollout is so recent that unavailable pods and a few errors are
/// normal.
#[must_use]
pub fn reason_to_wait_for_recent_rollout(inputs: WaitInputs<'_>) -> Option<String> {
    let WaitInputs {
        incident,
        context,
        settings,
        ..
    } = inputs;
    // A caller may report a slow release before the released service does.
    let callees = incident.anomalies.iter().filter_map(|a| a.peer.as_ref());
    let callees = callees.filter(|_| inputs.has_cause);
    incident.services.iter().chain(callees).find_map(|service| {
        let reported_ms =
            |least_ms, reports| window_for_reports_ms(least_ms, reports, service, context);
        let least_ms = if reports_rarely(service, context) {
            settings
                .rollout_grace_ms
                .max(ROLLOUT_GRACE_IF_REPORTS_ARE_RARE_MS)
        } else {
            settings.rollout_grace_ms
        };
        let longest_ms = reported_ms(
            settings.rollout_settles_ms.max(least_ms),
            REPORTS_BEFORE_BLAMING_ROLLOUT,
        );
        let change = latest_change_before(
            service,
            ChangeKind::Deployment,
            context.now,
            longest_ms,
            context,
        )?;
        let symptoms = incident.symptoms_of(service);
        let moving = symptoms.contains(&Symptom::ReplicasUnavailable)
            && !symptoms.contains(&Symptom::CrashLoop);
        let age_ms = context.now.since_ms(change.at);
        let grace_ms = match (moving, symptoms.contains(&Symptom::CrashLoop)) {
            (_, false) if has_lasting_severe_harm(service, incident, context) => {
                settings.rollout_grace_ms
            }
            (true, _) => reported_ms(settings.rollout_settles_ms, 1),
            // A container that does not start will not get better with time.
            (false, true) => settings
                .rollout_grace_ms
                .min(CRASH_LOOP_GRACE_AFTER_ROLLOUT_MS),
            (false, false) => reported_ms(least_ms, REPORTS_BEFORE_BLAMING_ROLLOUT),
        };
        (age_ms < grace_ms).then(|| {
            format!(
                "the rollout of {} is {} s old and may settle by itself",
                service.name,
                age_ms.max(0) / 1000
            )
        })
    })
}

/// Returns a reason to wait if errors or latency are falling after a recent rollout, as they do
/// while caches fill and pods become ready.
#[must_use]
pub fn reason_to_wait_for_recovery(inputs: WaitInputs<'_>) -> Option<String> {
    let WaitInputs {
        incident, context, ..
    } = inputs;
    // In an outage, a dip is taken for chance and not for a recovery.
    let still_fails = |service: &ServiceId| {
        // The share of a broken route among all requests wavers by chance.
        let own = incident.anomalies.iter().filter(|a| &a.service == service);
        let of_routes = own.filter_map(|a| a.ongoing_harm().filter(|harm| harm.route.is_some()));
        let whole = recent_requests(service, context).map(|recent| recent.failing_share());
        let mut shares = of_routes.map(Harm::share).chain(whole);
        shares.any(|share| Degree::of(share) == Degree::Outage)
            && has_lasting_severe_harm(service, incident, context)
    };
    incident
        .services
        .iter()
        .filter(|one| !still_fails(one))
        .find_map(|service| {
            let least_ms = if reports_rarely(service, context) {
                RECOVERY_WAIT_MAX_IF_REPORTS_ARE_RARE_MS
            } else {
                RECOVERY_WAIT_MAX_MS
            };
            let within_ms = window_for_reports_ms(
                least_ms,
                RECOVERY_WAIT_REPORTING_INTERVALS,
                service,
                context,
            );
            latest_change_before(
                service,
                ChangeKind::Deployment,
                context.now,
                within_ms,
                context,
            )?;
            let shares = impact_shares_and_recovery_thresholds(
                service,
                error_and_latency_flags(service, incident),
                context,
            );
            let recedes = shares
                .iter()
                .all(|(share, receded)| share.is_some_and(|share| share < *receded));
            let worst = shares
                .into_iter()
                .filter_map(|(share, _)| share)
                .reduce(f64::max)
                .filter(|_| recedes)?;
            Some(format!(
                "{} is recovering from its rollout: the impact is at {:.0} % of its peak",
                service.name,
                worst * 100.0
            ))
        })
}

fn reports_rarely(service: &ServiceId, context: &DiagnosisContext) -> bool {
    reporting_interval_ms(service, context)
        .is_some_and(|every_ms| every_ms >= LONG_REPORTING_INTERVAL_MS)
}

/// Returns whether the service fails requests, and whether it is slow.
#[must_use]
pub fn error_and_latency_flags(service: &ServiceId, incident: &Incident) -> (bool, bool) {
    let shown = incident.symptoms_of(service);
    (
        shown.contains(&Symptom::ErrorRateHigh),
        shown.contains(&Symptom::LatencyHigh),
    )
}

/// Returns one pair for errors and one for latency, if the service has that symptom: the current
/// level as a share of its peak, and the share below which the service counts as recovering.
#[must_use]
pub fn impact_shares_and_recovery_thresholds(
    service: &ServiceId,
    (fails, is_slow): (bool, bool),
    context: &DiagnosisContext,
) -> Vec<(Option<f64>, f64)> {
    let readings = context.readings.get(service);
    let errors = (
        readings.and_then(|r| r.receding.errors),
        if reports_rarely(service, context) {
            RECOVERING_SHARE_OF_PEAK_IF_REPORTS_ARE_RARE
        } else {
            RECOVERING_SHARE_OF_PEAK
        },
    );
    let latency = (
        readings.and_then(|r| r.receding.latency),
        RECOVERING_SHARE_OF_PEAK,
    );
    fails
        .then_some(errors)
        .into_iter()
        .chain(is_slow.then_some(latency))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::clues::{Clues, PodRequests};
    use picket_core::pods::WorkloadPods;

    #[test]
    fn good_requests_count_only_with_a_ready_pod() {
        let pod = PodRequests {
            recent: RequestCounts {
                all: 30.0,
                failed: 0.0,
                total_ms: 600.0,
            },
            ..PodRequests::default()
        };
        for ready in [0, 1] {
            let mut pods = WorkloadPods::default();
            pods.current.ready = ready;
            let readings = Readings {
                pods: Some(pods),
                clues: Some(Box::new(Clues {
                    pods: vec![pod.clone()],
                    usual_ms: Some(20.0),
                    ..Clues::default()
                })),
                ..Readings::default()
            };
            assert_eq!(serves_well_now(&readings), ready > 0);
        }
    }
}
