//! The built-in reasoner's weights. Each cause has rows for the conditions of a service
//! ([`DiagnosticSign`]s) that count for or against it.
//!
//! Weights are natural log-odds in four grades. A row has the weight for a sign that is present and
//! for one that is absent. A sign without data adds nothing. The unknown cause has score 0, so a
//! cause needs a higher score to be named.

use crate::signs::DiagnosticSign;
use picket_core::anomaly::{Symptom, Symptom as S};

/// Log-odds for evidence that favours a cause by about 400 to 1 and almost never occurs without it.
pub const DECISIVE_WEIGHT: f64 = 6.0;
/// Log-odds for evidence that favours a cause by about 20 to 1.
pub const STRONG_WEIGHT: f64 = 3.0;
/// Log-odds for evidence that favours a cause by about 4.5 to 1.
pub const MODERATE_WEIGHT: f64 = 1.5;
/// Log-odds for evidence that favours a cause by about 1.6 to 1, which only breaks ties.
pub const WEAK_WEIGHT: f64 = 0.5;
/// Log-odds for evidence that does not change a cause's score.
pub const ZERO_WEIGHT: f64 = 0.0;

/// Log-odds of a cause on one service against the unknown cause, before any evidence.
pub const PRIOR_LOG_ODDS: f64 = -3.0;
/// Replaces [`PRIOR_LOG_ODDS`] for causes that are easily confused with problems outside the
/// catalogue, such as a network or node failure.
pub const CONFUSABLE_PRIOR_LOG_ODDS: f64 = -3.5;
/// The log-odds that a cause must exceed to be more probable than an unknown one.
pub const UNKNOWN_CAUSE_SCORE: f64 = 0.0;
/// Log-odds added to causes on the service to which correlation has traced the incident, and
/// on those to which its calls fail.
pub const ROOT_WEIGHT: f64 = 1.0;
/// Added for each symptom on the service that the cause does not explain.
pub const UNEXPLAINED_SYMPTOM_PENALTY: f64 = -1.0;
/// Added for each other service with symptoms that the cause does not explain.
pub const UNEXPLAINED_SERVICE_PENALTY: f64 = -1.0;
/// Lower bound for the total penalty for unexplained symptoms and services. Faults may overlap, so
/// the symptoms of another fault do not disprove a cause.
pub const UNEXPLAINED_PENALTY_CAP: f64 = -4.0;
/// Scores are divided by this before they become probabilities. The pieces of evidence are
/// correlated, so their sum would be overconfident.
pub const SOFTMAX_TEMPERATURE: f64 = 1.2;
/// Upper bound for the confidence of a diagnosis, because telemetry never proves a cause.
pub const CONFIDENCE_MAX: f64 = 0.99;
/// Replaces [`CONFIDENCE_MAX`] while required evidence is missing. The cause then leads only
/// because the others do not fit, and so may a cause outside the catalogue.
pub const UNCONFIRMED_CONFIDENCE_MAX: f64 = 0.75;

/// The confidence of a comparison that leaves no doubt.
pub const PROVEN_LEAD_CONFIDENCE: f64 = 0.95;

/// The log-odds that one condition of a service, such as a recent rollout, adds to a cause's score
/// when it holds and when it does not.
#[derive(Copy, Clone, Debug)]
pub struct DiagnosticSignWeights {
    pub sign: DiagnosticSign,
    /// Log-odds added if the condition holds.
    pub present: f64,
    /// Log-odds added if the condition does not hold.
    pub absent: f64,
}

/// Returns the row for a sign.
#[must_use]
pub const fn sign_weights(
    sign: DiagnosticSign,
    present: f64,
    absent: f64,
) -> DiagnosticSignWeights {
    DiagnosticSignWeights {
        sign,
        present,
        absent,
    }
}

/// Returns the row for the sign that the service shows this symptom.
#[must_use]
pub const fn symptom_weights(symptom: Symptom, present: f64, absent: f64) -> DiagnosticSignWeights {
    DiagnosticSignWeights {
        sign: DiagnosticSign::Shows(symptom),
        present,
        absent,
    }
}

/// Symptoms that follow from any degradation of the service itself.
pub const EFFECTS_ON_SERVICE: [Symptom; 5] = [
    S::LatencyHigh,
    S::ErrorRateHigh,
    S::ErrorLogsHigh,
    S::TrafficLow,
    S::JointlyUnusual,
];

/// Symptoms that a degraded service causes in the services that call it, directly or indirectly.
pub const EFFECTS_ON_CALLERS: [Symptom; 10] = [
    S::LatencyHigh,
    S::ErrorRateHigh,
    S::DependencyLatencyHigh,
    S::DependencyErrorsHigh,
    S::ErrorLogsHigh,
    S::TrafficLow,
    S::ConnectionsSaturated,
    S::CpuLow,
    S::CpuHigh,
    S::JointlyUnusual,
];

/// Symptoms that a degraded service causes in its callees, because they get fewer calls.
pub const EFFECTS_ON_CALLEES: [Symptom; 3] = [S::TrafficLow, S::CpuLow, S::JointlyUnusual];
