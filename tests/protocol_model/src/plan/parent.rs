//! The coordinator's part of a plan: the parent entry and the states of its children.

use super::{Operation, PlanModel, PlanState};
use crate::invariant::Invariant;
use crate::rules::Rule;
use crate::setup::{is_undo, parent_of, undo_of};

/// The state of the parent entry.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Hash)]
pub enum ParentState {
    #[default]
    Running,
    Undoing,
    /// Ended without a page, because all steps were applied.
    Applied,
    /// Ended without a page, because no step is left in the cluster.
    Dropped,
    /// Halted with a page.
    Paged,
}

/// The state of a child in the ledger.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Hash)]
pub enum ChildState {
    #[default]
    New,
    Permitted,
    Claimed,
    Applied,
    /// Withdrawn, expired, cancelled, or proven to have had no effect.
    Failed,
    Unknown,
}

/// Grants a claim if its permit is still valid.
pub(super) fn claim(s: &mut PlanState, slot: u8) {
    let child = &mut s.children[slot as usize];
    if child.state == ChildState::Permitted && child.read.is_some() {
        child.state = ChildState::Claimed;
        child.is_granted = true;
        s.broken.record_if(Invariant::Stop, s.was_stopped);
    }
}

impl PlanState {
    fn state_of(&self, slot: u8) -> ChildState {
        self.children[slot as usize].state
    }

    fn is_open(&self) -> bool {
        matches!(self.parent, ParentState::Running | ParentState::Undoing)
    }
}

impl PlanModel {
    /// Returns true if the coordinator must expect that the child's request can still land.
    fn may_land(&self, s: &PlanState, slot: u8) -> bool {
        let child = s.children[slot as usize];
        child.state == ChildState::Claimed
            || (child.is_granted && !child.is_fenced && self.rules.has(Rule::Succession))
    }

    pub(super) fn any_may_land(&self, s: &PlanState) -> bool {
        let mut steps = self.steps();
        steps.any(|step| self.may_land(s, step) || self.may_land(s, undo_of(step)))
    }

    /// The lease also stands for the plan's share of the budget. A page keeps neither, because a
    /// user may resolve it at once.
    pub(super) fn holds_lease(&self, s: &PlanState) -> bool {
        let has_begun = s.state_of(0) != ChildState::New;
        (s.is_open() && (self.rules.has(Rule::ParentHoldsLease) || !has_begun))
            || s.children
                .iter()
                .any(|child| child.state == ChildState::Permitted)
            || self.any_may_land(s)
    }

    /// Returns the applied step whose undo is next. A deletion comes first: it cannot be undone, so
    /// everything stays.
    fn next_to_undo(&self, s: &PlanState) -> Option<u8> {
        let applied = self.steps().filter(|&step| {
            s.state_of(step) == ChildState::Applied
                && s.state_of(undo_of(step)) != ChildState::Applied
        });
        applied.min_by_key(|&step| {
            let rank = match self.operation(step) {
                Operation::Delete => 0,
                Operation::Create if self.rules.has(Rule::UndoDeletesLast) => 2,
                Operation::Create | Operation::Patch => 1,
            };
            let is_reversed = !self.rules.has(Rule::UndoInOrder);
            (rank, if is_reversed { u8::MAX - step } else { step })
        })
    }

    fn is_due_undo(&self, s: &PlanState, slot: u8) -> bool {
        s.parent == ParentState::Undoing && self.next_to_undo(s).map(undo_of) == Some(slot)
    }

    pub(super) fn permit(&self, s: &mut PlanState, slot: u8) {
        let is_due = if is_undo(slot) {
            let step = parent_of(slot);
            self.is_due_undo(s, slot)
                && self.operation(step) != Operation::Delete
                && (s.children[step as usize].is_fenced || !self.rules.has(Rule::UndoAwaitsFence))
        } else {
            s.parent == ParentState::Running
                && (!self.rules.has(Rule::PlanInOrder)
                    || (0..slot).all(|step| s.state_of(step) == ChildState::Applied))
        };
        if is_due && !s.stopped {
            s.children[slot as usize].state = ChildState::Permitted;
        }
    }

    /// Leaves a step in place, and with it those whose undos would follow.
    pub(super) fn keep(&self, s: &mut PlanState, slot: u8) {
        if self.is_due_undo(s, slot) {
            self.end(s, Rule::KeptStepPages);
        }
    }

    /// Ends the plan with the page that `rule` asks for.
    fn end(&self, s: &mut PlanState, rule: Rule) {
        s.parent = if self.rules.has(rule) {
            ParentState::Paged
        } else {
            ParentState::Dropped
        };
    }

    pub(super) fn expire(&self, s: &mut PlanState, slot: u8) {
        let state = &mut s.children[slot as usize].state;
        match state {
            ChildState::Permitted if self.bounds.expiry => *state = ChildState::Failed,
            ChildState::Claimed if self.bounds.deadlines => *state = ChildState::Unknown,
            _ => {}
        }
    }

    /// Takes the actuator's report. A late one only confirms the fence. An answered creation counts
    /// as applied before it is fenced, so that the next step need not wait.
    pub(super) fn report(&self, s: &mut PlanState, slot: u8) {
        let is_done = self.is_done(s, slot);
        let child = &mut s.children[slot as usize];
        child.is_fenced = child.proof.is_some();
        let answered = child.created_uid.map(|_| ChildState::Applied);
        if let (ChildState::Claimed, Some(result)) = (child.state, child.proof.or(answered)) {
            child.state = result;
            let is_false = (result == ChildState::Applied && !is_done)
                || (result == ChildState::Failed && child.landings > 0);
            s.broken.record_if(Invariant::I6, is_false);
        }
    }

    pub(super) fn stop(&self, s: &mut PlanState) {
        s.stopped = true;
        s.was_stopped = true;
        let ends_plan = self.rules.has(Rule::StopEndsPlan);
        for child in &mut s.children {
            if child.state == ChildState::Permitted && self.rules.has(Rule::M8) {
                child.state = if ends_plan {
                    ChildState::Failed
                } else {
                    ChildState::New
                };
            }
        }
        if s.is_open() && ends_plan {
            if s.children.iter().any(|child| child.is_granted) {
                self.end(s, Rule::StoppedPlanPages);
            } else {
                s.parent = ParentState::Dropped;
            }
        }
    }

    /// Draws the parent's conclusions in the same command that changed a child.
    pub(super) fn advance_parent(&self, s: &mut PlanState) {
        if s.parent == ParentState::Running {
            let mut states = self.steps().map(|step| s.state_of(step));
            match states.find(|state| *state != ChildState::Applied) {
                None => s.parent = ParentState::Applied,
                Some(ChildState::Unknown) if self.rules.has(Rule::UnknownHalts) => {
                    s.parent = ParentState::Paged;
                }
                Some(ChildState::Failed | ChildState::Unknown) => s.parent = ParentState::Undoing,
                Some(_) => {}
            }
        }
        if s.parent == ParentState::Undoing {
            let step = self.next_to_undo(s);
            match step.map(|step| s.state_of(undo_of(step))) {
                _ if !self.rules.has(Rule::FailureUndoes) => s.parent = ParentState::Dropped,
                None => s.parent = ParentState::Dropped,
                Some(ChildState::Failed | ChildState::Unknown) => self.end(s, Rule::M14End),
                Some(_) => {}
            }
        }
    }
}
