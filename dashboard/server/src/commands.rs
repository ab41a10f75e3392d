//! Sends a user's commands to the coordinator, with their token. A request id ensures that a
//! repeated click takes effect only once.

use crate::caller::Caller;
use crate::failure::{Failure, Reply};
use crate::mesh::with_timeout;
use crate::wire::{CommandRequest, CommandResult};
use axum::Json;
use axum::http::StatusCode;
use picket_core::access::{AccessChange, Permission, Target};
use picket_core::coordination::{Answer, Command, Decision};
use picket_core::ids::RequestId;
use picket_core::limits::LimitRule;
use picket_dashboard_api::routes::encode;
use std::time::Duration;

/// How long to wait for the coordinator's answer. After a timeout the outcome is unknown, and the
/// user can safely click the same button again.
pub const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum length of the reason that an operator gives.
const REASON_CHARS_MAX: usize = 500;

pub async fn stop(caller: Caller, Json(act): Json<CommandRequest>) -> Reply<CommandResult> {
    let keep_undos = act.keep_undos;
    let reply = submit(
        &caller,
        "stop",
        &act.request_id,
        Command::Stop { keep_undos },
    )
    .await?;
    if keep_undos {
        let status = with_timeout(
            "the coordinator",
            COMMAND_TIMEOUT,
            caller.server.mesh.status(),
        );
        if status
            .await
            .is_ok_and(|status| status.stop.set && !status.stop.keep_undos)
        {
            return Ok(done(
                "STOP was set already, so undos stay blocked until its release.",
            ));
        }
    }
    Ok(saying("STOP is set.")(reply))
}

/// Releases STOP, unless it was set again after the page showed it.
pub async fn resume(caller: Caller, Json(act): Json<CommandRequest>) -> Reply<CommandResult> {
    caller.require(Permission::Resume, &Target::mesh())?;
    let stop_epoch = act.stop_epoch;
    submit(
        &caller,
        "resume",
        &act.request_id,
        Command::Resume { stop_epoch },
    )
    .await
}

pub async fn restore_autonomy(
    caller: Caller,
    Json(act): Json<CommandRequest>,
) -> Reply<CommandResult> {
    caller.require(Permission::Promote, &Target::mesh())?;
    let change = picket_core::access::AccessChange::RestoreAutonomy {
        stop_epoch: act.stop_epoch,
        why: reason_or(&act.why, "restored on the dashboard"),
    };
    submit(&caller, "restore-autonomy", &act.request_id, change.into()).await
}

pub async fn submit(
    caller: &Caller,
    verb: &'static str,
    request_id: &str,
    command: Command,
) -> Reply<CommandResult> {
    if !is_request_id(request_id) {
        return Err(Failure::bad_request(
            "`request_id` must be 8 to 64 letters, digits or hyphens. Reuse it when you retry.",
        ));
    }
    let (server, confirm_at) = (&caller.server, confirmation_path(&command));
    let id = RequestId(format!("dashboard-{verb}-{request_id}"));
    caller
        .has_submitted
        .store(true, std::sync::atomic::Ordering::Relaxed);
    let call = server.mesh.submit(caller.token.clone(), id, command);
    let answer = with_timeout("the coordinator", COMMAND_TIMEOUT, call).await;
    server.refresh.notify_one();
    let reply = answer
        .map_err(Failure::from)
        .and_then(|answer| to_reply(answer, confirm_at));
    let result = if reply.is_ok() { "done" } else { "refused" };
    let message = reply
        .as_ref()
        .err()
        .map_or("", |failure| failure.message.as_str());
    metrics::counter!("picket_dashboard_acts_total", "act" => verb, "result" => result)
        .increment(1);
    let by = caller.access.who.as_str();
    tracing::info!(
        act = verb,
        by,
        result,
        why = message,
        "a button was pressed"
    );
    reply
}

pub fn done(message: &str) -> Json<CommandResult> {
    Json(CommandResult {
        done: true,
        message: message.to_owned(),
        confirm_at: None,
    })
}

/// Says what a command has done, unless its answer says that it still waits.
pub fn saying(message: &str) -> impl FnOnce(Json<CommandResult>) -> Json<CommandResult> {
    move |reply| {
        if reply.message.is_empty() {
            done(message)
        } else {
            reply
        }
    }
}

/// Returns the page of the sign-in process on which a second person confirms this command.
fn confirmation_path(command: &Command) -> Option<String> {
    let (kind, id, digest) = match command {
        Command::Approve { entry, digest, .. } => ("entry", entry.as_str(), digest),
        Command::ChangeAccess { change } => match &**change {
            AccessChange::ConfirmRequest { request, digest } => {
                ("request", request.as_str(), digest)
            }
            _ => return None,
        },
        _ => return None,
    };
    let (id, digest) = (encode(id), encode(&digest.0));
    Some(format!(
        "/auth/confirm?{kind}={id}&digest={digest}&next=%2Fapprovals"
    ))
}

fn to_reply(answer: Answer, confirm_at: Option<String>) -> Reply<CommandResult> {
    let violations = match answer {
        Answer::Refused { violations } => violations,
        Answer::AwaitingSecondAdmin { .. } => {
            return Ok(done(
                "This takes effect once a second admin has approved it under Approvals.",
            ));
        }
        Answer::Decided { decision, .. } => match decision {
            Decision::Denied { violations } => violations,
            Decision::AwaitingApproval => {
                return Ok(done(
                    "This is recorded. The action runs once a second person approves.",
                ));
            }
            Decision::Queued { .. } => {
                return Ok(done(
                    "This is recorded. The action waits, and its card says for what.",
                ));
            }
            _ => return Ok(done("")),
        },
        _ => return Ok(done("")),
    };
    let breaks = |rule: LimitRule| violations.iter().any(|one| one.rule == rule);
    let is_unconfirmed = breaks(LimitRule::Unconfirmed);
    let why: Vec<_> = violations.iter().map(|one| one.reason.as_str()).collect();
    Err(Failure {
        status: if is_unconfirmed || breaks(LimitRule::Role) {
            StatusCode::FORBIDDEN
        } else {
            StatusCode::CONFLICT
        },
        message: format!("The coordinator refused: {}.", why.join("; ")),
        confirm_at: confirm_at.filter(|_| is_unconfirmed),
    })
}

/// Returns the user's reason on one line, or `otherwise` if they gave none.
pub fn reason_or(why: &str, otherwise: &str) -> String {
    let plain = picket_core::visible::line(why);
    let why: String = plain.trim().chars().take(REASON_CHARS_MAX).collect();
    if why.is_empty() {
        otherwise.to_owned()
    } else {
        why
    }
}

fn is_request_id(text: &str) -> bool {
    (8..=64).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
}
