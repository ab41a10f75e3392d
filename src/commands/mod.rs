//! The CLI commands that read or change the mesh's state. Each has its own module.

pub mod account;
pub mod act;
pub mod advice;
pub mod agent;
pub mod ask;
pub mod audit;
pub mod backup;
pub mod cluster;
mod conclusions;
pub mod config;
pub mod cost;
pub mod db;
pub mod doctor;
pub mod finding;
pub mod gitops;
pub mod hold;
pub mod incident;
pub mod kb;
pub mod lab;
pub mod lease;
pub mod login;
pub mod mcp;
pub mod member;
pub mod model;
pub mod mute;
pub mod openapi;
mod overview;
mod page_settings;
pub mod phase;
pub mod pki;
pub mod pki_secrets;
pub mod playbook;
pub mod policy;
mod policy_file;
mod policy_freezes;
mod policy_history;
mod policy_matches;
pub mod reference;
pub mod replay;
pub mod report;
pub mod request;
pub mod role;
pub mod route;
mod rules;
pub mod savings;
pub mod scan;
pub mod shadow;
mod silence;
pub mod steering;
pub mod support_bundle;
pub(crate) mod table;
pub mod top;
pub mod uninstall;
pub mod up;

use crate::setup::session::Login;
use crate::setup::wiring::{Wiring, current_user};
use picket_coordinator_client::CoordinatorClient;
use picket_core::access::AccessChange;
use picket_core::coordination::{Answer, Command};
use picket_core::ids::RequestId;
use picket_core::limits::{LimitRule, Violation};
use picket_core::ports::Coordinator as _;
use picket_sign_in::api;
use std::io::IsTerminal as _;

/// Returns a coordinator client that uses the active login, or else the current user's certificate.
pub(crate) fn user_client(wiring: &Wiring) -> anyhow::Result<CoordinatorClient> {
    match Login::active() {
        Some(login) => Ok(login.coordinator_client()),
        None => wiring.coordinator_client(&current_user()),
    }
}

fn new_request_id() -> RequestId {
    RequestId(format!("cli-{:016x}", rand::random::<u64>()))
}

/// Submits a command as the current user. A refusal becomes an error with its reasons.
async fn submit_as_user(wiring: &Wiring, command: Command) -> anyhow::Result<Answer> {
    submit_with_client(&user_client(wiring)?, command).await
}

pub(crate) async fn submit_with_client(
    client: &CoordinatorClient,
    command: Command,
) -> anyhow::Result<Answer> {
    let link = confirmation_link(&command);
    match client.submit(new_request_id(), command).await? {
        Answer::Refused { violations } => {
            let is_unconfirmed = violations.iter().any(|v| v.rule == LimitRule::Unconfirmed);
            Err(match link.filter(|_| is_unconfirmed) {
                Some(link) => {
                    anyhow::anyhow!("this approval counts once you confirm it at {link}")
                }
                None => refusal_error(&violations),
            })
        }
        Answer::AwaitingSecondAdmin { request } => Err(anyhow::anyhow!(
            "nothing has changed yet: a second admin must confirm {request} in the dashboard, or \
             with `picket role confirm {request}`"
        )),
        answer => Ok(answer),
    }
}

/// Returns the page on which a signed-in user confirms this command, if it is an approval.
fn confirmation_link(command: &Command) -> Option<String> {
    let url = &Login::active()?.url;
    let (key, id, digest) = match command {
        Command::Approve { entry, digest, .. } => ("entry", entry.as_str(), digest),
        Command::ChangeAccess { change } => match change.as_ref() {
            AccessChange::ConfirmRequest { request, digest } => {
                ("request", request.as_str(), digest)
            }
            _ => return None,
        },
        _ => return None,
    };
    let (page, id) = (api::CONFIRM, api::encode(id));
    Some(format!("{url}{page}?{key}={id}&digest={digest}"))
}

fn refusal_error(violations: &[Violation]) -> anyhow::Error {
    let reasons: Vec<_> = violations.iter().map(|v| v.reason.as_str()).collect();
    anyhow::anyhow!("refused: {}", reasons.join("; "))
}

/// Asks a question on the terminal. Without one, the answer is no.
fn confirm(question: &str) -> std::io::Result<bool> {
    let mut answer = String::new();
    if std::io::stdin().is_terminal() {
        eprint!("{question} [y/N] ");
        std::io::stdin().read_line(&mut answer)?;
    }
    Ok(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"))
}

/// Prints a value as JSON.
///
/// # Errors
/// Returns an error if the value has no JSON form.
pub fn print_json(value: &impl serde::Serialize) -> anyhow::Result<()> {
    let json = serde_json::to_string_pretty(value)?;
    println!("{}", picket_core::visible::json(&json));
    Ok(())
}
