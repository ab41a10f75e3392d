//! Anomalies: the output of detection and the input of correlation.

use crate::alert::{Alert, Level};
use crate::harm::{Harm, Urgency};
use crate::ids::ServiceId;
use crate::name::open_names;
use crate::severity::Severity;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

open_names! {
    /// The meaning of an anomaly. Diagnosis infers causes from symptoms.
    Symptom, "a symptom" {
        /// The service responds more slowly than usual.
        LatencyHigh = "latency_high",
        /// More of the service's requests fail than usual.
        ErrorRateHigh = "error_rate_high",
        /// The service receives more requests than usual.
        TrafficHigh = "traffic_high",
        /// The service receives fewer requests than usual.
        TrafficLow = "traffic_low",
        /// The service's calls to a dependency take longer than usual.
        DependencyLatencyHigh = "dependency_latency_high",
        /// The service's calls to a dependency fail more often than usual.
        DependencyErrorsHigh = "dependency_errors_high",
        /// Working set rises towards the limit.
        MemoryHigh = "memory_high",
        /// A container was killed for memory.
        OomKilled = "oom_killed",
        /// Containers restart.
        Restarts = "restarts",
        /// A container waits in CrashLoopBackOff.
        CrashLoop = "crash_loop",
        /// CPU use is near its limit or far above the baseline.
        CpuHigh = "cpu_high",
        /// CPU use is far below the baseline.
        CpuLow = "cpu_low",
        /// Fewer pods are available than desired.
        ReplicasUnavailable = "replicas_unavailable",
        /// A pod cannot be scheduled.
        FailedScheduling = "failed_scheduling",
        /// A volume is full, or soon will be.
        DiskFilling = "disk_filling",
        /// A certificate expires soon.
        CertificateExpiring = "certificate_expiring",
        /// A connection pool is exhausted.
        ConnectionsSaturated = "connections_saturated",
        /// More error log records than usual.
        ErrorLogsHigh = "error_logs_high",
        /// Resource requests far exceed usage over a long window.
        OverRequested = "over_requested",
        /// The service receives no requests. [`Anomaly::is_observed_long_enough`] checks whether this
        /// has lasted long enough.
        Idle = "idle",
        /// A security sensor fired.
        SecurityFinding = "security_finding",
        /// The combination of the service's metrics is unusual, although each is normal (Isolation
        /// Forest).
        JointlyUnusual = "jointly_unusual",
        /// A custom gauge whose meaning is unknown has left its previous range.
        MetricUnusual = "metric_unusual",
        /// One of the user's alerts fires and maps to no other symptom.
        AlertFiring = "alert_firing",
        /// A node is not ready, or cannot be reached.
        NodeUnavailable = "node_unavailable",
        /// The heartbeat alert has stopped, so other alerts may be lost too.
        AlertsSilent = "alerts_silent",
    }
}

/// The symptom of a node, of the cluster's DNS or of the cluster itself, while unrelated workloads
/// suffer from it. The anomaly's `series` says what is wrong.
pub const SHARED_FAULT: Symptom = Symptom::named("shared_fault");

/// Names the series of a known controller's security events with the priority Error or higher. They
/// score like warnings, so that no quarantine follows. The name is stored, and never changes.
pub const CONTROLLER_INTRUSION_SERIES: &str = "serious security event of a controller";

/// What is wrong with something that unrelated workloads share.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedFault {
    /// Such as `Node a is short of CPU`.
    pub present: String,
    /// The same, once it is over.
    pub past: String,
    /// What else is known. May be empty.
    pub detail: String,
}

/// Users notice requests that take this much longer than usual.
pub const NOTICEABLE_DELAY_MS: f64 = 200.0;
/// If many workloads slow by this much, some of their calls and probes time out.
pub const STARVED_DELAY_MS: f64 = 500.0;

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
    /// The related object, if any: a volume claim, a certificate's Secret, a security rule, an
    /// alert, or the port to which connections fail.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub object: Option<String>,
    /// The alert that `series` describes. It is flat, because every release reads its name at `alert`.
    #[serde(flatten)]
    pub alert: Option<Alert>,
    /// The parts of `series`, if the symptom is [`SHARED_FAULT`]. Earlier releases did not set it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fault: Option<Box<SharedFault>>,
    /// `None` if the anomaly is not about an amount of work, such as a crash or an alert, and in
    /// the records of earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub harm: Option<Harm>,
}

impl Anomaly {
    /// Returns the harm, if it was measured and is enough for an incident.
    #[must_use]
    pub fn confirmed_harm(&self) -> Option<&Harm> {
        (self.harm.as_ref()).filter(|harm| harm.urgency >= Urgency::Incident)
    }

    /// Returns true for an unusual latency or error ratio that does too little harm for an incident.
    #[must_use]
    pub fn is_harmless(&self) -> bool {
        self.harm.is_some() && self.confirmed_harm().is_none()
    }

    /// Returns the confirmed harm, if the newest report still shows it.
    #[must_use]
    pub fn ongoing_harm(&self) -> Option<&Harm> {
        self.confirmed_harm().filter(|harm| harm.goes_on)
    }

    /// Returns true if its harm was measured, and is too small or has ended.
    #[must_use]
    pub fn is_harmless_now(&self) -> bool {
        self.harm.is_some() && self.ongoing_harm().is_none()
    }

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

    /// Returns by how many ms requests or calls are slower than usual, if this anomaly measures that.
    #[must_use]
    pub fn added_delay_ms(&self) -> Option<f64> {
        let is_latency = matches!(
            self.symptom,
            Symptom::LatencyHigh | Symptom::DependencyLatencyHigh
        );
        (is_latency && self.alert_level().is_none()).then_some(self.value - self.expected)
    }

    /// Returns true for harm that users would notice.
    #[must_use]
    pub fn is_noticeable(&self) -> bool {
        if self.harm.is_some() {
            return !self.is_harmless();
        }
        crate::severity::has_impact(self.symptom)
            && (self.added_delay_ms()).is_none_or(|ms| ms >= NOTICEABLE_DELAY_MS)
    }

    /// Returns true if the workload has no pod that requests reach, or goes on failing nearly all.
    #[must_use]
    pub fn is_down(&self) -> bool {
        /// A few requests, such as those for static files, survive most outages.
        const NEARLY_ALL: f64 = 0.95;
        /// Two reports at the usual interval, and less than an offer waits, so that one page suffices.
        const LASTING_MS: i64 = 25_000;
        match (self.symptom, self.ongoing_harm()) {
            (Symptom::ReplicasUnavailable, _) => {
                self.detector == DetectorKind::Direct && self.value == 0.0 && self.expected > 0.0
            }
            (Symptom::ErrorRateHigh, Some(harm)) => {
                harm.route.is_none()
                    && self.value >= NEARLY_ALL
                    && self.last_seen.since_ms(self.onset) >= LASTING_MS
            }
            _ => false,
        }
    }

    /// Returns true for a security event with the priority Error or higher.
    #[must_use]
    pub fn is_intrusion(&self) -> bool {
        self.symptom == Symptom::SecurityFinding
            && (self.score >= Level::Error.score() || self.series == CONTROLLER_INTRUSION_SERIES)
    }

    /// Returns the least severity with which people hear of this, even if no request suffers. It
    /// does not apply to a repair, because severity 2 would make that wait for a person.
    #[must_use]
    pub fn least_severity(&self) -> Severity {
        /// With less time left, the certificate may expire before the next working day.
        const CERTIFICATE_LEFT_S_MIN: f64 = 86_400.0;
        /// Writes begin to fail before the last byte is used.
        const VOLUME_FREE_SHARE_MIN: f64 = 0.01;
        match self.symptom {
            _ if self.alert_level().is_some() => Severity::Four,
            _ if self.is_intrusion() => Severity::Two,
            Symptom::SecurityFinding => Level::from_score(self.score).severity(),
            // An anomaly from the cluster's API has no measurement, and expects 0.
            Symptom::CertificateExpiring
                if self.expected > 0.0 && self.value < CERTIFICATE_LEFT_S_MIN =>
            {
                Severity::Two
            }
            Symptom::DiskFilling if self.value < VOLUME_FREE_SHARE_MIN * self.expected => {
                Severity::Two
            }
            _ => Severity::Four,
        }
    }

    /// Returns true for a backlog that has outgrown its usual size while its consumers keep working.
    #[must_use]
    pub fn is_slow_backlog(&self) -> bool {
        self.symptom == crate::harm::BACKLOG_GROWING && self.detector == DetectorKind::Baseline
    }

    /// Returns true if TCP connections to `peer` fail. `series` then says so, with the counts.
    #[must_use]
    pub fn is_about_connections(&self) -> bool {
        (self.symptom, self.detector) == (Symptom::DependencyErrorsHigh, DetectorKind::Direct)
            && self.object.is_some()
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
