//! A simulated agent: proposes actions on fresh or outdated evidence, and renews the evidence of
//! approved and queued proposals.

use super::{fleet, plans, playbooks};
use crate::client::Client;
use picket_core::coordination::{Answer, Command, Decision};
use picket_core::ids::{AgentKind, EntryId};
use picket_core::ledger::EntryState;
use picket_core::time::Timestamp;
use rand::RngExt as _;

pub async fn run(mut client: Client, kind: AgentKind) {
    let mut number = 0;
    let mut stale = Timestamp(0);
    while !client.world().callers_must_finish() {
        client.pause(100, 1_500).await;
        let Ok(status) = client.read_status().await else {
            continue;
        };
        number += 1;
        // `echo` is the coordinator's time, read before the evidence is collected. Sometimes the
        // agent reuses the previous one, so that its evidence appears outdated.
        let echo = if client.rng.random_bool(0.9) {
            status.now
        } else {
            stale
        };
        stale = status.now;
        client.pause(0, 200).await;
        let service = fleet::nth_service(client.rng.random_range(0..12));
        let reversible = client.rng.random_bool(0.7);
        let mut proposal = Box::new(fleet::build_proposal(
            kind, service, reversible, number, echo,
        ));
        if kind == AgentKind::Sre && !status.playbooks.is_empty() {
            playbooks::rewrite(&mut client, &mut proposal);
        }
        if kind == AgentKind::Sre && client.world().options.has_plans {
            plans::rewrite(&mut client, &mut proposal);
        }
        let answer = client.submit(Command::Propose { proposal }).await;
        if let Some(Answer::Decided {
            entry,
            decision: Decision::AwaitingApproval | Decision::Queued { .. },
        }) = answer
        {
            refresh_proposal(&mut client, &entry).await;
        }
    }
}

async fn refresh_proposal(client: &mut Client, entry: &EntryId) {
    for _ in 0..6 {
        client.pause(200, 1_000).await;
        let Ok(entries) = client.read_entries(8).await else {
            return;
        };
        let Some(known) = entries.into_iter().find(|e| e.id == *entry) else {
            return;
        };
        match known.state {
            EntryState::AwaitingApproval => {}
            EntryState::Queued if known.awaits_preview() && client.world().options.has_plans => {}
            EntryState::Approved | EntryState::Queued => {
                let Ok(status) = client.read_status().await else {
                    return;
                };
                client.pause(0, 300).await;
                client
                    .submit(Command::Refresh {
                        entry: known.id,
                        digest: known.digest,
                        evidence_echo: status.now,
                    })
                    .await;
                return;
            }
            _ => return,
        }
    }
}
