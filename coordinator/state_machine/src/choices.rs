//! Says which commands of people would be accepted now, by the checks that those commands pass.
//! The dashboard shows a button for each.

use crate::entry::Entry;
use crate::state::State;
use crate::{admission, approval, phase, undo};
use picket_core::coordination::{Choice, Choices, LedgerEntry, Resolution};
use picket_core::ids::AgentKind;
use picket_core::ledger::EntryState;
use picket_core::limits::{LimitRule, Message};
use picket_core::phase::{GateReading, Phase, PhaseState};

impl State {
    /// Fills in the `choices` of entries that were read from this state.
    pub fn add_choices(&self, entries: &mut [LedgerEntry]) {
        for view in entries {
            let found = self.entries.get(&view.id).map(|entry| choices(self, entry));
            view.choices = found.filter(|all| *all != Choices::default()).map(Box::new);
        }
    }
}

fn choices(state: &State, entry: &Entry) -> Choices {
    use EntryState as S;
    let (mut all, at) = (Choices::default(), entry.view.state);
    if at == S::AwaitingApproval && entry.view.pull_request().is_none() {
        all.obstacle = approval::obstacle(state, entry);
        all.accepted
            .extend(all.obstacle.is_none().then_some(Choice::Approve));
        let needs_two = admission::approvers_needed(state, entry) > 1;
        all.first_approver = approval::first_approver(entry).filter(|_| needs_two);
    }
    if approval::can_deny(at) && entry.view.merged_request().is_none() {
        all.accepted.push(Choice::Deny);
    }
    if undo::can_resolve(state, entry, Resolution::Settled) {
        all.accepted.push(Choice::Keep);
    }
    let undo = match at {
        S::Observing | S::Inconclusive | S::Indeterminate | S::UndoFailed => {
            Some(undo::check_can_undo(state, entry.id()))
        }
        S::Settled => Some(undo::check_can_undo_completed_action(state, entry.id())),
        _ => None,
    };
    match undo {
        Some(Ok(())) => all.accepted.push(Choice::Undo),
        Some(Err(why)) if why.rule != LimitRule::NotAllowed => all.obstacle = Some(why),
        _ => {}
    }
    // A settled entry stays settled, so this would only be another way to keep it.
    if at != S::Settled && undo::can_resolve(state, entry, Resolution::Failed) {
        all.accepted.push(Choice::Fail);
    }
    all
}

/// `gate` is the reading for the agent's next promotion.
pub(crate) fn promotions(state: &State, agent: AgentKind, gate: &GateReading) -> Vec<Phase> {
    let is_accepted = |to: &Phase| {
        let missing = gate.missing.iter().map(Message::from);
        state.phases.is_promotion(agent, *to)
            && phase::check_promotion(state, agent, *to, missing.collect()).is_ok()
    };
    let higher = [Phase::Assist, Phase::Autonomous];
    higher.into_iter().filter(is_accepted).collect()
}

pub(crate) fn demotions(known: &PhaseState) -> Vec<Phase> {
    let has_grants = !known.assist_in.is_empty();
    let takes_something = |to: &Phase| *to < known.phase || (*to == Phase::Observe && has_grants);
    let lower = [Phase::Observe, Phase::Assist];
    lower.into_iter().filter(takes_something).collect()
}
