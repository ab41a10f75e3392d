//! A simulated operator: sets autonomy phases, approves, denies, undoes and resolves actions, and
//! sets and lifts holds and STOP. Some decisions are based on an outdated status.

use crate::client::Client;
use picket_core::action::Reversibility;
use picket_core::coordination::{Command, LedgerEntry, Resolution};
use picket_core::ids::AgentKind;
use picket_core::ledger::EntryState;
use picket_core::phase::Phase;
use rand::RngExt as _;
use rand::seq::IteratorRandom as _;

pub async fn run(mut client: Client) {
    set_random_autonomy_phases(&mut client, 0).await;
    let mut stop_epoch_seen = 0;
    while !client.world().callers_must_finish() {
        client.pause(200, 1_200).await;
        let Ok(status) = client.read_status().await else {
            continue;
        };
        // The operator may be looking at an outdated dashboard.
        let stop_epoch = if client.rng.random_bool(0.9) {
            status.stop.epoch
        } else {
            stop_epoch_seen
        };
        stop_epoch_seen = status.stop.epoch;
        if status.stop.set {
            client.pause(500, 2_000).await;
            // A second operator presses STOP again, without knowing whether the first STOP still
            // allows undos.
            if client.rng.random_bool(0.1) {
                client.submit(Command::Stop { keep_undos: true }).await;
            }
            client.submit(Command::Resume { stop_epoch }).await;
            set_random_autonomy_phases(&mut client, stop_epoch).await;
            continue;
        }
        for cluster in status.breakers.into_keys() {
            client
                .submit(Command::ResetBreaker {
                    cluster,
                    why: "simulated".into(),
                })
                .await;
        }
        let Ok(entries) = client.read_entries(0).await else {
            continue;
        };
        // A hold that begins between a permit and its claim must stop the action too.
        if let Some(entry) = entries.iter().find(|e| e.state == EntryState::Permitted)
            && client.rng.random_bool(0.2)
        {
            let hold = Command::Hold {
                service: entry.work.action().service.clone(),
                duration_ms: client.rng.random_range(1_000..10_000),
                why: "simulated".into(),
            };
            client.submit(hold).await;
        }
        if let Some(service) = status.holds.into_keys().choose(&mut client.rng)
            && client.rng.random_bool(0.2)
        {
            client.submit(Command::LiftHold { service }).await;
        }
        for entry in entries.into_iter().take(6) {
            handle_entry(&mut client, entry, stop_epoch).await;
        }
        match client.rng.random_range(0..40) {
            0 => drop(client.submit(Command::Stop { keep_undos: false }).await),
            1 => drop(client.submit(Command::Stop { keep_undos: true }).await),
            2..5 => set_random_autonomy_phases(&mut client, stop_epoch).await,
            _ => {}
        }
    }
}

async fn set_random_autonomy_phases(client: &mut Client, stop_epoch: u64) {
    for agent in AgentKind::ALL {
        let phase = match client.rng.random_range(0..8) {
            0 => Phase::Observe,
            1 | 2 => Phase::Assist,
            _ => Phase::Autonomous,
        };
        let why = "simulated".into();
        let command = match phase {
            // It is stale unless the agent is Autonomous.
            Phase::Assist if agent == AgentKind::FinOps => {
                let from = Phase::Autonomous;
                Command::ChangePhase {
                    agent,
                    from,
                    phase,
                    stop_epoch,
                    why,
                }
            }
            _ => Command::SetPhase {
                agent,
                phase,
                stop_epoch,
                why,
            },
        };
        client.submit(command).await;
    }
}

async fn handle_entry(client: &mut Client, entry: LedgerEntry, stop_epoch: u64) {
    let id = entry.id;
    let command = match entry.state {
        EntryState::AwaitingApproval if client.rng.random_bool(0.8) => Command::Approve {
            entry: id,
            digest: entry.digest,
            stop_epoch,
        },
        EntryState::AwaitingApproval => Command::Deny {
            entry: id,
            why: "simulated".into(),
        },
        EntryState::Observing if client.rng.random_bool(0.05) => Command::Undo {
            entry: id,
            stop_epoch,
        },
        EntryState::Inconclusive if client.rng.random_bool(0.3) => Command::Undo {
            entry: id,
            stop_epoch,
        },
        EntryState::Inconclusive
            if entry.work.action().kind().reversibility() == Reversibility::None =>
        {
            Command::Resolve {
                entry: id,
                resolution: Resolution::Settled,
            }
        }
        EntryState::Indeterminate | EntryState::UndoFailed => {
            let resolution = [
                Resolution::Settled,
                Resolution::Failed,
                Resolution::Undo { stop_epoch },
            ][client.rng.random_range(0..3)];
            Command::Resolve {
                entry: id,
                resolution,
            }
        }
        _ => return,
    };
    client.submit(command).await;
}
