//! Model configurations for approvals, the age of observer reports, the disruption budget and
//! cooldowns.

use super::{ACTIONS_ON_SAME_TARGET, ZERO_BOUNDS};
use crate::setup::{ActionSpec, Bounds, Setup};
use crate::witness::Witness;

/// The severity of incidents rises while their actions are pending.
pub const SEVERITY: Setup = Setup {
    name: "severity",
    acts: ACTIONS_ON_SAME_TARGET,
    bounds: Bounds {
        severity_rises: true,
        expiry: true,
        ..ZERO_BOUNDS
    },
    witnesses: &[Witness::ApprovedClaim, Witness::TwoClaims],
    states_min: 2_500,
    ..Setup::DEFAULTS
};

/// Workloads become protected while actions on them are pending, and the observer loses the
/// permissions to detect this.
pub const PROTECTED_WORKLOADS: Setup = Setup {
    name: "guards",
    acts: ACTIONS_ON_SAME_TARGET,
    bounds: Bounds {
        guards: true,
        expiry: true,
        grades: true,
        regressions: true,
        ..ZERO_BOUNDS
    },
    witnesses: &[
        Witness::ApprovedClaim,
        Witness::TwoClaims,
        Witness::RolledBack,
    ],
    states_min: 200_000,
    ..Setup::DEFAULTS
};

/// An Autonomous agent's mitigation competes with another agent's repair, and may do harm.
pub const MITIGATION: Setup = Setup {
    name: "mitigation",
    acts: &[
        ActionSpec {
            mitigates: true,
            ..ActionSpec::SINGLE_WRITE
        },
        ACTIONS_ON_SAME_TARGET[1],
    ],
    bounds: Bounds {
        guards: false,
        ..PROTECTED_WORKLOADS.bounds
    },
    states_min: 4_000,
    ..PROTECTED_WORKLOADS
};

/// A model's suggestion competes with an Autonomous agent's repair, and STOP can void its approval.
pub const SUGGESTION: Setup = Setup {
    name: "suggestion",
    acts: &[
        ActionSpec {
            suggested: true,
            ..ActionSpec::SINGLE_WRITE
        },
        ACTIONS_ON_SAME_TARGET[1],
    ],
    bounds: Bounds {
        stops: 1,
        ..MITIGATION.bounds
    },
    ..MITIGATION
};

/// Agents' evidence and observer reports expire, a second observer takes over, and other causes
/// take pods down.
pub const STALE_OBSERVER_REPORTS: Setup = Setup {
    name: "facts",
    acts: &[ActionSpec {
        cost: 1,
        ..ActionSpec::SINGLE_WRITE
    }],
    bounds: Bounds {
        ticks: 2,
        readings: 2,
        observer_registrations: 1,
        foreign_disruptions: 1,
        ..ZERO_BOUNDS
    },
    witnesses: &[Witness::Applied, Witness::SecondObserverFacts],
    states_min: 50_000,
    ..Setup::DEFAULTS
};

const CONCURRENT_ACTIONS: &[ActionSpec] = &[
    ActionSpec {
        cost: 1,
        ..ActionSpec::SINGLE_WRITE
    },
    ActionSpec {
        agent: 1,
        group: 1,
        scopes: 2,
        writes: &[1],
        cost: 1,
        ..ActionSpec::SINGLE_WRITE
    },
];

/// Two actions that must not take pods down at the same time. The pods come back late.
pub const BUDGET: Setup = Setup {
    name: "budget",
    acts: CONCURRENT_ACTIONS,
    bounds: Bounds {
        readings: 2,
        heals: true,
        grades: true,
        regressions: true,
        ..ZERO_BOUNDS
    },
    witnesses: &[Witness::TwoClaims, Witness::RolledBack],
    states_min: 9_000,
    ..Setup::DEFAULTS
};

/// Like `BUDGET`, with unknown outcomes that a user resolves.
pub const BUDGET_WITH_UNKNOWN_OUTCOMES: Setup = Setup {
    name: "budget, unknown ends",
    acts: CONCURRENT_ACTIONS,
    bounds: Bounds {
        readings: 2,
        heals: true,
        deadlines: true,
        resolves: 1,
        ..ZERO_BOUNDS
    },
    witnesses: &[Witness::TwoClaims, Witness::Indeterminate],
    states_min: 4_000,
    ..Setup::DEFAULTS
};

/// Two actions of one kind on one service, under different scopes.
pub const COOLDOWN: Setup = Setup {
    name: "cooldown",
    acts: &[
        ActionSpec::SINGLE_WRITE,
        ActionSpec {
            agent: 1,
            scopes: 2,
            writes: &[1],
            ..ActionSpec::SINGLE_WRITE
        },
    ],
    bounds: Bounds {
        registrations: 1,
        cooldowns: true,
        grades: true,
        deadlines: true,
        resolves: 1,
        ..ZERO_BOUNDS
    },
    witnesses: &[Witness::ClaimAfterCooldown],
    states_min: 100_000,
    ..Setup::DEFAULTS
};

/// The undo of a finished action waits for a lease that other automation holds. Meanwhile, another
/// action uses the disruption budget.
pub const UNDO_AFTER_GOOD_GRADE_WITH_BUDGET: Setup = Setup {
    name: "late undo, budget",
    acts: CONCURRENT_ACTIONS,
    bounds: Bounds {
        readings: 2,
        heals: true,
        grades: true,
        late: true,
        undos: 1,
        other_leases: 1,
        lease_expiry: true,
        ..ZERO_BOUNDS
    },
    witnesses: &[Witness::TwoClaims, Witness::UndoneLate],
    states_min: 220_000,
    ..Setup::DEFAULTS
};

/// Actions return their share when their rollout is complete, and may be undone afterwards.
pub const RETURNED_SHARES: Setup = Setup {
    name: "returned shares",
    bounds: Bounds {
        readings: 3,
        rollouts: true,
        ..BUDGET.bounds
    },
    witnesses: &[
        Witness::ClaimBeforeGrade,
        Witness::UndoWaitsForShare,
        Witness::RolledBack,
    ],
    states_min: 90_000,
    ..BUDGET
};

/// One of two actions takes no ready pod away, and other causes take pods down.
pub const SURGE: Setup = Setup {
    name: "surge",
    acts: &[
        CONCURRENT_ACTIONS[0],
        ActionSpec {
            surges: true,
            ..CONCURRENT_ACTIONS[1]
        },
    ],
    bounds: Bounds {
        readings: 3,
        heals: true,
        rollouts: true,
        foreign_disruptions: 1,
        ..ZERO_BOUNDS
    },
    witnesses: &[Witness::SurgeBesideBrokenPods, Witness::ClaimBeforeGrade],
    states_min: 6_500,
    ..Setup::DEFAULTS
};
