//! Measurements with their units.

use super::measured::to_route;
use super::reading::Reading;
use crate::anomaly::{Anomaly, DetectorKind, Symptom};
use crate::harm::{BACKLOG_GROWING, BUDGET_BURNING, WORK_STOPPED};

const IMPACT_MAX: usize = 4;

/// Formats a number with about three digits.
#[must_use]
pub fn format_number(value: f64) -> String {
    let decimals = match value.abs() {
        100.0.. => return format!("{value:.0}"),
        10.0.. => 1,
        0.1.. => 2,
        _ => 3,
    };
    let text = format!("{value:.decimals$}");
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

pub(crate) fn format_size(bytes: f64) -> String {
    let mebibytes = bytes / f64::from(1 << 20);
    if mebibytes < 1024.0 {
        format!("{} MiB", format_number(mebibytes))
    } else {
        format!("{} GiB", format_number(mebibytes / 1024.0))
    }
}

pub(super) fn format_percent(share: f64) -> String {
    let steps = if share < 0.1 { 10.0 } else { 1.0 };
    format!("{} %", (share * 100.0 * steps).round() / steps)
}

pub(super) fn format_ms(ms: f64) -> String {
    match ms {
        1000.0.. => format!("{} s", (ms / 100.0).round() / 10.0),
        10.0.. => format!("{ms:.0} ms"),
        _ => format!("{} ms", format_number(ms)),
    }
}

pub(crate) fn count(number: i64, thing: &str) -> String {
    format!("{number} {thing}{}", if number == 1 { "" } else { "s" })
}

pub(super) fn time_left(seconds: f64) -> String {
    match (seconds / 3600.0) as i64 {
        hours @ 48.. => count(hours / 24, "day"),
        hours @ 1.. => count(hours, "hour"),
        _ => "less than an hour".to_owned(),
    }
}

/// Describes a value of the anomaly's series. For a limit, a forecast or a request, `expected` is
/// that bound instead of the usual value.
#[must_use]
pub fn describe_deviation(anomaly: &Anomaly, value: f64, expected: f64) -> String {
    let percent = |share: f64| format!("{} %", format_number(share * 100.0));
    let (now, usual) = (format_number(value), format_number(expected));
    let usually = |text: String| match anomaly.detector {
        DetectorKind::Baseline => format!(", usually {text}"),
        _ => String::new(),
    };
    match anomaly.symptom {
        _ if anomaly.detector == DetectorKind::Alert => anomaly.series.clone(),
        _ if anomaly.is_about_connections() => anomaly.series.clone(),
        Symptom::LatencyHigh | Symptom::DependencyLatencyHigh => {
            format!("the slowest 5 % take over {now} ms, usually {usual} ms")
        }
        Symptom::ErrorRateHigh | Symptom::DependencyErrorsHigh => {
            format!("{} fail, usually {}", percent(value), percent(expected))
        }
        Symptom::TrafficHigh | Symptom::TrafficLow => {
            format!("{now} requests a second, usually {usual}")
        }
        Symptom::CpuHigh
        | Symptom::CpuLow
        | Symptom::MemoryHigh
        | Symptom::ConnectionsSaturated => {
            format!(
                "{} of the limit{}",
                percent(value),
                usually(percent(expected))
            )
        }
        Symptom::ReplicasUnavailable
            if crate::cluster_problem::is_about_unreached_pods(anomaly) =>
        {
            "its pods are ready".to_owned()
        }
        // Only this metric counts pods. The values of the API's problems are flags.
        Symptom::ReplicasUnavailable if anomaly.series.starts_with("k8s.") && value < expected => {
            format!("{now} of {usual} pods are ready")
        }
        Symptom::ReplicasUnavailable => "some pods are not available".to_owned(),
        Symptom::CrashLoop => "containers keep crashing".to_owned(),
        Symptom::OomKilled | Symptom::Restarts | Symptom::FailedScheduling if value > 1.0 => {
            format!("{now} times")
        }
        Symptom::OomKilled | Symptom::Restarts | Symptom::FailedScheduling => "once".to_owned(),
        Symptom::DiskFilling => format!(
            "{} of {} are free",
            format_size(value),
            format_size(expected)
        ),
        Symptom::CertificateExpiring if value <= 0.0 => "it has expired".to_owned(),
        Symptom::CertificateExpiring => {
            format!("it expires in {}", time_left(value))
        }
        Symptom::ErrorLogsHigh => format!("{now} error records, usually {usual}"),
        Symptom::OverRequested => format!("it requests {usual} cores and uses {now}"),
        Symptom::Idle => format!("no request for {} days", value.floor()),
        Symptom::MetricUnusual => format!("{} is {now}, usually {usual}", anomaly.series),
        BACKLOG_GROWING => format!("{value:.0} messages wait, {expected:.0} did before"),
        WORK_STOPPED => format!("it handles {now} requests or tasks a second, usually {usual}"),
        BUDGET_BURNING => format!("the budget burns {now} times as fast as it may"),
        _ => anomaly.series.clone(),
    }
}

impl Reading<'_> {
    /// Returns the anomaly whose figure stands for a symptom of requests. The place of the fault may
    /// have no telemetry, so its worst-hit caller stands in.
    pub fn headline(&self, symptom: Symptom) -> Option<&Anomaly> {
        let worst = || {
            self.measured(symptom)
                .max_by(|a, b| a.value.total_cmp(&b.value))
        };
        self.measured_at(self.place, symptom).or_else(worst)
    }

    pub fn impact(&self) -> Vec<(&'static str, String)> {
        let usually = |symptom, format: fn(f64) -> String| {
            let found = self.headline(symptom)?;
            let at = match found.service == *self.place {
                true => String::new(),
                false => format!(" at {}", super::one_line(&found.service.name)),
            };
            let (value, usual) = (format(self.value(found)), format(found.expected));
            let route = to_route(found);
            Some(format!("{value}{route}{at}, usually {usual}"))
        };
        let own = |symptom, describe: &dyn Fn(&Anomaly) -> String| {
            self.measured_at(self.place, symptom).map(describe)
        };
        let of_limit = |one: &Anomaly| format!("{} of the limit", format_percent(self.value(one)));
        let free = |one: &Anomaly| {
            format!(
                "{} of {}",
                format_size(self.value(one)),
                format_size(one.expected)
            )
        };
        let left = |one: &Anomaly| match self.value(one) {
            ..=0.0 => "none".to_owned(),
            seconds => time_left(seconds),
        };
        let used = |one: &Anomaly| {
            let [used, asked] = [one.value, one.expected].map(format_number);
            format!("{used} of {asked} cores")
        };
        let days = |one: &Anomaly| count(one.value as i64, "day");
        let rate = |value| format!("{}/s", format_number(value));
        let pods = self.pod_facts().and_then(|pods| pods.failing);
        let mut delays = self.measured(Symptom::LatencyHigh);
        let latency = match delays.any(|one| self.whole_figure(one).is_some()) {
            true => "Slow requests",
            false => "Latency (p95)",
        };
        // The title of a shared fault counts its victims.
        let services = self
            .incident
            .shared_fault()
            .map_or(self.incident.services.len(), |_| 0);
        [
            (
                "Failed requests",
                usually(Symptom::ErrorRateHigh, format_percent),
            ),
            (latency, usually(Symptom::LatencyHigh, format_ms)),
            (
                "Failing pods",
                pods.map(|(failing, all)| format!("{failing} of {all}")),
            ),
            ("Restarts", self.restarts().map(|number| number.to_string())),
            // A container that was killed uses none.
            (
                "Memory",
                own(Symptom::MemoryHigh, &of_limit)
                    .filter(|_| !self.has(self.place, Symptom::OomKilled)),
            ),
            ("Free space", own(Symptom::DiskFilling, &free)),
            ("Time left", own(Symptom::CertificateExpiring, &left)),
            ("CPU used", own(Symptom::OverRequested, &used)),
            ("Without requests", own(Symptom::Idle, &days)),
            (
                "Services affected",
                (services > 1).then(|| services.to_string()),
            ),
            ("Requests", usually(Symptom::TrafficHigh, rate)),
            ("CPU", own(Symptom::CpuHigh, &of_limit)),
        ]
        .into_iter()
        .filter_map(|(label, value)| Some((label, value?)))
        .take(IMPACT_MAX)
        .collect()
    }
}
