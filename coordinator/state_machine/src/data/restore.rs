//! The progress of a restore from backup.

use picket_core::ids::EntryId;
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};

/// A restore from backup that still blocks all actions, because no operator has resumed Picket yet.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct PendingRestore {
    pub by: String,
    pub since: Timestamp,
    pub ready_at: Timestamp,
    pub unknown: Vec<EntryId>,
    pub unknown_total: u64,
}

/// Whether the journal of a cluster's actuator was read after a restore.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum JournalStatus {
    /// No restore is waiting for this cluster's journal.
    #[default]
    NotNeeded,
    /// A restore is waiting for the actuator to upload its journal.
    Missing,
    /// The journal was read, or an operator chose to continue without it.
    Settled,
}
