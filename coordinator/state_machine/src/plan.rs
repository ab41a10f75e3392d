//! Runs a change of several objects, or its undo, step by step (docs/internals/protocol.md,
//! "Plans"). Plans exist from [`crate::RuleLevel::CHANGES`] on.
//!
//! The plan's entry holds the lease and the budget. Each step is an entry of its own, whose id
//! follows from the plan's, so no step can run twice.

mod ending;
mod limits;

use crate::entry::{Entry, new_entry};
use crate::planted::{Fault, is_planted};
use crate::state::State;
use crate::{change, facts, ledger, obstacles, permitted};
use ending::Ending;
pub(crate) use ending::unknown_step;
use picket_core::action::Action;
use picket_core::coordination::{LedgerEntry, StepState};
use picket_core::ids::{EntryId, ServiceId};
use picket_core::invariants::Invariant;
use picket_core::ledger::{EntryState, LedgerEvent};
use picket_core::limits::Violation;
use picket_core::outcome::{ObjectRef, Receipt, Report};
use picket_core::preview::Preview;
use picket_core::proposal::{Proposal, Work};
use picket_core::steps::{ObjectStep, Operation};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// What only the coordinator knows about a plan.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Plan {
    /// Once it is set, no further step begins.
    halt: Option<Halt>,
    /// True if one of its workloads lacked ready pods when it began.
    was_degraded: bool,
    /// The pods that each begun step has reserved.
    pub rollouts: BTreeMap<ServiceId, u32>,
}

impl Plan {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// What ends a plan from outside. A later variant outranks an earlier one.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Halt {
    /// Its next step has waited too long.
    Deadline,
    /// A demotion, or a change of the policy that cancels unclaimed actions.
    Policy,
    Stop,
}

/// The actuator sees the steps of a plan that has begun, and everybody else sees the plan.
pub(crate) fn is_hidden(entry: &LedgerEntry, is_actuator: bool) -> bool {
    if is_actuator {
        !entry.steps.is_empty()
    } else {
        entry.step_of.is_some()
    }
}

/// It sorts right after the plan's id, and tells a reader of the object's stamp which plan wrote it.
pub(crate) fn step_id(plan: &EntryId, index: usize) -> EntryId {
    EntryId(format!("{plan}-{:02}", index + 1))
}

fn receipt_of<'a>(receipts: &'a [Receipt], step: &ObjectStep) -> Option<&'a Receipt> {
    let mut all = receipts.iter();
    all.find(|one| one.object.kind == step.object.kind && one.object.name == step.object.name)
}

/// Returns the steps that the plan must take, with their positions. An undo takes back only what
/// has landed.
fn due_steps(plan: &Entry) -> impl Iterator<Item = (usize, &ObjectStep)> + Clone {
    let all = plan.view.work.action().remediation.steps().iter();
    all.enumerate().filter(|(_, step)| match &plan.view.work {
        Work::Do { .. } => true,
        Work::Undo { receipt, .. } => {
            receipt_of(&receipt.steps, step).is_some() || is_planted(Fault::UnwrittenStepUndone)
        }
    })
}

/// Returns the steps that may come next. An undo deletes last, when no pod needs the object.
fn next_steps(plan: &Entry) -> Vec<usize> {
    let stage = |step: &ObjectStep| {
        let deletes = plan.is_undo() && step.operation == Operation::Create;
        (deletes, step.order().0)
    };
    let left = due_steps(plan).filter(|(at, _)| plan.view.steps[*at] == StepState::NotStarted);
    let first = left.clone().map(|(_, step)| stage(step)).min();
    let next = left.filter(|(_, step)| Some(stage(step)) == first);
    next.map(|(at, _)| at).collect()
}

fn running_step(plan: &Entry) -> Option<usize> {
    let mut all = plan.view.steps.iter();
    all.position(|step| *step == StepState::Running)
}

/// Makes a plan of a change that gets its permit, if its preview has steps.
pub(crate) fn begin(state: &State, entry: &mut Entry) {
    let preview = entry.view.preview.as_ref();
    if entry.is_plan() || preview.is_none_or(|shown| shown.step_digests.is_empty()) {
        return;
    }
    let action = entry.view.work.action();
    entry.plan.was_degraded = change::written_workloads(action)
        .chain([action.service.clone()])
        .filter_map(|workload| facts::of_service(state, &workload))
        .any(|known| known.ready < known.desired);
    entry.view.steps = vec![StepState::NotStarted; action.remediation.steps().len()];
}

/// Removes the undone steps from a plan's receipt.
pub(crate) fn without_undone_steps(plan: &Entry, mut receipt: Receipt) -> Receipt {
    if plan.is_plan() {
        let left = due_steps(plan).filter(|(at, _)| plan.view.steps[*at] != StepState::Undone);
        let left = left.filter_map(|(_, step)| receipt_of(&receipt.steps, step).cloned());
        receipt.steps = left.collect();
    }
    receipt
}

/// Returns true if the plan has no step left that an undo can reverse.
pub(crate) fn is_undone(plan: &Entry) -> bool {
    let mut landed =
        due_steps(plan).filter(|(_, step)| receipt_of(plan.view.step_receipts(), step).is_some());
    plan.is_plan() && landed.all(|(at, _)| plan.view.steps[at] == StepState::Undone)
}

/// Draws the conclusions from the steps that have ended, and permits the next ones.
pub(crate) fn advance_all(state: &mut State) {
    if is_planted(Fault::PlanOutlastsStop) && state.stop.set {
        return;
    }
    loop {
        let before = state.revision();
        let open = state.open.iter().filter_map(|id| state.entries.get(id));
        let running = open.filter(|entry| {
            entry.is_plan()
                && matches!(
                    entry.view.state,
                    EntryState::Permitted | EntryState::Claimed
                )
        });
        let running: Vec<_> = running.map(|e| (e.id().clone(), running_step(e))).collect();
        for (id, step) in running {
            match step {
                Some(index) => conclude_step(state, &id, index),
                None => take_next_step(state, &id),
            }
        }
        if state.revision() == before {
            return;
        }
        // A plan that has ended frees its lease, perhaps for another plan.
        obstacles::serve_queued_entries(state);
    }
}

fn take_next_step(state: &mut State, id: &EntryId) {
    let Some(plan) = state.entries.get(id) else {
        return;
    };
    if plan.was_claimed()
        && due_steps(plan).all(|(at, _)| plan.view.steps[at] == StepState::Applied)
    {
        return ending::complete(state, id);
    }
    if let Some(halt) = plan.plan.halt {
        return ending::end(state, id, Ending::Halted(halt));
    }
    let parts = plan.view.work.action().parts();
    let mut waits_for = Vec::new();
    for index in next_steps(plan) {
        let broken = limits::violations(state, plan, &parts[index]);
        if broken.is_empty() {
            return permit_step(state, id, index, &parts[index]);
        }
        if let Some(limit) = broken.iter().find(|one| !one.rule.is_wait_reason()) {
            return ending::end(state, id, Ending::Limit(limit.clone()));
        }
        if waits_for.is_empty() {
            waits_for = broken;
        }
    }
    let shown = plan.view.violations.iter().map(|one| one.rule);
    let shown = shown.filter(|rule| rule.is_wait_reason());
    if !shown.eq(waits_for.iter().map(|one| one.rule)) {
        edit(state, id, |plan| obstacles::set_reasons(plan, waits_for));
    }
}

/// Changes a plan without a transition, and announces it.
fn edit(state: &mut State, id: &EntryId, change: impl FnOnce(&mut Entry)) {
    if let Some(plan) = state.entries.get_mut(id) {
        change(plan);
        ledger::append_to_change_log(state, id);
    }
}

fn draft_step(plan: &Entry, index: usize, part: &Action) -> Entry {
    let action = part.clone();
    let work = match &plan.view.work {
        Work::Do { .. } => Work::Do { action },
        Work::Undo { receipt, .. } => {
            let written = receipt_of(&receipt.steps, &part.remediation.steps()[0]);
            let receipt = written.cloned().unwrap_or_default();
            Work::Undo { action, receipt }
        }
    };
    let proposal = Proposal {
        action: part.clone(),
        ..plan.view.proposal.clone()
    };
    let mut step = new_entry(step_id(plan.id(), index), work, proposal);
    step.view.state = EntryState::Permitted;
    step.view.step_of = Some(plan.id().clone());
    step.view.severity = plan.view.severity;
    step.view.requested_by.clone_from(&plan.view.requested_by);
    step.view.approved_by.clone_from(&plan.view.approved_by);
    step.view.preview = plan.view.preview.as_ref().map(|shown| {
        Box::new(Preview {
            digest: shown.step_digests.get(index).cloned(),
            ..Preview::default()
        })
    });
    step
}

fn permit_step(state: &mut State, id: &EntryId, index: usize, part: &Action) {
    if state.entries.contains_key(&step_id(id, index)) {
        state.count_violation(Invariant::I6);
        let why = "the step has run before".to_owned();
        return ending::end(state, id, Ending::Unknown(why));
    }
    let pods = limits::reserve(state, id, part);
    let Some(plan) = state.entries.get_mut(id) else {
        return;
    };
    plan.view.steps[index] = StepState::Running;
    obstacles::set_reasons(plan, Vec::new());
    let mut step = draft_step(plan, index, part);
    step.view.cost_pods = pods;
    restart_deadline(state, id);
    permitted::issue_permit(state, &mut step, false);
    ledger::insert(state, step);
}

/// Gives a plan that has begun the time for one more step.
fn restart_deadline(state: &mut State, id: &EntryId) {
    if state.entries.get(id).is_some_and(Entry::is_running_plan) {
        let until = state.now().plus_ms(obstacles::wait_for_room_ms(state));
        ledger::set_deadline(state, id, Some(until));
    }
}

/// Returns why a step cannot be claimed now. It is empty for other entries.
pub(crate) fn claim_violations(state: &State, step: &Entry) -> Vec<Violation> {
    let plan = step.view.step_of.as_ref();
    plan.and_then(|id| state.entries.get(id))
        .map(|plan| limits::violations(state, plan, step.view.work.action()))
        .unwrap_or_default()
}

/// Follows the claim of a step. Until its write is fenced, the plan keeps its lease and budget.
pub(crate) fn follow_claim(state: &mut State, id: &EntryId, part: &Action) {
    limits::reserve(state, id, part);
    restart_deadline(state, id);
    edit(state, id, |plan| plan.view.fenced = false);
}

/// Returns what has become of a step that has ended, and why, unless it was applied.
fn result_of(step: Option<&LedgerEntry>) -> (StepState, Option<Ending>) {
    let failed = |why: &str| (StepState::Failed, Some(Ending::Failed(why.to_owned())));
    let unknown = |why: &str| (StepState::Unknown, Some(Ending::Unknown(why.to_owned())));
    let Some(step) = step else {
        return unknown("the ledger has dropped a step's result");
    };
    match (&step.report, step.violations.first()) {
        (Some(Report::Applied { .. }), _) => (StepState::Applied, None),
        (Some(Report::NoEffect { why }), _) => failed(why),
        (Some(Report::CannotTell { why, .. }), _) => unknown(why),
        (None, _) if step.claim.is_some() => unknown("the actuator did not report on a step"),
        (None, Some(withdrawal)) => failed(&withdrawal.reason),
        (None, None) => failed("the actuator did not claim a step in time"),
    }
}

fn conclude_step(state: &mut State, id: &EntryId, index: usize) {
    let step_id = step_id(id, index);
    let step = state.entry(&step_id);
    // The plan answers for the result from now on, so a step is never graded and never pages.
    let last_event = match step.map(|step| step.state) {
        Some(EntryState::Permitted | EntryState::Claimed) => return,
        Some(EntryState::Observing) => Some(LedgerEvent::Graded),
        Some(EntryState::Indeterminate) => Some(LedgerEvent::ResolveSettled),
        _ => None,
    };
    let (result, ending) = match result_of(step) {
        (StepState::Unknown, _) if is_planted(Fault::StepRepeated) => (StepState::NotStarted, None),
        found => found,
    };
    let is_fenced = step.is_none_or(|step| !step.waits_for_fence());
    let receipt = match step.and_then(|step| step.report.as_ref()) {
        Some(Report::Applied { receipt }) => Some(receipt.clone()),
        Some(Report::CannotTell { landed, .. }) => landed.clone(),
        _ => None,
    };
    if let Some(event) = last_event {
        _ = ledger::transition(state, &step_id, event);
    }
    restart_deadline(state, id);
    edit(state, id, |plan| {
        plan.view.steps[index] = result;
        plan.view.fenced = is_fenced && plan.was_claimed();
        if let Some(receipt) = receipt {
            keep_receipt(plan, index, receipt);
        }
    });
    if let Some(original) = state.entry(id).and_then(|plan| plan.parent.clone()) {
        edit(state, &original, |original| match result {
            StepState::Applied => original.view.steps[index] = StepState::Undone,
            StepState::Unknown => original.view.steps[index] = StepState::Unknown,
            _ => {}
        });
    }
    if let Some(ending) = ending {
        ending::end(state, id, ending);
    }
}

/// The undo finds a receipt by its object, so that is the step's, whatever the actuator has named.
fn keep_receipt(plan: &mut Entry, index: usize, receipt: Receipt) {
    let steps = plan.view.work.action().remediation.steps();
    let written = &steps[index].object;
    let object = ObjectRef {
        kind: written.kind.clone(),
        namespace: written.namespace.clone(),
        name: written.name.clone(),
    };
    let before = steps[..index].iter();
    let before = before.filter(|step| receipt_of(&plan.view.landed, step).is_some());
    let position = before.count();
    let receipt = Receipt {
        object,
        steps: Vec::new(),
        ..receipt
    };
    plan.view.landed.insert(position, receipt);
}

/// Cancels the plan's step unless it is claimed. It does nothing to other entries.
pub(crate) fn cancel_step(state: &mut State, id: &EntryId) {
    let Some(index) = state.entries.get(id).and_then(running_step) else {
        return;
    };
    let step = step_id(id, index);
    let at = state.entry(&step).map(|step| step.state);
    if at == Some(EntryState::Permitted) {
        _ = ledger::transition(state, &step, LedgerEvent::Cancel);
    }
    if let Some(plan) = state.entries.get_mut(id)
        && (at == Some(EntryState::Permitted) || !plan.was_claimed())
    {
        plan.view.steps[index] = StepState::NotStarted;
    }
}

/// Lets no further step of a plan begin; a claimed one may finish. Returns false unless the entry is
/// a plan that has begun.
pub(crate) fn interrupt(state: &mut State, id: &EntryId, halt: Halt) -> bool {
    if !state.entries.get(id).is_some_and(Entry::is_running_plan) {
        return false;
    }
    if halt == Halt::Deadline {
        ledger::set_deadline(state, id, None);
    }
    if !(is_planted(Fault::PlanOutlastsStop) && state.stop.set) {
        cancel_step(state, id);
        edit(state, id, |plan| {
            plan.plan.halt = plan.plan.halt.max(Some(halt));
        });
    }
    true
}

/// Follows a restore from backup, whose STOP has halted every plan. The lost group may have taken
/// their remaining steps.
pub(crate) fn follow_restore(state: &mut State) {
    for id in state.open.clone() {
        let plan = state.entry(&id).and_then(|step| step.step_of.as_ref());
        let tokens = plan.and_then(|plan| Some(state.entry(plan)?.tokens.clone()));
        let Some(entry) = state.entries.get_mut(&id) else {
            continue;
        };
        if let Some(tokens) = tokens {
            entry.view.tokens = tokens;
        }
        if entry.is_running_plan() {
            let due: Vec<_> = due_steps(entry).map(|(at, _)| at).collect();
            for at in due {
                if entry.view.steps[at] == StepState::NotStarted {
                    entry.view.steps[at] = StepState::Unknown;
                }
            }
        }
    }
    advance_all(state);
}
