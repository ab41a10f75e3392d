//! Classifies symptoms for correlation.

use crate::methods::outage::FAILING_SHARE_MIN;
use picket_core::anomaly::{Anomaly, DetectorKind, Symptom};
use picket_core::ids::AgentKind;

/// The role of an anomaly in an incident.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum AnomalyRole {
    /// Joins the incident of its cause, or opens one.
    Fault,
    /// Always gets a separate incident.
    Standalone,
    /// Joins an incident, never opens one.
    Context,
}

/// Time near the CPU limit after which a service counts as starved.
const CPU_STARVED_AFTER_MS: i64 = 600_000;

const fn is_cpu_starved(anomaly: &Anomaly) -> bool {
    matches!(anomaly.detector, DetectorKind::Direct)
        && anomaly.last_seen.since_ms(anomaly.onset) >= CPU_STARVED_AFTER_MS
}

pub(super) const fn anomaly_role(anomaly: &Anomaly) -> AnomalyRole {
    match anomaly.symptom {
        Symptom::DiskFilling
        | Symptom::CertificateExpiring
        | Symptom::SecurityFinding
        | Symptom::OverRequested
        | Symptom::Idle
        | Symptom::AlertsSilent => AnomalyRole::Standalone,
        // An alert from the user's rules can always open an incident.
        _ if matches!(anomaly.detector, DetectorKind::Alert) => AnomalyRole::Fault,
        // A short CPU peak is normal load. A long one is starvation, which may show in no other
        // signal.
        Symptom::CpuHigh if is_cpu_starved(anomaly) => AnomalyRole::Fault,
        Symptom::TrafficHigh
        | Symptom::TrafficLow
        | Symptom::CpuHigh
        | Symptom::CpuLow
        | Symptom::JointlyUnusual
        | Symptom::MetricUnusual
        | Symptom::ErrorLogsHigh => AnomalyRole::Context,
        // High memory use is a fault only if it is forecast to reach the limit.
        Symptom::MemoryHigh if !matches!(anomaly.detector, DetectorKind::Forecast) => {
            AnomalyRole::Context
        }
        _ => AnomalyRole::Fault,
    }
}

/// Returns true for a measured fault. An alert reports its own end, and context holds no incident
/// open.
pub(crate) fn needs_evidence_of_recovery(anomaly: &Anomaly) -> bool {
    anomaly_role(anomaly) == AnomalyRole::Fault && anomaly.alert_level().is_none()
}

/// Returns true for a symptom that describes calls to a callee.
pub(super) const fn is_about_peer(symptom: Symptom) -> bool {
    matches!(
        symptom,
        Symptom::DependencyLatencyHigh | Symptom::DependencyErrorsHigh
    )
}

/// Returns true if nearly all calls to a callee fail.
pub(super) fn is_outage(anomaly: &Anomaly) -> bool {
    anomaly.symptom == Symptom::DependencyErrorsHigh && anomaly.value >= FAILING_SHARE_MIN
}

/// Returns true for a symptom that a failing callee cannot cause in its callers.
pub(super) const fn cannot_come_from_callee(symptom: Symptom) -> bool {
    matches!(
        symptom,
        Symptom::OomKilled
            | Symptom::CrashLoop
            | Symptom::Restarts
            | Symptom::ReplicasUnavailable
            | Symptom::FailedScheduling
            | Symptom::MemoryHigh
            | Symptom::NodeUnavailable
    )
}

/// Ranks symptoms, the most specific first. The lowest rank names the incident.
pub(super) const fn specificity_rank(symptom: Symptom) -> u8 {
    match symptom {
        Symptom::OomKilled | Symptom::NodeUnavailable => 0,
        Symptom::CrashLoop => 1,
        Symptom::FailedScheduling => 2,
        Symptom::Restarts => 3,
        Symptom::ReplicasUnavailable => 4,
        Symptom::ConnectionsSaturated => 5,
        Symptom::ErrorRateHigh => 6,
        Symptom::LatencyHigh => 7,
        Symptom::MemoryHigh => 8,
        Symptom::DependencyErrorsHigh => 9,
        Symptom::DependencyLatencyHigh => 10,
        Symptom::AlertFiring => 11,
        _ => 20,
    }
}

/// Returns the agent that handles incidents with this symptom.
pub(super) const fn responsible_agent(symptom: Symptom) -> AgentKind {
    match symptom {
        Symptom::SecurityFinding | Symptom::CertificateExpiring => AgentKind::SecOps,
        Symptom::OverRequested | Symptom::Idle => AgentKind::FinOps,
        _ => AgentKind::Sre,
    }
}
