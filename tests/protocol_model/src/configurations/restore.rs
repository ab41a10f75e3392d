//! Configurations in which the coordinator is restored from a backup.

use super::ZERO_BOUNDS;
use crate::setup::{ActionSpec, Bounds, Setup};
use crate::witness::Witness;

const ACTIONS_ACROSS_RESTORE: &[ActionSpec] = &[
    ActionSpec::SINGLE_WRITE,
    ActionSpec {
        agent: 1,
        restore_epochs: 2,
        ..ActionSpec::SINGLE_WRITE
    },
];

/// A backup, a later action whose write may be delayed, a restore, and then
/// the same or another action.
pub const RESTORE: Setup = Setup {
    name: "restore",
    acts: ACTIONS_ACROSS_RESTORE,
    bounds: Bounds {
        restores: 1,
        releases: 1,
        promotions: 1,
        registrations: 1,
        ..ZERO_BOUNDS
    },
    witnesses: &[Witness::ClaimAfterRestore, Witness::FoundInJournal],
    states_min: 50_000,
    ..Setup::DEFAULTS
};

/// Like `RESTORE`, but a user allows the restore to finish without a lost journal. The action may
/// have been resolved before the restore, so its cooldown is running.
pub const RESTORE_WITHOUT_JOURNAL: Setup = Setup {
    name: "restore, journals waived",
    acts: ACTIONS_ACROSS_RESTORE,
    bounds: Bounds {
        restores: 1,
        waivers: true,
        releases: 1,
        promotions: 1,
        registrations: 1,
        cooldowns: true,
        grades: true,
        ..ZERO_BOUNDS
    },
    witnesses: &[Witness::ClaimAfterRestore, Witness::FoundInJournal],
    states_min: 100_000,
    ..Setup::DEFAULTS
};
