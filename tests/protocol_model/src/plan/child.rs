//! The actuator's part of a plan: the read before a child's claim, and the proof of its result.

use super::cluster::{Content, Object};
use super::parent::ChildState;
use super::{Operation, PlanModel, PlanState, object_of};
use crate::rules::Rule;
use crate::setup::{is_undo, parent_of};

/// A step or its undo.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Child {
    /// In the ledger: the state.
    pub state: ChildState,
    /// In the ledger: the claim was granted.
    pub is_granted: bool,
    /// In the ledger: no copy of the request can land any more.
    pub is_fenced: bool,
    /// In the journal: the object as it was read before the claim.
    pub read: Option<Object>,
    /// In the journal: the UID of the object that a creation made.
    pub created_uid: Option<u8>,
    /// In the journal: the result of the proof.
    pub proof: Option<ChildState>,
    /// In the network: a deletion that requires this version, which its stamp returned.
    pub stamped_version: Option<u8>,
    /// In the API server: the cluster's fence is above the token of this creation.
    pub is_below_fence: bool,
    /// In the API server: copies of this creation are between admission and storage.
    pub is_admitted: bool,
    /// Ground truth: how often the request took effect.
    pub landings: u8,
}

impl PlanModel {
    pub(super) fn read(&self, s: &mut PlanState, slot: u8) {
        let object = s.objects[object_of(slot)];
        let is_expected = self.is_expected(s, slot, object);
        let child = &mut s.children[slot as usize];
        if child.state == ChildState::Permitted && child.read.is_none() {
            if is_expected {
                child.read = Some(object);
            } else {
                child.state = ChildState::Failed;
            }
        }
    }

    /// Returns true if the object is as the approver saw it, or as the step to undo left it.
    fn is_expected(&self, s: &PlanState, slot: u8, object: Object) -> bool {
        let check = |rule, holds: bool| holds || !self.rules.has(rule);
        if self.operation(slot) == Operation::Create {
            return object.uid.is_none();
        }
        if !is_undo(slot) {
            return object.uid.is_some()
                && check(Rule::PlanNamesUid, object.uid == Object::APPROVED.uid)
                && check(Rule::RevertUnchanged, object.content == Content::Before);
        }
        let step = parent_of(slot);
        let uid = match self.operation(step) {
            Operation::Create => s.children[step as usize].created_uid,
            _ => Object::APPROVED.uid,
        };
        object.stamp == Some(step)
            && check(Rule::UndoNamesUid, object.uid == uid)
            && check(Rule::M5, object.content == Content::Planned)
    }

    /// Finds out what became of the request, and blocks its copies. The read and the
    /// compare-and-set are one step, because a conflict between them leads to a new read.
    pub(super) fn prove(&self, s: &mut PlanState, slot: u8) {
        let child = s.children[slot as usize];
        let (Some(read), None) = (child.read, child.proof) else {
            return;
        };
        let object = s.objects[object_of(slot)];
        let is_stamped = object.stamp == Some(slot);
        s.children[slot as usize].proof = match self.operation(slot) {
            Operation::Create => self.prove_creation(s, slot),
            Operation::Patch if is_stamped => Some(ChildState::Applied),
            Operation::Patch if object.version != read.version => Some(ChildState::Unknown),
            Operation::Delete if object.uid != read.uid => Some(ChildState::Applied),
            Operation::Delete if is_stamped && !self.rules.has(Rule::StampIsNoDeletion) => {
                Some(ChildState::Applied)
            }
            // Without deadlines, the actuator waits for the answer.
            _ if !self.bounds.deadlines => None,
            Operation::Patch | Operation::Delete => {
                if self.rules.has(Rule::M1) {
                    self.write(s, slot).version += 1;
                }
                Some(ChildState::Failed)
            }
        };
    }

    fn prove_creation(&self, s: &mut PlanState, slot: u8) -> Option<ChildState> {
        let object = s.objects[object_of(slot)];
        let child = &mut s.children[slot as usize];
        if !child.is_below_fence {
            return None;
        }
        // This relies on time: the server must store or drop a request within its timeout.
        if self.rules.has(Rule::CreationDrains) {
            child.is_admitted = false;
        }
        let is_stamped = object.stamp == Some(slot);
        if is_stamped && !self.rules.has(Rule::UidFromAnswer) {
            child.created_uid = child.created_uid.or(object.uid);
        }
        Some(if is_stamped || child.created_uid.is_some() {
            ChildState::Applied
        } else if self.rules.has(Rule::CreationNeverAbsent) {
            ChildState::Unknown
        } else {
            ChildState::Failed
        })
    }

    pub(super) fn crash_in_proof(&self, s: &mut PlanState, slot: u8) {
        if s.crashes < self.bounds.crashes && s.children[slot as usize].proof.is_none() {
            s.crashes += 1;
            self.prove(s, slot);
            s.children[slot as usize].proof = None;
        }
    }
}
