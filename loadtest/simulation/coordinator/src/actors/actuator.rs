//! A simulated actuator: claims a ledger entry, writes once and verifies whether the write took
//! effect. It sometimes crashes halfway, is replaced by a successor, or uses expired permits.

use super::fleet::{self, WriteRefusal};
use super::{models, plans};
use crate::client::Client;
use crate::events::SimEvent;
use crate::executor::{self, NO_HOST_NODE};
use crate::finding::FindingKind;
use crate::world::World;
use picket_core::action::{Digest, RemediationKind};
use picket_core::claim::{ClaimRequest, ClaimedAction};
use picket_core::coordination::{Answer, Command, LedgerEntry};
use picket_core::ids::{EntryId, ServiceId};
use picket_core::outcome::{Receipt, Report};
use picket_core::permit::Permit;
use picket_core::scope::FencingToken;
use picket_core::time::Timestamp;
use rand::RngExt as _;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::oneshot;

/// The ledger entries that this process has claimed, each with its service, the object's version
/// before the write, and the fencing token.
type ClaimJournal = BTreeMap<EntryId, (ServiceId, u64, FencingToken)>;

pub async fn run(mut client: Client) {
    let mut epoch = 0;
    let mut revision = 0;
    let mut old: Vec<Permit> = Vec::new();
    let mut journal = ClaimJournal::new();
    let mut unfenced: BTreeMap<EntryId, LedgerEntry> = BTreeMap::new();
    while !client.world().callers_must_finish() {
        if epoch == 0 || client.rng.random_bool(0.02) {
            match client.submit(Command::Register).await {
                Some(Answer::Epoch { epoch: new }) => epoch = new,
                _ => continue,
            }
        }
        let Ok(page) = client.watch(revision, 400).await else {
            continue;
        };
        revision = page.revision;
        if page.compacted {
            let Ok(ledger) = client.read_entries(0).await else {
                continue;
            };
            unfenced = ledger
                .into_iter()
                .filter(LedgerEntry::waits_for_fence)
                .map(|e| (e.id.clone(), e))
                .collect();
        }
        for change in page.changes {
            if change.entry.awaits_preview() {
                if change.entry.work.action().kind() == RemediationKind::Change {
                    plans::preview(&mut client, &change.entry).await;
                } else {
                    models::preview(&mut client, &change.entry).await;
                }
            }
            if change.entry.waits_for_fence() {
                unfenced.insert(change.entry.id.clone(), change.entry);
            } else {
                unfenced.remove(&change.entry.id);
            }
            if let Some(permit) = change.permit {
                old.push(permit.clone());
                execute_permit(&mut client, &permit, epoch, &mut journal).await;
            }
        }
        if !old.is_empty() && client.rng.random_bool(0.1) {
            let permit = old[client.rng.random_range(0..old.len())].clone();
            client
                .world()
                .history()
                .count_event(SimEvent::OldPermitUsed);
            execute_permit(&mut client, &permit, epoch, &mut journal).await;
        }
        if old.len() > 30 {
            old.drain(..15);
        }
        if client.rng.random_bool(0.2)
            && let Some((_, entry)) = unfenced.pop_first()
        {
            recover_claim(&mut client, &entry, epoch, &journal).await;
        }
        if client.rng.random_bool(0.2) {
            raise_fencing_tokens_after_stop(&mut client, epoch).await;
        }
    }
}

/// Reports the result of a claimed entry that has none yet. If this process claimed the entry, it
/// inspects the object. Otherwise it raises the object's fencing token and reports the result as
/// unknown.
async fn recover_claim(
    client: &mut Client,
    entry: &LedgerEntry,
    epoch: u64,
    journal: &ClaimJournal,
) {
    let service = fleet::target_of(entry.work.action());
    let report = match journal.get(&entry.id) {
        Some((service, version, token)) => {
            determine_write_result(client, service, &entry.id, *token, *version)
        }
        None => {
            let token = entry.tokens.values().max().copied().unwrap_or_default();
            client
                .world()
                .fake_cluster()
                .raise_fencing_token(&service, FencingToken(token.0 + 1));
            Report::CannotTell {
                why: "fenced".into(),
                landed: None,
                fenced: true,
            }
        }
    };
    client
        .submit(Command::Report {
            entry: entry.id.clone(),
            actuator_epoch: epoch,
            report,
        })
        .await;
}

/// Raises the fencing tokens after a STOP, so that writes in flight are rejected.
async fn raise_fencing_tokens_after_stop(client: &mut Client, epoch: u64) {
    let Ok(stop) = client.read_status().await.map(|status| status.stop) else {
        return;
    };
    if stop.fences_missing.contains(&fleet::cluster_name()) {
        client
            .world()
            .fake_cluster()
            .raise_all_fencing_tokens(stop.fence_token);
        client
            .submit(Command::FenceRaised {
                actuator_epoch: epoch,
                stop_epoch: stop.epoch,
            })
            .await;
    }
}

async fn execute_permit(
    client: &mut Client,
    permit: &Permit,
    epoch: u64,
    journal: &mut ClaimJournal,
) {
    let key = client.world().key.verifying_key();
    if let Err(error) = permit.verify(&key) {
        client.world().history().add_finding(
            FindingKind::Invariant(picket_core::invariants::Invariant::I9),
            format!("permit {:?}: {error}", permit.body.entry),
        );
        return;
    }
    // Sometimes wait until the permit may have expired.
    if client.rng.random_bool(0.1) {
        client.pause(500, 6_000).await;
    }
    let (entry, service) = (
        permit.body.entry.clone(),
        fleet::target_of(permit.body.work.action()),
    );
    if permit.body.work.action().kind() == RemediationKind::Change && client.rng.random_bool(0.1) {
        let withdrawal = Command::Withdraw {
            entry,
            actuator_epoch: epoch,
            why: "the object has changed".into(),
        };
        client.submit(withdrawal).await;
        return;
    }
    let version = client.world().fake_cluster().version(&service);
    let claim = ClaimRequest {
        entry: entry.clone(),
        digest: permit.body.digest.clone(),
        actuator_epoch: epoch,
        before_digest: Digest::of(&version.to_le_bytes()),
        audit_hash: Digest::of(entry.as_str().as_bytes()),
    };
    let Some(Answer::Claimed { confirmation }) = client.submit(Command::Claim { claim }).await
    else {
        return;
    };
    journal.insert(
        entry.clone(),
        (service.clone(), version, confirmation.body.token),
    );
    let action = match ClaimedAction::confirm(permit, &confirmation, epoch, &key) {
        Ok(action) => action,
        Err(error) => {
            // Confirmation fails for an outdated permit, whose ledger entry was queued and
            // permitted again. The actuator must not use such a permit.
            client
                .world()
                .trace(format_args!("claim of {entry} not confirmed: {error}"));
            return;
        }
    };
    // Simulate a crash before the write. The entry stays claimed, and the next actuator reports on
    // it without writing.
    if client.rng.random_bool(0.05) {
        return;
    }
    let report = write_and_verify(client, &service, &entry, action.token(), version).await;
    // Simulate a crash after the write and before the report.
    if client.rng.random_bool(0.05) {
        return;
    }
    client
        .submit(Command::Report {
            entry,
            actuator_epoch: epoch,
            report,
        })
        .await;
}

/// Sends the write in a task of its own: the answer can be lost while the write still lands, even
/// after the caller has stopped waiting.
async fn write_and_verify(
    client: &mut Client,
    service: &ServiceId,
    entry: &EntryId,
    token: FencingToken,
    version: u64,
) -> Report {
    let delay_ms = if client.rng.random_bool(0.1) {
        client.rng.random_range(500..9_000)
    } else {
        client.rng.random_range(1..60)
    };
    let lost = client.rng.random_bool(0.1);
    let answer = spawn_delayed_write(
        client.world().clone(),
        service.clone(),
        entry.clone(),
        token,
        version,
        delay_ms,
        lost,
    );
    let waited = executor::sleep_ms(1_500);
    let received = tokio::select! {
        biased;
        received = answer => received.ok(),
        () = waited => None,
    };
    if let Some(Ok(after)) = received {
        return applied_report(after);
    }
    client.pause(10, 100).await;
    determine_write_result(client, service, entry, token, version)
}

/// Determines whether the write took effect. A rejection alone is inconclusive, because the network
/// may have delivered an earlier copy of the write.
fn determine_write_result(
    client: &Client,
    service: &ServiceId,
    entry: &EntryId,
    token: FencingToken,
    version: u64,
) -> Report {
    if client
        .world()
        .fake_cluster()
        .is_marked_with_entry(service, entry)
    {
        return applied_report(version + 1);
    }
    match client
        .world()
        .fake_cluster()
        .raise_fencing_token_if_unchanged(service, token, version)
    {
        Ok(()) => Report::NoEffect {
            why: "the fence was raised".into(),
        },
        // The object has changed since, so a write on the old version can no longer land.
        Err(WriteRefusal::Version | WriteRefusal::Token) => Report::CannotTell {
            why: "the object has changed".into(),
            landed: None,
            fenced: true,
        },
    }
}

fn spawn_delayed_write(
    world: Arc<World>,
    service: ServiceId,
    entry: EntryId,
    token: FencingToken,
    version: u64,
    delay_ms: u64,
    lost: bool,
) -> oneshot::Receiver<Result<u64, WriteRefusal>> {
    let (sender, answer) = oneshot::channel();
    executor::spawn_on_node(NO_HOST_NODE, async move {
        executor::sleep_ms(delay_ms).await;
        let index = world.history().newest_index();
        let result = world
            .fake_cluster()
            .write(&service, &entry, token, version, index);
        world.trace(format_args!(
            "write of {entry} on {service} version {version} token {token}: {result:?}"
        ));
        if lost {
            // Delay the lost answer beyond the time that the caller waits.
            executor::sleep_ms(10_000).await;
        }
        let _ = sender.send(result);
    });
    answer
}

fn applied_report(version_after: u64) -> Report {
    let receipt = Receipt {
        resource_version_after: version_after.to_string(),
        applied_at: Timestamp(0),
        ..Receipt::default()
    };
    Report::Applied { receipt }
}

/// Another writer that changes objects from time to time.
pub async fn run_foreign_writer(mut client: Client) {
    while !client.world().callers_must_finish() {
        client.pause(300, 2_000).await;
        let service = fleet::nth_service(client.rng.random_range(0..12));
        client.world().fake_cluster().change_externally(&service);
    }
}
