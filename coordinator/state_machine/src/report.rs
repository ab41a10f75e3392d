//! Processes the actuators' reports on claimed actions.

use crate::authority;
use crate::entry::Entry;
use crate::planted::{Fault, is_planted};
use crate::reply::Reply;
use crate::state::State;
use crate::{ledger, undo};
use picket_core::ids::EntryId;
use picket_core::ledger::{EntryState, LedgerEvent};
use picket_core::limits::LimitRule;
use picket_core::outcome::Report;

/// Processes an actuator's report on an action. It takes effect only while the entry is Claimed,
/// and only if it comes from the current actuator [M13]. A late report changes no state, but it can
/// confirm that the target now rejects delayed writes. All other reports are only written to the
/// audit log.
pub(crate) fn handle_report(
    state: &mut State,
    id: &EntryId,
    actuator_epoch: u64,
    report: &Report,
) -> Reply {
    let Some(entry) = state.entries.get(id) else {
        return Reply::Refused {
            violations: vec![authority::unknown_entry_violation(state, id)],
        };
    };
    let current = state
        .clusters
        .get(entry.cluster())
        .map_or(0, |b| b.actuator_epoch);
    if current == 0 || actuator_epoch != current {
        return Reply::refused(
            LimitRule::NotAllowed,
            state.wording().stale_report(actuator_epoch, current),
        );
    }
    if entry.view.report.as_ref() == Some(report) {
        return Reply::Done;
    }
    if entry.view.state != EntryState::Claimed && !is_planted(Fault::TransitionUnchecked) {
        if !entry.waits_for_fence() || !report.is_fenced() {
            return Reply::refused(
                LimitRule::NotAllowed,
                state.wording().late_report(id, entry.view.state),
            );
        }
        ledger::confirm_fence(state, id);
        return Reply::Done;
    }
    let keep = report.clone();
    let done = match report {
        Report::Applied { .. } => {
            ledger::transition_with(state, id, LedgerEvent::Applied, |e| store_report(e, keep))
        }
        Report::NoEffect { .. } => {
            ledger::transition_with(state, id, LedgerEvent::ProvenAbsent, |e| {
                store_report(e, keep)
            })
        }
        Report::CannotTell { .. } => {
            if let Some(entry) = state.entries.get_mut(id) {
                store_report(entry, keep);
            }
            let undoable = state
                .entries
                .get(id)
                .is_some_and(|e| e.undo_receipt().is_some());
            if undoable && undo::check_can_undo(state, id).is_ok() {
                undo::begin_undo(state, id, LedgerEvent::PartlyLanded)
            } else {
                ledger::transition(state, id, LedgerEvent::CannotTell)
            }
        }
    };
    done.map_or_else(|why| ledger::refusal(state, why), |_| Reply::Done)
}

fn store_report(entry: &mut Entry, report: Report) {
    entry.view.fenced = report.is_fenced();
    entry.view.report = Some(report);
}
