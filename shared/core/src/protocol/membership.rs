//! The coordinator's Raft membership, and requests to change it.

use crate::ids::RequestId;
use crate::time::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The ids of successors have 16 digits, which JavaScript still reads exactly.
const SUCCESSOR_IDS: std::ops::Range<u64> = 1_000_000_000_000_000..9_000_000_000_000_000;
/// The last six digits of a successor's id are its seat.
const SEATS_MAX: u64 = 1_000_000;

/// Returns the seat of a node: the number that its configuration and its certificate name.
#[must_use]
pub fn seat_of(id: u64) -> u64 {
    if SUCCESSOR_IDS.contains(&id) {
        id % SEATS_MAX
    } else {
        id
    }
}

/// Returns an id for a node that follows another in `seat`, and so must not vote under its id.
#[must_use]
pub const fn successor_id(seat: u64, random: u64) -> u64 {
    let choices = (SUCCESSOR_IDS.end - SUCCESSOR_IDS.start) / SEATS_MAX;
    SUCCESSOR_IDS.start + (random % choices) * SEATS_MAX + seat % SEATS_MAX
}

/// A membership change that an operator requests. It is recorded before it is carried out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "change", rename_all = "snake_case")]
pub enum MemberChange {
    /// Adds a new node as a learner, which replicates the log but does not vote.
    Add {
        /// The node's id, as in its certificate. Ids are never reused.
        id: u64,
        /// The `host:port` at which the other nodes reach the new node.
        address: String,
    },
    /// Promotes a learner that has caught up to a voter.
    Promote { id: u64 },
    /// Removes a node permanently.
    Remove { id: u64 },
    /// Replaces a voter with a learner that has caught up. This is one change, so the number of
    /// voters never drops.
    Replace {
        /// The voter to remove.
        old: u64,
        /// The learner to promote.
        new: u64,
    },
    /// Transfers leadership to another node.
    Transfer {
        /// `None` selects the node with the least lag.
        to: Option<u64>,
    },
}

impl fmt::Display for MemberChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Add { id, address } => write!(f, "add {id} at {address}"),
            Self::Promote { id } => write!(f, "promote {id}"),
            Self::Remove { id } => write!(f, "remove {id}"),
            Self::Replace { old, new } => write!(f, "replace {old} by {new}"),
            Self::Transfer { to: Some(to) } => write!(f, "transfer leadership to {to}"),
            Self::Transfer { to: None } => f.write_str("transfer leadership"),
        }
    }
}

/// A membership change with its idempotency key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberRequest {
    /// A retry uses the same id.
    pub request_id: RequestId,
    pub change: MemberChange,
}

/// The Raft role of a member.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum MemberRole {
    /// Counts towards the majority that commits entries.
    Voter,
    /// Replicates the log but does not vote.
    Learner,
}

/// The status of one coordinator node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberView {
    pub id: u64,
    /// The address in the Raft membership. A node's configuration can override it.
    pub address: String,
    pub role: MemberRole,
    /// Replication lag in log entries; `None` if unknown. Only the leader knows it.
    #[serde(default)]
    pub behind: Option<u64>,
    /// Milliseconds since the node last answered the leader; `None` if it never has.
    #[serde(default)]
    pub answered_ms_ago: Option<u64>,
}

/// A requested membership change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberRecord {
    /// When the change was requested, on the coordinator's clock.
    pub at: Timestamp,
    /// The principal that requested it.
    pub by: String,
    pub change: MemberChange,
}

/// The coordinator's nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MembersView {
    pub leader: Option<u64>,
    /// Members, by id.
    pub members: Vec<MemberView>,
    /// A change of voters has begun and is not complete: both the old and the new majority are
    /// needed. The next change completes it.
    pub is_joint: bool,
    /// Ids of former members. They are never reused.
    pub removed: Vec<u64>,
    /// The most recent requested changes, oldest first.
    pub changes: Vec<MemberRecord>,
}

impl MembersView {
    #[must_use]
    pub fn member(&self, id: u64) -> Option<&MemberView> {
        self.members.iter().find(|m| m.id == id)
    }
}
