//! The limits of one step. Earlier steps outdate the plan's evidence and attestation, and the plan
//! has counted once for the rate and the cooldown, so only the first claim checks those.

use crate::entry::Entry;
use crate::planted::{Fault, is_planted};
use crate::state::State;
use crate::{budget, facts, history_limits, ledger, phase, shared_revert};
use picket_core::action::Action;
use picket_core::facts::ClusterFacts;
use picket_core::ids::{EntryId, ServiceId};
use picket_core::invariants::Invariant;
use picket_core::limits::{
    LimitRule, RolloutCost, Violation, check_share, check_target, cost_pods, unavailable_pods,
};
use picket_core::phase::Phase;

/// Returns what keeps the step from starting. It can wait for the reasons to wait.
pub(super) fn violations(state: &State, plan: &Entry, part: &Action) -> Vec<Violation> {
    let (cluster, wording) = (plan.cluster(), state.wording());
    let book = state.clusters.get(cluster);
    let known = book.and_then(|book| book.facts.as_ref());
    let Some(known) = known.filter(|_| facts::are_fresh(state, cluster)) else {
        let (invariant, why) = (Some(Invariant::I11), wording.facts_too_old(cluster));
        return vec![Violation::new(LimitRule::StaleFacts, invariant, why)];
    };
    let mut broken = budget_violations(state, known, plan, part);
    if plan.is_undo() {
        return broken;
    }
    if phase::effective_phase(state, plan) == Phase::Observe {
        broken.push(phase::observe_phase_violation(plan, wording));
    }
    let action = plan.view.work.action();
    broken.extend(history_limits::freeze_violation(
        state,
        plan.agent(),
        action,
    ));
    broken.extend(history_limits::breaker_violation(state, cluster));
    broken.extend(shared_revert::violation(state, plan));
    let rules = &state.settings.limits;
    for found in check_target(rules, known, part, RolloutCost::Strategy, wording) {
        match found.rule {
            LimitRule::Protected | LimitRule::UnknownService => broken.push(found),
            // An earlier step may have used up a budget that both workloads share.
            LimitRule::DisruptionBudget => {
                let why = found.message();
                broken.push(Violation::new(LimitRule::FleetBudget, None, why));
            }
            _ => {}
        }
    }
    broken
}

/// Returns the pods that the step reserves until its rollout is complete. A workload that is down
/// has none to lose. An undo may bring back a fault, whose rollout never completes, so it reserves
/// only the ready pods that it takes away.
fn step_cost(state: &State, plan: &Entry, part: &Action) -> u32 {
    match facts::of_service(state, &part.service) {
        Some(known) if plan.is_undo() => unavailable_pods(RolloutCost::Strategy, part, known),
        Some(known) if known.ready > 0 => cost_pods(RolloutCost::Strategy, part, known),
        _ => 0,
    }
}

/// Returns the workloads of the other steps whose rollouts are not complete, and their pods.
fn other_rollouts(state: &State, plan: &Entry, part: &Action) -> (Vec<ServiceId>, u32) {
    let is_complete = |workload| {
        let known = facts::of_service(state, workload);
        known.is_some_and(|known| known.rolled_out.as_ref() == Some(plan.id()))
    };
    let (mut workloads, mut pods) = (Vec::new(), 0_u32);
    for (workload, cost) in &plan.plan.rollouts {
        if *workload != part.service && !is_complete(workload) {
            workloads.push(workload.clone());
            pods = pods.saturating_add(*cost);
        }
    }
    (workloads, pods)
}

/// An undo inherits the share of an action that is still open [M14].
fn share_holder<'a>(state: &'a State, plan: &'a Entry) -> &'a Entry {
    let original = plan.view.parent.as_ref();
    let original = original.and_then(|id| state.entries.get(id));
    original.filter(|one| one.reserves_budget()).unwrap_or(plan)
}

fn budget_violations(
    state: &State,
    known: &ClusterFacts,
    plan: &Entry,
    part: &Action,
) -> Vec<Violation> {
    let (cost, holder) = (step_cost(state, plan, part), share_holder(state, plan));
    let (workloads, pods) = other_rollouts(state, plan, part);
    let is_inherited = plan.is_undo() && workloads.is_empty() && cost <= holder.view.cost_pods;
    if cost == 0 || is_inherited {
        return Vec::new();
    }
    let cluster = plan.cluster();
    if !facts::were_read_after_budget_release(state, cluster) {
        let why = state.wording().facts_predate_last_action(cluster);
        let invariant = Some(Invariant::I4);
        return vec![Violation::new(LimitRule::StaleFacts, invariant, why)];
    }
    let mut reserved = budget::total_reservations(state, cluster, Some(holder.id()));
    if !is_planted(Fault::StepsAtOnce) {
        reserved.pods = reserved.pods.saturating_add(pods);
        reserved.services.extend(workloads);
    }
    check_share(&state.settings.limits, known, part, cost, &reserved)
}

/// Raises the plan's share to cover a step that [`violations`] allows. Returns the step's pods.
pub(super) fn reserve(state: &mut State, id: &EntryId, part: &Action) -> u32 {
    let Some(plan) = state.entries.get(id) else {
        return 0;
    };
    let cost = step_cost(state, plan, part);
    if cost == 0 {
        return 0;
    }
    let needed = other_rollouts(state, plan, part).1.saturating_add(cost);
    let holder = share_holder(state, plan).id().clone();
    if let Some(plan) = state.entries.get_mut(id) {
        plan.plan.rollouts.insert(part.service.clone(), cost);
    }
    if let Some(entry) = state.entries.get_mut(&holder)
        && entry.view.cost_pods < needed
    {
        entry.view.cost_pods = needed;
        ledger::append_to_change_log(state, &holder);
        budget::record_reservation_for(state, part);
    }
    cost
}
