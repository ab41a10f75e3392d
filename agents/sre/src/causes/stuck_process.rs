//! A process is stuck (deadlock, exhausted pool) while load is as usual.

use picket_agent_runtime::causes::DiagnosticSign::{
    CalleeUnhealthy, CpuModest, Degraded, FirstToShow, OneNodeOnly, RequestsWait, RolloutRecent,
    Shows, SpreadUnrelated, TrafficAbove,
};
use picket_agent_runtime::causes::{
    CONFUSABLE_PRIOR_LOG_ODDS, CauseProfile, DECISIVE_WEIGHT, MODERATE_WEIGHT, STRONG_WEIGHT,
    WEAK_WEIGHT, ZERO_WEIGHT, sign_weights, symptom_weights,
};
use picket_core::action::{Remediation, RemediationKind};
use picket_core::anomaly::Symptom;
use picket_core::cause::Cause;

pub(super) const CAUSE: CauseProfile = CauseProfile {
    clause: |name| format!("the processes of {name} are stuck"),
    prior: CONFUSABLE_PRIOR_LOG_ODDS,
    rows: &[
        symptom_weights(Symptom::LatencyHigh, MODERATE_WEIGHT, -MODERATE_WEIGHT),
        symptom_weights(Symptom::ErrorRateHigh, WEAK_WEIGHT, ZERO_WEIGHT),
        // All connections are waiting while the CPU is idle.
        sign_weights(RequestsWait, STRONG_WEIGHT, -STRONG_WEIGHT),
        symptom_weights(Symptom::CpuLow, MODERATE_WEIGHT, ZERO_WEIGHT),
        sign_weights(CpuModest, MODERATE_WEIGHT, -STRONG_WEIGHT),
        sign_weights(TrafficAbove, -STRONG_WEIGHT, WEAK_WEIGHT),
        sign_weights(RolloutRecent, -STRONG_WEIGHT, WEAK_WEIGHT),
        // A slow callee also fills the connection pool.
        sign_weights(CalleeUnhealthy, -STRONG_WEIGHT, MODERATE_WEIGHT),
        symptom_weights(Symptom::OomKilled, -STRONG_WEIGHT, ZERO_WEIGHT),
        symptom_weights(Symptom::Restarts, -MODERATE_WEIGHT, ZERO_WEIGHT),
        // If several services are affected, the cause is a node or the network.
        sign_weights(SpreadUnrelated, -DECISIVE_WEIGHT, WEAK_WEIGHT),
        // If only pods on one node are affected, the cause is the node.
        sign_weights(OneNodeOnly, -DECISIVE_WEIGHT, ZERO_WEIGHT),
        sign_weights(FirstToShow, WEAK_WEIGHT, -WEAK_WEIGHT),
    ],
    key: &[
        &[Degraded],
        &[Shows(Symptom::ConnectionsSaturated), Shows(Symptom::CpuLow)],
    ],
    explains: &[Symptom::ConnectionsSaturated, Symptom::CpuLow],
    standalone: false,
    remedies: &[RemediationKind::RolloutRestart],
    has_cheap_remedy: true,
    size: |_| Some(Remediation::RolloutRestart),
    phrases: &[
        "deadlock",
        "hangs",
        "is stuck",
        "not responding",
        "unresponsive",
    ],
    phrase_rank: 7,
    ..CauseProfile::new(Cause::StuckProcess, "a stuck process")
};
