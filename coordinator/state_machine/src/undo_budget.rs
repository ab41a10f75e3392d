//! Budget checks for an undo whose original action has already released its share of the disruption
//! budget (I4).

use crate::entry::Entry;
use crate::level::RuleLevel;
use crate::planted::{Fault, is_planted};
use crate::state::State;
use crate::{admission, budget, facts, ledger};
use picket_core::action::Action;
use picket_core::ledger::EntryState;
use picket_core::limits::{LimitRule, Message, Violation};

fn holds_share(entry: &Entry) -> bool {
    entry.reserves_budget() && entry.view.cost_pods > 0
}

/// Returns true if the action is still open, but has returned the share that its undo needs. The
/// undo then waits in the queue until it gets one [M14].
fn has_returned_share(state: &State, parent: &Entry) -> bool {
    state.rule_level() >= RuleLevel::BUDGET_SHARES
        && parent.reserves_budget()
        && !holds_share(parent)
        && undo_pod_cost(state, parent) > 0
}

/// Sets the cost of an undo that is about to be permitted. An open original action takes that
/// share again, so that it keeps the share if the undo fails [M12].
pub(crate) fn reserve_share(state: &mut State, undo: &mut Entry) {
    let parent = undo
        .view
        .parent
        .as_ref()
        .and_then(|id| state.entries.get(id));
    let Some(parent) =
        parent.filter(|p| state.rule_level() >= RuleLevel::BUDGET_SHARES && !holds_share(p))
    else {
        return;
    };
    let (id, cost) = (parent.id().clone(), undo_pod_cost(state, parent));
    undo.view.cost_pods = cost;
    if let Some(parent) = state.entries.get_mut(&id)
        && parent.view.state == EntryState::Undoing
        && cost > 0
    {
        parent.view.cost_pods = cost;
        ledger::append_to_change_log(state, &id);
    }
}

/// Returns the number of pods that the undo takes down. Lifting a quarantine brings pods back and
/// takes none, so that it is always possible.
pub(crate) fn undo_pod_cost(state: &State, parent: &Entry) -> u32 {
    if state.rule_level() >= RuleLevel::BUDGET_SHARES && !holds_share(parent) {
        // The undo of a rollout is another rollout. Other undos restore a number of replicas or
        // lift a quarantine.
        let parts = parent.view.work.action().parts();
        return if parts.iter().any(Action::replaces_pods) {
            admission::current_pod_cost(state, parent).max(1)
        } else {
            0
        };
    }
    let lifts = parent.view.work.action().kind().is_containment();
    if lifts && state.rule_level() >= RuleLevel::FREE_LIFTING {
        0
    } else {
        parent.view.cost_pods
    }
}

/// Checks that the disruption budget has room for the undo of an action that has already released
/// its reservation.
pub(crate) fn check_budget_allows_undo(state: &State, entry: &Entry) -> Result<(), Violation> {
    let (cluster, cost) = (entry.cluster(), undo_pod_cost(state, entry));
    if cost == 0 && (entry.view.cost_pods > 0 || state.rule_level() >= RuleLevel::BUDGET_SHARES) {
        return Ok(());
    }
    let old = |why: Message| Violation::new(LimitRule::StaleFacts, None, why);
    let Some(known) = state.clusters.get(cluster).and_then(|b| b.facts.as_ref()) else {
        return Err(old(state.wording().no_facts(cluster)));
    };
    // Pods of an action that has just released its reservation may still be down. Older cluster
    // facts attribute them to Picket, so the disruption budget would not count them at all [M10].
    if !facts::were_read_after_budget_release(state, cluster)
        && !is_planted(Fault::UndoAnewOnOldFacts)
    {
        return Err(old(state.wording().facts_predate_last_action(cluster)));
    }
    let reserved = budget::total_reservations(state, cluster, Some(entry.id()));
    let action = budget::judged_action(state, entry);
    let broken = budget::find_violations(state, known, &action, cost, &reserved);
    match broken.into_iter().next() {
        None => Ok(()),
        Some(violation) if state.rule_level() < RuleLevel::PLAIN_WORDING => Err(violation),
        Some(violation) => {
            Err(violation.with_setting_name(entry.view.work.action().kind(), state.wording()))
        }
    }
}

/// Returns why the disruption budget does not yet allow a queued undo, if neither the undo nor the
/// original action has a reservation. `None` for all other undos.
pub(crate) fn budget_violation(state: &State, entry: &Entry) -> Option<Violation> {
    let parent = entry
        .view
        .parent
        .as_ref()
        .and_then(|parent| state.entries.get(parent))?;
    let inherits = parent.reserves_budget() && !has_returned_share(state, parent);
    if inherits || entry.reserves_budget() || state.rule_level() < RuleLevel::UNDO_BUDGET {
        return None;
    }
    check_budget_allows_undo(state, parent).err()
}
