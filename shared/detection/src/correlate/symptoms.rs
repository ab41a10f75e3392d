//! Classifies symptoms for correlation.

use picket_core::alert::Level;
use picket_core::anomaly::{Anomaly, DetectorKind, SHARED_FAULT, Symptom};
use picket_core::harm::{BACKLOG_GROWING, BUDGET_BURNING, Degree, WORK_STOPPED};
use picket_core::ids::AgentKind;

/// A problem that does no harm yet, such as an autoscaler without its target.
pub const MISCONFIGURED: Symptom = Symptom::named("misconfigured");

/// The role of an anomaly in an incident.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum AnomalyRole {
    /// Takes part in blame and joins the incident of its cause. See [`may_open_incident`].
    Fault,
    /// Always gets a separate incident.
    Standalone,
    /// Joins an incident, never opens one.
    Context,
}

pub(super) fn anomaly_role(anomaly: &Anomaly) -> AnomalyRole {
    match anomaly.symptom {
        Symptom::DiskFilling
        | Symptom::CertificateExpiring
        | Symptom::SecurityFinding
        | Symptom::OverRequested
        | Symptom::Idle
        | Symptom::AlertsSilent => AnomalyRole::Standalone,
        // An alert from the user's rules can always open an incident.
        _ if matches!(anomaly.detector, DetectorKind::Alert) => AnomalyRole::Fault,
        BACKLOG_GROWING | WORK_STOPPED if anomaly.is_harmless() => AnomalyRole::Context,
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

/// Returns true for a deviation that helps to place a cause, but does no harm by itself.
pub(super) fn is_only_evidence(anomaly: &Anomaly) -> bool {
    anomaly.is_harmless()
        || (anomaly.symptom == Symptom::ConnectionsSaturated && anomaly.alert_level().is_none())
}

/// Returns true for confirmed harm and for other faults. A shared cause counts only by its victims.
pub(crate) fn holds_incident_open(anomaly: &Anomaly) -> bool {
    anomaly_role(anomaly) != AnomalyRole::Context
        && anomaly.symptom != SHARED_FAULT
        && !is_only_evidence(anomaly)
}

/// Returns true for an anomaly that would not page by itself.
pub(super) fn is_informational(anomaly: &Anomaly) -> bool {
    match (anomaly.alert_level(), anomaly.symptom) {
        (Some(level), _) => level == Level::Info,
        (None, Symptom::Restarts) => anomaly.value <= 1.0,
        (None, Symptom::OverRequested | Symptom::Idle | MISCONFIGURED) => true,
        (None, _) => !holds_incident_open(anomaly),
    }
}

/// Orders the anomalies of a full incident. A measured fault counts like a critical alert.
pub(super) fn importance(anomaly: &Anomaly) -> (bool, Option<Level>) {
    let level = if anomaly.symptom == Symptom::SecurityFinding {
        Level::from_score(anomaly.score)
    } else {
        anomaly.alert_level().unwrap_or(Level::Critical)
    };
    let is_fault = anomaly.symptom == SHARED_FAULT || !is_informational(anomaly);
    (!anomaly.is_harmless(), is_fault.then_some(level))
}

/// Like [`holds_incident_open`], but false for harm that is already ending.
pub(super) fn may_open_incident(anomaly: &Anomaly) -> bool {
    holds_incident_open(anomaly) && anomaly.harm.as_ref().is_none_or(|harm| harm.goes_on)
}

pub(super) fn is_undone_work(anomaly: &Anomaly) -> bool {
    matches!(anomaly.symptom, BACKLOG_GROWING | WORK_STOPPED) && !anomaly.is_harmless()
}

/// Returns true for a measured fault. An alert reports its own end, and context holds no incident
/// open.
pub(crate) fn needs_evidence_of_recovery(anomaly: &Anomaly) -> bool {
    anomaly_role(anomaly) == AnomalyRole::Fault
        && anomaly.alert_level().is_none()
        && !is_only_evidence(anomaly)
}

/// Returns true for a symptom that describes calls to a callee.
pub(super) const fn is_about_peer(symptom: Symptom) -> bool {
    matches!(
        symptom,
        Symptom::DependencyLatencyHigh | Symptom::DependencyErrorsHigh
    )
}

/// Returns true if most calls to a callee fail.
pub(super) fn is_outage(anomaly: &Anomaly) -> bool {
    anomaly.symptom == Symptom::DependencyErrorsHigh
        && Degree::of(anomaly.value - anomaly.expected) == Degree::Outage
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
pub(super) fn specificity_rank(anomaly: &Anomaly) -> u8 {
    match anomaly.symptom {
        _ if anomaly.is_harmless() => 19,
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
        WORK_STOPPED => 12,
        BACKLOG_GROWING => 13,
        BUDGET_BURNING => 14,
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
