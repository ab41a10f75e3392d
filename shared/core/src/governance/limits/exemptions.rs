//! The cases in which a limit does not deny an action, from rule level 6 on.

use super::LimitRule;
use crate::action::{Remediation, Reversibility};
use crate::cause::Cause;
use crate::facts::ServiceFacts;
use crate::proposal::Proposal;

/// A further step passes the cooldown only while the service has had fewer actions of its kind in
/// the last hour. If three steps were not enough, the diagnosis is probably wrong.
pub const STEPS_PER_HOUR_MAX: usize = 3;

/// Returns true if `later` gives a service more of what `earlier` gave it, widens its
/// containment, reverts a change of another object, or restores other fields (I5).
#[must_use]
pub fn is_further_step(later: &Remediation, earlier: &Remediation) -> bool {
    use Remediation as R;
    match (later, earlier) {
        (
            R::Scale { replicas, from },
            R::Scale {
                replicas: before,
                from: first,
            },
        ) => before > first && replicas > before && replicas > from,
        (
            R::SetReplicaBounds {
                autoscaler,
                min,
                max,
                ..
            },
            R::SetReplicaBounds {
                autoscaler: same,
                min: min_before,
                max: max_before,
                from_max,
            },
        ) => {
            autoscaler == same
                && max_before >= from_max
                && min >= min_before
                && max >= max_before
                && (min, max) != (min_before, max_before)
        }
        (
            R::SetMemoryLimit {
                container,
                limit_bytes,
            },
            R::SetMemoryLimit {
                container: same,
                limit_bytes: before,
            },
        ) => container == same && limit_bytes > before,
        (R::DenyTraffic { .. }, R::DenyTraffic { .. })
        | (R::QuarantinePod { .. }, R::QuarantinePod { .. }) => later != earlier,
        (R::RevertChange { revert }, R::RevertChange { revert: before }) => {
            !revert.shares_object(before)
        }
        (R::Change { steps }, R::Change { steps: before }) => !steps
            .iter()
            .any(|step| before.iter().any(|done| done.overlaps(step))),
        _ => false,
    }
}

/// Returns true if a violation of `rule` is shown to the approver and does not deny the proposal.
/// This holds for cheap remedies with severity 1 or 2 or with reasons for approval, which never
/// run without one (I7). A model's proposal never does either, and exists only because the agent's
/// confidence was low.
/// The same goes for a mitigation at any severity (I12), also if it cannot be undone.
#[must_use]
pub fn is_left_to_approver(
    rule: LimitRule,
    proposal: &Proposal,
    is_mitigation: bool,
    known: Option<&ServiceFacts>,
) -> bool {
    let is_reversible = proposal.action.kind().reversibility() != Reversibility::None;
    if rule == LimitRule::Confidence
        && (is_mitigation || (proposal.model.is_some() && is_reversible))
    {
        return true;
    }
    let is_cheap = match proposal.action.remediation {
        Remediation::RolloutRestart => true,
        Remediation::Scale { replicas, from } => {
            known.is_some_and(|known| replicas > from.max(known.desired))
        }
        _ => false,
    };
    let is_waived = match rule {
        LimitRule::Confidence | LimitRule::ColdStart | LimitRule::BlastRadius => true,
        // No multiple of zero says how many replicas the workload had.
        LimitRule::ReplicaCeiling => {
            (is_mitigation || proposal.cause == Cause::ScaledToZero)
                && known.is_some_and(|known| known.desired == 0)
        }
        _ => false,
    };
    let severity = proposal.policy_severity(proposal.severity);
    (is_mitigation || severity.number() <= 2) && is_cheap && is_waived
}
