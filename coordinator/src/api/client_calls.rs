//! Commands that clients send over persistent connections.

use super::Node;
use super::error::Problem;
use super::submitted::{SubmitResult, handle_submit};
use picket_coordinator_transport::client::{COMMAND_MAX_BYTES, answer, call_kind, encode_answer};
use picket_coordinator_transport::frame::{self, Frame, FrameReader};
use picket_coordinator_transport::serve::{self, AnswerFrame, AnswerFuture};
use picket_core::ids::Principal;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Semaphore;

/// A connection that is idle for this long is closed. The client reconnects for its next call.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);

/// Serves a client until its connection ends. Commands beyond `commands_max` at once are told to
/// wait.
///
/// # Errors
/// Returns why the connection ended, unless the client closed it normally.
pub(super) async fn serve(
    node: Arc<Node>,
    principal: Principal,
    commands_max: usize,
    stream: impl AsyncRead + AsyncWrite + Unpin,
) -> Result<(), String> {
    let incoming = FrameReader::with_max_frame_bytes(COMMAND_MAX_BYTES + frame::HEADER_BYTES);
    let slots = Arc::new(Semaphore::new(commands_max));
    serve::run(stream, incoming, Some(IDLE_TIMEOUT), |frame| {
        start_call(node.clone(), principal.clone(), slots.clone(), frame)
    })
    .await
}

fn start_call(
    node: Arc<Node>,
    principal: Principal,
    slots: Arc<Semaphore>,
    Frame { kind, body, .. }: Frame,
) -> AnswerFuture {
    Box::pin(async move {
        match kind {
            call_kind::SUBMIT => {
                let Ok(_slot) = slots.try_acquire_owned() else {
                    return encode_problem(None, &Problem::too_many_calls("submit"));
                };
                encode_result(handle_submit(&node, principal, body).await)
            }
            call_kind::PING => AnswerFrame {
                kind: answer::DONE,
                body: encode_answer(None, &[]),
            },
            other => encode_problem(
                None,
                &Problem::bad_request("a client's call", format!("unknown frame kind {other}")),
            ),
        }
    })
}

fn encode_result(SubmitResult { answer, leader }: SubmitResult) -> AnswerFrame {
    let leader = leader.as_deref();
    let payload = answer.and_then(|answer| {
        serde_json::to_vec(&answer).map_err(|e| Problem::internal("submit", e.to_string()))
    });
    match payload {
        Ok(payload) => AnswerFrame {
            kind: answer::DONE,
            body: encode_answer(leader, &payload),
        },
        Err(why) => encode_problem(leader, &why),
    }
}

fn encode_problem(leader: Option<&str>, problem: &Problem) -> AnswerFrame {
    problem.record_in_metrics();
    AnswerFrame {
        kind: answer::PROBLEM,
        body: encode_answer(leader, &problem.to_bytes()),
    }
}
