//! Configurations in which a playbook has a standing approval.

use super::{RESTORE, STOP, ZERO_BOUNDS};
use crate::setup::{ActionSpec, AutonomyPhase, Bounds, PlaybookUse, Setup};
use crate::witness::Witness;

const APPROVED: ActionSpec = ActionSpec {
    playbook: Some(PlaybookUse::AsApproved),
    ..ActionSpec::SINGLE_WRITE
};

/// An agent in Assist proposes the approved action twice and another one in its name, while the
/// trigger and the approval end.
pub const STANDING: Setup = Setup {
    name: "standing",
    phases: [AutonomyPhase::Assist; 2],
    acts: &[
        APPROVED,
        APPROVED,
        ActionSpec {
            playbook: Some(PlaybookUse::Different),
            ..APPROVED
        },
    ],
    bounds: Bounds {
        playbook_ends: true,
        ..ZERO_BOUNDS
    },
    witnesses: &[Witness::ApprovedClaim, Witness::Applied],
    states_min: 7_000,
    ..Setup::DEFAULTS
};

/// The severity rises, or the agent is promoted again after a STOP.
pub const STANDING_AND_STOP: Setup = Setup {
    name: "standing and stop",
    acts: &[APPROVED],
    bounds: Bounds {
        severity_rises: true,
        ..STOP.bounds
    },
    states_min: 12_000,
    ..STOP
};

/// The backup still has the approval whose run was used afterwards.
pub const STANDING_AND_RESTORE: Setup = Setup {
    name: "standing and restore",
    acts: &[
        APPROVED,
        ActionSpec {
            restore_epochs: 2,
            ..APPROVED
        },
    ],
    states_min: 35_000,
    ..RESTORE
};
