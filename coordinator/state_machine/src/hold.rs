//! Starts, checks and ends holds on workloads. They exist from rule level 11 on.

use crate::entry::Entry;
use crate::level::RuleLevel;
use crate::planted::{Fault, is_planted};
use crate::reply::Reply;
use crate::state::State;
use crate::{bounds, facts};
use picket_core::hold::{Hold, QUARANTINE_HOLD_MS};
use picket_core::ids::{AgentKind, Principal, ServiceId};
use picket_core::ledger::EntryState;
use picket_core::limits::{LimitRule, Violation};

/// Users can start no further hold beyond this number, because every status lists them all. A
/// quarantine always gets its hold.
const HOLDS_MAX: usize = 256;

/// Starts a user's hold, which replaces any other on the workload.
pub(crate) fn start(
    state: &mut State,
    who: &Principal,
    service: &ServiceId,
    duration_ms: i64,
    why: &str,
) -> Reply {
    if !state.holds.contains_key(service) {
        // A misspelt name would protect nothing.
        if facts::of_service(state, service).is_none() {
            let why = state.wording().unknown_service(&service.cluster, service);
            return Reply::refused(LimitRule::UnknownService, why);
        }
        if state.holds.len() >= HOLDS_MAX {
            return bounds::capacity_refusal(state.wording().too_many_holds(HOLDS_MAX));
        }
    }
    let hold = Hold {
        by: who.to_string(),
        agent: None,
        why: why.to_owned(),
        until: state.now().plus_ms(duration_ms),
    };
    state.holds.insert(service.clone(), hold);
    Reply::Done
}

/// Starts a hold if the entry that gets its permit is a quarantine. A hold that exists keeps its
/// owner, so that no agent can exempt itself from it, and is only extended.
pub(crate) fn follow_permit(state: &mut State, entry: &Entry) {
    let action = entry.view.work.action();
    let contains = action.kind().is_containment() && !entry.is_undo();
    if !contains || state.rule_level() < RuleLevel::CONTAINMENT {
        return;
    }
    let until = state.now().plus_ms(QUARANTINE_HOLD_MS);
    let known = state.holds.entry(action.service.clone());
    let hold = known.or_insert_with(|| Hold {
        by: Principal::Agent(entry.agent()).to_string(),
        agent: Some(entry.agent()),
        why: entry.id().to_string(),
        until,
    });
    hold.until = hold.until.max(until);
}

pub(crate) fn lift(state: &mut State, service: &ServiceId) -> Reply {
    match state.holds.remove(service) {
        Some(_) => Reply::Done,
        None => Reply::refused(LimitRule::NotAllowed, state.wording().no_hold(service)),
    }
}

/// Returns why the action needs approval, if a hold is the reason. The caller exempts undos.
pub(crate) fn approval_reason(state: &State, entry: &Entry) -> Option<Violation> {
    let is_forgotten =
        is_planted(Fault::HoldOnlyAtProposal) && entry.view.state == EntryState::Permitted;
    violation(state, entry.agent(), &entry.view.work.action().service).filter(|_| !is_forgotten)
}

/// Returns the hold that keeps an agent from changing a workload alone.
pub(crate) fn violation(state: &State, agent: AgentKind, service: &ServiceId) -> Option<Violation> {
    let hold = state.holds.get(service)?;
    (hold.agent != Some(agent)).then(|| {
        let why = state.wording().on_hold(service, &hold.by, &hold.why);
        Violation::new(LimitRule::Held, None, why)
    })
}

pub(crate) fn expire(state: &mut State) {
    let now = state.now();
    state.holds.retain(|_, hold| hold.until > now);
}
