//! Handles a client's command, for both HTTP and persistent connections.

use super::error::Problem;
use super::{Node, writes};
use crate::raft::EncodedRequest;
use bytes::Bytes;
use openraft::async_runtime::watch::WatchReceiver as _;
use picket_core::coordination::Answer;
use picket_core::ids::Principal;

/// The result of a command.
pub(super) struct SubmitResult {
    pub answer: Result<Answer, Problem>,
    /// `host:port` of the leader, if that is another node. The client should send its next commands
    /// there.
    pub leader: Option<String>,
}

/// Carries out a command. `text` is the request as JSON.
pub(super) async fn handle_submit(node: &Node, principal: Principal, text: Bytes) -> SubmitResult {
    let by = role_label(&principal);
    let answer = parse_and_submit(node, principal, text).await;
    let result = match &answer {
        Ok(Answer::Refused { .. }) => "refused",
        Ok(_) => "answered",
        Err(_) => "failed",
    };
    metrics::counter!("picket_coordinator_submits_total", "by" => by, "result" => result)
        .increment(1);
    SubmitResult {
        answer,
        leader: other_leader_address(node),
    }
}

async fn parse_and_submit(
    node: &Node,
    principal: Principal,
    text: Bytes,
) -> Result<Answer, Problem> {
    let _slot = node
        .calls
        .try_acquire()
        .map_err(|_| Problem::too_many_calls("submit"))?;
    let encoded = EncodedRequest::from_json(text)
        .map_err(|e| Problem::bad_request("submit", e.to_string()))?;
    writes::submit(node, principal, encoded).await
}

fn other_leader_address(node: &Node) -> Option<String> {
    let leader = node
        .raft
        .metrics()
        .borrow_watched()
        .current_leader
        .filter(|leader| *leader != node.id)?;
    Some(node.peers.address_of(leader)?.to_string())
}

/// Returns the kind of caller as a metric label. It leaves out names, so that the number of label
/// values stays fixed.
const fn role_label(principal: &Principal) -> &'static str {
    match principal {
        Principal::Agent(_) => "agent",
        Principal::Observer(_) => "observer",
        Principal::Actuator(_) => "actuator",
        Principal::Human(_) => "human",
        Principal::Node(_) => "node",
        Principal::Dashboard => "dashboard",
        Principal::Gateway => "gateway",
        Principal::SignIn => "sign-in",
        Principal::Notifier => "notifier",
        Principal::Recorder => "recorder",
        Principal::User(_) => "user",
        Principal::Hub => "hub",
        Principal::Backup => "backup",
    }
}
