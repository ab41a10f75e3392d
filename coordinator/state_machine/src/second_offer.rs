//! Prepares for an agent's second offer: records what blocked the first, and demands approval if a
//! person did. Nothing is recorded below [`RuleLevel::STEERING`].

use crate::data::steering::{Halt, HaltedAction};
use crate::entry::Entry;
use crate::level::RuleLevel;
use crate::state::State;
use crate::{cluster_cap, denials, ledger, phase};
use picket_core::action::{Action, RemediationKind};
use picket_core::ids::{EntryId, ServiceId};
use picket_core::ledger::{LedgerEvent, Obstacle};
use picket_core::limits::{LimitRule, Violation};
use picket_core::phase::Phase;

pub(crate) fn find_obstacle(state: &State, entry: &Entry) -> Option<Obstacle> {
    if state.rule_level() < RuleLevel::STEERING || entry.view.proposal.replay {
        None
    } else if state.stop.set {
        Some(Obstacle::Stop)
    } else if phase::effective_phase(state, entry) > Phase::Observe {
        None
    } else if phase::uncapped_phase(state, entry) > Phase::Observe {
        Some(Obstacle::Cap)
    } else if cluster_cap::is_read_only(state, entry.cluster()) {
        Some(Obstacle::ReadOnly)
    } else if state.fleet.cap_of(entry.cluster()) == Phase::Observe {
        Some(Obstacle::ClusterCap)
    } else {
        Some(Obstacle::Observe)
    }
}

/// Cancels an unclaimed entry, and records its obstacle.
pub(crate) fn cancel(state: &mut State, id: &EntryId) {
    let Some(entry) = state.entries.get(id) else {
        return;
    };
    let obstacle = find_obstacle(state, entry);
    if obstacle == Some(Obstacle::Stop) && !entry.is_undo() {
        let action = entry.view.work.action();
        let (service, kind) = (action.service.clone(), action.kind());
        demand_approval(state, service, kind, Halt::Stop);
    }
    _ = ledger::transition_with(state, id, LedgerEvent::Cancel, |e| {
        e.view.obstacle = obstacle
    });
}

pub(crate) fn demand_approval(
    state: &mut State,
    service: ServiceId,
    kind: RemediationKind,
    by: Halt,
) {
    let at = state.now();
    let all = &mut state.steering.halted;
    all.retain(|one| one.service != service || one.kind != kind);
    all.push(HaltedAction {
        service,
        kind,
        by,
        at,
    });
}

pub(crate) fn approval_reason(state: &State, entry: &Entry) -> Option<Violation> {
    let mut all = state.steering.halted.iter();
    let why = match all.find(|one| one.matches(entry.view.work.action()))?.by {
        Halt::Stop => state.wording().cancelled_by_stop_before(),
        Halt::Denial => state.wording().denial_lifted(),
    };
    Some(Violation::new(LimitRule::NeedsPerson, None, why))
}

/// An offer that nobody answers must not outlast the demand for approval.
pub(crate) fn follow_proposal(state: &mut State, action: &Action) {
    let now = state.now();
    if let Some(one) = state
        .steering
        .halted
        .iter_mut()
        .find(|one| one.matches(action))
    {
        one.at = now;
    }
}

/// Ends the demand once an approved action has started.
pub(crate) fn follow_claim(state: &mut State, id: &EntryId) {
    if let Some(entry) = state.entries.get(id).filter(|e| !e.is_undo()) {
        let action = entry.view.work.action();
        state.steering.halted.retain(|one| !one.matches(action));
    }
}

/// The time does not run during STOP.
pub(crate) fn prune(state: &mut State) {
    let (now, is_stopped) = (state.now(), state.stop.set);
    state.steering.halted.retain_mut(|one| {
        if is_stopped {
            one.at = now;
        }
        now.since_ms(one.at) < denials::RETENTION_MS
    });
}
