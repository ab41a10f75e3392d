//! Wider configurations that combine the topics of the others. The search takes
//! minutes; run them with `--all`.

use crate::setup::{ActionSpec, AutonomyPhase, Bounds, Setup};
use crate::witness::Witness;

const ZERO_BOUNDS: Bounds = Setup::DEFAULTS.bounds;
const ACTIONS_ON_SAME_TARGET: &[ActionSpec] = &[
    ActionSpec::SINGLE_WRITE,
    ActionSpec {
        agent: 1,
        group: 1,
        ..ActionSpec::SINGLE_WRITE
    },
];

/// Two actions on one target, combined with failover, other writers, timeouts,
/// resolutions, regressions and undos.
pub const ONE_TARGET: Setup = Setup {
    name: "wide: one target",
    acts: ACTIONS_ON_SAME_TARGET,
    bounds: Bounds {
        registrations: 1,
        foreign_writes: 1,
        deadlines: true,
        resolves: 1,
        grades: true,
        regressions: true,
        undos: 1,
        ..ZERO_BOUNDS
    },
    witnesses: &[
        Witness::TwoClaims,
        Witness::RolledBack,
        Witness::UndoFailed,
        Witness::ResolvedThenFenced,
    ],
    states_min: 6_000_000,
    ..Setup::DEFAULTS
};

/// Two STOPs during one action, combined with approvals, timeouts,
/// resolutions, regressions and undos.
pub const TWO_STOPS: Setup = Setup {
    name: "wide: stop",
    phases: [AutonomyPhase::Assist; 2],
    bounds: Bounds {
        keeping_stops: true,
        stops: 2,
        releases: 2,
        promotions: 2,
        deadlines: true,
        resolves: 1,
        grades: true,
        regressions: true,
        undos: 1,
        ..ZERO_BOUNDS
    },
    witnesses: &[
        Witness::ClaimAfterRelease,
        Witness::RolledBack,
        Witness::UndoneUnderStop,
        Witness::Stopped,
    ],
    states_min: 900_000,
    ..Setup::DEFAULTS
};

/// Three actions that take pods down. The budget allows two of them.
pub const BUDGET: Setup = Setup {
    name: "wide: budget",
    acts: &[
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
        ActionSpec {
            agent: 1,
            group: 2,
            scopes: 2,
            writes: &[1],
            cost: 1,
            ..ActionSpec::SINGLE_WRITE
        },
    ],
    budget: 2,
    bounds: Bounds {
        readings: 2,
        heals: true,
        deadlines: true,
        resolves: 1,
        ..ZERO_BOUNDS
    },
    witnesses: &[Witness::SideBySide, Witness::Indeterminate],
    states_min: 900_000,
    ..Setup::DEFAULTS
};

/// Two actions, a disruption budget of one pod, and observer reports that expire.
pub const BUDGET_WITH_STALE_OBSERVER_REPORTS: Setup = Setup {
    name: "wide: facts",
    acts: &[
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
    ],
    bounds: Bounds {
        ticks: 2,
        readings: 3,
        heals: true,
        ..ZERO_BOUNDS
    },
    witnesses: &[Witness::TwoClaims],
    states_min: 400_000,
    ..Setup::DEFAULTS
};

/// Preemption between actions with one and two scopes, combined with timeouts and a failover.
pub const SCOPES: Setup = Setup {
    name: "wide: scopes",
    acts: &[
        ActionSpec::SINGLE_WRITE,
        ActionSpec {
            agent: 1,
            group: 1,
            scopes: 2,
            writes: &[1],
            ..ActionSpec::SINGLE_WRITE
        },
        ActionSpec {
            agent: 1,
            group: 2,
            scopes: 3,
            writes: &[0, 1],
            priority: 1,
            ..ActionSpec::SINGLE_WRITE
        },
    ],
    bounds: Bounds {
        registrations: 1,
        deadlines: true,
        expiry: true,
        ..ZERO_BOUNDS
    },
    witnesses: &[Witness::SideBySide, Witness::BothScopes, Witness::Preempted],
    states_min: 1_000_000,
    ..Setup::DEFAULTS
};

/// An action with two writes competes with one that has a single write, combined with
/// other writers and timeouts.
pub const WRITES: Setup = Setup {
    name: "wide: two writes",
    acts: &[
        ActionSpec {
            writes: &[0, 0],
            ..ActionSpec::SINGLE_WRITE
        },
        ActionSpec {
            agent: 1,
            group: 1,
            ..ActionSpec::SINGLE_WRITE
        },
    ],
    bounds: Bounds {
        registrations: 1,
        crashes: 1,
        foreign_writes: 1,
        deadlines: true,
        resolves: 1,
        ..ZERO_BOUNDS
    },
    witnesses: &[Witness::BothWrites, Witness::PartUndone, Witness::TwoClaims],
    states_min: 1_500_000,
    ..Setup::DEFAULTS
};

/// A restore, combined with timeouts, other writers and resolutions.
pub const RESTORE_WITH_TIMEOUTS: Setup = Setup {
    name: "wide: restore",
    acts: &[
        ActionSpec::SINGLE_WRITE,
        ActionSpec {
            agent: 1,
            restore_epochs: 2,
            ..ActionSpec::SINGLE_WRITE
        },
    ],
    bounds: Bounds {
        restores: 1,
        releases: 1,
        promotions: 1,
        registrations: 1,
        foreign_writes: 1,
        deadlines: true,
        resolves: 1,
        ..ZERO_BOUNDS
    },
    witnesses: &[Witness::ClaimAfterRestore, Witness::FoundInJournal],
    states_min: 800_000,
    ..Setup::DEFAULTS
};

pub const ALL: &[Setup] = &[
    ONE_TARGET,
    TWO_STOPS,
    BUDGET,
    BUDGET_WITH_STALE_OBSERVER_REPORTS,
    SCOPES,
    WRITES,
    RESTORE_WITH_TIMEOUTS,
];
