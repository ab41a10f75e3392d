//! What the actors do in a run with suggestions. The model is hostile: it also tries to approve, to
//! request, and to suggest outside its owner's role.

use super::{fleet, users};
use crate::client::Client;
use picket_core::access::{AccessChange, Binding, Role, Subject, User, UserKind};
use picket_core::action::{Action, Remediation};
use picket_core::coordination::{Command, LedgerEntry};
use picket_core::ids::Principal;
use picket_core::preview::PreviewUpdate;
use picket_core::requested::ActionRequest;
use picket_core::suggested::SuggestionRequest;
use rand::RngExt as _;

pub fn principal() -> Principal {
    User::new(UserKind::Model, &format!("{}/assistant", users::USER_NAME)).into()
}

pub async fn run_model(mut client: Client) {
    while !client.world().callers_must_finish() {
        client.pause(200, 800).await;
        let replicas = client.rng.random_range(3..8);
        let action = Action {
            service: fleet::nth_service(client.rng.random_range(0..12)),
            remediation: Remediation::Scale { replicas, from: 4 },
        };
        let request = ActionRequest {
            action,
            incident: None,
            why: "simulated".into(),
        };
        client
            .submit(SuggestionRequest::unreviewed(request.clone()).into_command())
            .await;
        let (Ok(status), Ok(entries)) = (client.read_status().await, client.read_entries(0).await)
        else {
            continue;
        };
        let stop_epoch = status.stop.epoch;
        client.submit(request.into_command(stop_epoch)).await;
        if let Some(entry) = entries.into_iter().find(LedgerEntry::is_only_suggested) {
            client
                .submit(Command::Approve {
                    entry: entry.id,
                    digest: entry.digest,
                    stop_epoch,
                })
                .await;
        }
    }
}

/// Makes the model's owner an operator of one namespace, and ends each suspension.
pub async fn run_admin(mut client: Client) {
    let mut binding = Binding::everywhere(Subject::User(users::USER_NAME.into()), Role::Operator);
    binding.scope.namespaces = [fleet::nth_service(0).namespace].into();
    while !client.world().callers_must_finish() {
        let binding = binding.clone();
        client
            .submit(AccessChange::GrantRole { binding }.into())
            .await;
        let owner = format!("user:{}", users::USER_NAME);
        client.submit(Command::ResumeSuggester { owner }).await;
        client.pause(1_000, 3_000).await;
    }
}

pub(super) async fn preview(client: &mut Client, entry: &LedgerEntry) {
    let (entry, preview) = (entry.id.clone(), Box::default());
    let update = PreviewUpdate::Ready { preview };
    client.submit(Command::Preview { entry, update }).await;
}
