//! A simulated observer: reports cluster facts and grades the results of actions. It keeps running
//! for a while after another observer has replaced it.

use super::{fleet, plans, playbooks};
use crate::client::Client;
use picket_core::coordination::{Answer, Command, StepState};
use picket_core::facts::ClusterFacts;
use picket_core::guard::Guard;
use picket_core::ledger::EntryState;
use picket_core::outcome::Outcome;
use rand::RngExt as _;

pub async fn run(mut client: Client) {
    let mut epoch = 0;
    let mut seq = 0;
    // The last report of cluster facts that the coordinator accepted.
    let mut taken: Option<ClusterFacts> = None;
    while !client.world().callers_must_finish() {
        if epoch == 0 || client.rng.random_bool(0.02) {
            match client.submit(Command::Register).await {
                Some(Answer::Epoch { epoch: new }) => epoch = new,
                _ => continue,
            }
        }
        let Ok(status) = client.read_status().await else {
            continue;
        };
        client.pause(0, 100).await;
        seq += 1;
        let (others, tier) = (
            client.rng.random_range(0..4),
            client.rng.random_range(1..=2),
        );
        let mut facts = fleet::build_cluster_facts(others, tier);
        (facts.observer_epoch, facts.seq, facts.echo) = (epoch, seq, status.now);
        if let Some(listed) = status.playbooks.listed.first() {
            playbooks::attest(&mut client, listed, &mut facts);
        }
        if client.world().options.has_plans {
            plans::attest(&mut client, &mut facts);
        }
        for known in facts
            .services
            .values_mut()
            .filter(|_| status.suggestions.are_allowed)
        {
            known.is_harmed = client.rng.random_bool(0.95);
        }
        // Sometimes the observer lacks the permissions to read which workloads the cluster depends
        // on and how many pods stay ready during a rollout.
        if client.rng.random_bool(0.05) {
            facts
                .services
                .values_mut()
                .for_each(|known| (known.guard, known.kept_ready) = (Guard::Unknown, None));
        }
        if client.rng.random_bool(0.3) {
            mark_rollouts_complete(&mut client, &mut facts).await;
        }
        let command = match taken
            .take()
            .filter(|taken| seq % 2 == 0 && taken.observer_epoch == epoch)
        {
            Some(taken) => {
                let (changes, gone) = facts.changes_since(&taken);
                Command::PostChanges {
                    facts: Box::new(changes),
                    since: taken.seq,
                    gone,
                }
            }
            None => Command::PostFacts {
                facts: Box::new(facts.clone()),
            },
        };
        if client.submit(command).await == Some(Answer::Done) {
            taken = Some(facts);
        }
        if client.rng.random_bool(0.5) {
            submit_random_grades(&mut client, epoch).await;
        }
        client.pause(200, 900).await;
    }
}

async fn mark_rollouts_complete(client: &mut Client, facts: &mut ClusterFacts) {
    let entries = client.read_entries(0).await.unwrap_or_default();
    for entry in entries {
        for (index, part) in entry.work.action().parts().iter().enumerate() {
            let is_applied = entry.state == EntryState::Observing
                || (entry.state == EntryState::Claimed
                    && entry.steps.get(index) == Some(&StepState::Applied)
                    && part.replaces_pods());
            if is_applied && let Some(known) = facts.services.get_mut(&part.service) {
                known.rolled_out = Some(entry.id.clone());
            }
        }
    }
}

async fn submit_random_grades(client: &mut Client, observer_epoch: u64) {
    let Ok(entries) = client.read_entries(0).await else {
        return;
    };
    for entry in entries
        .into_iter()
        .filter(|e| e.state == EntryState::Observing)
        .take(2)
    {
        let why = "simulated".to_owned();
        let outcome = match client.rng.random_range(0..10) {
            0..5 => Outcome::Recovered { why },
            5..7 => Outcome::NoEffect { why },
            7..9 => Outcome::Regressed { why },
            _ => Outcome::Inconclusive { why },
        };
        client
            .submit(Command::Grade {
                entry: entry.id,
                observer_epoch,
                outcome,
            })
            .await;
    }
}
