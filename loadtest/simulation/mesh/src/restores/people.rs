//! The people of a run with restores.

use super::{NAMESPACE, WORKLOADS};
use crate::site::SimClusterEnvironment;
use picket_coordinator_simulation::client::Client;
use picket_coordinator_simulation::executor;
use picket_core::action::{Action, Remediation};
use picket_core::coordination::{Command, LedgerEntry, Resolution};
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::ledger::EntryState;
use picket_core::phase::Phase;
use picket_core::requested::ActionRequest;
use picket_core::topics;
use picket_loadtest::cluster::configuration::Misconfiguration;
use picket_loadtest::store::{ObjectKey, ObjectStore};
use rand::RngExt as _;
use serde_json::json;

/// The observer must see a state serve well before it can restore it.
const FIRST_CHANGE_AFTER_MS: u64 = 25_000;

/// Breaks a workload whenever it serves, and asks for the steps that the observer has published.
pub async fn run_owner(mut client: Client, site: std::sync::Arc<SimClusterEnvironment>) {
    use Misconfiguration::{AppliedAgain, ConfigMapDeleted, ConfigMapEdited, ServiceDeleted};
    let world = client.world().clone();
    executor::sleep_ms(FIRST_CHANGE_AFTER_MS).await;
    while world.history().healed_ms.is_none() {
        client.pause(500, 1_500).await;
        let name = WORKLOADS[client.rng.random_range(0..WORKLOADS.len())];
        if site.cluster().serves(name) && client.rng.random_bool(0.5) {
            let changes: &[_] = match client.rng.random_range(0..4) {
                0 => &[AppliedAgain, ServiceDeleted, ConfigMapEdited],
                1 => &[AppliedAgain, ConfigMapEdited],
                2 => &[AppliedAgain, ConfigMapDeleted],
                _ => &[AppliedAgain, ServiceDeleted],
            };
            world.trace(format_args!("{name} gets {changes:?}"));
            for change in changes {
                site.cluster().misconfigure(name, *change);
            }
        } else if client.rng.random_bool(0.1) {
            interfere(&mut site.cluster().store, &key_of("Service", name), 1);
        } else {
            request_restore(&mut client, &site, name).await;
        }
    }
}

async fn request_restore(client: &mut Client, site: &SimClusterEnvironment, name: &str) {
    let service = ServiceId::new(site.name.as_str(), NAMESPACE, name);
    let topic = topics::SERVICE.of_service(&service);
    let Ok(Some(published)) = topic.get_new(&site.bus, &mut 0).await else {
        return;
    };
    let steps = published.readings.restore;
    if steps.is_empty() {
        return;
    }
    let Ok(status) = client.read_status().await else {
        return;
    };
    let request = ActionRequest {
        action: Action {
            service,
            remediation: Remediation::Change { steps },
        },
        incident: None,
        why: "simulated".into(),
    };
    client.submit(request.into_command(status.stop.epoch)).await;
}

pub fn key_of(kind: &str, name: &str) -> ObjectKey {
    let api_version = if kind == "Deployment" {
        "apps/v1"
    } else {
        "v1"
    };
    ObjectKey::new(api_version, kind, NAMESPACE, name)
}

/// Does to an object what its owner may do at any time. `draw` chooses between a new label, a copy
/// with the same annotations as from `kubectl replace --force`, and a deletion.
pub fn interfere(store: &mut ObjectStore, key: &ObjectKey, draw: u64) {
    if draw.is_multiple_of(3) || key.kind == "Deployment" {
        let note = json!(format!("n{}", store.revision()));
        store.update(key, |object| object["metadata"]["labels"]["note"] = note);
    } else if let Ok(deleted) = store.delete(key, None)
        && draw % 3 == 1
    {
        _ = store.create((*deleted).clone());
    }
}

/// Keeps the SRE agent in Assist, decides about entries, and sets STOP while a plan runs.
pub async fn run_operator(mut client: Client) {
    while !client.world().callers_must_finish() {
        client.pause(300, 1_200).await;
        let (Ok(status), Ok(entries)) = (client.read_status().await, client.read_entries(1).await)
        else {
            continue;
        };
        let (stop_epoch, why) = (status.stop.epoch, || "simulated".to_owned());
        let phase = status.phases.get(&AgentKind::Sre).map(|it| it.state.phase);
        let mut commands = Vec::new();
        if status.stop.set {
            client.pause(0, 3_000).await;
            commands.push(Command::Resume { stop_epoch });
        }
        if phase != Some(Phase::Assist) {
            commands.push(Command::SetPhase {
                agent: AgentKind::Sre,
                phase: Phase::Assist,
                stop_epoch,
                why: why(),
            });
        }
        for cluster in status.breakers.into_keys() {
            commands.push(Command::ResetBreaker {
                cluster,
                why: why(),
            });
        }
        if client.world().history().healed_ms.is_none() {
            let decide = |entry| decide(&mut client, entry, stop_epoch);
            commands.extend(entries.into_iter().filter_map(decide));
        }
        for command in commands {
            client.submit(command).await;
        }
    }
}

fn decide(client: &mut Client, shown: LedgerEntry, stop_epoch: u64) -> Option<Command> {
    use EntryState as S;
    let (entry, digest, rng) = (shown.id, shown.digest, &mut client.rng);
    Some(match shown.state {
        S::AwaitingApproval => Command::Approve {
            entry,
            digest,
            stop_epoch,
        },
        S::Claimed if rng.random_bool(0.02) => Command::Stop {
            keep_undos: rng.random_bool(0.3),
        },
        S::Observing | S::Inconclusive | S::Settled
            if shown.parent.is_none() && rng.random_bool(0.4) =>
        {
            Command::Undo { entry, stop_epoch }
        }
        S::Indeterminate | S::UndoFailed if rng.random_bool(0.5) => {
            let resolution = if rng.random_bool(0.5) {
                Resolution::Undo { stop_epoch }
            } else {
                Resolution::Settled
            };
            Command::Resolve { entry, resolution }
        }
        _ => return None,
    })
}
