//! The API server's part of a plan, and the people who change its objects meanwhile.

use super::parent::ChildState;
use super::{Operation, PlanModel, PlanState, object_of};
use crate::invariant::Invariant;
use crate::rules::Rule;
use crate::setup::{is_undo, parent_of, undo_of};

/// What an object holds.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Hash)]
pub enum Content {
    #[default]
    Before,
    Planned,
    Foreign,
}

/// What the cluster holds under one name.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Object {
    /// `None` if the name is free.
    pub uid: Option<u8>,
    /// `resourceVersion`, which never repeats under a name, not even after a deletion.
    pub version: u8,
    pub content: Content,
    /// The child whose action id and token the object carries.
    pub stamp: Option<u8>,
    /// Ground truth: the approver saw this very object, or the plan created it.
    pub is_named: bool,
}

impl Object {
    /// An object as the approver saw it.
    pub const APPROVED: Self = Self {
        uid: Some(0),
        version: 0,
        content: Content::Before,
        stamp: None,
        is_named: true,
    };

    fn create(&mut self, content: Content, stamp: Option<u8>, is_named: bool) {
        let version = self.version + 1;
        *self = Self {
            uid: Some(version),
            version,
            content,
            stamp,
            is_named,
        };
    }

    fn delete(&mut self) {
        *self = Self {
            version: self.version + 1,
            ..Self::default()
        };
    }
}

/// What a person does to an object.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Interference {
    Edit,
    Delete,
    Create,
    /// Deletes it and creates a copy with the same annotations, as `kubectl replace --force` does.
    Replace,
}

pub(super) fn interfere(s: &mut PlanState, step: u8, change: Interference) {
    let object = &mut s.objects[step as usize];
    match (change, object.uid) {
        (Interference::Edit, Some(_)) => {
            object.version += 1;
            object.content = Content::Foreign;
        }
        (Interference::Delete, Some(_)) => object.delete(),
        (Interference::Create, None) => object.create(Content::Foreign, None, false),
        (Interference::Replace, Some(_)) => object.create(object.content, object.stamp, false),
        _ => return,
    }
    s.foreign_writes += 1;
}

impl PlanModel {
    /// Checks the invariants of every write, and returns the object to change.
    pub(super) fn write<'a>(&self, s: &'a mut PlanState, slot: u8) -> &'a mut Object {
        let is_shown_stopped = s.stopped && !self.any_may_land(s);
        let object = &mut s.objects[object_of(slot)];
        let is_foreign = object.uid.is_some() && !object.is_named;
        s.broken.record_if(Invariant::Named, is_foreign);
        s.broken.record_if(Invariant::Stop, is_shown_stopped);
        s.broken.record_if(Invariant::I1, s.other_action_ran);
        object
    }

    pub(super) fn stamp(&self, s: &mut PlanState, slot: u8) {
        let read = s.children[slot as usize].read;
        if read.is_some_and(|read| read.version == s.objects[object_of(slot)].version) {
            let object = self.write(s, slot);
            object.version += 1;
            object.stamp = Some(slot);
            s.children[slot as usize].stamped_version = Some(object.version);
        }
    }

    pub(super) fn admit(&self, s: &mut PlanState, slot: u8) {
        let child = &mut s.children[slot as usize];
        child.is_admitted |= !child.is_below_fence || !self.rules.has(Rule::CreationFenced);
    }

    /// Returns true if the storage accepts the request. A creation can require only a free name.
    fn accepts(&self, s: &PlanState, slot: u8) -> bool {
        let child = s.children[slot as usize];
        let object = s.objects[object_of(slot)];
        match (self.operation(slot), child.read, child.stamped_version) {
            (Operation::Create, ..) => child.is_admitted && object.uid.is_none(),
            (Operation::Patch, Some(read), _) => object.version == read.version,
            (Operation::Delete, Some(read), Some(version)) => {
                object.uid.is_some()
                    && (object.uid == read.uid || !self.rules.has(Rule::DeletionNamesUid))
                    && (object.version == version || !self.rules.has(Rule::DeletionNamesVersion))
            }
            _ => false,
        }
    }

    pub(super) fn store(&self, s: &mut PlanState, slot: u8, is_answered: bool) {
        if !self.accepts(s, slot) {
            return;
        }
        self.check_landing(s, slot);
        let object = self.write(s, slot);
        match self.operation(slot) {
            Operation::Create => object.create(Content::Planned, Some(slot), true),
            Operation::Delete => object.delete(),
            Operation::Patch => {
                object.version += 1;
                object.stamp = Some(slot);
                object.content = if is_undo(slot) {
                    Content::Before
                } else {
                    Content::Planned
                };
            }
        }
        let uid = object.uid;
        let child = &mut s.children[slot as usize];
        child.landings += 1;
        if is_answered && child.proof.is_none() {
            child.created_uid = child.created_uid.or(uid);
        }
    }

    fn check_landing(&self, s: &mut PlanState, slot: u8) {
        let child = s.children[slot as usize];
        let content = s.objects[object_of(slot)].content;
        let creates = self.operation(slot) == Operation::Create;
        // No rule can close this window: until the proof, a copy of a creation lands again if
        // someone else has deleted the object.
        let is_undone = creates && s.children[undo_of(slot) as usize].landings > 0;
        let is_in_window = creates && child.proof.is_none() && !is_undone;
        let is_repeated = child.landings > 0 && !is_in_window;
        let is_ruled_out = child.state == ChildState::Failed;
        s.broken
            .record_if(Invariant::I6, is_repeated || is_ruled_out);
        let is_in_order = if is_undo(slot) {
            s.broken
                .record_if(Invariant::Undo, content != Content::Planned);
            // Pods that an undo restarts must read what the earlier undos have put back, and must
            // still find what the plan has created.
            let step = parent_of(slot);
            let is_patch = |step: u8| self.operation(step) == Operation::Patch;
            let comes_first = |&other: &u8| is_patch(other) && (other < step || !is_patch(step));
            let mut earlier = self.steps().filter(comes_first);
            earlier.all(|other| !self.remains(s, other))
        } else {
            s.broken
                .record_if(Invariant::Revert, content != Content::Before);
            (0..slot).all(|earlier| self.is_done(s, earlier))
        };
        s.broken.record_if(Invariant::Order, !is_in_order);
    }
}
