//! What the author of a cause needs: its profile, signs and weights, reasons to wait, and help with
//! the size of its remedy.

pub use crate::suspects::is_release;
pub use picket_core::approval::ApprovalReason;
pub use picket_diagnosis::catalogue::{CauseProfile, Lead};
pub use picket_diagnosis::reason_to_leave_mild_harm;
pub use picket_diagnosis::self_healing::{
    WaitInputs, error_and_latency_flags, has_lasting_severe_harm,
    impact_shares_and_recovery_thresholds, reason_to_wait_for_load_to_fall,
    reason_to_wait_for_recent_rollout, reason_to_wait_for_recovery,
};
pub use picket_diagnosis::signs::{
    CPU_THROTTLED_SHARE, CPU_THROTTLED_SHARE_HEAVY, DiagnosticSign, DiagnosticSignEvaluator,
    IDLE_REQUESTS_PER_SECOND, Observation, is_seen_waiting,
};
pub use picket_diagnosis::size::{
    MIB, RemedyTarget, container_name, filter_finite_positive, more_capacity, rollback_remediation,
    round_up,
};
pub use picket_diagnosis::weights::{
    CONFUSABLE_PRIOR_LOG_ODDS, DECISIVE_WEIGHT, MODERATE_WEIGHT, PROVEN_LEAD_CONFIDENCE,
    STRONG_WEIGHT, UNCONFIRMED_CONFIDENCE_MAX, WEAK_WEIGHT, ZERO_WEIGHT, sign_weights,
    symptom_weights,
};

/// Declares an agent's causes, with one line `mod NAME;` for each, and lists them as `ALL`. Each
/// module has a constant `CAUSE`.
#[macro_export]
macro_rules! causes {
    ($(mod $name:ident;)*) => {
        $(mod $name;)*
        pub const ALL: &[$crate::causes::CauseProfile] = &[$($name::CAUSE),*];
    };
}
