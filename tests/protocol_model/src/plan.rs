//! A plan: several steps under one approval, each of which patches, creates or deletes one object.
//! A restore deletes only in the undo of a creation.
//!
//! The search begins with the approval. A parent entry ([`parent`]) permits one child for each step
//! and each undo, which the actuator ([`child`]) carries out in the [`cluster`].
//!
//! A granted claim puts the child's request into the network, which delivers it never, once or
//! often. The proof may begin at any moment after that. Together these cover an actuator that
//! crashes, pauses, or continues after it was replaced.

pub mod child;
pub mod cluster;
pub mod parent;

use crate::invariant::{Invariant, Violations};
use crate::properties::holds;
use crate::rules::Rules;
use crate::setup::{ACTIONS_MAX, Bounds, LEDGER_SLOTS, Setup, is_undo, undo_of};
use child::Child;
use cluster::{Interference, Object};
use parent::{ChildState, ParentState};
use stateright::{Model, Property};

/// What a step does to its object.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    Create,
    Patch,
    Delete,
}

/// The name of a state that a configuration must reach, and its test.
pub type PlanWitness = (&'static str, fn(&PlanModel, &PlanState) -> bool);

/// The part of a configuration that describes a plan.
#[derive(Copy, Clone, Debug)]
pub struct Plan {
    /// The steps in their order. Each has an object of its own.
    pub steps: &'static [Operation],
    /// What people may do to the objects, up to `foreign_writes` times in all.
    pub people: &'static [Interference],
    pub witnesses: &'static [PlanWitness],
}

/// One atomic action. Its number is that of a child: the steps come first, and then their undos.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum PlanStep {
    Permit(u8),
    /// The parent does not begin an undo: it would restore the fault, or has waited too long.
    Keep(u8),
    /// The actuator reads the object, and sends a claim or withdraws the permit.
    Read(u8),
    /// The claim arrives, possibly long after its permit became void.
    Claim(u8),
    /// A permit expires, or a claim's deadline passes.
    Expire(u8),
    /// The request that stamps an object before its deletion arrives.
    Stamp(u8),
    /// A copy of a creation passes the admission policy. It is not stored yet.
    Admit(u8),
    /// A copy of the request reaches the storage.
    Store(u8),
    /// Like `Store` for a creation, and the answer with the UID reaches the actuator.
    StoreAndAnswer(u8),
    /// The actuator raises the cluster's fence above a creation's token.
    RaiseFence(u8),
    Prove(u8),
    /// The actuator crashes during a proof, after its write and before it records the result.
    CrashInProof(u8),
    Report(u8),
    /// A user or a bad grade takes an applied plan back.
    Undo,
    Person(u8, Interference),
    /// Another action gets the namespace's lease and the plan's share of the budget.
    OtherAction,
    Stop,
    Release,
}

/// The state of the coordinator, the actuator and the cluster.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct PlanState {
    pub parent: ParentState,
    pub children: [Child; LEDGER_SLOTS],
    pub objects: [Object; ACTIONS_MAX],
    /// True while STOP is set.
    pub stopped: bool,
    /// True if a STOP has followed the approval.
    pub was_stopped: bool,
    pub other_action_ran: bool,
    pub foreign_writes: u8,
    pub crashes: u8,
    pub broken: Violations,
}

/// A configuration with a plan, as the checker searches it.
#[derive(Copy, Clone, Debug)]
pub struct PlanModel {
    plan: Plan,
    bounds: Bounds,
    rules: Rules,
}

/// Returns the index of the object that a child writes.
const fn object_of(slot: u8) -> usize {
    slot as usize % ACTIONS_MAX
}

impl PlanModel {
    /// Returns `None` if the configuration has no plan.
    #[must_use]
    pub fn of(setup: Setup) -> Option<Self> {
        setup.plan.map(|plan| Self {
            plan,
            bounds: setup.bounds,
            rules: setup.rules,
        })
    }

    fn steps(&self) -> std::ops::Range<u8> {
        0..self.plan.steps.len() as u8
    }

    fn operation(&self, slot: u8) -> Operation {
        match self.plan.steps[object_of(slot)] {
            Operation::Create if is_undo(slot) => Operation::Delete,
            operation => operation,
        }
    }

    /// Ground truth: the child has reached its aim. It does not matter who deleted an object.
    fn is_done(&self, s: &PlanState, slot: u8) -> bool {
        match self.operation(slot) {
            Operation::Delete => !s.objects[object_of(slot)].is_named,
            _ => s.children[slot as usize].landings > 0,
        }
    }

    /// Ground truth: the step has landed and was not taken back.
    fn remains(&self, s: &PlanState, step: u8) -> bool {
        s.children[step as usize].landings > 0
            && (self.operation(step) == Operation::Delete || !self.is_done(s, undo_of(step)))
    }

    fn is_half_done_without_page(&self, s: &PlanState) -> bool {
        match s.parent {
            ParentState::Applied => !self.steps().all(|step| self.is_done(s, step)),
            ParentState::Dropped => self.steps().any(|step| self.remains(s, step)),
            ParentState::Running | ParentState::Undoing | ParentState::Paged => false,
        }
    }
}

impl Model for PlanModel {
    type State = PlanState;
    type Action = PlanStep;

    fn init_states(&self) -> Vec<PlanState> {
        let mut s = PlanState::default();
        for step in self.steps() {
            if self.operation(step) != Operation::Create {
                s.objects[step as usize] = Object::APPROVED;
            }
        }
        vec![s]
    }

    fn actions(&self, s: &PlanState, steps: &mut Vec<PlanStep>) {
        use PlanStep::*;
        if !s.broken.is_none() {
            return;
        }
        for slot in self.steps().chain(self.steps().map(undo_of)) {
            let child = s.children[slot as usize];
            if child.state == ChildState::New {
                steps.extend([Permit(slot), Keep(slot)]);
            } else if !child.is_granted {
                steps.extend([Read(slot), Claim(slot), Expire(slot)]);
            } else {
                steps.extend([Store, Prove, CrashInProof, Report, Expire].map(|step| step(slot)));
                match self.operation(slot) {
                    Operation::Create => {
                        steps.extend([Admit(slot), StoreAndAnswer(slot), RaiseFence(slot)]);
                    }
                    Operation::Delete => steps.push(Stamp(slot)),
                    Operation::Patch => {}
                }
            }
        }
        if s.foreign_writes < self.bounds.foreign_writes {
            for step in self.steps() {
                steps.extend(self.plan.people.iter().map(|change| Person(step, *change)));
            }
        }
        if self.bounds.undos > 0 && s.parent == ParentState::Applied && !s.was_stopped {
            steps.push(Undo);
        }
        if self.bounds.other_leases > 0 && !self.holds_lease(s) {
            steps.push(OtherAction);
        }
        if self.bounds.stops > 0 && !s.was_stopped {
            steps.push(Stop);
        }
        if self.bounds.releases > 0 {
            steps.push(Release);
        }
    }

    fn next_state(&self, before: &PlanState, step: PlanStep) -> Option<PlanState> {
        let mut after = *before;
        let s = &mut after;
        match step {
            PlanStep::Permit(slot) => self.permit(s, slot),
            PlanStep::Keep(slot) => self.keep(s, slot),
            PlanStep::Read(slot) => self.read(s, slot),
            PlanStep::Claim(slot) => parent::claim(s, slot),
            PlanStep::Expire(slot) => self.expire(s, slot),
            PlanStep::Stamp(slot) => self.stamp(s, slot),
            PlanStep::Admit(slot) => self.admit(s, slot),
            PlanStep::Store(slot) => self.store(s, slot, false),
            PlanStep::StoreAndAnswer(slot) => self.store(s, slot, true),
            PlanStep::RaiseFence(slot) => s.children[slot as usize].is_below_fence = true,
            PlanStep::Prove(slot) => self.prove(s, slot),
            PlanStep::CrashInProof(slot) => self.crash_in_proof(s, slot),
            PlanStep::Report(slot) => self.report(s, slot),
            PlanStep::Undo => s.parent = ParentState::Undoing,
            PlanStep::Person(step, change) => cluster::interfere(s, step, change),
            PlanStep::OtherAction => s.other_action_ran = true,
            PlanStep::Stop => self.stop(s),
            PlanStep::Release => s.stopped = false,
        }
        self.advance_parent(s);
        let is_half_done = self.is_half_done_without_page(s);
        s.broken.record_if(Invariant::Half, is_half_done);
        (after != *before).then_some(after)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties = holds!(Self: I1, I6, Stop, Undo, Revert, Named, Order, Half);
        let witnesses = self.plan.witnesses.iter();
        properties.extend(witnesses.map(|&(name, test)| Property::sometimes(name, test)));
        properties
    }
}
