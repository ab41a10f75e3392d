//! Writes: the leader proposes commands, and other nodes forward them to it.

use super::error::Problem;
use super::peer_calls::PeerCalls as _;
use super::{Node, SUBMIT_TIMEOUT};
use crate::planted::{Fault, is_planted};
use crate::raft::wire::ForwardedCommand;
use crate::raft::{ApplyOutcome, EncodedRequest, LogCommand, NodeEnvironment};
use crate::rule_level;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::type_config::TypeConfigExt as _;
use openraft::type_config::alias::InstantOf;
use openraft::{Instant as _, RaftMetrics};
use picket_core::coordination::Answer;
use picket_core::ids::Principal;
use std::time::Duration;

const CALL_NAME: &str = "submit";
/// How long a command waits for a new leader. This is longer than an election, so the command can
/// proceed as soon as there is a leader instead of waiting for the caller's retry.
const LEADER_WAIT_TIMEOUT: Duration = Duration::from_secs(1);

/// Submits a client's command on any node.
///
/// # Errors
/// The [`Problem`]'s status tells whether the command may have been applied.
pub async fn submit<C: NodeEnvironment>(
    node: &Node<C>,
    principal: Principal,
    encoded: EncodedRequest,
) -> Result<Answer, Problem> {
    if node.leader().await == Some(node.id) {
        propose(node, principal, encoded).await
    } else {
        forward_to_leader(node, principal, encoded).await
    }
}

async fn forward_to_leader<C: NodeEnvironment>(
    node: &Node<C>,
    principal: Principal,
    encoded: EncodedRequest,
) -> Result<Answer, Problem> {
    let until = C::now() + LEADER_WAIT_TIMEOUT;
    let mut failed = None;
    loop {
        let not = failed.as_ref().map(|(term, _)| *term);
        let Some(LeaderAndTerm { id, term }) = wait_for_new_leader(node, not, until).await else {
            return Err(
                failed.map_or_else(|| node.no_leader_error(CALL_NAME), |(_, problem)| problem)
            );
        };
        if id == node.id {
            return propose(node, principal, encoded).await;
        }
        let passed_on = if is_planted(Fault::ForwardedUnderNewId) {
            with_new_request_id(&encoded)
        } else {
            encoded.clone()
        };
        let forwarded = ForwardedCommand {
            principal: principal.clone(),
            encoded: passed_on,
        };
        match node
            .peers
            .forward(id, &forwarded, SUBMIT_TIMEOUT + Duration::from_millis(500))
            .await
        {
            // The leader failed or lost leadership. It may have committed the command, so retry
            // with the same request id: the state machine applies it only once.
            Err(problem) if problem.is_unavailable() && C::now() < until => {
                failed = Some((term, problem))
            }
            answer => return answer,
        }
    }
}

struct LeaderAndTerm {
    id: u64,
    term: u64,
}

/// Waits for a leader whose term differs from `not`. Returns `None` if there is none by the
/// deadline `until`, or if this node was removed.
async fn wait_for_new_leader<C: NodeEnvironment>(
    node: &Node<C>,
    not: Option<u64>,
    until: InstantOf<C>,
) -> Option<LeaderAndTerm> {
    node.removed.get().is_none().then_some(())?;
    let left = until.saturating_duration_since(C::now());
    let leads = |m: &RaftMetrics<C>| m.current_leader.is_some() && not != Some(m.current_term);
    let found = node
        .raft
        .wait(Some(left))
        .metrics(leads, "a leader")
        .await
        .ok()?;
    Some(LeaderAndTerm {
        id: found.current_leader?,
        term: found.current_term,
    })
}

/// Proposes a command as the leader. Any other node returns `unavailable`; a forwarded command is
/// never forwarded again.
///
/// # Errors
/// Same as [`submit`].
pub async fn propose<C: NodeEnvironment>(
    node: &Node<C>,
    principal: Principal,
    encoded: EncodedRequest,
) -> Result<Answer, Problem> {
    let until = C::now() + LEADER_WAIT_TIMEOUT;
    while rule_level::is_founding(node) {
        if C::now() >= until {
            let why = "the new group waits for all its nodes";
            return Err(Problem::unavailable(CALL_NAME, why));
        }
        C::sleep(rule_level::FOUNDING_CHECK_INTERVAL).await;
    }
    let level = node.machine.read(|state| state.rule_level());
    if let Some(violation) = level.refusal_before_log(&encoded.request().command) {
        let violations = vec![violation];
        return Ok(Answer::Refused { violations });
    }
    let encoded = node.rules.prepare_command(&node.machine, encoded)?;
    let proposed = node
        .to_log_command(principal, encoded)
        .map_err(|e| Problem::internal(CALL_NAME, e.to_string()))?;
    if is_planted(Fault::AnsweredBeforeCommit) {
        return answer_before_commit(node, proposed);
    }
    let committed = C::timeout(SUBMIT_TIMEOUT, node.raft.client_write(proposed))
        .await
        .map_err(|_| Problem::timeout(CALL_NAME))?;
    match committed {
        Ok(response) => match response.data {
            ApplyOutcome::Replied(reply) if reply.is_from_deposed_leader() => {
                Err(Problem::unavailable(
                    CALL_NAME,
                    "the term changed while this node was proposing the command; it was not \
                     applied",
                ))
            }
            ApplyOutcome::Replied(reply) => Ok(node
                .machine
                .read(|state| picket_state_machine::sign_answer(state, &reply, &node.signing_key))),
            ApplyOutcome::Nothing => Err(Problem::internal(
                CALL_NAME,
                "the command was applied without a reply",
            )),
        },
        Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_))) => Err(
            Problem::unavailable(CALL_NAME, "this node is not the leader any more"),
        ),
        // The outcome is unknown: the next leader may still commit the command.
        Err(RaftError::APIError(ClientWriteError::LogEntryDiscarded(_))) => {
            Err(Problem::timeout(CALL_NAME))
        }
        Err(error) => Err(Problem::unavailable(CALL_NAME, error.to_string())),
    }
}

/// Implements `Fault::AnsweredBeforeCommit`: answers from this node's state while the command is
/// still being replicated.
fn answer_before_commit<C: NodeEnvironment>(
    node: &Node<C>,
    proposed: LogCommand,
) -> Result<Answer, Problem> {
    let (command, at) = proposed
        .take_parsed()
        .map_err(|e| Problem::internal(CALL_NAME, e.to_string()))?;
    let mut state = node.machine.read(Clone::clone);
    let reply = picket_state_machine::apply(&mut state, &command, at).answer;
    let raft = node.raft.clone();
    let _writing = C::spawn(async move { drop(raft.client_write(proposed).await) });
    Ok(picket_state_machine::sign_answer(
        &state,
        &reply,
        &node.signing_key,
    ))
}

/// Replaces the request id, to inject the test fault `Fault::ForwardedUnderNewId`.
fn with_new_request_id(encoded: &EncodedRequest) -> EncodedRequest {
    let mut request = encoded.request().clone();
    request.request_id.0.push('+');
    EncodedRequest::new(&request).unwrap_or_else(|_| encoded.clone())
}
