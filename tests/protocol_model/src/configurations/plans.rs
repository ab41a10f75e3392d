//! Configurations with a [plan](crate::plan).

use super::ZERO_BOUNDS;
use crate::plan::Operation::{Create, Delete, Patch};
use crate::plan::cluster::Interference;
use crate::plan::parent::{ChildState, ParentState};
use crate::plan::{Plan, PlanWitness};
use crate::setup::{ACTIONS_MAX, Bounds, Setup};

const ANYTHING: &[Interference] = &[
    Interference::Edit,
    Interference::Delete,
    Interference::Create,
    Interference::Replace,
];
const TIMEOUTS: Bounds = Bounds {
    deadlines: true,
    expiry: true,
    ..ZERO_BOUNDS
};

const APPLIED: PlanWitness = ("all steps are applied", |_, s| {
    s.parent == ParentState::Applied
});
const UNDONE: PlanWitness = ("the plan's first step is undone", |_, s| {
    s.parent == ParentState::Dropped && s.children[ACTIONS_MAX].landings > 0
});
const WHOLLY_UNDONE: PlanWitness = ("all steps are applied and undone", |_, s| {
    s.parent == ParentState::Dropped && s.children.iter().all(|child| child.landings > 0)
});
const PAGED: PlanWitness = ("a failed plan pages for a step that stays", |_, s| {
    s.parent == ParentState::Paged
        && s.children[0].landings > 0
        && s.children[1].state == ChildState::Failed
});
const STOPPED: PlanWitness = ("STOP halts a plan, and its fence is confirmed", |_, s| {
    s.stopped && s.parent == ParentState::Paged && s.children[0].is_fenced
});
/// The window that no rule closes.
const CREATED_TWICE: PlanWitness = ("a creation lands again before its proof", |_, s| {
    s.children[0].landings > 1
});
const REPLACED: PlanWitness = ("another object takes a deleted one's name", |_, s| {
    s.children[0].landings > 0 && s.objects[0].uid.is_some()
});

/// A step of each kind, people, STOP, and another action that wants the namespace.
pub const PLAN: Setup = Setup {
    name: "plan",
    plan: Some(Plan {
        steps: &[Create, Patch, Delete],
        people: ANYTHING,
        witnesses: &[APPLIED, UNDONE, PAGED],
    }),
    bounds: Bounds {
        foreign_writes: 2,
        other_leases: 1,
        stops: 1,
        ..TIMEOUTS
    },
    states_min: 130_000,
    ..Setup::DEFAULTS
};

/// STOP and its release at any moment of a plan or its undo, with a crash.
pub const PLAN_AND_STOP: Setup = Setup {
    name: "plan and stop",
    plan: Some(Plan {
        steps: &[Create, Patch, Delete],
        people: &[],
        witnesses: &[APPLIED, UNDONE, STOPPED],
    }),
    bounds: Bounds {
        stops: 1,
        releases: 1,
        crashes: 1,
        ..TIMEOUTS
    },
    states_min: 5_500,
    ..Setup::DEFAULTS
};

/// A restore as Picket makes it, which may be undone after its last step too.
pub const PLAN_AND_UNDO: Setup = Setup {
    name: "plan and undo",
    plan: Some(Plan {
        steps: &[Create, Patch, Patch],
        people: ANYTHING,
        witnesses: &[APPLIED, WHOLLY_UNDONE, STOPPED],
    }),
    bounds: Bounds {
        foreign_writes: 1,
        undos: 1,
        stops: 1,
        ..TIMEOUTS
    },
    states_min: 16_000,
    ..Setup::DEFAULTS
};

/// A creation and its undo, while people take and free the name, and set STOP.
pub const CREATION: Setup = Setup {
    name: "creation",
    plan: Some(Plan {
        steps: &[Create, Patch],
        people: ANYTHING,
        witnesses: &[APPLIED, UNDONE, STOPPED, CREATED_TWICE],
    }),
    bounds: Bounds {
        foreign_writes: 2,
        stops: 1,
        ..TIMEOUTS
    },
    states_min: 16_000,
    ..Setup::DEFAULTS
};

/// Two deletions, so that one can fail after the other has landed.
pub const DELETION: Setup = Setup {
    name: "deletion",
    plan: Some(Plan {
        steps: &[Delete, Delete],
        people: ANYTHING,
        witnesses: &[APPLIED, PAGED, STOPPED, REPLACED],
    }),
    bounds: Bounds {
        foreign_writes: 2,
        stops: 1,
        crashes: 1,
        ..TIMEOUTS
    },
    states_min: 9_000,
    ..Setup::DEFAULTS
};

/// A deletion without edits or timeouts, for which the UID alone is a sufficient precondition.
pub const DELETION_OF_REUSED_NAME: Setup = Setup {
    name: "deletion, name reused",
    plan: Some(Plan {
        steps: &[Delete],
        people: &[Interference::Create, Interference::Replace],
        witnesses: &[APPLIED, REPLACED],
    }),
    bounds: Bounds {
        foreign_writes: 2,
        ..ZERO_BOUNDS
    },
    states_min: 30,
    ..Setup::DEFAULTS
};
