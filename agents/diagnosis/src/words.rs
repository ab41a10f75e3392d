//! Describes symptoms and measured values in words.

use picket_core::anomaly::{Anomaly, DetectorKind, Symptom};
use picket_core::cluster_problem::is_about_unreached_pods;
use picket_core::harm::{BACKLOG_GROWING, BUDGET_BURNING, WORK_STOPPED};
use std::borrow::Cow;

/// Returns the words that runbooks use for a symptom.
#[must_use]
pub fn symptom_description(symptom: Symptom) -> Cow<'static, str> {
    Cow::Borrowed(match symptom {
        Symptom::LatencyHigh => "latency higher than usual",
        Symptom::ErrorRateHigh => "more requests fail than usual",
        Symptom::TrafficHigh => "more requests than usual",
        Symptom::TrafficLow => "fewer requests than usual",
        Symptom::DependencyLatencyHigh => "calls to a dependency are slow",
        Symptom::DependencyErrorsHigh => "calls to a dependency fail",
        Symptom::MemoryHigh => "memory working set rises towards the limit",
        Symptom::OomKilled => "a container was OOMKilled",
        Symptom::Restarts => "containers restart",
        Symptom::CrashLoop => "a container waits in CrashLoopBackOff",
        Symptom::CpuHigh => "CPU use is high",
        Symptom::CpuLow => "CPU use fell far below the usual",
        Symptom::ReplicasUnavailable => "fewer pods are available than desired",
        Symptom::FailedScheduling => "a pod cannot be scheduled",
        Symptom::DiskFilling => "a volume is filling up",
        Symptom::CertificateExpiring => "a certificate expires soon",
        Symptom::ConnectionsSaturated => "the connection pool is used up",
        Symptom::ErrorLogsHigh => "more error logs than usual",
        Symptom::OverRequested => "requests are far above use",
        Symptom::Idle => "no traffic over a long window",
        Symptom::SecurityFinding => "a security sensor fired",
        Symptom::JointlyUnusual => "the combination of its metrics is unusual",
        Symptom::MetricUnusual => "a custom metric is outside its usual range",
        Symptom::AlertFiring => "an alert is firing",
        Symptom::NodeUnavailable => "a node is not ready",
        Symptom::AlertsSilent => "the heartbeat alert is missing",
        BACKLOG_GROWING => "the backlog of a queue grows",
        WORK_STOPPED => "its steady work has stopped",
        BUDGET_BURNING => "an error budget burns too fast",
        Symptom::Named(name) => return name.as_str().replace(['_', '-'], " ").into(),
    })
}

/// Describes what an anomaly shows. Pods that no request reaches share a symptom with missing ones.
#[must_use]
pub fn anomaly_description(anomaly: &Anomaly) -> Cow<'static, str> {
    if is_about_unreached_pods(anomaly) {
        return "no request reaches it".into();
    }
    symptom_description(anomaly.symptom)
}

/// Describes how many days a service has had no requests. If that is too few to act on, it also
/// gives the required number.
#[must_use]
pub fn describe_idle_time(idle: &Anomaly) -> String {
    let days = idle.value.floor();
    if idle.is_observed_long_enough() {
        format!("no request for {days} days")
    } else {
        format!("watched for {days} of {} days", idle.expected.ceil())
    }
}

/// Returns the short form of a symptom, for a sentence that already names the service.
pub(crate) fn summarise_anomaly(anomaly: &Anomaly) -> String {
    /// The coordinator limits the length of a sentence.
    const SUMMARY_CHARS_MAX: usize = 120;
    if anomaly.symptom.is_built_in() {
        describe_expiry(anomaly).unwrap_or_else(|| anomaly_description(anomaly).into())
    } else {
        // The check that found the symptom has described it.
        anomaly.series.chars().take(SUMMARY_CHARS_MAX).collect()
    }
}

/// Says which certificate expires and when. Returns `None` unless the anomaly measures that.
fn describe_expiry(anomaly: &Anomaly) -> Option<String> {
    /// The name comes from telemetry, and the coordinator limits the length of a sentence.
    const NAME_CHARS_MAX: usize = 120;
    if (anomaly.symptom, anomaly.detector) != (Symptom::CertificateExpiring, DetectorKind::Direct) {
        return None;
    }
    let name = anomaly.object.as_deref()?;
    let when = match anomaly.value / 3600.0 {
        hours @ 48.0.. => format!("expires in {} days", (hours / 24.0).floor()),
        ..=0.0 => "has expired".to_owned(),
        hours => format!("expires in {hours:.1} hours"),
    };
    Some(format!("{name:.NAME_CHARS_MAX$} {when}"))
}

/// Describes the measured value and the usual one.
#[must_use]
pub fn describe_measured_and_usual(anomaly: &Anomaly) -> String {
    if anomaly.symptom == Symptom::Idle {
        return describe_idle_time(anomaly);
    }
    if anomaly.harm.is_some() && !anomaly.symptom.is_built_in() {
        return picket_core::words::describe_deviation(anomaly, anomaly.value, anomaly.expected);
    }
    if anomaly.detector == DetectorKind::Alert
        || anomaly.is_about_connections()
        || !anomaly.symptom.is_built_in()
    {
        return anomaly.series.clone();
    }
    let whose = if anomaly.object.is_some() {
        anomaly.object.as_deref()
    } else {
        anomaly.pod.as_deref()
    };
    let whose = whose.map(|w| format!(" of {w}")).unwrap_or_default();
    format!(
        "{}{whose} is {}, usually {}",
        anomaly.series,
        format_number(anomaly.value),
        format_number(anomaly.expected)
    )
}

/// Formats a number with few digits: none after the point for integers and from 100
/// on, otherwise up to three.
fn format_number(value: f64) -> String {
    let decimals = match value.abs() {
        size if size >= 100.0 || value.fract() == 0.0 => 0,
        size if size >= 10.0 => 1,
        size if size >= 1.0 => 2,
        _ => 3,
    };
    format!("{value:.decimals$}")
}
