//! A simulated admin who grants and revokes a role and Assist and restores what STOP took, and a
//! user who approves whatever waits, with or without that role.

use super::{fleet, playbooks};
use crate::client::Client;
use picket_core::access::{AccessChange, Binding, Role, Subject};
use picket_core::coordination::Command;
use picket_core::ledger::EntryState;
use rand::RngExt as _;

pub const USER_NAME: &str = "lee";

pub async fn run_admin(mut client: Client) {
    while !client.world().callers_must_finish() {
        client.pause(500, 3_000).await;
        let Ok(status) = client.read_status().await else {
            continue;
        };
        let mut binding = Binding::everywhere(Subject::User(USER_NAME.into()), Role::Approver);
        binding.scope.namespaces = [fleet::nth_service(0).namespace].into();
        let (cluster, agent) = (fleet::cluster_name(), None);
        let change = match client.rng.random_range(0..6) {
            0 | 1 => AccessChange::GrantRole { binding },
            2 => AccessChange::RevokeRole { binding },
            3 => AccessChange::RevokeAssist { cluster, agent },
            _ if status.stop.can_restore() => AccessChange::RestoreAutonomy {
                stop_epoch: status.stop.epoch,
                why: "simulated".into(),
            },
            _ => AccessChange::GrantAssist {
                cluster,
                agent,
                stop_epoch: status.stop.epoch,
                why: "simulated".into(),
            },
        };
        client.submit(change.into()).await;
        if let Some(listed) = status.playbooks.listed.first() {
            playbooks::control(&mut client, listed, status.stop.epoch).await;
        }
    }
}

pub async fn run_approver(mut client: Client) {
    while !client.world().callers_must_finish() {
        client.pause(200, 800).await;
        let Ok(status) = client.read_status().await else {
            continue;
        };
        // These reads bypass the routes, so the user also finds entries outside the role.
        let Ok(entries) = client.read_entries(0).await else {
            continue;
        };
        let mut entries = entries.into_iter();
        if let Some(entry) = entries.find(|entry| entry.state == EntryState::AwaitingApproval) {
            let approve = Command::Approve {
                entry: entry.id,
                digest: entry.digest,
                stop_epoch: status.stop.epoch,
            };
            client.submit(approve).await;
        }
    }
}
