//! The service was scaled to zero, and other services call it.

use picket_agent_runtime::causes::DiagnosticSign::{CallersComplain, ScaledToZero};
use picket_agent_runtime::causes::{CauseProfile, DECISIVE_WEIGHT, STRONG_WEIGHT, sign_weights};
use picket_core::action::{Remediation, RemediationKind};
use picket_core::anomaly::Symptom;
use picket_core::cause::Cause;
use picket_core::limits::SCALE_FACTOR_MAX;
use picket_core::ports::Readings;

pub(super) const CAUSE: CauseProfile = CauseProfile {
    clause: |name| format!("{name} was scaled to zero, and other services call it"),
    rows: &[
        sign_weights(ScaledToZero, DECISIVE_WEIGHT, -DECISIVE_WEIGHT),
        // A service that nothing calls should stay at zero replicas.
        sign_weights(CallersComplain, STRONG_WEIGHT, -DECISIVE_WEIGHT),
    ],
    key: &[&[ScaledToZero], &[CallersComplain]],
    explains: &[
        Symptom::Idle,
        Symptom::TrafficLow,
        Symptom::CpuLow,
        Symptom::ReplicasUnavailable,
    ],
    standalone: false,
    remedies: &[RemediationKind::Scale],
    applies_without_pods: true,
    size: |target| scale_up_from_zero(target.readings?),
    phrases: &["scaled to zero", "zero replicas", "0 replicas"],
    phrase_rank: 12,
    ..CauseProfile::new(
        Cause::ScaledToZero,
        "a scale to zero although the service is called",
    )
};

/// Restores the previous number of replicas, or one if that is unknown. More than
/// `SCALE_FACTOR_MAX` need approval, which Picket asks for only if someone else set zero.
fn scale_up_from_zero(readings: &Readings) -> Option<Remediation> {
    let by_picket = readings
        .replicas_before_zero
        .map(|n| n.min(SCALE_FACTOR_MAX));
    let before = by_picket.or(readings.replicas_last_seen);
    (readings.replicas_desired == Some(0)).then_some(Remediation::Scale {
        replicas: before.unwrap_or(1).max(1),
        from: 0,
    })
}
