//! The ground truth, which no process can see. The invariants are checked against it.

use crate::setup::{AGENTS, LEDGER_SLOTS, RESTORE_EPOCHS, SCOPES, TARGET_COUNT};

/// The history and the state of the environment. Fields about entries are indexed by
/// restore epoch, then by slot.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash)]
pub struct GroundTruth {
    /// For each entry, a bit for each of its writes that the API server accepted.
    pub landed: [[u8; LEDGER_SLOTS]; RESTORE_EPOCHS],
    /// For each entry, a bit for each of its writes that the actuator reported as not applied.
    pub absent: [[u8; LEDGER_SLOTS]; RESTORE_EPOCHS],
    /// A bit for each entry that was withdrawn.
    pub withdrawn: [u8; RESTORE_EPOCHS],
    /// The epoch of the actuator whose claim was granted; 0 for none.
    pub claimed_by: [[u8; LEDGER_SLOTS]; RESTORE_EPOCHS],
    /// Entries with a durable audit record, as bits.
    pub audited: [u8; RESTORE_EPOCHS],
    /// The newest fencing token granted for each scope.
    pub granted: [u8; SCOPES],
    /// The highest fencing token that each target has accepted.
    pub accepted: [u8; TARGET_COUNT],
    /// Groups in cooldown since the last resolution, as bits.
    pub cooling: u8,
    /// Actions whose pods are down, as bits.
    pub down: u8,
    /// Number of pods that others have taken down.
    pub foreign_down: u8,
    /// The newest observer report that reached the coordinator, as (observer epoch, sequence
    /// number, pods taken down by others).
    pub newest: (u8, u8, u8),
    /// True if a STOP without permission for undos was set and has not been released.
    pub undos_withheld: bool,
    /// Actions whose workload needs manual approval, as bits.
    pub guarded: u8,
    /// True until the standing approval has ended, or its one run is used.
    pub standing: bool,
    /// For each agent, the number of emergency stops that the user had seen when promoting it.
    pub consent: [u8; AGENTS],
}

impl GroundTruth {
    pub const INITIAL: Self = Self {
        landed: [[0; LEDGER_SLOTS]; RESTORE_EPOCHS],
        absent: [[0; LEDGER_SLOTS]; RESTORE_EPOCHS],
        withdrawn: [0; RESTORE_EPOCHS],
        claimed_by: [[0; LEDGER_SLOTS]; RESTORE_EPOCHS],
        audited: [0; RESTORE_EPOCHS],
        granted: [0; SCOPES],
        accepted: [0; TARGET_COUNT],
        cooling: 0,
        down: 0,
        foreign_down: 0,
        newest: (0, 0, 0),
        undos_withheld: false,
        guarded: 0,
        standing: false,
        consent: [0; AGENTS],
    };
}
