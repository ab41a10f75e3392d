//! Handles the dashboard's buttons. Each click sends one command to the coordinator on behalf of
//! the configured user. A request id ensures that a repeated click takes effect only once.

use crate::feed::SnapshotFeed;
use crate::wire::{CommandRequest, CommandResult};
use axum::Json;
use axum::http::StatusCode;
use picket_core::action::Digest;
use picket_core::coordination::{Answer, Command};
use picket_core::ids::{EntryId, RequestId};
use picket_core::ports::{Coordinator, PortError};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// How long to wait for the coordinator's answer. After a timeout the outcome is unknown, and the
/// user can safely click the same button again.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum length of the reason that an operator gives for a denial.
const REASON_CHARS_MAX: usize = 500;

/// Turns button clicks on the dashboard into coordinator commands.
pub struct ButtonHandlers<H> {
    /// A coordinator client that is authenticated as the dashboard's user.
    pub human: Arc<H>,
    /// Holds the snapshot that the page shows.
    pub feed: Arc<SnapshotFeed>,
    /// Notified after each command, so that the page is updated at once.
    pub refresh: Arc<Notify>,
}

/// The HTTP status and body of the response to a button click.
pub type CommandResponse = (StatusCode, Json<CommandResult>);

impl<H: Coordinator> ButtonHandlers<H> {
    /// Sets the emergency stop (STOP).
    pub async fn set_stop(&self, act: CommandRequest) -> CommandResponse {
        let command = Command::Stop {
            keep_undos: act.keep_undos,
        };
        self.submit_command("stop", &act, command).await
    }

    /// Releases the emergency stop (STOP), unless it was set again after the page showed it.
    pub async fn release_stop(&self, act: CommandRequest) -> CommandResponse {
        self.submit_command(
            "resume",
            &act,
            Command::Resume {
                stop_epoch: act.stop_epoch,
            },
        )
        .await
    }

    /// Approves, denies or undoes the action of one ledger entry.
    pub async fn submit_entry_command(
        &self,
        id: String,
        verb: &str,
        act: CommandRequest,
    ) -> CommandResponse {
        let shown = self.feed.snapshot();
        let Some(entry) = shown.entries.iter().find(|e| e.id == id) else {
            return rejection_response(
                StatusCode::NOT_FOUND,
                "The ledger no longer contains this entry. Reload the page.",
            );
        };
        if entry.digest != act.digest {
            return rejection_response(
                StatusCode::CONFLICT,
                "This entry has changed since the page showed it. Review it again.",
            );
        }
        let entry = EntryId(id);
        let command = match verb {
            "approve" => Command::Approve {
                entry,
                digest: Digest(act.digest.clone()),
                stop_epoch: act.stop_epoch,
            },
            "deny" => Command::Deny {
                entry,
                why: denial_reason(&act.why),
            },
            "undo" => Command::Undo {
                entry,
                stop_epoch: act.stop_epoch,
            },
            _ => {
                return rejection_response(
                    StatusCode::NOT_FOUND,
                    "An entry can be approved, denied or undone.",
                );
            }
        };
        self.submit_command(verb, &act, command).await
    }

    async fn submit_command(
        &self,
        verb: &str,
        act: &CommandRequest,
        command: Command,
    ) -> CommandResponse {
        if !is_request_id(&act.request_id) {
            return rejection_response(
                StatusCode::BAD_REQUEST,
                "`request_id` must be 8 to 64 letters, digits or hyphens. Reuse it when you retry.",
            );
        }
        let request_id = RequestId(format!("dashboard-{verb}-{}", act.request_id));
        let answer = tokio::time::timeout(COMMAND_TIMEOUT, self.human.submit(request_id, command))
            .await
            .unwrap_or_else(|_| {
                Err(PortError::Timeout {
                    what: "the coordinator".to_owned(),
                })
            });
        self.refresh.notify_one();
        let answered = to_response(answer);
        let result = if answered.1.done { "done" } else { "refused" };
        metrics::counter!("picket_dashboard_acts_total", "act" => verb.to_owned(), "result" => result).increment(1);
        tracing::info!(
            act = verb,
            result,
            message = answered.1.message,
            "a button was pressed"
        );
        answered
    }
}

fn to_response(answer: Result<Answer, PortError>) -> CommandResponse {
    match answer {
        Ok(Answer::Refused { violations }) => {
            let why: Vec<_> = violations.into_iter().map(|v| v.reason).collect();
            rejection_response(
                StatusCode::CONFLICT,
                &format!("The coordinator refused: {}.", why.join("; ")),
            )
        }
        Ok(_) => (
            StatusCode::OK,
            Json(CommandResult {
                done: true,
                message: String::new(),
            }),
        ),
        Err(error) => {
            let (status, what_to_do) = match &error {
                PortError::Unavailable { .. } | PortError::Full { .. } => {
                    (StatusCode::SERVICE_UNAVAILABLE, "It is safe to try again.")
                }
                PortError::Timeout { .. } => (
                    StatusCode::GATEWAY_TIMEOUT,
                    "The outcome is unknown. It is safe to try again.",
                ),
                PortError::Refused { .. } => {
                    (StatusCode::FORBIDDEN, "Pressing again will not help.")
                }
                PortError::Conflict { .. } => (StatusCode::CONFLICT, "Review the entry again."),
                PortError::NotFound { .. } => (StatusCode::NOT_FOUND, "Reload the page."),
                PortError::Damaged { .. } => (
                    StatusCode::INTERNAL_SERVER_ERROR,
                    "Check the coordinator's log.",
                ),
            };
            rejection_response(status, &format!("{error}. {what_to_do}"))
        }
    }
}

fn rejection_response(status: StatusCode, message: &str) -> CommandResponse {
    (
        status,
        Json(CommandResult {
            done: false,
            message: message.to_owned(),
        }),
    )
}

fn denial_reason(why: &str) -> String {
    let why: String = why
        .trim()
        .chars()
        .filter(|c| !c.is_control())
        .take(REASON_CHARS_MAX)
        .collect();
    if why.is_empty() {
        "denied on the dashboard, no reason given".to_owned()
    } else {
        why
    }
}

fn is_request_id(text: &str) -> bool {
    (8..=64).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
}
