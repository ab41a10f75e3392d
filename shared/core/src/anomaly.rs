//! Anomalies: the output of detection and the input of correlation.

use crate::alert::Level;
use crate::ids::ServiceId;
use crate::time::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The meaning of an anomaly. Diagnosis infers causes from this fixed set of symptoms.
#[derive(
    Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Symptom {
    /// The service responds more slowly than usual.
    LatencyHigh,
    /// More of the service's requests fail than usual.
    ErrorRateHigh,
    /// The service receives more requests than usual.
    TrafficHigh,
    /// The service receives fewer requests than usual.
    TrafficLow,
    /// The service's calls to a dependency take longer than usual.
    DependencyLatencyHigh,
    /// The service's calls to a dependency fail more often than usual.
    DependencyErrorsHigh,
    /// Working set rises towards the limit.
    MemoryHigh,
    /// A container was killed for memory.
    OomKilled,
    /// Containers restart.
    Restarts,
    /// A container waits in CrashLoopBackOff.
    CrashLoop,
    /// CPU use is near its limit or far above the baseline.
    CpuHigh,
    /// CPU use is far below the baseline.
    CpuLow,
    /// Fewer pods are available than desired.
    ReplicasUnavailable,
    /// A pod cannot be scheduled.
    FailedScheduling,
    /// A volume is full, or soon will be.
    DiskFilling,
    /// A certificate expires soon.
    CertificateExpiring,
    /// A connection pool is exhausted.
    ConnectionsSaturated,
    /// More error log records than usual.
    ErrorLogsHigh,
    /// Resource requests far exceed usage over a long window.
    OverRequested,
    /// The service receives no requests. [`Anomaly::is_observed_long_enough`] checks whether this
    /// has lasted long enough.
    Idle,
    /// A security sensor fired.
    SecurityFinding,
    /// The combination of the service's metrics is unusual, although each is normal (Isolation
    /// Forest).
    JointlyUnusual,
    /// A custom gauge whose meaning is unknown has left its previous range.
    MetricUnusual,
    /// One of the user's alerts fires and maps to no other symptom.
    AlertFiring,
    /// A node is not ready, or cannot be reached.
    NodeUnavailable,
    /// The heartbeat alert has stopped, so other alerts may be lost too.
    AlertsSilent,
}

/// The direction in which a value left its baseline.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Direction {
    Up,
    Down,
}

#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DetectorKind {
    /// The rolling baseline of one series.
    Baseline,
    /// The Isolation Forest of one service.
    IsolationForest,
    /// A signal that shows a fault without statistics, such as an OOM kill or a certificate's
    /// expiry date.
    Direct,
    /// A forecast that a limit will be reached, such as a volume filling up.
    Forecast,
    /// An alert from Alertmanager or Grafana. It stays active until it is resolved, regardless of
    /// its age.
    Alert,
}

/// A deviation of a service or a pod from its normal behaviour.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Anomaly {
    pub service: ServiceId,
    /// Set if the anomaly concerns a single pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod: Option<String>,
    pub symptom: Symptom,
    pub detector: DetectorKind,
    /// Display name of the series: the metric name and its distinguishing attributes.
    pub series: String,
    /// How far from the baseline, in standard deviations (direct signals: 10; alerts and security
    /// findings: [`Level::score`]).
    pub score: f64,
    pub direction: Direction,
    /// The value seen, in the series' unit.
    pub value: f64,
    /// The baseline value.
    pub expected: f64,
    /// First point that deviated.
    pub onset: Timestamp,
    /// Last point that deviated.
    pub last_seen: Timestamp,
    /// The callee, if calls to it are slow or fail, or the failed node that caused an alert.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer: Option<ServiceId>,
    /// The related object, if any: a volume claim, a certificate's Secret, a security rule or an
    /// alert.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub object: Option<String>,
    /// The name of the alert that `series` describes, if the anomaly comes from an alert.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alert: Option<String>,
}

impl Anomaly {
    /// Returns the alert's level, or `None` if the anomaly does not come from an alert.
    #[must_use]
    pub fn alert_level(&self) -> Option<Level> {
        (self.detector == DetectorKind::Alert).then(|| Level::from_score(self.score))
    }

    /// Returns the alert's name, or `None` if the anomaly does not come from an alert. Records of
    /// earlier releases have only `object`, which is the name except for volumes and certificates.
    #[must_use]
    pub fn alert_name(&self) -> Option<&str> {
        self.alert_level()?;
        self.alert.as_deref().or(self.object.as_deref())
    }

    /// Returns false for an idle service that has not been observed for long enough. Such an
    /// anomaly is displayed but causes no action. `value` is then the number of days observed, and
    /// `expected` the number required.
    #[must_use]
    pub fn is_observed_long_enough(&self) -> bool {
        // The comparison is false for NaN.
        self.symptom != Symptom::Idle || self.value >= self.expected
    }
}
