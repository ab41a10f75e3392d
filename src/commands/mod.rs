//! The CLI commands that read or change the mesh's state. Each has its own module.

pub mod act;
pub mod agent;
pub mod audit;
pub mod backup;
pub mod cluster;
pub mod config;
pub mod db;
pub mod doctor;
pub mod finding;
pub mod incident;
pub mod kb;
pub mod lease;
pub mod member;
pub mod model;
pub mod openapi;
mod overview;
pub mod phase;
pub mod pki;
pub mod policy;
mod policy_file;
pub mod reference;
pub mod replay;
mod rules;
pub mod savings;
pub mod shadow;
mod silence;
pub mod support_bundle;
mod table;
pub mod top;

use crate::local_mesh::DEFAULT_USER;
use crate::wiring::Wiring;
use picket_coordinator_client::CoordinatorClient;
use picket_core::coordination::{Answer, Command};
use picket_core::ids::{Principal, RequestId};
use picket_core::limits::Violation;
use picket_core::ports::Coordinator as _;

/// Environment variable with the name of the user who runs the command.
const USER_ENV_VAR: &str = "PICKET_AS";

/// Returns the user who runs the command: the value of `PICKET_AS`, or else the default user of a
/// local mesh.
#[must_use]
pub fn current_user() -> Principal {
    Principal::Human(std::env::var(USER_ENV_VAR).unwrap_or_else(|_| DEFAULT_USER.to_owned()))
}

/// Returns a coordinator client that uses the current user's certificate.
fn user_client(wiring: &Wiring) -> anyhow::Result<CoordinatorClient> {
    wiring.coordinator_client(&current_user())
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
    match client.submit(new_request_id(), command).await? {
        Answer::Refused { violations } => Err(refusal_error(&violations)),
        answer => Ok(answer),
    }
}

fn refusal_error(violations: &[Violation]) -> anyhow::Error {
    let reasons: Vec<_> = violations.iter().map(|v| v.reason.as_str()).collect();
    anyhow::anyhow!("refused: {}", reasons.join("; "))
}

/// Prints a value as JSON.
///
/// # Errors
/// Returns an error if the value has no JSON form.
pub fn print_json(value: &impl serde::Serialize) -> anyhow::Result<()> {
    println!("{}", serde_json::to_string_pretty(value)?);
    Ok(())
}
