//! Recent changes of the ledger.

use picket_core::coordination::LedgerEntry;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// The newest changes of entries, kept for watchers. Revisions have no gaps.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct ChangeLog {
    pub revision: u64,
    #[serde(serialize_with = "crate::snapshot::changes")]
    pub kept: VecDeque<(u64, LedgerEntry)>,
}
