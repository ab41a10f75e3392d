//! Converts alerts into the anomalies that Picket's detection would have reported.

use super::read::GroundTruth;
use picket_core::anomaly::{Anomaly, DetectorKind, Direction, Symptom};
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};

/// The anomaly score given to every alert, in standard deviations. It is a constant because alerts
/// carry no measured value.
const ALERT_SCORE: f64 = 10.0;

/// Returns the symptom that an alert stands for, or `None` if Picket has no such symptom. These
/// alerts have none: `NoDatabaseOperations` and `NoRequestsOpened` (missing calls; Picket only
/// detects slow and failing ones), `NodeCPUHighUsage` and `NodeSystemSaturation` (a node is not a
/// service), `KafkaConnectionClosureRate`, `HighKafkaConnectionClosureRate`,
/// `KafkaConsumerGroupInactive`, `HighKafkaConsumerLag`, `KubeHpaMaxedOut` (it does not say which
/// resource), and the cost alerts, whose names the public half of the benchmark does not contain.
pub(super) fn symptom_of_alert(alert: &str) -> Option<Symptom> {
    Some(match alert {
        "HighRequestErrorRate" => Symptom::ErrorRateHigh,
        "HighRequestLatency" => Symptom::LatencyHigh,
        "NoRequestsReceived" => Symptom::TrafficLow,
        "KubePodNotReady" | "KubeContainerWaiting" | "FailedPodsDetected" => {
            Symptom::ReplicasUnavailable
        }
        "KubePodCrashLooping" => Symptom::CrashLoop,
        "CPUThrottlingHigh" => Symptom::CpuHigh,
        _ => return None,
    })
}

/// The alerts of a scenario after conversion.
pub(super) struct ConvertedAlerts {
    /// One anomaly per service and symptom, ordered by service.
    pub anomalies: Vec<Anomaly>,
    /// Number of alerts that map to none of Picket's symptoms, by alert id.
    pub unknown: BTreeMap<String, usize>,
    /// Number of alerts with a symptom but without a service.
    pub unplaced: usize,
}

/// Converts a scenario's alerts to anomalies that begin and were last seen at `at`.
pub(super) fn convert_alerts(truth: &GroundTruth, at: Timestamp) -> ConvertedAlerts {
    let (mut found, mut unknown, mut unplaced) = (BTreeSet::new(), BTreeMap::new(), 0);
    for alert in &truth.alerts {
        let Some(symptom) = symptom_of_alert(&alert.id) else {
            *unknown.entry(alert.id.clone()).or_default() += 1;
            continue;
        };
        match alert
            .group
            .as_deref()
            .and_then(|group| truth.service_of(group))
        {
            Some(service) => {
                found.insert((service, symptom));
            }
            None => unplaced += 1,
        }
    }
    let anomalies = found.into_iter().map(|(service, symptom)| {
        let falls = matches!(symptom, Symptom::TrafficLow | Symptom::ReplicasUnavailable);
        let (direction, value, expected) = if falls {
            (Direction::Down, 0.0, 1.0)
        } else {
            (Direction::Up, 1.0, 0.0)
        };
        Anomaly {
            service,
            pod: None,
            symptom,
            detector: DetectorKind::Direct,
            series: "alert".to_owned(),
            score: ALERT_SCORE,
            direction,
            value,
            expected,
            onset: at,
            last_seen: at,
            peer: None,
            object: None,
            alert: None,
            fault: None,
            harm: None,
        }
    });
    ConvertedAlerts {
        anomalies: anomalies.collect(),
        unknown,
        unplaced,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn maps_only_known_alerts() {
        assert_eq!(
            symptom_of_alert("HighRequestLatency"),
            Some(Symptom::LatencyHigh)
        );
        assert_eq!(
            symptom_of_alert("NoRequestsReceived"),
            Some(Symptom::TrafficLow)
        );
        assert_eq!(symptom_of_alert("KubeHpaMaxedOut"), None);
        assert_eq!(symptom_of_alert("highrequestlatency"), None);
    }
}
