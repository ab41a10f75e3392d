//! The state of an actuator, and the part of it that survives a crash.

pub mod claiming;
pub mod proving;
pub mod retrying;
pub mod writing;

use crate::id::Id;
use crate::setup::TARGET_COUNT;
use crate::sink::ObservedTargetState;

/// How far an actuator has got with executing one ledger entry.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash)]
pub enum ClaimStage {
    /// The actuator has asked the coordinator for permission to execute, and has no response yet.
    Sent,
    /// A write was sent and is not answered.
    Writing {
        /// The index of the write.
        write: u8,
    },
    /// The first write was refused, and may be sent again on a newer version.
    Refused,
    /// The actuator has read the target again and found only status updates.
    ReadAgain { version: u8 },
    /// The actuator must find out whether its writes took effect: it reads the targets, then raises
    /// their fencing token.
    Proving,
    /// A request to raise the fencing token was sent and is not answered.
    Fencing {
        /// Bitmask of the writes that are known to have taken effect.
        landed: u8,
        sink: u8,
        /// The version that the target must have for the fencing request to succeed.
        precondition: u8,
        /// True for the second attempt, on the target's newer version.
        again: bool,
    },
    /// The actuator crashed. Only its journal is left.
    Crashed,
}

/// A claim as recorded in the actuator's journal.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash)]
pub struct JournaledClaim {
    pub id: Id,
    /// The actuator's epoch when it started the claim.
    pub epoch: u8,
    /// The fencing token of the permit.
    pub token: u8,
    /// The targets as read before the claim.
    pub before: [ObservedTargetState; TARGET_COUNT],
    /// The target's version after the actuator's last write.
    pub returned: u8,
    pub stage: ClaimStage,
}

/// A process that registers as the cluster's actuator.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash, Default)]
pub struct Actuator {
    /// The epoch that the coordinator assigned at registration; 0 until then.
    pub epoch: u8,
    /// The claim in progress.
    pub job: Option<JournaledClaim>,
    /// Bitmask of the journaled actions from before the restore. The actuator uploads them after a
    /// restore.
    pub journal: u8,
}
