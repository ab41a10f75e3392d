//! Checks the invariants that are visible in the state.

use crate::data::leases::LeaseHolder;
use crate::entry::Entry;
use crate::level::RuleLevel;
use crate::state::State;
use crate::waiting::WaiterId;
use crate::{approval, budget, lease, ledger, plan};
use picket_core::coordination::StepState;
use picket_core::invariants::Invariant;
use picket_core::ledger::{EntryState, LedgerEvent, next_state};
use picket_core::limits::LimitRule;
use picket_core::proposal::Work;
use std::collections::BTreeSet;

/// Returns every violated invariant with a description.
#[must_use]
pub fn check_invariants(state: &State) -> Vec<(Invariant, String)> {
    let mut broken = Vec::new();
    check_leases(state, &mut broken);
    check_budgets(state, &mut broken);
    check_histories(state, &mut broken);
    check_queue(state, &mut broken);
    check_stop(state, &mut broken);
    check_approvers(state, &mut broken);
    check_plans(state, &mut broken);
    for (invariant, count) in state
        .violations
        .iter()
        .filter(|(i, n)| **n > state.reported.get(*i).copied().unwrap_or(0))
    {
        broken.push((*invariant, format!("counted {count} times by apply itself")));
    }
    broken
}

/// Checks I1 and I2: an entry whose action may run is the only holder of its scopes, and has the
/// newest fencing token of each.
fn check_leases(state: &State, broken: &mut Vec<(Invariant, String)>) {
    broken.extend(
        state
            .leases
            .index_inconsistencies()
            .into_iter()
            .map(|why| (Invariant::I1, why)),
    );
    for (_, held) in state.leases.iter() {
        if let Some((scope, token)) = held
            .scopes
            .iter()
            .find(|(_, token)| *token > state.tokens.highest_issued_token())
        {
            broken.push((
                Invariant::I2,
                format!(
                    "{scope} is held with token {token}, {} is the newest",
                    state.tokens.highest_issued_token()
                ),
            ));
        }
        if let LeaseHolder::Entry(id) = &held.holder
            && state
                .entries
                .get(id)
                .is_none_or(|e| !lease::is_needed_by(state, e))
        {
            broken.push((
                Invariant::I1,
                format!(
                    "{:?} are held by {id}, which no longer needs them",
                    held.scopes
                ),
            ));
        }
    }
    // Skip this check during a restore, when an actuator's journal may contain a claim on a scope
    // that an older entry still holds. That is safe: no scope gets a new holder until an operator
    // resumes, and by then all targets reject old fencing tokens.
    for entry in state
        .entries
        .values()
        .filter(|e| e.view.waits_for_fence() && state.restore.is_none())
    {
        for scope in entry.scopes() {
            let other =
                state
                    .leases
                    .lease_for_scope(&scope)
                    .and_then(|lease| match &lease.holder {
                        LeaseHolder::Entry(id) if id != entry.lease_holder() => Some(id),
                        _ => None,
                    });
            if let Some(other) = other {
                broken.push((
                    Invariant::I1,
                    format!(
                        "{scope} has passed to {other}, and a write of {} may be in flight",
                        entry.id()
                    ),
                ));
            }
        }
    }
    for entry in state
        .entries
        .values()
        .filter(|e| matches!(e.view.state, EntryState::Permitted | EntryState::Claimed))
    {
        for scope in entry.scopes() {
            let token = entry.view.tokens.get(&scope).copied().unwrap_or_default();
            if !state
                .leases
                .is_held_with_token(&scope, entry.lease_holder(), token)
            {
                broken.push((
                    Invariant::I1,
                    format!(
                        "{} is {:?} without holding {scope}",
                        entry.id(),
                        entry.view.state
                    ),
                ));
            }
        }
    }
}

/// I6: an entry is in the queue if and only if it is Queued and not parked, and every deadline is
/// registered. Otherwise an entry could wait forever.
fn check_queue(state: &State, broken: &mut Vec<(Invariant, String)>) {
    let mut deadlines = BTreeSet::new();
    for entry in state.open.iter().filter_map(|id| state.entries.get(id)) {
        let waits = state
            .waiting
            .find(&WaiterId::Entry(entry.id().clone()))
            .is_some();
        let is_queued = entry.view.state == EntryState::Queued;
        let waits_for_turn = entry
            .view
            .violations
            .iter()
            .any(|v| v.rule == LimitRule::TargetBusy);
        let may_be_parked = is_queued
            && !entry.is_undo()
            && !waits_for_turn
            && state.rule_level() >= RuleLevel::QUEUEING;
        if waits != is_queued && !may_be_parked {
            broken.push((
                Invariant::I6,
                format!(
                    "{} is {:?} and {} in the queue",
                    entry.id(),
                    entry.view.state,
                    if waits { "is" } else { "is not" }
                ),
            ));
        }
        deadlines.extend(
            ledger::expires_at(state, entry.view.state, entry.view.deadline)
                .map(|at| (at, entry.id().clone())),
        );
    }
    if deadlines != state.deadlines {
        broken.push((
            Invariant::I6,
            "the list of deadlines does not match the open entries".to_owned(),
        ));
    }
    if !state.waiting.index_is_consistent() {
        broken.push((
            Invariant::I6,
            "the queue's index does not match the queue".to_owned(),
        ));
    }
}

/// I9: no permit from before STOP or a restore remains, except for undos that STOP allows to
/// continue.
fn check_stop(state: &State, broken: &mut Vec<(Invariant, String)>) {
    for (entry, permit) in state
        .open
        .iter()
        .filter_map(|id| state.entries.get(id))
        .filter_map(|e| Some((e, e.permit.as_ref()?)))
    {
        if entry.view.state != EntryState::Permitted {
            continue;
        }
        let may_continue = entry.is_undo() && state.stop.keep_undos && state.restore.is_none();
        if permit.stop_epoch != state.stop.epoch
            || permit.restore_epoch != state.tokens.restore_epoch()
            || (state.stop.set && !may_continue)
        {
            broken.push((
                Invariant::I9,
                format!(
                    "{} is still Permitted from before STOP or a restore",
                    entry.id()
                ),
            ));
        }
    }
}

/// I7: only people approve, the notifier vouches for at most one of two, and STOP leaves no grant
/// of Assist and no standing approval.
fn check_approvers(state: &State, broken: &mut Vec<(Invariant, String)>) {
    for entry in state.entries.values().map(|entry| &entry.view) {
        let approvers = || entry.first_approved_by.iter().chain(&entry.approved_by);
        if approvers().any(|by| by.starts_with("service:") || by.starts_with("agent:"))
            || approvers().filter(|by| approval::is_from_chat(by)).count() > 1
        {
            let all: Vec<_> = approvers().collect();
            broken.push((Invariant::I7, format!("{all:?} approved {}", entry.id)));
        }
    }
    for record in &state.playbooks.records {
        let digest = state
            .playbooks
            .find(&record.playbook)
            .map(|one| &one.digest);
        if let Some(approval) = record
            .approval
            .as_ref()
            .filter(|one| one.is_in_force(state.now()))
            && (state.stop.set || digest != Some(&approval.digest))
        {
            let why = format!(
                "the approval of {} outlasts STOP or an edit",
                record.playbook
            );
            broken.push((Invariant::I7, why));
        }
    }
    for (agent, known) in &state.phases.by_agent {
        if state.stop.set && !known.assist_in.is_empty() {
            broken.push((Invariant::I7, format!("{agent} has Assist during STOP")));
        }
    }
}

/// A plan takes one step at a time (I6), only those that were approved, and none after STOP (I9).
/// What is left of one that ends early is undone, or pages (I10).
fn check_plans(state: &State, broken: &mut Vec<(Invariant, String)>) {
    use EntryState as S;
    for step in state.entries.values().filter(|e| e.is_step()) {
        let plan = state.entries.get(step.lease_holder());
        let is_open = matches!(step.view.state, S::Permitted | S::Claimed);
        if is_open && !plan.is_some_and(|plan| is_current_step(state, plan, step)) {
            let why = format!("{} is not the step that its plan may take", step.id());
            broken.push((Invariant::I9, why));
        }
    }
    for plan in state.entries.values().filter(|e| e.is_plan()) {
        let (view, id) = (&plan.view, plan.id());
        let count = |wanted| view.steps.iter().filter(|step| **step == wanted).count();
        let running = count(StepState::Running);
        if running > usize::from(matches!(view.state, S::Permitted | S::Claimed)) {
            broken.push((Invariant::I6, format!("{id} runs {:?}", view.steps)));
        }
        let is_stopped = state.stop.set && !(plan.is_undo() && state.stop.keep_undos);
        let is_claimed = |index| {
            let step = state.entry(&plan::step_id(id, index));
            step.is_some_and(|step| step.state == S::Claimed)
        };
        if is_stopped && plan.is_running_plan() && !(0..view.steps.len()).any(is_claimed) {
            broken.push((Invariant::I9, format!("{id} outlasts STOP")));
        }
        let has_paged = |(_, at): &(_, S)| matches!(at, S::Indeterminate | S::UndoFailed);
        let is_accounted_for = view.was_applied()
            || matches!(view.state, S::Claimed | S::Undoing)
            || view.history.iter().any(has_paged);
        if count(StepState::Applied) + count(StepState::Unknown) > 0 && !is_accounted_for {
            let why = format!("{id} has left {:?} without a page", view.steps);
            broken.push((Invariant::I10, why));
        }
    }
}

fn is_current_step(state: &State, plan: &Entry, step: &Entry) -> bool {
    let parts = plan.view.work.action().parts();
    let Some(index) = parts
        .iter()
        .position(|part| part == step.view.work.action())
    else {
        return false;
    };
    let is_covered = match (&plan.view.work, &step.view.work) {
        (Work::Do { .. }, Work::Do { .. }) => {
            step.was_claimed() || plan.is_approved_in_stop_epoch(state.stop.epoch)
        }
        (Work::Undo { receipt: whole, .. }, Work::Undo { receipt, .. }) => {
            whole.steps.contains(receipt)
        }
        _ => false,
    };
    is_covered
        && *step.id() == plan::step_id(plan.id(), index)
        && plan.view.steps.get(index) == Some(&StepState::Running)
}

/// I4: the reserved pods never exceed the budget recorded at the newest reservation, because the
/// total can only fall until the next one.
fn check_budgets(state: &State, broken: &mut Vec<(Invariant, String)>) {
    for (cluster, book) in &state.clusters {
        let reserved = budget::total_reservations(state, cluster, None).pods;
        if reserved > book.allowed_pods && reserved > 0 {
            broken.push((
                Invariant::I4,
                format!(
                    "{reserved} pods of {cluster} are reserved, {} were allowed",
                    book.allowed_pods
                ),
            ));
        }
    }
}

/// I6: the state history of every entry follows the transition table.
fn check_histories(state: &State, broken: &mut Vec<(Invariant, String)>) {
    use EntryState as S;
    for entry in state.entries.values() {
        let history = &entry.view.history;
        let begins = history.first().is_some_and(|(_, s)| {
            matches!(
                s,
                S::Denied
                    | S::Shadowed
                    | S::AwaitingApproval
                    | S::Permitted
                    | S::Queued
                    | S::Indeterminate
            )
        });
        let follows = history.windows(2).all(|w| {
            w[0].0 <= w[1].0
                && LedgerEvent::ALL
                    .into_iter()
                    .any(|e| next_state(w[0].1, e) == Ok(w[1].1))
        });
        let claims = history.iter().filter(|(_, s)| *s == S::Claimed).count();
        let ends = history.last().is_some_and(|(_, s)| *s == entry.view.state);
        if !begins || !follows || !ends || claims > 1 {
            broken.push((Invariant::I6, format!("{} went {history:?}", entry.id())));
        }
        if state.open.contains(entry.id()) == entry.view.is_over() {
            broken.push((
                Invariant::I6,
                format!(
                    "{} is {:?} and in the wrong list",
                    entry.id(),
                    entry.view.state
                ),
            ));
        }
    }
}
