//! Processes hold a state that only a restart clears: a deadlock or an exhausted pool.

use picket_agent_runtime::causes::DiagnosticSign::{
    CalleeUnhealthy, CpuModest, Degraded, FirstToShow, OneNodeOnly, RequestsWait, RolloutRecent,
    Shows, SpreadUnrelated, TrafficAbove,
};
use picket_agent_runtime::causes::{
    CONFUSABLE_PRIOR_LOG_ODDS, CauseProfile, DECISIVE_WEIGHT, DiagnosticSignEvaluator, Lead,
    MODERATE_WEIGHT, PROVEN_LEAD_CONFIDENCE, STRONG_WEIGHT, WEAK_WEIGHT, ZERO_WEIGHT,
    is_seen_waiting, reason_to_leave_mild_harm, sign_weights, symptom_weights,
};
use picket_core::action::{Remediation, RemediationKind};
use picket_core::anomaly::Symptom;
use picket_core::cause::Cause;
use picket_core::clues::Difference;

/// Harm must last this long before a restart, because a process may get over a short stall.
const HARM_BEFORE_RESTART_MS: i64 = 45_000;

pub(super) const CAUSE: CauseProfile = CauseProfile {
    clause: |name| format!("the processes of {name} are stuck"),
    prior: CONFUSABLE_PRIOR_LOG_ODDS,
    leads: &[odd_pod],
    is_ruled_out: lies_elsewhere,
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
    has_enough_evidence: |target, incident| {
        is_seen_waiting(target.service, incident, target.readings)
    },
    left_to_person: reason_to_leave_mild_harm,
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

/// On a starved node, processes wait and probes time out as they do in a deadlock.
fn may_be_victim(signs: &DiagnosticSignEvaluator<'_>) -> bool {
    signs.clues().is_some_and(|c| c.is_amid_shared_outage) || signs.follows_neighbour()
}

fn lies_elsewhere(signs: &DiagnosticSignEvaluator<'_>) -> bool {
    let contrast = signs.clues().and_then(|clues| clues.contrast());
    let is_of_node_or_release =
        contrast.is_some_and(|one| matches!(one.by, Difference::Node(_) | Difference::NewRevision));
    let is_like_others = (signs.clues())
        .is_some_and(|clues| clues.is_amid_shared_fault && !clues.recent().show_waiting());
    is_of_node_or_release
        || is_like_others
        || may_be_victim(signs)
        || signs.dependency_outage().is_some()
}

/// Returns true if the pods run as they were started: no crash, shortage or rollout explains them.
fn is_undisturbed(signs: &DiagnosticSignEvaluator<'_>) -> bool {
    use Symptom as S;
    let pods = signs.readings.and_then(|r| r.pods);
    pods.is_none_or(|pods| !pods.is_rolling_out && pods.current.total > 0)
        && !signs.anomalies_of(signs.service).any(|a| {
            matches!(
                a.symptom,
                S::Restarts
                    | S::CrashLoop
                    | S::OomKilled
                    | S::MemoryHigh
                    | S::CpuHigh
                    | S::TrafficHigh
            )
        })
}

fn odd_pod(signs: &DiagnosticSignEvaluator<'_>) -> Option<Lead> {
    let clues = signs.clues()?;
    let contrast =
        (clues.contrast()).filter(|one| one.by == Difference::Pods && is_undisturbed(signs))?;
    let name = &signs.service.name;
    let clause = match contrast.bad_pods.len() {
        1 => format!("one pod of {name} does badly while its siblings are well"),
        count => format!("{count} pods of {name} do badly while their siblings are well"),
    };
    let is_proven = contrast.bad.failing_share() >= 0.5
        && !clues.is_amid_shared_fault
        && signs.dependency_outage().is_none();
    let act_from = (signs.readings?.harmed_since()?).plus_ms(HARM_BEFORE_RESTART_MS);
    is_proven.then(|| Lead {
        clause,
        evidence: vec![contrast.to_string()],
        act_from,
        confidence: PROVEN_LEAD_CONFIDENCE,
        doubt: None,
        advice: None,
    })
}
