//! The current and former nodes of the coordinator's group.

use picket_core::membership::MemberRecord;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MembershipHistory {
    /// Ids and addresses from the newest membership entry of Raft.
    pub now: BTreeMap<u64, String>,
    pub ever: BTreeSet<u64>,
    /// The membership changes that operators requested, oldest first.
    pub changes: VecDeque<MemberRecord>,
}
