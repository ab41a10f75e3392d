//! From a proposal to a permit: propose, approve, refresh, queue, preempt and expire.

use super::entries::{issue_permit, new_entry, scopes_free, transition, transition_with};
use super::limits::{
    budget_allows, can_permit_undo, check_budget, cooldown_allows, observer_report_is_fresh,
};
use super::{Entry, LeaseHolder, standing};
use crate::id::Id;
use crate::ledger::{EntryState, Event};
use crate::rules::Rule;
use crate::setup::{ACTIONS_MAX, AutonomyPhase, LEDGER_SLOTS, Setup, is_undo, parent_of};
use crate::state::State;

/// Returns true if the entry needs manual approval, because its agent is not in the Autonomous
/// phase, because it is a mitigation or a suggestion, or because `always` is true. An undo never does.
#[must_use]
pub fn needs_approval(setup: &Setup, s: &State, slot: u8, always: bool) -> bool {
    // A standing approval takes the place of the phase.
    if standing::is_playbook(setup, slot) {
        return always || !standing::covers(setup, s, slot);
    }
    !is_undo(slot)
        && (always
            || (setup.action_spec(slot).mitigates && setup.rules.has(Rule::MitigationAsks))
            || (setup.action_spec(slot).suggested && setup.rules.has(Rule::SuggestionAsks))
            || s.coordinator.phases[setup.action_spec(slot).agent as usize]
                < AutonomyPhase::Autonomous)
}

/// Returns true if the incident currently has severity 1 or 2.
#[must_use]
pub const fn is_severe(s: &State, slot: u8) -> bool {
    s.coordinator.severe & (1 << (slot as usize % ACTIONS_MAX)) != 0
}

/// Returns true if the workload currently needs manual approval, or if that is unknown.
#[must_use]
pub const fn is_workload_protected(setup: &Setup, s: &State, slot: u8) -> bool {
    let unknown = s.coordinator.blind && setup.rules.has(Rule::UnknownIsGuarded);
    unknown || s.coordinator.guarded & (1 << (slot as usize % ACTIONS_MAX)) != 0
}

/// Returns true if the action needs approval in every autonomy phase.
const fn always_needs_approval(setup: &Setup, s: &State, slot: u8) -> bool {
    is_severe(s, slot) || is_workload_protected(setup, s, slot)
}

/// Returns true if the entry has a valid approval.
#[must_use]
pub fn is_approved(setup: &Setup, s: &State, entry: &Entry) -> bool {
    entry
        .approval
        .is_some_and(|epoch| !setup.rules.has(Rule::M7) || epoch == s.coordinator.stop_epoch)
}

/// Returns true if STOP blocks permits, claims and promotions.
#[must_use]
pub const fn is_stop_enforced(setup: &Setup, s: &State) -> bool {
    s.coordinator.stopped && setup.rules.has(Rule::M8)
}

/// Returns true if STOP blocks this entry. STOP may allow undos.
#[must_use]
pub const fn is_blocked_by_stop(setup: &Setup, s: &State, slot: u8) -> bool {
    is_stop_enforced(setup, s) && !(is_undo(slot) && s.coordinator.keep_undos)
}

/// Returns true if another action on one of its targets is in progress or under observation.
fn target_is_busy(setup: &Setup, s: &State, slot: u8) -> bool {
    let targets = setup.action_spec(slot).writes;
    (0..LEDGER_SLOTS as u8)
        .filter(|other| *other as usize % ACTIONS_MAX != slot as usize % ACTIONS_MAX)
        .any(|other| {
            s.coordinator.entries[other as usize].is_some_and(|e| {
                (e.state.is_unresolved()
                    && (e.state != EntryState::Indeterminate || setup.rules.has(Rule::M12))
                    || e.state == EntryState::Observing)
                    && setup
                        .action_spec(other)
                        .writes
                        .iter()
                        .any(|t| targets.contains(t))
            })
        })
}

fn can_permit(setup: &Setup, s: &State, slot: u8) -> bool {
    scopes_free(setup, s, slot, is_undo(slot).then(|| parent_of(slot)))
        && if is_undo(slot) {
            can_permit_undo(setup, s, slot)
        } else {
            budget_allows(setup, s, slot)
                && observer_report_is_fresh(setup, s, slot)
                && !target_is_busy(setup, s, slot)
        }
}

/// An agent proposes an action. Proposals that would be shadowed or denied at once are left out,
/// because they change nothing.
pub fn propose(setup: &Setup, s: &mut State, slot: u8) -> bool {
    let asked_for =
        setup.action_spec(slot).restore_epochs & (1 << s.coordinator.restore_epoch) != 0;
    let taken = s.coordinator.entries[slot as usize].is_some() || !asked_for;
    let phase = s.coordinator.phases[setup.action_spec(slot).agent as usize];
    let Some(read_at) = s.evidence[slot as usize].or((setup.bounds.ticks == 0).then_some(0)) else {
        return false;
    };
    if taken
        || phase == AutonomyPhase::Observe
        || is_stop_enforced(setup, s)
        || s.coordinator.gates.is_some()
        || !cooldown_allows(setup, s, slot)
    {
        return false;
    }
    let id = Id {
        restore_epoch: s.coordinator.restore_epoch,
        slot,
    };
    let mut entry = new_entry(id, EntryState::Queued);
    entry.evidence_read_at = read_at;
    entry.evidence = if setup.rules.has(Rule::M9Echo) {
        read_at
    } else {
        s.coordinator.clock
    };
    s.evidence[slot as usize] = None;
    if needs_approval(setup, s, slot, always_needs_approval(setup, s, slot)) {
        entry.state = EntryState::AwaitingApproval;
    } else if can_permit(setup, s, slot) {
        entry.state = EntryState::Permitted;
        issue_permit(setup, s, &mut entry);
        check_budget(setup, s, slot);
    }
    s.coordinator.entries[slot as usize] = Some(entry);
    true
}

/// A user's approval arrives.
pub fn approve(setup: &Setup, s: &mut State, id: Id, stop_epoch: u8) -> bool {
    let Some(entry) = super::entries::find_entry(setup, s, id)
        .filter(|e| e.state == EntryState::AwaitingApproval)
    else {
        return false;
    };
    let void = stop_epoch != s.coordinator.stop_epoch && setup.rules.has(Rule::M7);
    !is_stop_enforced(setup, s)
        && !void
        && transition_with(setup, s, entry.id.slot, Event::Approve, |e| {
            e.approval = Some(stop_epoch)
        })
}

/// Advances an approved entry whose evidence was refreshed, or an entry at the front of the queue.
pub fn advance_waiting_entry(setup: &Setup, s: &mut State, slot: u8) -> bool {
    let Some(mut entry) = s.coordinator.entries[slot as usize] else {
        return false;
    };
    if !matches!(entry.state, EntryState::Approved | EntryState::Queued)
        || is_blocked_by_stop(setup, s, slot)
    {
        return false;
    }
    // An entry without room waits by not taking this step. It is denied if it can never fit.
    let never_fits = entry.state == EntryState::Queued && !budget_allows(setup, s, slot);
    if never_fits || !cooldown_allows(setup, s, slot) {
        return transition(setup, s, slot, Event::Deny);
    }
    if !can_permit(setup, s, slot) {
        return entry.state == EntryState::Approved && transition(setup, s, slot, Event::Queue);
    }
    if needs_approval(setup, s, slot, always_needs_approval(setup, s, slot))
        && !is_approved(setup, s, &entry)
    {
        let event = if entry.state == EntryState::Queued {
            Event::NeedApproval
        } else {
            Event::Deny
        };
        return transition(setup, s, slot, event);
    }
    if entry.state == EntryState::Approved {
        entry.evidence = s.coordinator.clock;
        entry.evidence_read_at = s.coordinator.clock;
    }
    issue_permit(setup, s, &mut entry);
    transition_with(setup, s, slot, Event::Permit, |e| *e = entry);
    check_budget(setup, s, slot);
    true
}

/// Preempts the holder of a scope for a waiting action with higher priority, as if the holder had
/// been warned and its grace period had passed.
pub fn preempt(setup: &Setup, s: &mut State, holder: u8) -> bool {
    let Some(held) = s.coordinator.entries[holder as usize] else {
        return false;
    };
    let (weak, wanted) = (setup.action_spec(holder), |slot: u8| {
        setup.action_spec(slot).scopes & setup.action_spec(holder).scopes != 0
    });
    let outranked = (0..ACTIONS_MAX as u8).any(|slot| {
        slot != holder
            && s.coordinator.entries[slot as usize].is_some_and(|e| e.state == EntryState::Queued)
            && setup.action_spec(slot).priority < weak.priority
            && wanted(slot)
    });
    if !outranked || is_undo(holder) {
        return false;
    }
    match held.state {
        EntryState::Permitted => transition(setup, s, holder, Event::Cancel),
        EntryState::Claimed if !setup.rules.has(Rule::PreemptPermitted) => {
            for lease in &mut s.coordinator.leases {
                lease.take_if(|held_by| *held_by == LeaseHolder::Entry(holder));
            }
            true
        }
        _ => false,
    }
}
