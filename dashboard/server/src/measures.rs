//! Puts measurements into words, with their units.

use picket_core::anomaly::{Anomaly, DetectorKind, Symptom};
use picket_dashboard_api::incidents::Unit;

/// Formats a number with about three digits.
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

fn format_size(bytes: f64) -> String {
    let mebibytes = bytes / f64::from(1 << 20);
    if mebibytes < 1024.0 {
        format!("{} MiB", format_number(mebibytes))
    } else {
        format!("{} GiB", format_number(mebibytes / 1024.0))
    }
}

/// Describes a value of the anomaly's series. For a limit, a forecast or a request, `expected` is
/// that bound instead of the usual value.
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
        Symptom::ReplicasUnavailable => format!("{now} of {usual} pods are ready"),
        Symptom::CrashLoop => format!("pods that do not start: {now}"),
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
            format!("{} days are left", format_number(value / 86_400.0))
        }
        Symptom::ErrorLogsHigh => format!("{now} error records, usually {usual}"),
        Symptom::OverRequested => format!("it requests {usual} cores and uses {now}"),
        Symptom::Idle => format!("no request for {} days", value.floor()),
        Symptom::MetricUnusual => format!("{} is {now}, usually {usual}", anomaly.series),
        _ => anomaly.series.clone(),
    }
}

/// Replaces the agent's `SERIES is 0.234, usually 2.10` in a piece of evidence by figures with units.
pub fn reword_evidence(text: &str, anomalies: &[Anomaly]) -> String {
    let reword = |anomaly: &Anomaly| -> Option<String> {
        let (before, rest) = text.split_once(anomaly.series.as_str())?;
        let (whose, rest) = rest.split_once(" is ")?;
        let (value, rest) = rest.split_once(", usually ")?;
        let (expected, after) = rest.split_at(rest.find(')').unwrap_or(rest.len()));
        let words = describe_deviation(anomaly, value.parse().ok()?, expected.parse().ok()?);
        match whose.strip_prefix(" of ") {
            Some(name) => Some(format!("{before}{name}: {words}{after}")),
            None => whose.is_empty().then(|| format!("{before}{words}{after}")),
        }
    };
    anomalies
        .iter()
        .find_map(reword)
        .unwrap_or_else(|| text.to_owned())
}

/// Returns the title of a curve, its unit, and the factor that converts the detector's values.
pub const fn describe_curve(symptom: Symptom) -> (&'static str, Unit, f64) {
    match symptom {
        Symptom::LatencyHigh => ("Latency, 95th percentile", Unit::Seconds, 0.001),
        Symptom::DependencyLatencyHigh => {
            ("Latency of calls, 95th percentile", Unit::Seconds, 0.001)
        }
        Symptom::ErrorRateHigh => ("Failed requests", Unit::Share, 1.0),
        Symptom::DependencyErrorsHigh => ("Failed calls", Unit::Share, 1.0),
        Symptom::TrafficHigh => ("Requests", Unit::PerSecond, 1.0),
        Symptom::CpuHigh => ("CPU use, share of the limit", Unit::Share, 1.0),
        Symptom::MemoryHigh => ("Memory use, share of the limit", Unit::Share, 1.0),
        Symptom::ErrorLogsHigh => ("Error records in the log", Unit::Number, 1.0),
        _ => ("Measurement", Unit::Number, 1.0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn evidence_gets_units_and_other_text_stays() {
        let series = "container.cpu.usage against k8s.container.cpu_request";
        let anomaly = json!({
            "service": "east/media/avatars", "symptom": "over_requested", "detector": "direct",
            "series": series, "score": 10.0, "direction": "down", "value": 0.3, "expected": 2.1,
            "onset": 0, "last_seen": 0,
        });
        let anomalies = [serde_json::from_value(anomaly).unwrap()];
        let text = format!("avatars: requests are far above use ({series} is 0.234, usually 2.10)");
        assert_eq!(
            reword_evidence(&text, &anomalies),
            "avatars: requests are far above use (it requests 2.1 cores and uses 0.23)"
        );
        let other = format!("its largest deviation is in {series}");
        assert_eq!(reword_evidence(&other, &anomalies), other);
        assert_eq!([0.0, 20.0, 1200.0].map(format_number), ["0", "20", "1200"]);
    }
}
