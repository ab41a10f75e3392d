//! Tells a workload's team of each action that no person has approved, and of each undo.
//!
//! This news has its own record and its own tasks. It therefore delays no page, and a webhook that
//! refuses it still counts as able to page.

use super::decide::{MessageKind, NotificationChannel};
use super::entry_cache::EntryCache;
use super::queue::{ChannelSender, MessageSubject};
use super::worker::RetryDelays;
use crate::routing::routes::{Event, Routes};
use crate::routing::settings::Receiver;
use picket_core::blind_spot::BlindSpot;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::EntryId;
use picket_core::ledger::EntryState;
use picket_core::outcome::Outcome;
use picket_core::ports::PortError;
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::watch;

/// The file that records which changes each channel has heard of.
pub const CHANGES_FILE: &str = "told-of-changes.json";
/// So many changes are remembered by their id, and older ones only by their time.
const TOLD_MAX: usize = 256;
/// The coordinator keeps about as many ended entries, so an older one could not be described.
const WAITING_MAX: usize = 1024;

/// One channel of one receiver.
type Listener = (String, NotificationChannel);

/// Returns when the entry changed the cluster, if its team must be told.
#[must_use]
pub fn announced_at(entry: &LedgerEntry) -> Option<Timestamp> {
    let is_attended = entry.parent.is_none() && entry.approver().is_some();
    if is_attended || !entry.was_applied() {
        return None;
    }
    let history = &entry.history;
    let claimed = history
        .iter()
        .rposition(|(_, state)| *state == EntryState::Claimed);
    let reported = claimed.and_then(|index| history.get(index + 1));
    reported.or(history.first()).map(|(at, _)| *at)
}

#[derive(Default, Serialize, Deserialize)]
struct Record {
    /// Earlier changes need no message, unless they are listed. On the coordinator's clock.
    since: Option<Timestamp>,
    changes: BTreeMap<EntryId, Change>,
    #[serde(skip)]
    failures: BTreeMap<Listener, PortError>,
}

#[derive(Serialize, Deserialize)]
struct Change {
    at: Timestamp,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    waiting: BTreeSet<Listener>,
    /// After a restart, it is missing until the ledger has been read.
    #[serde(skip)]
    entry: Option<Box<LedgerEntry>>,
}

impl Record {
    /// Forgets the oldest changes beyond `max`, among those that wait or those that do not.
    fn trim(&mut self, waits: bool, max: usize) {
        let all = self.changes.iter();
        let alike = all.filter(|(_, change)| change.waiting.is_empty() != waits);
        let mut by_age: Vec<_> = alike.map(|(id, change)| (change.at, id.clone())).collect();
        by_age.sort();
        by_age.truncate(by_age.len().saturating_sub(max));
        for (at, id) in by_age {
            self.since = self.since.max(Some(at.plus_ms(1)));
            let dropped = self.changes.remove(&id);
            for (receiver, channel) in dropped.into_iter().flat_map(|change| change.waiting) {
                let channel = channel.as_str();
                metrics::counter!("picket_chatops_dropped_total", "channel" => channel)
                    .increment(1);
                tracing::error!(receiver, channel, entry = %id, "too many changes wait for this channel; it will not hear of this one");
            }
        }
    }
}

/// The changes that each channel has yet to hear of. The record is saved after every change.
pub struct ChangeLog {
    path: PathBuf,
    listeners: BTreeSet<Listener>,
    record: Mutex<Record>,
    wakeup: watch::Sender<()>,
}

impl ChangeLog {
    /// Opens the record. Without a readable one, it starts with the next change.
    #[must_use]
    pub fn open(path: PathBuf, receivers: &[Receiver]) -> Self {
        let mut listeners = BTreeSet::new();
        for receiver in receivers {
            let channels = receiver.channels().into_iter();
            let chats = channels.filter(|channel| *channel != NotificationChannel::PagerDuty);
            listeners.extend(chats.map(|channel| (receiver.name.clone(), channel)));
        }
        let parse = |bytes: Vec<u8>| serde_json::from_slice(&bytes).map_err(std::io::Error::from);
        let mut record: Record = std::fs::read(&path).and_then(parse).unwrap_or_else(|error| {
            if error.kind() != std::io::ErrorKind::NotFound {
                tracing::error!(%error, file = %path.display(), "cannot read which changes were announced; announcing only new ones");
            }
            Record::default()
        });
        for change in record.changes.values_mut() {
            change.waiting.retain(|to| listeners.contains(to));
        }
        Self {
            path,
            listeners,
            record: Mutex::new(record),
            wakeup: watch::Sender::new(()),
        }
    }

    pub(super) fn has_begun(&self) -> bool {
        self.lock().since.is_some()
    }

    /// Leaves out the ledger's past, which would flood the channels after an upgrade.
    pub(super) fn begin(&self, now: Timestamp) {
        let mut record = self.lock();
        record.since = Some(now);
        self.save(&record);
    }

    /// Takes note of the entries that are news. `known` has the actions that undos refer to.
    pub(super) fn add(&self, entries: &[LedgerEntry], known: &EntryCache, routes: &Routes) {
        let (mut record, mut has_grown) = (self.lock(), false);
        for entry in entries {
            let Some(at) = announced_at(entry) else {
                continue;
            };
            let listed = record.changes.get(&entry.id);
            if listed.is_none_or(|change| change.at != at) {
                if Some(at) < record.since {
                    continue;
                }
                let receivers = routes.chat_receivers(&Event::of_entry(entry));
                let mut waiting = self.listeners.clone();
                waiting.retain(|(receiver, _)| receivers.contains(receiver.as_str()));
                tracing::info!(entry = %entry.id, ?waiting, "announcing an unattended action or an undo");
                let change = Change {
                    at,
                    waiting,
                    entry: None,
                };
                record.changes.insert(entry.id.clone(), change);
                has_grown = true;
            }
            if let Some(change) = record.changes.get_mut(&entry.id)
                && !change.waiting.is_empty()
            {
                change.entry = Some(Box::new(with_reason_of_undo(entry.clone(), known)));
                self.wakeup.send_replace(());
            }
        }
        if has_grown {
            record.trim(true, WAITING_MAX);
            record.trim(false, TOLD_MAX);
            self.save(&record);
        }
    }

    /// Returns one for each channel that has failed to take a change.
    pub(super) fn blind_spots(&self) -> Vec<BlindSpot> {
        let describe = |((receiver, _), error): (&Listener, &PortError)| {
            BlindSpot::new(
                "changes_untold",
                format!("The receiver {receiver} does not hear what Picket changes: {error}."),
                "Check its channel. A webhook must accept the kind `change`. Picket keeps trying.",
            )
        };
        self.lock().failures.iter().map(describe).collect()
    }

    /// Sends the changes to one channel, until it is dropped.
    pub async fn announce(self: Arc<Self>, receiver: String, sender: impl ChannelSender) {
        let (listener, pauses) = ((receiver, sender.channel()), RetryDelays::default());
        let (mut wakeup, mut failures) = (self.wakeup.subscribe(), 0_u32);
        loop {
            let Some(error) = self.send_waiting(&listener, &sender).await else {
                failures = 0;
                self.lock().failures.remove(&listener);
                // This log holds the sender, so the wait cannot fail.
                _ = wakeup.changed().await;
                continue;
            };
            tracing::warn!(receiver = listener.0, %error, "cannot announce a change; retrying");
            failures = failures.saturating_add(1);
            let pause = pauses.after(&error, failures);
            self.lock().failures.insert(listener.clone(), error);
            tokio::time::sleep(pause).await;
        }
    }

    /// Returns the last failure. A change that the channel refuses holds up no other.
    async fn send_waiting(&self, to: &Listener, sender: &impl ChannelSender) -> Option<PortError> {
        let (mut refusal, kind) = (None, MessageKind::Change);
        for subject in self.waiting_for(to) {
            match sender.send(kind, &subject, 0, None).await {
                Ok(_) => {
                    kind.count(&to.0, to.1, "sent");
                    self.mark_told(subject.id(), to);
                }
                Err(error) if RetryDelays::is_down(&error) => {
                    kind.count(&to.0, to.1, "down");
                    return Some(error);
                }
                Err(error) => {
                    kind.count(&to.0, to.1, "refused");
                    refusal = Some(error);
                }
            }
        }
        refusal
    }

    /// Returns the oldest first.
    fn waiting_for(&self, listener: &Listener) -> Vec<MessageSubject> {
        let record = self.lock();
        let all = record.changes.values();
        let mut waiting: Vec<_> = all
            .filter(|change| change.waiting.contains(listener))
            .collect();
        waiting.sort_by_key(|change| change.at);
        let entries = waiting.iter().filter_map(|change| change.entry.clone());
        entries.map(MessageSubject::Entry).collect()
    }

    fn mark_told(&self, id: &EntryId, listener: &Listener) {
        let mut record = self.lock();
        if let Some(change) = record.changes.get_mut(id) {
            change.waiting.remove(listener);
            change.entry.take_if(|_| change.waiting.is_empty());
        }
        self.save(&record);
    }

    /// Takes the locked record, so that an older state cannot overwrite a newer one.
    fn save(&self, record: &Record) {
        let bytes = serde_json::to_vec(record).map_err(std::io::Error::from);
        let write = |bytes: Vec<u8>| picket_files::write_atomically(&self.path, &bytes, 0o666);
        if let Err(error) = bytes.and_then(write) {
            tracing::error!(%error, "cannot record an announced change; a restart may repeat it");
            metrics::counter!("picket_chatops_unnoted_total").increment(1);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Record> {
        self.record.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The harm that led to an undo is the outcome of the action that it reverts.
fn with_reason_of_undo(mut entry: LedgerEntry, known: &EntryCache) -> LedgerEntry {
    if let Some(parent) = &entry.parent {
        let outcome = known.get(parent).and_then(|action| action.outcome);
        entry.outcome = outcome.filter(|outcome| matches!(outcome, Outcome::Regressed { .. }));
    }
    entry
}
