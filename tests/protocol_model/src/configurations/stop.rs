//! Configurations in which a user presses STOP.

use super::ZERO_BOUNDS;
use crate::setup::{ActionSpec, AutonomyPhase, Bounds, Setup};
use crate::witness::Witness;

/// An agent whose actions need approval, two emergency stops, and approvals and requests to resume
/// that arrive late.
pub const STOP: Setup = Setup {
    name: "stop",
    phases: [AutonomyPhase::Assist; 2],
    acts: &[ActionSpec::SINGLE_WRITE],
    bounds: Bounds {
        stops: 2,
        releases: 2,
        promotions: 2,
        ..ZERO_BOUNDS
    },
    witnesses: &[
        Witness::ApprovedClaim,
        Witness::ClaimAfterRelease,
        Witness::Applied,
    ],
    states_min: 6_000,
    ..Setup::DEFAULTS
};

/// An undo requested by a user, and a STOP.
pub const STOP_UNDO: Setup = Setup {
    name: "stop and undo",
    bounds: Bounds {
        stops: 1,
        releases: 1,
        grades: true,
        regressions: true,
        undos: 1,
        ..ZERO_BOUNDS
    },
    witnesses: &[Witness::RolledBack, Witness::UndoFailed],
    states_min: 800,
    ..Setup::DEFAULTS
};

/// Two STOPs around an action that caused a regression, with and without permission for undos.
pub const STOP_ALLOWING_UNDOS: Setup = Setup {
    name: "stop, undos kept",
    bounds: Bounds {
        stops: 2,
        keeping_stops: true,
        releases: 1,
        grades: true,
        regressions: true,
        ..ZERO_BOUNDS
    },
    witnesses: &[
        Witness::RolledBack,
        Witness::UndoFailed,
        Witness::UndoneUnderStop,
    ],
    states_min: 1_400,
    ..Setup::DEFAULTS
};

/// A STOP while writes are in flight and a user resolves unknown outcomes.
pub const STOP_WITH_LATE_WRITES: Setup = Setup {
    name: "stop and late writes",
    bounds: Bounds {
        stops: 1,
        deadlines: true,
        resolves: 1,
        crashes: 1,
        registrations: 1,
        ..ZERO_BOUNDS
    },
    witnesses: &[Witness::Applied, Witness::ProvenAbsent, Witness::Stopped],
    states_min: 1_900,
    ..Setup::DEFAULTS
};
