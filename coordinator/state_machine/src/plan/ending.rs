//! Ends a plan. Reports have no coded messages, so their words here belong to the rule level.

use super::{Halt, due_steps, edit};
use crate::entry::Entry;
use crate::planted::{Fault, is_planted};
use crate::state::State;
use crate::{ledger, obstacles, undo};
use picket_core::coordination::StepState;
use picket_core::ids::EntryId;
use picket_core::ledger::LedgerEvent;
use picket_core::limits::{LimitRule, Message, Violation};
use picket_core::outcome::{Receipt, Report};
use picket_core::steps::Operation;

/// Why a plan ends before its last step.
pub(super) enum Ending {
    /// A step has had no effect.
    Failed(String),
    /// Nobody knows whether a step took effect.
    Unknown(String),
    Halted(Halt),
    /// A limit forbids the next step.
    Limit(Violation),
}

impl Ending {
    fn why(&self) -> &str {
        match self {
            Self::Failed(why) | Self::Unknown(why) => why,
            Self::Halted(Halt::Deadline) => "the next step waited too long",
            Self::Halted(Halt::Policy) => "a demotion or a change of the policy halted the steps",
            Self::Halted(Halt::Stop) => "STOP was set",
            Self::Limit(_) => "a limit forbids the next step",
        }
    }
}

/// Moves the receipts of the steps into one for the whole plan.
fn take_receipt(plan: &mut Entry) -> Option<Receipt> {
    let steps = std::mem::take(&mut plan.view.landed);
    Some(Receipt {
        object: steps.first()?.object.clone(),
        applied_at: steps.iter().map(|step| step.applied_at).max()?,
        steps,
        ..Receipt::default()
    })
}

/// Hands a plan whose steps have all landed to the observer.
pub(super) fn complete(state: &mut State, id: &EntryId) {
    _ = ledger::transition_with(state, id, LedgerEvent::Applied, |plan| {
        obstacles::set_reasons(plan, Vec::new());
        plan.view.report = take_receipt(plan).map(|receipt| Report::Applied { receipt });
    });
}

/// Returns the cause and the state of each step, for the page.
fn describe(plan: &Entry, cause: &str) -> String {
    let done = if plan.is_undo() { "Undone" } else { "Applied" };
    let mut text = cause.trim_end_matches('.').to_owned();
    for (wanted, label) in [
        (StepState::Applied, done),
        (StepState::Failed, "Failed"),
        (StepState::Unknown, "Unknown"),
        (StepState::NotStarted, "Not started"),
    ] {
        let steps = due_steps(plan).filter(|(at, _)| plan.view.steps[*at] == wanted);
        let names = steps.map(|(_, step)| format!("{} {}", step.object.kind, step.object.name));
        let names = names.collect::<Vec<_>>().join(", ");
        if !names.is_empty() {
            text = format!("{text}. {label}: {names}");
        }
    }
    text
}

/// Names a step that may have landed without a receipt. An undo leaves it, so the plan still pages.
pub(crate) fn unknown_step(state: &State, id: &EntryId) -> Option<Message> {
    let plan = state.entries.get(id).filter(|entry| entry.is_plan())?;
    let (_, step) = due_steps(plan).find(|(at, _)| plan.view.steps[*at] == StepState::Unknown)?;
    let (kind, name) = (&step.object.kind, &step.object.name);
    Some(format!("Picket may have changed {kind} {name}, and has not undone that: check it").into())
}

/// Returns true if what has landed may be repairing a fault already. A ConfigMap's new content
/// reaches only pods that start, such as those that keep crashing.
fn undo_would_restore_fault(plan: &Entry) -> bool {
    let mut landed = due_steps(plan).filter(|(at, _)| plan.view.steps[*at] == StepState::Applied);
    let has_reached_pods = landed
        .any(|(_, step)| step.object.kind != "ConfigMap" || step.operation == Operation::Create);
    plan.plan.was_degraded || (has_reached_pods && plan.view.proposal.named_incident().is_some())
}

/// Ends a plan that cannot go on. What has landed is undone, or else pages.
pub(super) fn end(state: &mut State, id: &EntryId, ending: Ending) {
    let Some(plan) = state.entries.get(id) else {
        return;
    };
    let limit = match &ending {
        Ending::Limit(limit) => Some(limit.clone()),
        _ => None,
    };
    if !plan.was_claimed() {
        let why = limit.map_or_else(|| ending.why().into(), |limit| limit.message());
        _ = ledger::transition_with(state, id, LedgerEvent::Cancel, |plan| {
            plan.view.violations = vec![Violation::new(LimitRule::NotPossible, None, why)];
        });
        return;
    }
    let why = describe(plan, ending.why());
    let mut steps = plan.view.steps.iter();
    let has_effect = steps.any(|step| matches!(step, StepState::Applied | StepState::Unknown));
    if !has_effect || is_planted(Fault::HalfPlanSilent) {
        _ = ledger::transition_with(state, id, LedgerEvent::ProvenAbsent, |plan| {
            plan.view.report = Some(Report::NoEffect { why });
        });
        return;
    }
    let may_undo = matches!(ending, Ending::Failed(_) | Ending::Halted(Halt::Deadline))
        && plan.plan.halt <= Some(Halt::Deadline)
        && !undo_would_restore_fault(plan);
    edit(state, id, |plan| {
        let (landed, fenced) = (take_receipt(plan), plan.view.fenced);
        plan.view.report = Some(Report::CannotTell {
            why,
            landed,
            fenced,
        });
        // The reasons for the approval would hide why it has ended.
        plan.view.violations.retain(|one| one.rule.is_wait_reason());
        plan.view.violations.extend(limit);
    });
    _ = if may_undo && undo::check_can_undo(state, id).is_ok() {
        undo::begin_undo(state, id, LedgerEvent::PartlyLanded)
    } else {
        ledger::transition(state, id, LedgerEvent::CannotTell)
    };
}
