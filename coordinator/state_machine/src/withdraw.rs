//! Cancels entries whose action is allowed but will not be carried out, because the cluster would
//! refuse it or the incident is over. The operator who approved the action sees the reason at once.

use crate::level::RuleLevel;
use crate::reply::Reply;
use crate::state::State;
use crate::{authority, ledger};
use picket_core::ids::{EntryId, Principal};
use picket_core::ledger::{EntryState, LedgerEvent};
use picket_core::limits::{LimitRule, Violation};

/// Cancels an unclaimed entry and records the reason. An actuator can withdraw only a permit, and
/// only under the current epoch, because an actuator of an earlier epoch may have read an outdated
/// target [M13].
pub(crate) fn withdraw(
    state: &mut State,
    who: &Principal,
    id: &EntryId,
    actuator_epoch: u64,
    why: &str,
) -> Reply {
    if state.rule_level() < RuleLevel::WITHDRAWALS {
        return Reply::refused(
            LimitRule::NotAllowed,
            state.wording().withdraw_not_in_force(),
        );
    }
    let Some(entry) = state.entries.get(id) else {
        return Reply::Refused {
            violations: vec![authority::unknown_entry_violation(state, id)],
        };
    };
    let at = entry.view.state;
    let (rule, is_open) = match who {
        Principal::Actuator(_) => (LimitRule::NotPossible, at == EntryState::Permitted),
        _ => (
            LimitRule::NotNeeded,
            entry.is_before_claim() && entry.view.merged_request().is_none(),
        ),
    };
    if !is_open {
        return Reply::refused(
            LimitRule::NotAllowed,
            state.wording().nothing_to_withdraw(id, at),
        );
    }
    let current = state
        .clusters
        .get(entry.cluster())
        .map_or(0, |book| book.actuator_epoch);
    if rule == LimitRule::NotPossible && actuator_epoch != current {
        return Reply::refused(
            LimitRule::NotAllowed,
            state.wording().stale_withdrawal(actuator_epoch, current),
        );
    }
    let reason = Violation::new(rule, None, why);
    if entry.view.pull_request().is_some() {
        return crate::preview::withdraw_request(state, id, reason);
    }
    let done = ledger::transition_with(state, id, LedgerEvent::Cancel, |e| {
        e.view.violations = vec![reason]
    });
    done.map_or_else(|why| ledger::refusal(state, why), |_| Reply::Done)
}
