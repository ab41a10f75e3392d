//! The disruption budget over all agents (I4): how many pods are reserved, and how many were
//! allowed at the newest reservation.

use crate::entry::Entry;
use crate::level::RuleLevel;
use crate::state::State;
use crate::{change, facts, ledger};
use picket_core::action::Action;
use picket_core::facts::{ClusterFacts, FleetTotals};
use picket_core::ids::{ClusterName, EntryId};
use picket_core::invariants::Invariant;
use picket_core::ledger::EntryState;
use picket_core::limits::{
    ReservedBudget, Violation, allowed_pods, budget_pods, check_budget, check_share,
};

/// Returns the cluster's pod and service totals, from which the disruption budget is computed.
/// DaemonSet pods are excluded from rule level 5 on.
fn fleet_totals_at_rule_level(level: RuleLevel, facts: &ClusterFacts) -> FleetTotals {
    if level < RuleLevel::WORKLOAD_KINDS {
        FleetTotals::from_services(facts.services.values())
    } else {
        facts.fleet_totals()
    }
}

/// Returns the action by which the budget judges the entry. For a change, that is one of its parts.
pub(crate) fn judged_action(state: &State, entry: &Entry) -> Action {
    let share = change::first_share(state, entry);
    share.map_or_else(|| entry.view.work.action().clone(), |(part, _)| part)
}

/// Returns the action and the pods for which there must be room before the entry starts.
pub(crate) fn demand(state: &State, facts: &ClusterFacts, entry: &Entry) -> (Action, u32) {
    change::oversized_share(state, facts, entry.view.work.action())
        .unwrap_or_else(|| (judged_action(state, entry), entry.view.cost_pods))
}

/// Returns why the disruption budget has no room for an action that costs `cost` pods.
pub(crate) fn find_violations(
    state: &State,
    facts: &ClusterFacts,
    action: &Action,
    cost: u32,
    reserved: &ReservedBudget,
) -> Vec<Violation> {
    let (level, rules) = (state.rule_level(), &state.settings.limits);
    if level >= RuleLevel::BUDGET_SHARES {
        return state.worded(check_share(rules, facts, action, cost, reserved));
    }
    let fleet = fleet_totals_at_rule_level(level, facts);
    check_budget(rules, fleet, action, cost, reserved, state.wording())
}

/// Returns how much of a cluster's disruption budget is reserved. An undo inherits the original
/// action's reservation, so the two count once [M14].
pub(crate) fn total_reservations(
    state: &State,
    cluster: &ClusterName,
    except: Option<&EntryId>,
) -> ReservedBudget {
    sum_reservations(state, cluster, except, |_| true)
}

/// [`stale_reservations`] misses entries that changed state within this time.
const MISSED_RESERVATION_WINDOW_MS: i64 = 500;

/// Sums the reservations of the disruption budget but misses those of the last moment, to inject
/// the test fault [`crate::planted::Fault::BudgetOutsideCommand`].
pub(crate) fn stale_reservations(
    state: &State,
    cluster: &ClusterName,
    except: Option<&EntryId>,
) -> ReservedBudget {
    sum_reservations(state, cluster, except, |e| {
        e.view
            .history
            .last()
            .is_some_and(|(at, _)| state.now().since_ms(*at) > MISSED_RESERVATION_WINDOW_MS)
    })
}

fn sum_reservations(
    state: &State,
    cluster: &ClusterName,
    except: Option<&EntryId>,
    seen: impl Fn(&Entry) -> bool,
) -> ReservedBudget {
    let mut sum = ReservedBudget::default();
    for entry in state
        .open
        .iter()
        .filter_map(|id| state.entries.get(id))
        .filter(|e| seen(e))
    {
        if entry.cluster() != cluster || !entry.reserves_budget() || Some(entry.id()) == except {
            continue;
        }
        let held_by_parent = entry
            .view
            .parent
            .as_ref()
            .and_then(|p| state.entries.get(p))
            .is_some_and(Entry::reserves_budget);
        if held_by_parent {
            continue;
        }
        sum.open_actions += 1;
        sum.pods = sum.pods.saturating_add(entry.view.cost_pods);
        if entry.view.cost_pods > 0 {
            sum.services.push(entry.view.work.action().service.clone());
            sum.services.extend(entry.plan.rollouts.keys().cloned());
        }
    }
    sum.services.sort();
    sum.services.dedup();
    sum
}

/// Records the size of the disruption budget at the time of a new reservation, and counts a
/// violation if the reservations exceed it.
pub(crate) fn record_reservation(state: &mut State, id: &EntryId) {
    if let Some(action) = state.entries.get(id).map(|e| judged_action(state, e)) {
        record_reservation_for(state, &action);
    }
}

/// Like [`record_reservation`], for the action or the step of a plan that has just got its share.
pub(crate) fn record_reservation_for(state: &mut State, action: &Action) {
    let cluster = &action.service.cluster;
    let pods = total_reservations(state, cluster, None).pods;
    let level = state.rule_level();
    let rules = &state.settings.limits;
    let Some(book) = state.clusters.get_mut(cluster) else {
        if pods > 0 {
            state.count_violation(Invariant::I4);
        }
        return;
    };
    let rose = pods > book.reserved_pods;
    book.reserved_pods = pods;
    if !rose {
        // Actions that take no pod down, and undos that inherit a reservation, need no additional
        // disruption budget.
        return;
    }
    book.allowed_pods = book.facts.as_ref().map_or(0, |facts| {
        if level >= RuleLevel::BUDGET_SHARES {
            return allowed_pods(rules, facts, action);
        }
        let fleet = fleet_totals_at_rule_level(level, facts);
        budget_pods(rules.max_fleet_restart_ratio, fleet.ready)
            .saturating_sub(fleet.disrupted_by_others)
    });
    if pods > book.allowed_pods {
        state.count_violation(Invariant::I4);
    }
}

/// Records the reservation of a claim that was found in an actuator's journal after a restore. The
/// claim never passed this ledger's budget check, so the recorded budget is raised to cover it.
pub(crate) fn record_journaled_reservation(state: &mut State, cluster: &ClusterName) {
    let pods = total_reservations(state, cluster, None).pods;
    if let Some(book) = state.clusters.get_mut(cluster) {
        book.reserved_pods = pods;
        book.allowed_pods = book.allowed_pods.max(pods);
    }
}

/// Records that an entry released its share of the disruption budget. If the action was carried out
/// (`acted`), later claims need cluster facts that were collected after this time [M10].
pub(crate) fn record_budget_release(state: &mut State, cluster: &ClusterName, acted: bool) {
    let now = state.now();
    let pods = total_reservations(state, cluster, None).pods;
    if let Some(book) = state.clusters.get_mut(cluster) {
        book.reserved_pods = pods;
        if acted {
            book.released_at = Some(now);
        }
    }
}

/// Returns the shares of the actions whose rollout the newest facts show as complete. An action
/// whose result is unknown keeps its share [M12].
pub(crate) fn return_shares_of_complete_rollouts(state: &mut State, cluster: &ClusterName) {
    let has_rolled_out = |e: &Entry| {
        let action = e.view.work.action();
        let mut workloads: Vec<_> = change::written_workloads(action).collect();
        if workloads.is_empty() {
            workloads.push(action.service.clone());
        }
        workloads.iter().all(|workload| {
            facts::of_service(state, workload)
                .is_some_and(|known| known.rolled_out.as_ref() == Some(e.id()))
        })
    };
    let is_complete = |e: &&Entry| {
        e.cluster() == cluster
            && e.view.state == EntryState::Observing
            && e.view.cost_pods > 0
            && has_rolled_out(e)
    };
    let open = state.open.iter().filter_map(|id| state.entries.get(id));
    let complete: Vec<EntryId> = open.filter(is_complete).map(|e| e.id().clone()).collect();
    for id in complete {
        if let Some(entry) = state.entries.get_mut(&id) {
            entry.view.cost_pods = 0;
        }
        ledger::append_to_change_log(state, &id);
        record_budget_release(state, cluster, true);
    }
}
