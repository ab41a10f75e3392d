//! A request as the log contains it.

use super::Request;
use crate::ids::Principal;
use serde::{Deserialize, Serialize};

/// The leader that put a command into the log.
///
/// Commands of a deposed leader have no effect: its ticks do not move the clock, and the requests
/// that it forwarded are not carried out. Leases have a similar protection. Every grant has a new
/// fencing token, and renewals and releases must name it.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposer {
    pub node: u64,
    /// The Raft term in which the leader proposed the command.
    pub term: u64,
}

/// A request with its sender, as the log contains it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AttributedRequest {
    /// Taken from the sender's certificate or token.
    pub principal: Principal,
    pub request: Request,
    /// The leader that proposed the request; `None` for a single node without Raft.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proposer: Option<Proposer>,
}

impl AttributedRequest {
    /// Creates a request without a proposer.
    #[must_use]
    pub const fn new(principal: Principal, request: Request) -> Self {
        Self {
            principal,
            request,
            proposer: None,
        }
    }

    /// Adds the leader that puts the request into the log.
    #[must_use]
    pub fn proposed_by(self, proposer: Proposer) -> Self {
        Self {
            proposer: Some(proposer),
            ..self
        }
    }
}
