//! The network: a growing set of messages. Each can be delivered never, once or often, in any
//! order and with any delay.

use crate::id::Id;
use crate::setup::{AutonomyPhase, TARGET_COUNT};
use crate::sink::ObservedTargetState;

/// An actuator's conclusion about whether an action's writes took effect.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum WriteOutcome {
    /// Every write took effect.
    Applied {
        /// True if a write was recognised only by the target's content, not by its action id
        /// annotation.
        by_content: bool,
    },
    /// No write took effect, and none will.
    Absent,
    /// Only some writes took effect, or the outcome is unknown.
    CannotTell {
        /// Bitmask of the writes that are known to have taken effect.
        landed: u8,
        /// True if the other writes are proven to have had no effect, so the action was applied
        /// partially.
        rest_absent: bool,
    },
}

/// The observer's grade.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Grade {
    /// The service recovered, or the action had no effect.
    Good,
    /// The action made things worse.
    Regressed,
    /// The outcome is unclear.
    Inconclusive,
}

/// An observer's report on the state of the cluster.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ObserverReport {
    /// The observer's epoch.
    pub epoch: u8,
    /// The sequence number of the report within the observer's epoch.
    pub seq: u8,
    /// The coordinator time that the observer obtained before it read the cluster.
    pub echo: u8,
    /// The coordinator's count of budget releases at that time.
    pub releases: u8,
    /// Disrupted pods that the observer attributes to others.
    pub others: u8,
    /// Actions whose rollout is complete, as bits.
    pub rolled_out: u8,
    /// Ground truth: the pods that others really took down.
    pub foreign: u8,
    /// Ground truth: when the observer read the cluster.
    pub read_at: u8,
}

/// A message in flight.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Message {
    /// An actuator's request to start executing a permitted entry.
    Claim {
        id: Id,
        /// The actuator's epoch.
        epoch: u8,
        /// The fencing token of the permit.
        token: u8,
        /// The targets as read before the claim.
        before: [ObservedTargetState; TARGET_COUNT],
    },
    /// A write of an action.
    Write {
        /// The id of the ledger entry. The write stores it in the target's action id annotation.
        id: Id,
        /// Its index among the entry's writes.
        write: u8,
        sink: u8,
        token: u8,
        /// The version that the target must have for the write to succeed.
        precondition: u8,
        /// The target's new content.
        content: u8,
    },
    /// A request to raise a target's fencing token, so that a delayed write is refused.
    Fence {
        /// The ledger entry whose delayed writes the request blocks.
        id: Id,
        sink: u8,
        /// The new fencing token, which is higher than the claim's.
        token: u8,
        /// The version that the target must have for the request to succeed.
        precondition: u8,
    },
    /// An actuator's report on a claim.
    Report {
        id: Id,
        /// The actuator's epoch.
        epoch: u8,
        verdict: WriteOutcome,
    },
    /// A user's approval of an entry.
    Approve {
        id: Id,
        /// The stop epoch that the user saw.
        stop_epoch: u8,
    },
    /// A user's request to promote an agent to the next autonomy phase.
    Promote {
        agent: u8,
        to: AutonomyPhase,
        /// The stop epoch that the user saw.
        stop_epoch: u8,
    },
    /// A user's request for an undo.
    Undo {
        /// The action to undo.
        id: Id,
        /// The stop epoch that the user saw.
        stop_epoch: u8,
    },
    /// A withdrawal of an action that will not be carried out.
    Withdraw {
        id: Id,
        /// The actuator's epoch; `None` if the action's agent withdraws it.
        epoch: Option<u8>,
    },
    /// A user's request to release STOP.
    Release {
        /// The stop epoch that the user saw.
        stop_epoch: u8,
    },
    /// An observer's report on the state of the cluster.
    Facts(ObserverReport),
    /// A grade from an observer.
    Grade {
        id: Id,
        /// The observer's epoch.
        epoch: u8,
        grade: Grade,
    },
    /// A write of other automation that holds or held a lease. It has a token,
    /// but no version condition.
    OtherWrite {
        sink: u8,
        /// The token of its lease.
        token: u8,
    },
}

/// Every message ever sent, sorted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Network(Vec<Message>);

impl Network {
    /// Sends a message. Sending the same message twice has no effect.
    pub fn send(&mut self, message: Message) {
        if let Err(place) = self.0.binary_search(&message) {
            self.0.insert(place, message);
        }
    }

    /// Returns true if an actuator with this epoch has reported on the entry.
    #[must_use]
    pub fn has_report(&self, of: Id, by: u8) -> bool {
        self.0
            .iter()
            .any(|m| matches!(m, Message::Report { id, epoch, .. } if *id == of && *epoch == by))
    }

    /// Returns the messages that may be delivered.
    pub fn iter(&self) -> impl Iterator<Item = Message> + '_ {
        self.0.iter().copied()
    }
}
