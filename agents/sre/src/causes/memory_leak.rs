//! Memory use grows independently of load and is never released.

use picket_agent_runtime::causes::DiagnosticSign::{
    FirstToShow, MemoryForecast, MemoryRampLong, RolloutJustBefore, Shows, TrafficAbove,
};
use picket_agent_runtime::causes::{
    CauseProfile, DECISIVE_WEIGHT, MODERATE_WEIGHT, STRONG_WEIGHT, WEAK_WEIGHT, ZERO_WEIGHT,
    sign_weights, symptom_weights,
};
use picket_core::action::{Remediation, RemediationKind};
use picket_core::anomaly::Symptom;
use picket_core::cause::Cause;

pub(super) const CAUSE: CauseProfile = CauseProfile {
    clause: |name| format!("{name} leaks memory"),
    rows: &[
        symptom_weights(Symptom::MemoryHigh, STRONG_WEIGHT, -DECISIVE_WEIGHT),
        // The growth must continue; memory that is high but constant is not a problem.
        sign_weights(MemoryForecast, STRONG_WEIGHT, -MODERATE_WEIGHT),
        // A long rise distinguishes a leak from a limit that is too low.
        sign_weights(MemoryRampLong, STRONG_WEIGHT, -MODERATE_WEIGHT),
        symptom_weights(Symptom::OomKilled, WEAK_WEIGHT, ZERO_WEIGHT),
        // Caches and buffers grow with the load, which is not a leak.
        sign_weights(TrafficAbove, -MODERATE_WEIGHT, WEAK_WEIGHT),
        sign_weights(RolloutJustBefore, -MODERATE_WEIGHT, WEAK_WEIGHT),
        sign_weights(FirstToShow, WEAK_WEIGHT, -WEAK_WEIGHT),
    ],
    key: &[
        &[Shows(Symptom::MemoryHigh)],
        &[MemoryForecast, MemoryRampLong],
    ],
    explains: &[
        Symptom::OomKilled,
        Symptom::Restarts,
        Symptom::CrashLoop,
        Symptom::MemoryHigh,
        Symptom::ReplicasUnavailable,
        Symptom::CpuHigh,
    ],
    standalone: false,
    remedies: &[
        RemediationKind::RolloutRestart,
        RemediationKind::SetMemoryLimit,
    ],
    size: |_| Some(Remediation::RolloutRestart),
    phrases: &["memory leak", "leaks memory", "leaking memory"],
    phrase_rank: 1,
    ..CauseProfile::new(Cause::MemoryLeak, "a memory leak")
};
