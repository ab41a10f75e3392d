//! Sustained load exceeds the capacity of the replicas.

use picket_agent_runtime::causes::DiagnosticSign::{
    CpuNearLimit, Degraded, RolloutRecent, TrafficAbove, TrafficSustained,
};
use picket_agent_runtime::causes::{
    CauseProfile, DECISIVE_WEIGHT, MODERATE_WEIGHT, STRONG_WEIGHT, WEAK_WEIGHT, more_capacity,
    reason_to_wait_for_load_to_fall, sign_weights,
};
use picket_core::action::RemediationKind;
use picket_core::anomaly::Symptom;
use picket_core::cause::Cause;

pub(super) const CAUSE: CauseProfile = CauseProfile {
    clause: |name| format!("{name} gets more load than its replicas can carry"),
    rows: &[
        sign_weights(TrafficAbove, STRONG_WEIGHT, -DECISIVE_WEIGHT),
        // A surge that has just begun may soon be over.
        sign_weights(TrafficSustained, MODERATE_WEIGHT, -MODERATE_WEIGHT),
        // Load that the replicas can handle is not a problem.
        sign_weights(CpuNearLimit, STRONG_WEIGHT, -STRONG_WEIGHT),
        sign_weights(Degraded, MODERATE_WEIGHT, -STRONG_WEIGHT),
        sign_weights(RolloutRecent, -MODERATE_WEIGHT, WEAK_WEIGHT),
    ],
    key: &[&[TrafficAbove], &[CpuNearLimit]],
    explains: &[
        Symptom::TrafficHigh,
        Symptom::CpuHigh,
        Symptom::MemoryHigh,
        Symptom::ConnectionsSaturated,
        Symptom::DependencyLatencyHigh,
        Symptom::DependencyErrorsHigh,
    ],
    standalone: false,
    remedies: &[RemediationKind::Scale, RemediationKind::SetReplicaBounds],
    // The load on the callees rises too.
    explains_on_callees: &[
        Symptom::TrafficHigh,
        Symptom::CpuHigh,
        Symptom::LatencyHigh,
        Symptom::ConnectionsSaturated,
        Symptom::ErrorRateHigh,
        Symptom::JointlyUnusual,
    ],
    // A callee does not cause higher load on its caller, but such load does not contradict a load
    // surge either.
    explains_on_callers: &[Symptom::TrafficHigh],
    // A surge loads every service on its path, and each of them needs more replicas.
    spreads_to_callees: true,
    size: more_capacity,
    obstacle: |readings, _| {
        let has_one_copy = readings.replicas_desired == Some(1) && readings.autoscaler.is_none();
        (has_one_copy && readings.wiring.as_ref()?.has_lasting_volume).then(|| {
            "its only pod keeps its data in a volume, which a second pod may not share".to_owned()
        })
    },
    waits: &[reason_to_wait_for_load_to_fall],
    phrases: &[
        "traffic spike",
        "load surge",
        "high load",
        "overloaded",
        "more traffic",
        "maxedout",
    ],
    phrase_rank: 8,
    ..CauseProfile::new(Cause::LoadSurge, "a surge of load")
};
