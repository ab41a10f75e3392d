//! Calls that a node's API makes to other nodes.

use super::error::Problem;
use crate::raft::codec;
use crate::raft::link::CallError;
use crate::raft::network::{self, PeerConnections};
use crate::raft::wire::{ForwardHeader, ForwardedCommand, ReadIndex, call_kind};
use picket_coordinator_transport::frame::Frame;
use picket_core::coordination::Answer;
use picket_core::membership::MembersView;
use picket_state_machine::RuleLevel;
use std::future::Future;
use std::time::Duration;

/// Calls to another node, mostly to the leader. The simulation implements this trait too.
pub trait PeerCalls: Clone + Send + Sync + 'static {
    /// Asks the leader for the log index that a linearizable read must wait for.
    fn read_index(
        &self,
        leader: u64,
        timeout: Duration,
    ) -> impl Future<Output = Result<ReadIndex, Problem>> + Send;

    /// Asks a node for its view of the members.
    fn members(
        &self,
        node: u64,
        timeout: Duration,
    ) -> impl Future<Output = Result<MembersView, Problem>> + Send;

    /// Asks a node for the newest version of the state machine's logic ([`RuleLevel`]) that it
    /// supports.
    fn rule_level(
        &self,
        node: u64,
        timeout: Duration,
    ) -> impl Future<Output = Result<RuleLevel, Problem>> + Send;

    /// Forwards a client's command to the leader.
    fn forward(
        &self,
        leader: u64,
        command: &ForwardedCommand,
        timeout: Duration,
    ) -> impl Future<Output = Result<Answer, Problem>> + Send;
}

fn answer_frame_or_error(
    what: &str,
    answer: Result<network::PeerAnswer, CallError>,
) -> Result<Frame, Problem> {
    match answer {
        Ok(network::PeerAnswer::Done(frame)) => Ok(frame),
        Ok(network::PeerAnswer::Problem(problem)) => Err(problem),
        Err(error) => Err(Problem::unavailable(what, error.to_string())),
    }
}

impl PeerCalls for PeerConnections {
    async fn read_index(&self, leader: u64, timeout: Duration) -> Result<ReadIndex, Problem> {
        let frame = answer_frame_or_error(
            "read",
            self.call(leader, call_kind::READ_INDEX, &[], timeout).await,
        )?;
        codec::decode_exact(&frame.body).map_err(|e| Problem::unavailable("read", e.to_string()))
    }

    async fn members(&self, node: u64, timeout: Duration) -> Result<MembersView, Problem> {
        let frame = answer_frame_or_error(
            "members",
            self.call(node, call_kind::MEMBERS, &[], timeout).await,
        )?;
        serde_json::from_slice(&frame.body)
            .map_err(|e| Problem::unavailable("members", e.to_string()))
    }

    async fn rule_level(&self, node: u64, timeout: Duration) -> Result<RuleLevel, Problem> {
        let frame = answer_frame_or_error(
            "rule level",
            self.call(node, call_kind::RULE_LEVEL, &[], timeout).await,
        )?;
        codec::decode_exact(&frame.body)
            .map_err(|e| Problem::unavailable("rule level", e.to_string()))
    }

    async fn forward(
        &self,
        leader: u64,
        command: &ForwardedCommand,
        timeout: Duration,
    ) -> Result<Answer, Problem> {
        let ForwardedCommand { principal, encoded } = command;
        let header = postcard::to_vec(&ForwardHeader {
            principal: principal.clone(),
        });
        let mut body = header.map_err(|e| Problem::internal("submit", e.to_string()))?;
        body.extend_from_slice(encoded.text());
        let frame = answer_frame_or_error(
            "submit",
            self.call(leader, call_kind::FORWARD, &body, timeout).await,
        )?;
        serde_json::from_slice(&frame.body)
            .map_err(|e| Problem::unavailable("submit", e.to_string()))
    }
}
