//! Calls between nodes, over persistent connections.

use super::error::Problem;
use super::{Node, SNAPSHOT_MAX_BYTES, reads, writes};
use crate::membership;
use crate::raft::codec::{self, CodecError};
use crate::raft::link::{read_first_frame, write_first_frame};
use crate::raft::wire::{ForwardedCommand, Greeting, SnapshotHeader, answer, call_kind};
use crate::raft::{Snapshot, validate};
use crate::seat::answers::answer_json;
use bytes::Bytes;
use picket_coordinator_transport::frame::{Frame, FrameReader};
use picket_coordinator_transport::serve::{self, AnswerFrame, AnswerFuture};
use picket_core::ids::Principal;
use picket_core::membership::seat_of;
use picket_state_machine::RuleLevel;
use serde::Serialize;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};

/// Deadline for receiving and answering a peer's first frame, in which it identifies itself.
const GREETING_TIMEOUT: Duration = Duration::from_secs(5);

/// Serves another node until its connection ends.
///
/// # Errors
/// Returns why the connection ended, unless the other node closed it normally.
pub(super) async fn serve(
    node: Arc<Node>,
    principal: &Principal,
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
) -> Result<(), String> {
    let mut incoming = FrameReader::new();
    let greeting = answer_first_frame(&node, principal, &mut stream, &mut incoming);
    let caller = tokio::time::timeout(GREETING_TIMEOUT, greeting)
        .await
        .map_err(|_| format!("no greeting within {GREETING_TIMEOUT:?}"))??;
    let Some(caller) = caller else {
        return Ok(());
    };
    incoming.allow_large_frames();
    let mut receiving = None;
    serve::run(stream, incoming, None, |frame| {
        dispatch_call(&node, caller, &mut receiving, frame)
    })
    .await
}

/// Answers the frame in which the peer identifies itself, and returns the peer's id. Returns `None`
/// after a question about a seat, which ends the connection.
async fn answer_first_frame(
    node: &Node,
    principal: &Principal,
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    incoming: &mut FrameReader,
) -> Result<Option<u64>, String> {
    let Frame { call, kind, body } = read_first_frame(stream, incoming).await?;
    let checked = match (kind, principal) {
        (call_kind::SEAT, Principal::Node(seat)) => {
            let reply = answer_json(node, *seat, &body).await;
            write_first_frame(stream, call, answer::DONE, &reply).await?;
            return Ok(None);
        }
        (call_kind::GREET, _) => codec::decode_exact::<Greeting>(&body)
            .map_err(|e| format!("the greeting does not parse: {e}"))
            .and_then(|greeting| {
                check_greeting(node, principal, &greeting).map(|()| greeting.from)
            }),
        (other, _) => Err(format!(
            "expected a greeting as the first frame, got kind {other}"
        )),
    };
    let (kind, why) = match &checked {
        Ok(_) => (answer::DONE, ""),
        Err(why) => (answer::PROBLEM, why.as_str()),
    };
    write_first_frame(stream, call, kind, why.as_bytes()).await?;
    checked.map(Some)
}

/// Accepts a greeting only if it names the node in the certificate, is addressed to this node, and
/// carries the same settings digest: nodes with different settings would apply commands
/// differently.
fn check_greeting(node: &Node, principal: &Principal, greeting: &Greeting) -> Result<(), String> {
    let me = node.id;
    let Principal::Node(caller) = principal else {
        return Err(format!(
            "this protocol is only for nodes of the coordinator, but the certificate belongs to \
             {principal}"
        ));
    };
    if *caller != seat_of(greeting.from) {
        return Err(format!(
            "the certificate belongs to node {caller}, but the greeting names node {}",
            greeting.from
        ));
    }
    if greeting.to != me {
        return Err(format!(
            "this is node {me}, not node {}: one of the addresses is wrong",
            greeting.to
        ));
    }
    if greeting.settings != node.peers.settings_digest() {
        let why = format!(
            "nodes {caller} and {me} have different settings and would apply commands \
             differently; start both with the same settings"
        );
        tracing::warn!(why, "another node was refused");
        return Err(why);
    }
    Ok(())
}

fn encode_success<T: Serialize>(value: &T) -> AnswerFrame {
    let mut body = Vec::new();
    match codec::encode_value(&mut body, value) {
        Ok(()) => AnswerFrame {
            kind: answer::DONE,
            body,
        },
        Err(error) => encode_problem(&Problem::internal("the answer", error.to_string())),
    }
}

fn encode_problem(problem: &Problem) -> AnswerFrame {
    AnswerFrame {
        kind: answer::PROBLEM,
        body: problem.to_bytes(),
    }
}

fn encode_result<T: Serialize>(result: Result<T, Problem>) -> AnswerFrame {
    result.map_or_else(|e| encode_problem(&e), |value| encode_success(&value))
}

fn reject_undecodable(what: &str) -> impl FnOnce(CodecError) -> Problem + '_ {
    move |error| Problem::bad_request(what, error.to_string())
}

fn reject_invalid_message(what: &str) -> impl FnOnce(String) -> Problem + '_ {
    move |why| {
        tracing::warn!(
            what,
            why,
            "rejected an invalid Raft message from another node"
        );
        Problem::bad_request(what, why)
    }
}

fn or_internal_error<T, E: std::fmt::Display>(
    what: &str,
    result: Result<T, E>,
) -> Result<T, Problem> {
    result.map_err(|e| Problem::internal(what, e.to_string()))
}

fn dispatch_call(
    node: &Arc<Node>,
    caller: u64,
    receiving: &mut Option<PartialSnapshot>,
    frame: Frame,
) -> AnswerFuture {
    let Frame { kind, body, .. } = frame;
    match kind {
        call_kind::SNAPSHOT_BEGIN => {
            return ready_answer_future(
                PartialSnapshot::from_header(&body).map(|begun| *receiving = Some(begun)),
            );
        }
        call_kind::SNAPSHOT_CHUNK => {
            return ready_answer_future(PartialSnapshot::add_chunk(receiving, &body));
        }
        call_kind::SNAPSHOT_END => {
            let whole = PartialSnapshot::require_complete_snapshot(receiving.take());
            let node = node.clone();
            return Box::pin(
                async move { encode_result(install_snapshot(&node, caller, whole).await) },
            );
        }
        // These calls act on behalf of other principals, so only current members may send them. A
        // removed node is no longer trusted.
        call_kind::FORWARD | call_kind::READ_INDEX if !membership::is_member(node, caller) => {
            return ready_answer_future(Err(Problem::unavailable(
                "a call between nodes",
                format!("node {caller} is not a member of this group"),
            )));
        }
        _ => {}
    }
    let node = node.clone();
    Box::pin(async move {
        match kind {
            call_kind::APPEND => encode_result(handle_append(&node, caller, body).await),
            call_kind::VOTE => encode_result(handle_vote(&node, caller, &body).await),
            call_kind::PRE_VOTE => encode_result(handle_pre_vote(&node, caller, &body).await),
            call_kind::TRANSFER_LEADER => {
                encode_result(handle_transfer_leader(&node, caller, &body).await)
            }
            call_kind::READ_INDEX => encode_result(reads::confirm_read_index(&node, "read").await),
            call_kind::MEMBERS => encode_json("members", &membership::members_view(&node)),
            call_kind::RULE_LEVEL => encode_success(&RuleLevel::NEWEST),
            call_kind::FORWARD => handle_forwarded_command(&node, body).await,
            other => encode_problem(&Problem::bad_request(
                "a call between nodes",
                format!("unknown frame kind {other}"),
            )),
        }
    })
}

fn ready_answer_future(result: Result<(), Problem>) -> AnswerFuture {
    let answered = encode_result(result);
    Box::pin(std::future::ready(answered))
}

type CallResult<T> = Result<T, Problem>;

async fn handle_append(
    node: &Node,
    caller: u64,
    body: Bytes,
) -> CallResult<impl Serialize + use<>> {
    let message = codec::decode_append_request(body).map_err(reject_undecodable("append"))?;
    validate::check_append_request(caller, &message).map_err(reject_invalid_message("append"))?;
    let range = codec::LogRange::of(&message);
    let result = or_internal_error("append", node.raft.append_entries(message).await)?;
    Ok(codec::AppendResponse::new(result, range))
}

async fn handle_vote(node: &Node, caller: u64, body: &[u8]) -> CallResult<impl Serialize + use<>> {
    let request = codec::decode_exact(body).map_err(reject_undecodable("vote"))?;
    validate::check_vote_request(caller, &request).map_err(reject_invalid_message("vote"))?;
    or_internal_error("vote", node.raft.vote(request).await)
}

async fn handle_pre_vote(
    node: &Node,
    caller: u64,
    body: &[u8],
) -> CallResult<impl Serialize + use<>> {
    let request = codec::decode_exact(body).map_err(reject_undecodable("pre-vote"))?;
    validate::check_vote_request(caller, &request).map_err(reject_invalid_message("pre-vote"))?;
    or_internal_error("pre-vote", node.raft.pre_vote(request).await)
}

async fn handle_transfer_leader(
    node: &Node,
    caller: u64,
    body: &[u8],
) -> CallResult<impl Serialize + use<>> {
    let request = codec::decode_exact(body).map_err(reject_undecodable("transfer"))?;
    validate::check_transfer_request(caller, &request)
        .map_err(reject_invalid_message("transfer"))?;
    or_internal_error("transfer", node.raft.handle_transfer_leader(request).await)
}

/// Proposes a command that a follower forwarded. The follower took the principal from a certificate
/// of the same CA, so the leader trusts it.
async fn handle_forwarded_command(node: &Node, body: Bytes) -> AnswerFrame {
    let answer = match ForwardedCommand::decode(&body) {
        Ok(ForwardedCommand { principal, encoded }) => {
            writes::propose(node, principal, encoded).await
        }
        Err(error) => Err(Problem::bad_request("submit", error.to_string())),
    };
    answer.map_or_else(
        |e| encode_problem(&e),
        |answer| encode_json("submit", &answer),
    )
}

fn encode_json<T: Serialize>(what: &str, value: &T) -> AnswerFrame {
    match or_internal_error(what, serde_json::to_vec(value)) {
        Ok(body) => AnswerFrame {
            kind: answer::DONE,
            body,
        },
        Err(error) => encode_problem(&error),
    }
}

/// A snapshot being received. If the connection ends, the parts are discarded and the leader starts
/// again.
struct PartialSnapshot {
    head: SnapshotHeader,
    bytes: Vec<u8>,
}

impl PartialSnapshot {
    fn from_header(body: &[u8]) -> CallResult<Self> {
        let head: SnapshotHeader = serde_json::from_slice(body)
            .map_err(|e| Problem::bad_request("snapshot", e.to_string()))?;
        if head.len_bytes > SNAPSHOT_MAX_BYTES as u64 {
            let why = format!(
                "its size of {} bytes exceeds the limit of {SNAPSHOT_MAX_BYTES}",
                head.len_bytes
            );
            return Err(Problem::bad_request("snapshot", why));
        }
        Ok(Self {
            head,
            bytes: Vec::new(),
        })
    }

    fn add_chunk(receiving: &mut Option<Self>, body: &[u8]) -> CallResult<()> {
        let Some(of) = receiving else {
            return Err(Problem::bad_request(
                "snapshot",
                "a chunk arrived before the header",
            ));
        };
        if (of.bytes.len() + body.len()) as u64 > of.head.len_bytes {
            *receiving = None;
            return Err(Problem::bad_request(
                "snapshot",
                "it is longer than its header declares",
            ));
        }
        of.bytes.extend_from_slice(body);
        Ok(())
    }

    fn require_complete_snapshot(receiving: Option<Self>) -> CallResult<Self> {
        let whole = receiving.filter(|of| of.bytes.len() as u64 == of.head.len_bytes);
        whole.ok_or_else(|| Problem::bad_request("snapshot", "the snapshot is incomplete"))
    }
}

async fn install_snapshot(
    node: &Node,
    caller: u64,
    whole: CallResult<PartialSnapshot>,
) -> CallResult<impl Serialize + use<>> {
    let PartialSnapshot { head, bytes } = whole?;
    validate::check_snapshot(caller, &head, &bytes).map_err(reject_invalid_message("snapshot"))?;
    let SnapshotHeader { vote, meta, .. } = head;
    or_internal_error(
        "snapshot",
        node.raft
            .install_full_snapshot(
                vote,
                Snapshot {
                    meta,
                    snapshot: bytes,
                },
            )
            .await,
    )
}
