//! A new revision does not start (crash loop).

use picket_agent_runtime::causes::DiagnosticSign::{FirstToShow, RolloutRecent, Shows};
use picket_agent_runtime::causes::{
    CauseProfile, DECISIVE_WEIGHT, MODERATE_WEIGHT, STRONG_WEIGHT, WEAK_WEIGHT, ZERO_WEIGHT,
    reason_to_wait_for_recent_rollout, rollback_remediation, sign_weights, symptom_weights,
};
use picket_core::action::RemediationKind;
use picket_core::anomaly::Symptom;
use picket_core::cause::Cause;

pub(super) const CAUSE: CauseProfile = CauseProfile {
    clause: |name| format!("the new revision of {name} does not start"),
    rows: &[
        symptom_weights(Symptom::CrashLoop, STRONG_WEIGHT, -DECISIVE_WEIGHT),
        // Without a rollout, something else broke, and a rollback would not repair it.
        sign_weights(RolloutRecent, STRONG_WEIGHT, -STRONG_WEIGHT),
        symptom_weights(Symptom::ReplicasUnavailable, MODERATE_WEIGHT, -WEAK_WEIGHT),
        // OOM kills point to a memory problem instead.
        symptom_weights(Symptom::OomKilled, -DECISIVE_WEIGHT, WEAK_WEIGHT),
        symptom_weights(Symptom::Restarts, WEAK_WEIGHT, ZERO_WEIGHT),
        sign_weights(FirstToShow, WEAK_WEIGHT, ZERO_WEIGHT),
    ],
    key: &[&[Shows(Symptom::CrashLoop)], &[RolloutRecent]],
    explains: &[
        Symptom::CrashLoop,
        Symptom::Restarts,
        Symptom::ReplicasUnavailable,
        Symptom::CpuLow,
        Symptom::CpuHigh,
    ],
    standalone: false,
    doubt: crate::releases::reason_to_doubt_release,
    remedies: &[RemediationKind::Rollback],
    size: |target| rollback_remediation(target.readings?),
    waits: &[reason_to_wait_for_recent_rollout],
    phrases: &[
        "crashloop",
        "crash loop",
        "crash-loop",
        "crashlooping",
        "keeps crashing",
    ],
    phrase_rank: 5,
    ..CauseProfile::new(Cause::CrashLoop, "a crash loop")
};
