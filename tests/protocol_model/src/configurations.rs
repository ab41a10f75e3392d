//! The configurations that the tests check. Each covers one topic and is small
//! enough for a complete search.

use crate::setup::{Act, Bounds, Phase, Setup};
use crate::witness::Witness;

const NONE: Bounds = Setup::BLANK.bounds;

/// One action and everything that can happen to its write: delay, duplication, loss, a crash, a
/// failover, and other writers.
pub const PROOF: Setup = Setup {
    name: "proof",
    bounds: Bounds {
        crashes: 1,
        registrations: 2,
        foreign_writes: 1,
        foreign_equal: true,
        ..NONE
    },
    witnesses: &[
        Witness::Applied,
        Witness::ProvenAbsent,
        Witness::Indeterminate,
        Witness::TakenOver,
    ],
    states_min: 7_000,
    ..Setup::BLANK
};

/// The same on targets whose status updates change the version. An unchanged generation also
/// proves that a write is absent.
pub const GENERATION: Setup = Setup {
    name: "generation",
    bounds: Bounds {
        crashes: 1,
        registrations: 2,
        status_writes: 2,
        foreign_writes: 1,
        generation: true,
        ..NONE
    },
    witnesses: &[
        Witness::Applied,
        Witness::ProvenAbsent,
        Witness::AbsentLater,
        Witness::Indeterminate,
    ],
    states_min: 150_000,
    ..Setup::BLANK
};

const SAME_TARGET: &[Act] = &[
    Act::PLAIN,
    Act {
        agent: 1,
        group: 1,
        ..Act::PLAIN
    },
];

/// Two agents act on the same target. Claims exceed their deadline, and a person resolves them
/// while writes may still be in flight.
pub const SUCCESSION: Setup = Setup {
    name: "succession",
    acts: SAME_TARGET,
    bounds: Bounds {
        crashes: 1,
        registrations: 1,
        deadlines: true,
        resolves: 1,
        ..NONE
    },
    witnesses: &[
        Witness::TwoClaims,
        Witness::ResolvedThenFenced,
        Witness::ProvenAbsent,
    ],
    states_min: 20_000,
    ..Setup::BLANK
};

/// Two agents act on the same target. Claims exceed their deadline, and no person resolves them.
pub const DEADLINES: Setup = Setup {
    name: "deadlines",
    acts: SAME_TARGET,
    bounds: Bounds {
        crashes: 1,
        registrations: 1,
        deadlines: true,
        ..NONE
    },
    witnesses: &[
        Witness::TwoClaims,
        Witness::ProvenAbsent,
        Witness::Indeterminate,
    ],
    states_min: 4_000,
    ..Setup::BLANK
};

/// An actuator returns with a claim in its journal that was never granted, while another actuator's
/// claim of the same entry was.
pub const OLD_JOURNAL: Setup = Setup {
    name: "old journal",
    acts: SAME_TARGET,
    bounds: Bounds {
        registrations: 2,
        foreign_writes: 1,
        resolves: 1,
        ..NONE
    },
    witnesses: &[
        Witness::TwoClaims,
        Witness::Indeterminate,
        Witness::TakenOver,
    ],
    states_min: 80_000,
    ..Setup::BLANK
};

/// Two agents act on a target that other automation also writes. Leases expire.
pub const LEASES: Setup = Setup {
    name: "leases",
    acts: SAME_TARGET,
    bounds: Bounds {
        registrations: 1,
        other_leases: 1,
        lease_expiry: true,
        foreign_writes: 1,
        ..NONE
    },
    witnesses: &[
        Witness::TwoClaims,
        Witness::AfterOther,
        Witness::Indeterminate,
    ],
    states_min: 90_000,
    ..Setup::BLANK
};

/// One action that causes a regression, other writers, and its undo.
pub const UNDO: Setup = Setup {
    name: "undo",
    bounds: Bounds {
        registrations: 1,
        foreign_writes: 1,
        grades: true,
        regressions: true,
        undos: 1,
        expiry: true,
        deadlines: true,
        resolves: 1,
        ..NONE
    },
    witnesses: &[Witness::Settled, Witness::RolledBack, Witness::UndoFailed],
    states_min: 30_000,
    ..Setup::BLANK
};

/// Agents and actuators withdraw approved actions on one target, while claims are on their way and
/// a second actuator takes over.
pub const WITHDRAWAL: Setup = Setup {
    name: "withdrawal",
    acts: SAME_TARGET,
    phases: [Phase::Assist; 2],
    bounds: Bounds {
        registrations: 1,
        withdrawals: 2,
        ..NONE
    },
    witnesses: &[Witness::WithdrawnForNext, Witness::TwoClaims],
    states_min: 50_000,
    ..Setup::BLANK
};

/// A saving and a repair of one target. Both settle; then harm shows, or a person wants them
/// undone, while another writer and the next action may have changed the target.
pub const LATE_UNDO: Setup = Setup {
    name: "late undo",
    acts: &[
        Act {
            saving: true,
            ..Act::PLAIN
        },
        Act {
            agent: 1,
            group: 1,
            ..Act::PLAIN
        },
    ],
    bounds: Bounds {
        foreign_writes: 1,
        grades: true,
        regressions: true,
        late: true,
        undos: 1,
        withdrawals: 1,
        ..NONE
    },
    witnesses: &[
        Witness::Settled,
        Witness::UndoneLate,
        Witness::LateHarmPaged,
    ],
    states_min: 600_000,
    ..Setup::BLANK
};

/// The undo of a settled action waits for its scope, which other automation holds, while the budget
/// goes to another action.
pub const LATE_BUDGET: Setup = Setup {
    name: "late undo, budget",
    acts: SIDE_BY_SIDE,
    bounds: Bounds {
        readings: 2,
        heals: true,
        grades: true,
        late: true,
        undos: 1,
        other_leases: 1,
        lease_expiry: true,
        ..NONE
    },
    witnesses: &[Witness::TwoClaims, Witness::UndoneLate],
    states_min: 220_000,
    ..Setup::BLANK
};

/// An agent in phase Assist, two STOPs, and late approvals and releases.
pub const STOP: Setup = Setup {
    name: "stop",
    phases: [Phase::Assist; 2],
    acts: &[Act::PLAIN],
    bounds: Bounds {
        stops: 2,
        releases: 2,
        promotions: 2,
        ..NONE
    },
    witnesses: &[
        Witness::ApprovedClaim,
        Witness::ClaimAfterRelease,
        Witness::Applied,
    ],
    states_min: 6_000,
    ..Setup::BLANK
};

/// An undo requested by a person, and a STOP.
pub const STOP_UNDO: Setup = Setup {
    name: "stop and undo",
    bounds: Bounds {
        stops: 1,
        releases: 1,
        grades: true,
        regressions: true,
        undos: 1,
        ..NONE
    },
    witnesses: &[Witness::RolledBack, Witness::UndoFailed],
    states_min: 800,
    ..Setup::BLANK
};

/// Two STOPs around an action that caused a regression, with and without permission for undos.
pub const STOP_KEEPING: Setup = Setup {
    name: "stop, undos kept",
    bounds: Bounds {
        stops: 2,
        keeping_stops: true,
        releases: 1,
        grades: true,
        regressions: true,
        ..NONE
    },
    witnesses: &[
        Witness::RolledBack,
        Witness::UndoFailed,
        Witness::UndoneUnderStop,
    ],
    states_min: 1_400,
    ..Setup::BLANK
};

/// A STOP while writes are in flight and a person resolves unknown outcomes.
pub const STOP_LATE: Setup = Setup {
    name: "stop and late writes",
    bounds: Bounds {
        stops: 1,
        deadlines: true,
        resolves: 1,
        crashes: 1,
        registrations: 1,
        ..NONE
    },
    witnesses: &[Witness::Applied, Witness::ProvenAbsent, Witness::Stopped],
    states_min: 1_900,
    ..Setup::BLANK
};

/// The severity of incidents rises while their actions are pending.
pub const SEVERITY: Setup = Setup {
    name: "severity",
    acts: SAME_TARGET,
    bounds: Bounds {
        severity_rises: true,
        expiry: true,
        ..NONE
    },
    witnesses: &[Witness::ApprovedClaim, Witness::TwoClaims],
    states_min: 2_500,
    ..Setup::BLANK
};

/// Workloads become protected while actions on them are pending, and the observer
/// loses the rights to see that.
pub const GUARDS: Setup = Setup {
    name: "guards",
    acts: SAME_TARGET,
    bounds: Bounds {
        guards: true,
        expiry: true,
        grades: true,
        regressions: true,
        ..NONE
    },
    witnesses: &[
        Witness::ApprovedClaim,
        Witness::TwoClaims,
        Witness::RolledBack,
    ],
    states_min: 200_000,
    ..Setup::BLANK
};

/// Evidence and facts expire, a second observer takes over, and other causes take pods down.
pub const FACTS: Setup = Setup {
    name: "facts",
    acts: &[Act {
        cost: 1,
        ..Act::PLAIN
    }],
    bounds: Bounds {
        ticks: 2,
        readings: 2,
        observer_registrations: 1,
        foreign_disruptions: 1,
        ..NONE
    },
    witnesses: &[Witness::Applied, Witness::SecondObserverFacts],
    states_min: 50_000,
    ..Setup::BLANK
};

const SIDE_BY_SIDE: &[Act] = &[
    Act {
        cost: 1,
        ..Act::PLAIN
    },
    Act {
        agent: 1,
        group: 1,
        scopes: 2,
        writes: &[1],
        cost: 1,
        ..Act::PLAIN
    },
];

/// Two actions that must not take pods down at the same time. The pods come back late.
pub const BUDGET: Setup = Setup {
    name: "budget",
    acts: SIDE_BY_SIDE,
    bounds: Bounds {
        readings: 2,
        heals: true,
        grades: true,
        regressions: true,
        ..NONE
    },
    witnesses: &[Witness::TwoClaims, Witness::RolledBack],
    states_min: 9_000,
    ..Setup::BLANK
};

/// The same, with unknown outcomes that a person resolves.
pub const BUDGET_UNKNOWN: Setup = Setup {
    name: "budget, unknown ends",
    acts: SIDE_BY_SIDE,
    bounds: Bounds {
        readings: 2,
        heals: true,
        deadlines: true,
        resolves: 1,
        ..NONE
    },
    witnesses: &[Witness::TwoClaims, Witness::Indeterminate],
    states_min: 4_000,
    ..Setup::BLANK
};

/// Two actions of one kind on one service, under different scopes.
pub const COOLDOWN: Setup = Setup {
    name: "cooldown",
    acts: &[
        Act::PLAIN,
        Act {
            agent: 1,
            scopes: 2,
            writes: &[1],
            ..Act::PLAIN
        },
    ],
    bounds: Bounds {
        registrations: 1,
        cooldowns: true,
        grades: true,
        deadlines: true,
        resolves: 1,
        ..NONE
    },
    witnesses: &[Witness::ClaimAfterCooldown],
    states_min: 100_000,
    ..Setup::BLANK
};

/// An action with higher priority waits for the scope.
pub const PREEMPTION: Setup = Setup {
    name: "preemption",
    acts: &[
        Act::PLAIN,
        Act {
            agent: 1,
            group: 1,
            priority: 0,
            writes: &[1],
            ..Act::PLAIN
        },
    ],
    bounds: Bounds {
        registrations: 1,
        crashes: 1,
        expiry: true,
        ..NONE
    },
    witnesses: &[Witness::Preempted, Witness::TwoClaims],
    states_min: 5_000,
    ..Setup::BLANK
};

/// Two actions with one scope each, and one that needs both.
pub const TWO_SCOPES: Setup = Setup {
    name: "two scopes",
    acts: &[
        Act::PLAIN,
        Act {
            agent: 1,
            group: 1,
            scopes: 2,
            writes: &[1],
            ..Act::PLAIN
        },
        Act {
            agent: 1,
            group: 2,
            scopes: 3,
            writes: &[0, 1],
            priority: 1,
            ..Act::PLAIN
        },
    ],
    bounds: Bounds { ..NONE },
    witnesses: &[Witness::SideBySide, Witness::BothScopes],
    states_min: 7_000,
    ..Setup::BLANK
};

/// An action with two writes to one target. Only one of them may land.
pub const TWO_WRITES: Setup = Setup {
    name: "two writes",
    acts: &[Act {
        writes: &[0, 0],
        ..Act::PLAIN
    }],
    bounds: Bounds {
        registrations: 1,
        crashes: 1,
        foreign_writes: 1,
        expiry: true,
        ..NONE
    },
    witnesses: &[
        Witness::BothWrites,
        Witness::PartUndone,
        Witness::ProvenAbsent,
        Witness::Indeterminate,
    ],
    states_min: 25_000,
    ..Setup::BLANK
};

/// An action with one write to each of two targets.
pub const TWO_TARGETS: Setup = Setup {
    name: "two targets",
    acts: &[Act {
        writes: &[0, 1],
        ..Act::PLAIN
    }],
    bounds: Bounds {
        registrations: 1,
        crashes: 1,
        foreign_writes: 1,
        expiry: true,
        ..NONE
    },
    witnesses: &[
        Witness::BothWrites,
        Witness::PartUndone,
        Witness::ProvenAbsent,
        Witness::Indeterminate,
    ],
    states_min: 35_000,
    ..Setup::BLANK
};

/// Two observers, only one of them current, and late grades.
pub const OBSERVERS: Setup = Setup {
    name: "observers",
    bounds: Bounds {
        observer_registrations: 1,
        grade_messages: 3,
        grades: true,
        expiry: true,
        ..NONE
    },
    witnesses: &[Witness::SecondObserverGrade, Witness::RolledBack],
    states_min: 1_400,
    ..Setup::BLANK
};

const ACROSS_RESTORE: &[Act] = &[
    Act::PLAIN,
    Act {
        agent: 1,
        restore_epochs: 2,
        ..Act::PLAIN
    },
];

/// A backup, a later action whose write may be delayed, a restore, and then
/// the same or another action.
pub const RESTORE: Setup = Setup {
    name: "restore",
    acts: ACROSS_RESTORE,
    bounds: Bounds {
        restores: 1,
        releases: 1,
        promotions: 1,
        registrations: 1,
        ..NONE
    },
    witnesses: &[Witness::ClaimAfterRestore, Witness::FoundInJournal],
    states_min: 50_000,
    ..Setup::BLANK
};

/// The same, with a lost journal that a person waives. The action may have been resolved before the
/// restore, so its cooldown is running.
pub const RESTORE_WAIVED: Setup = Setup {
    name: "restore, journals waived",
    acts: ACROSS_RESTORE,
    bounds: Bounds {
        restores: 1,
        waivers: true,
        releases: 1,
        promotions: 1,
        registrations: 1,
        cooldowns: true,
        grades: true,
        ..NONE
    },
    witnesses: &[Witness::ClaimAfterRestore, Witness::FoundInJournal],
    states_min: 100_000,
    ..Setup::BLANK
};

pub const ALL: &[Setup] = &[
    PROOF,
    GENERATION,
    SUCCESSION,
    DEADLINES,
    OLD_JOURNAL,
    LEASES,
    UNDO,
    WITHDRAWAL,
    LATE_UNDO,
    LATE_BUDGET,
    STOP,
    STOP_UNDO,
    STOP_KEEPING,
    STOP_LATE,
    SEVERITY,
    GUARDS,
    FACTS,
    BUDGET,
    BUDGET_UNKNOWN,
    COOLDOWN,
    PREEMPTION,
    TWO_SCOPES,
    TWO_WRITES,
    TWO_TARGETS,
    OBSERVERS,
    RESTORE,
    RESTORE_WAIVED,
];
