//! Finds idle services and resource requests far above actual usage. Missing measurements never
//! count as evidence of waste.

use picket_core::anomaly::{Anomaly, DetectorKind, Direction, Symptom};
use picket_core::ids::ServiceId;
use picket_core::ports::Readings;
use picket_core::time::Timestamp;
use picket_detection::{Detector, Idleness, UsageSummary};

const DAY_MS: i64 = 86_400_000;
/// Minimum number of usage samples before waste is reported. Rightsizing tools ask for about a
/// hundred; at one sample every 5 s, this minimum takes five minutes.
const MEASUREMENTS_MIN: u64 = 60;
/// Usage must be known for this many different hours of the day, because the service may need much
/// more in an hour that was not measured.
const HOURS_OF_DAY_MEASURED_MIN: u32 = 24;
/// A request of up to this many times the 95th percentile of use counts as normal headroom.
const HEADROOM_FACTOR_MAX: f64 = 2.5;
/// CPU requests below this many cores are too small to be worth reducing.
const CPU_REQUEST_CORES_MIN: f64 = 0.1;

/// Returns the waste found on one service.
pub fn find_waste(
    detector: &mut Detector,
    service: &ServiceId,
    readings: &Readings,
    now: Timestamp,
) -> Vec<Anomaly> {
    if readings.replicas_desired == Some(0) {
        // Restart the idle timer, so that a service that an operator scales up again is not
        // reported as idle before its first request.
        detector.reset_idle_time(service, now);
    }
    // A service without pods wastes nothing. If the number of replicas is unknown, Picket cannot
    // check that all pods were measured.
    let Some(replicas) = readings.replicas_desired.filter(|replicas| *replicas > 0) else {
        return Vec::new();
    };
    let found = match detector.idleness(service, replicas) {
        // The usage of a service without traffic does not show how much it needs. It is reported as
        // idle or not at all.
        Some(watched) if watched.quiet_ms >= DAY_MS => idle_finding(service, &watched, now),
        _ => detector
            .long_window_usage(service)
            .and_then(|summary| over_requested_finding(service, &summary, replicas, now)),
    };
    found.into_iter().collect()
}

fn waste_anomaly(
    service: &ServiceId,
    symptom: Symptom,
    series: &str,
    (value, expected): (f64, f64),
    since_ms: i64,
    now: Timestamp,
) -> Anomaly {
    Anomaly {
        service: service.clone(),
        pod: None,
        symptom,
        detector: DetectorKind::Direct,
        series: series.to_owned(),
        score: 10.0,
        direction: Direction::Down,
        value,
        expected,
        onset: now.plus_ms(-since_ms),
        last_seen: now,
        peer: None,
        object: None,
        alert: None,
    }
}

/// Reports a service that has gone without requests for longer than its longest earlier pause. The
/// anomaly's `value` is the number of idle days, and `expected` the number that an action requires.
fn idle_finding(service: &ServiceId, watched: &Idleness, now: Timestamp) -> Option<Anomaly> {
    let Idleness {
        quiet_ms,
        needed_ms,
        longest_pause_ms,
        is_measured,
    } = *watched;
    let days = |ms: i64| ms as f64 / DAY_MS as f64;
    (is_measured && quiet_ms > longest_pause_ms).then(|| {
        waste_anomaly(
            service,
            Symptom::Idle,
            "days without a request",
            (days(quiet_ms), days(needed_ms)),
            quiet_ms,
            now,
        )
    })
}

fn over_requested_finding(
    service: &ServiceId,
    summary: &UsageSummary,
    replicas: u32,
    now: Timestamp,
) -> Option<Anomaly> {
    if summary.points < MEASUREMENTS_MIN
        || summary.hours < HOURS_OF_DAY_MEASURED_MIN
        || summary.pods < replicas as usize
    {
        return None;
    }
    let (requested, used) = (summary.cpu_request_cores?, summary.cpu_p95_cores?);
    let (memory, memory_used) = (summary.memory_request_bytes?, summary.memory_max_bytes?);
    let over = requested >= CPU_REQUEST_CORES_MIN
        && requested > used * HEADROOM_FACTOR_MAX
        && memory > memory_used * 1.15;
    let series = "container.cpu.usage against k8s.container.cpu_request";
    over.then(|| {
        waste_anomaly(
            service,
            Symptom::OverRequested,
            series,
            (used, requested),
            summary.span_ms,
            now,
        )
    })
}

#[cfg(test)]
mod tests;
