//! The configurations that the tests check. Each covers one topic and is small
//! enough for a complete search.

mod limits;
mod plans;
mod restore;
mod standing;
mod stop;

pub use limits::{
    BUDGET, BUDGET_WITH_UNKNOWN_OUTCOMES, COOLDOWN, MITIGATION, PROTECTED_WORKLOADS,
    RETURNED_SHARES, SEVERITY, STALE_OBSERVER_REPORTS, SUGGESTION, SURGE,
    UNDO_AFTER_GOOD_GRADE_WITH_BUDGET,
};
pub use plans::{CREATION, DELETION, DELETION_OF_REUSED_NAME, PLAN, PLAN_AND_STOP, PLAN_AND_UNDO};
pub use restore::{RESTORE, RESTORE_WITHOUT_JOURNAL};
pub use standing::{STANDING, STANDING_AND_RESTORE, STANDING_AND_STOP};
pub use stop::{STOP, STOP_ALLOWING_UNDOS, STOP_UNDO, STOP_WITH_LATE_WRITES};

use crate::setup::{ActionSpec, AutonomyPhase, Bounds, Setup};
use crate::witness::Witness;

const ZERO_BOUNDS: Bounds = Setup::DEFAULTS.bounds;

/// One action and everything that can happen to its write: delay, duplication, loss, a crash, a
/// failover, and other writers.
pub const UNCERTAIN_WRITE: Setup = Setup {
    name: "proof",
    bounds: Bounds {
        crashes: 1,
        registrations: 2,
        foreign_writes: 1,
        foreign_equal: true,
        ..ZERO_BOUNDS
    },
    witnesses: &[
        Witness::Applied,
        Witness::ProvenAbsent,
        Witness::Indeterminate,
        Witness::TakenOver,
    ],
    states_min: 7_000,
    ..Setup::DEFAULTS
};

/// Like `UNCERTAIN_WRITE`, but status updates change the targets' versions. An unchanged generation then also
/// proves that a write did not take effect.
pub const UNCERTAIN_WRITE_WITH_STATUS_UPDATES: Setup = Setup {
    name: "generation",
    bounds: Bounds {
        crashes: 1,
        registrations: 2,
        status_writes: 2,
        foreign_writes: 1,
        generation: true,
        ..ZERO_BOUNDS
    },
    witnesses: &[
        Witness::Applied,
        Witness::ProvenAbsent,
        Witness::AbsentLater,
        Witness::Indeterminate,
    ],
    states_min: 150_000,
    ..Setup::DEFAULTS
};

/// A write is sent again after a status update, while a second actuator takes over and other
/// writers change the target or remove its fencing token.
pub const RETRY: Setup = Setup {
    name: "retry",
    bounds: Bounds {
        registrations: 1,
        status_writes: 1,
        foreign_writes: 1,
        fence_removals: 1,
        generation: true,
        retries: true,
        ..ZERO_BOUNDS
    },
    witnesses: &[
        Witness::AppliedOnRetry,
        Witness::AbsentLater,
        Witness::TakenOver,
    ],
    states_min: 10_000,
    ..Setup::DEFAULTS
};

/// The write of an action or of its undo is sent again, while a user sets STOP.
pub const RETRY_UNDO: Setup = Setup {
    name: "retry, undo and stop",
    bounds: Bounds {
        status_writes: 1,
        foreign_writes: 1,
        grades: true,
        regressions: true,
        stops: 1,
        generation: true,
        retries: true,
        ..ZERO_BOUNDS
    },
    witnesses: &[
        Witness::AppliedOnRetry,
        Witness::UndoneOnRetry,
        Witness::Stopped,
    ],
    states_min: 3_000,
    ..Setup::DEFAULTS
};

const ACTIONS_ON_SAME_TARGET: &[ActionSpec] = &[
    ActionSpec::SINGLE_WRITE,
    ActionSpec {
        agent: 1,
        group: 1,
        ..ActionSpec::SINGLE_WRITE
    },
];

/// Two agents act on the same target. Claims exceed their deadline, and a user resolves them
/// while writes may still be in flight.
pub const LEASE_HANDOVER: Setup = Setup {
    name: "succession",
    acts: ACTIONS_ON_SAME_TARGET,
    bounds: Bounds {
        crashes: 1,
        registrations: 1,
        deadlines: true,
        resolves: 1,
        ..ZERO_BOUNDS
    },
    witnesses: &[
        Witness::TwoClaims,
        Witness::ResolvedThenFenced,
        Witness::ProvenAbsent,
    ],
    states_min: 20_000,
    ..Setup::DEFAULTS
};

/// Two agents act on the same target. Claims exceed their deadline, and no user resolves them.
pub const DEADLINES: Setup = Setup {
    name: "deadlines",
    acts: ACTIONS_ON_SAME_TARGET,
    bounds: Bounds {
        crashes: 1,
        registrations: 1,
        deadlines: true,
        ..ZERO_BOUNDS
    },
    witnesses: &[
        Witness::TwoClaims,
        Witness::ProvenAbsent,
        Witness::Indeterminate,
    ],
    states_min: 4_000,
    ..Setup::DEFAULTS
};

/// An actuator returns with a claim in its journal that was never granted, while another actuator's
/// claim of the same entry was.
pub const OLD_JOURNAL: Setup = Setup {
    name: "old journal",
    acts: ACTIONS_ON_SAME_TARGET,
    bounds: Bounds {
        registrations: 2,
        foreign_writes: 1,
        resolves: 1,
        ..ZERO_BOUNDS
    },
    witnesses: &[
        Witness::TwoClaims,
        Witness::Indeterminate,
        Witness::TakenOver,
    ],
    states_min: 80_000,
    ..Setup::DEFAULTS
};

/// Two agents act on a target that other automation also writes. Leases expire.
pub const LEASES: Setup = Setup {
    name: "leases",
    acts: ACTIONS_ON_SAME_TARGET,
    bounds: Bounds {
        registrations: 1,
        other_leases: 1,
        lease_expiry: true,
        foreign_writes: 1,
        ..ZERO_BOUNDS
    },
    witnesses: &[
        Witness::TwoClaims,
        Witness::AfterOther,
        Witness::Indeterminate,
    ],
    states_min: 90_000,
    ..Setup::DEFAULTS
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
        ..ZERO_BOUNDS
    },
    witnesses: &[Witness::Settled, Witness::RolledBack, Witness::UndoFailed],
    states_min: 30_000,
    ..Setup::DEFAULTS
};

/// Two workloads share an object. Its change is reverted for each, while another writer changes it
/// again.
pub const REVERT: Setup = Setup {
    name: "revert",
    acts: &[
        ActionSpec {
            reverts: true,
            ..ActionSpec::SINGLE_WRITE
        },
        ActionSpec {
            reverts: true,
            group: 1,
            ..ActionSpec::SINGLE_WRITE
        },
    ],
    bounds: Bounds {
        foreign_writes: 1,
        grades: true,
        regressions: true,
        expiry: true,
        ..ZERO_BOUNDS
    },
    witnesses: &[Witness::Settled, Witness::RolledBack, Witness::TwoClaims],
    states_min: 1_000,
    ..Setup::DEFAULTS
};

/// Agents and actuators withdraw approved actions on one target, while claims are on their way and
/// a second actuator takes over.
pub const WITHDRAWAL: Setup = Setup {
    name: "withdrawal",
    acts: ACTIONS_ON_SAME_TARGET,
    phases: [AutonomyPhase::Assist; 2],
    bounds: Bounds {
        registrations: 1,
        withdrawals: 2,
        ..ZERO_BOUNDS
    },
    witnesses: &[Witness::WithdrawnForNext, Witness::TwoClaims],
    states_min: 50_000,
    ..Setup::DEFAULTS
};

/// A cost-saving action and a repair act on one target, and both finish with a good grade. Then the
/// observer finds a regression or a user requests an undo, while another writer and the next action
/// may have changed the target.
pub const UNDO_AFTER_GOOD_GRADE: Setup = Setup {
    name: "late undo",
    acts: &[
        ActionSpec {
            saving: true,
            ..ActionSpec::SINGLE_WRITE
        },
        ActionSpec {
            agent: 1,
            group: 1,
            ..ActionSpec::SINGLE_WRITE
        },
    ],
    bounds: Bounds {
        foreign_writes: 1,
        grades: true,
        regressions: true,
        late: true,
        undos: 1,
        withdrawals: 1,
        ..ZERO_BOUNDS
    },
    witnesses: &[
        Witness::Settled,
        Witness::UndoneLate,
        Witness::LateHarmPaged,
    ],
    states_min: 600_000,
    ..Setup::DEFAULTS
};

/// An action with higher priority waits for the scope.
pub const PREEMPTION: Setup = Setup {
    name: "preemption",
    acts: &[
        ActionSpec::SINGLE_WRITE,
        ActionSpec {
            agent: 1,
            group: 1,
            priority: 0,
            writes: &[1],
            ..ActionSpec::SINGLE_WRITE
        },
    ],
    bounds: Bounds {
        registrations: 1,
        crashes: 1,
        expiry: true,
        ..ZERO_BOUNDS
    },
    witnesses: &[Witness::Preempted, Witness::TwoClaims],
    states_min: 5_000,
    ..Setup::DEFAULTS
};

/// Two actions with one scope each, and one that needs both.
pub const TWO_SCOPES: Setup = Setup {
    name: "two scopes",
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
    bounds: Bounds { ..ZERO_BOUNDS },
    witnesses: &[Witness::SideBySide, Witness::BothScopes],
    states_min: 7_000,
    ..Setup::DEFAULTS
};

/// An action with two writes to one target, of which possibly only one takes effect.
pub const TWO_WRITES: Setup = Setup {
    name: "two writes",
    acts: &[ActionSpec {
        writes: &[0, 0],
        ..ActionSpec::SINGLE_WRITE
    }],
    bounds: Bounds {
        registrations: 1,
        crashes: 1,
        foreign_writes: 1,
        expiry: true,
        ..ZERO_BOUNDS
    },
    witnesses: &[
        Witness::BothWrites,
        Witness::PartUndone,
        Witness::ProvenAbsent,
        Witness::Indeterminate,
    ],
    states_min: 25_000,
    ..Setup::DEFAULTS
};

/// An action with one write to each of two targets.
pub const TWO_TARGETS: Setup = Setup {
    name: "two targets",
    acts: &[ActionSpec {
        writes: &[0, 1],
        ..ActionSpec::SINGLE_WRITE
    }],
    bounds: Bounds {
        registrations: 1,
        crashes: 1,
        foreign_writes: 1,
        expiry: true,
        ..ZERO_BOUNDS
    },
    witnesses: &[
        Witness::BothWrites,
        Witness::PartUndone,
        Witness::ProvenAbsent,
        Witness::Indeterminate,
    ],
    states_min: 35_000,
    ..Setup::DEFAULTS
};

/// Two observers, of which one has been replaced, and grades that arrive late.
pub const OBSERVERS: Setup = Setup {
    name: "observers",
    bounds: Bounds {
        observer_registrations: 1,
        grade_messages: 3,
        grades: true,
        expiry: true,
        ..ZERO_BOUNDS
    },
    witnesses: &[Witness::SecondObserverGrade, Witness::RolledBack],
    states_min: 1_400,
    ..Setup::DEFAULTS
};

pub const ALL: &[Setup] = &[
    UNCERTAIN_WRITE,
    UNCERTAIN_WRITE_WITH_STATUS_UPDATES,
    RETRY,
    RETRY_UNDO,
    LEASE_HANDOVER,
    DEADLINES,
    OLD_JOURNAL,
    LEASES,
    UNDO,
    REVERT,
    WITHDRAWAL,
    UNDO_AFTER_GOOD_GRADE,
    UNDO_AFTER_GOOD_GRADE_WITH_BUDGET,
    STOP,
    STOP_UNDO,
    STOP_ALLOWING_UNDOS,
    STOP_WITH_LATE_WRITES,
    SEVERITY,
    PROTECTED_WORKLOADS,
    MITIGATION,
    SUGGESTION,
    STANDING,
    STANDING_AND_STOP,
    STANDING_AND_RESTORE,
    STALE_OBSERVER_REPORTS,
    BUDGET,
    BUDGET_WITH_UNKNOWN_OUTCOMES,
    RETURNED_SHARES,
    SURGE,
    COOLDOWN,
    PREEMPTION,
    TWO_SCOPES,
    TWO_WRITES,
    TWO_TARGETS,
    OBSERVERS,
    RESTORE,
    RESTORE_WITHOUT_JOURNAL,
    PLAN,
    PLAN_AND_STOP,
    PLAN_AND_UNDO,
    CREATION,
    DELETION,
    DELETION_OF_REUSED_NAME,
];
