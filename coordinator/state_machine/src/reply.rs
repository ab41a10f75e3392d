//! The replies of `apply`, before the leader signs them.

use picket_core::claim::ClaimBody;
use picket_core::coordination::Share;
use picket_core::ids::EntryId;
use picket_core::limits::{LimitRule, Message, Violation};
use picket_core::scope::{FencingToken, Scope};
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The decision on an entry. It does not contain the permit, which is created from the committed
/// entry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "ruling", rename_all = "snake_case")]
pub enum UnsignedDecision {
    Denied {
        /// Every limit that the proposal violates.
        #[serde(serialize_with = "crate::snapshot::violations")]
        violations: Vec<Violation>,
    },
    /// The proposal is recorded but not carried out, because the agent is in Observe or STOP is
    /// set.
    Shadowed,
    /// Waits for an operator's approval.
    AwaitingApproval,
    /// Waits in the queue for its scopes.
    Queued {
        /// Number of waiters ahead of this entry.
        position: u32,
    },
    /// Permitted. [`crate::sign_permit_for`] signs the permit.
    Permitted,
}

/// The unsigned answer to a command. The state keeps it for retries.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "reply", rename_all = "snake_case")]
pub enum Reply {
    /// Answer to Propose and Refresh.
    Decided {
        /// The entry of the proposal.
        entry: EntryId,
        ruling: UnsignedDecision,
    },
    /// Answer to Register.
    Epoch {
        /// The caller's new epoch.
        epoch: u64,
    },
    /// Answer to Claim.
    Claimed {
        /// The confirmed claim, which the leader signs before sending it.
        claim: ClaimBody,
    },
    /// Answer to `AcquireLease`, `QueueLease` and `RenewLease`.
    Leased {
        /// One fencing token per scope.
        tokens: BTreeMap<Scope, FencingToken>,
        /// When the lease expires, on the coordinator's clock.
        expires_at: Timestamp,
        /// When the lease will be preempted, if a waiter with higher priority wants one of its
        /// scopes.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        preempt_at: Option<Timestamp>,
    },
    /// Answer to `QueueLease` while the request waits. It is not kept for retries, because the
    /// final answer is the lease.
    Waiting {
        /// Number of waiters ahead of this one.
        position: u32,
        /// When the place in the queue expires, in coordinator time.
        lapses_at: Timestamp,
    },
    /// The command was carried out.
    Done,
    /// The command was refused.
    Refused {
        /// Every reason for the refusal.
        #[serde(serialize_with = "crate::snapshot::violations")]
        violations: Vec<Violation>,
    },
    /// The command waits for a second admin.
    AwaitingSecondAdmin {
        /// The id with which that admin confirms it.
        request: String,
    },
    /// Answer to `ShareClusters`.
    Shared { share: Share },
    /// Answer to a proposal that a model should judge first.
    AwaitsModel,
}

impl Reply {
    /// Returns true if the proposer was no longer the leader. The command changed nothing, and the
    /// client may send the same request again.
    #[must_use]
    pub fn is_from_deposed_leader(&self) -> bool {
        matches!(self, Self::Refused { violations } if violations.iter().any(|v| v.rule == LimitRule::Deposed))
    }

    pub(crate) fn refused(rule: LimitRule, reason: impl Into<Message>) -> Self {
        Self::Refused {
            violations: vec![Violation::new(rule, None, reason)],
        }
    }
}

/// The result of one command.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Response {
    pub answer: Reply,
    /// Changed entries, in the order of the ledger's revisions.
    pub changed: Vec<EntryId>,
}
