//! Records which messages were sent. The record is stored in a small file, so that a restart
//! neither repeats nor misses a message.
//!
//! A message is recorded after it was sent. A crash in between repeats it, which is better than
//! losing an approval request. For PagerDuty, the `dedup_key` makes a repetition part of the same
//! alert.

use super::decide::{MessageKind, NotificationChannel, OutgoingMessage};
use super::pending::MessageSubject;
use crate::routing::settings::{DEFAULT_RECEIVER, Receiver};
use crate::slack::client::PostedMessageRef;
use picket_core::ids::EntryId;
use picket_core::pages::{Told, ToldState};
use picket_core::ports::{PortError, PortResult};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

/// The kind of the last chat message about a ledger entry.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ChatMessageStage {
    /// An approval request that is still open.
    Asked,
    /// A request to investigate the entry.
    Paged,
    /// An approval request that was decided or replaced.
    Answered,
}

/// The last message in a chat about an entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LastMessage {
    pub stage: ChatMessageStage,
    /// Length of the entry's state history when the message was sent, or a conclusion's version.
    pub step: usize,
    /// Reference to the posted message, if the channel supports editing it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub post: Option<PostedMessageRef>,
}

/// An open PagerDuty alert about a ledger entry.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OpenAlert {
    /// True if the entry needs investigation, false if the alert is open only because of the
    /// action's severity.
    pub looks: bool,
    /// Length of the entry's state history when the alert was raised.
    pub step: usize,
}

/// The open chat messages and the open alert of one ledger entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct EntryMessages {
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    chats: BTreeMap<NotificationChannel, LastMessage>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub alarm: Option<OpenAlert>,
    /// For a workload, what each open message or alert has said.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pages: BTreeMap<NotificationChannel, Told>,
    /// Sequence number of the last recorded message. When the log is full, the entry with the
    /// lowest number is evicted.
    noted: u64,
}

impl EntryMessages {
    /// Returns the last message in a chat.
    #[must_use]
    pub fn last_message(&self, channel: NotificationChannel) -> Option<&LastMessage> {
        self.chats.get(&channel)
    }

    /// Returns what the channel has answered to the open message or alert. An alert without a
    /// reference is from a release whose keys named no installation.
    pub(super) fn post(&self, channel: NotificationChannel) -> Option<PostedMessageRef> {
        let post = self.chats.get(&channel).and_then(|last| last.post.clone());
        match channel {
            NotificationChannel::PagerDuty => self.alarm.map(|_| post.unwrap_or_default()),
            _ => post,
        }
    }

    fn is_empty(&self) -> bool {
        self.chats.is_empty() && self.alarm.is_none()
    }
}

/// The open chat messages and alerts of all ledger entries. An entry is removed once it is closed
/// on all channels. This causes no duplicates, because a finished entry that is not in the log gets
/// no message.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct SentMessageLog {
    entries: BTreeMap<EntryId, EntryMessages>,
    noted: u64,
    /// The logs of the named receivers. The fields above are the log of the default receiver, so a
    /// file from a release without receivers means the same.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    receivers: BTreeMap<String, SentMessageLog>,
}

/// Maximum number of ledger entries in a [`SentMessageLog`]. The coordinator has far fewer unfinished
/// ones.
pub const ENTRIES_MAX: usize = 4096;

impl SentMessageLog {
    /// Returns the log of one receiver.
    #[must_use]
    pub fn of(&self, receiver: &str) -> &Self {
        static EMPTY: SentMessageLog = SentMessageLog {
            entries: BTreeMap::new(),
            noted: 0,
            receivers: BTreeMap::new(),
        };
        match receiver {
            DEFAULT_RECEIVER => self,
            _ => self.receivers.get(receiver).unwrap_or(&EMPTY),
        }
    }

    pub(super) fn of_mut(&mut self, receiver: &str) -> &mut Self {
        match receiver {
            DEFAULT_RECEIVER => self,
            _ => self.receivers.entry(receiver.to_owned()).or_default(),
        }
    }

    /// Removes the records of receivers and channels that are no longer configured.
    pub fn retain_receivers(&mut self, receivers: &[Receiver]) {
        self.receivers
            .retain(|name, _| receivers.iter().any(|one| one.name == *name));
        for one in receivers {
            self.of_mut(&one.name).retain_channels(&one.channels());
        }
    }

    /// Returns true if the channel has a message or an alert about `id` that is not closed.
    #[must_use]
    pub fn is_open(&self, id: &EntryId, channel: NotificationChannel) -> bool {
        self.entries.get(id).is_some_and(|sent| match channel {
            NotificationChannel::PagerDuty => sent.alarm.is_some(),
            chat => sent.chats.contains_key(&chat),
        })
    }

    /// Returns the open messages about a ledger entry.
    #[must_use]
    pub fn messages_for(&self, id: &EntryId) -> Option<&EntryMessages> {
        self.entries.get(id)
    }

    /// Returns what a channel has heard about a workload, while its page is open.
    #[must_use]
    pub fn page(&self, id: &EntryId, channel: NotificationChannel) -> Option<&Told> {
        self.entries.get(id)?.pages.get(&channel)
    }

    pub(super) fn pages(&self, channel: NotificationChannel) -> impl Iterator<Item = &Told> {
        let entries = self.entries.values();
        entries.filter_map(move |sent| sent.pages.get(&channel))
    }

    fn keep_page(&mut self, id: &EntryId, channel: NotificationChannel, told: &Told) {
        if let Some(sent) = self.entries.get_mut(id) {
            if told.state == ToldState::Open {
                sent.pages.insert(channel, told.clone());
            } else {
                sent.pages.remove(&channel);
            }
        }
    }

    /// Closes a chat message without a further one.
    pub(super) fn forget(&mut self, id: &EntryId, channel: NotificationChannel) {
        if let Some(sent) = self.entries.get_mut(id) {
            sent.chats.remove(&channel);
        }
        self.entries.retain(|_, sent| !sent.is_empty());
    }

    /// Returns the ledger entries that have an unresolved message or alert on at least one channel.
    pub fn ids(&self) -> impl Iterator<Item = &EntryId> {
        self.entries.keys()
    }

    /// Records a sent message. `looks` is true if the entry needs investigation. `post` refers to
    /// the posted message, if it can be edited. Returns the id of an entry that was evicted to make
    /// room.
    pub fn record(
        &mut self,
        sent: &OutgoingMessage,
        looks: bool,
        post: Option<PostedMessageRef>,
    ) -> Option<EntryId> {
        self.noted += 1;
        let noted = self.noted;
        let sent_log = self.entries.entry(sent.entry.clone()).or_default();
        sent_log.noted = noted;
        let step = sent.step;
        let stage = match sent.kind {
            MessageKind::Ask => Some(ChatMessageStage::Asked),
            MessageKind::Page
            | MessageKind::Raise
            | MessageKind::Conclusion
            | MessageKind::Amend => Some(ChatMessageStage::Paged),
            MessageKind::Answered | MessageKind::AskedAgain => Some(ChatMessageStage::Answered),
            MessageKind::Over | MessageKind::Gone | MessageKind::Resolve | MessageKind::Change => {
                None
            }
        };
        match stage {
            Some(stage) => {
                let last = LastMessage { stage, step, post };
                sent_log.chats.insert(sent.channel, last)
            }
            None => sent_log.chats.remove(&sent.channel),
        };
        match sent.kind {
            MessageKind::Raise => sent_log.alarm = Some(OpenAlert { looks, step }),
            MessageKind::Resolve => sent_log.alarm = None,
            _ => {}
        }
        if sent_log.is_empty() {
            self.entries.remove(&sent.entry);
        }
        if self.entries.len() <= ENTRIES_MAX {
            return None;
        }
        let oldest = self
            .entries
            .iter()
            .min_by_key(|(_, sent_log)| sent_log.noted)
            .map(|(id, _)| id.clone())?;
        self.entries.remove(&oldest);
        Some(oldest)
    }

    /// Removes records of channels that are no longer configured.
    pub fn retain_channels(&mut self, channels: &[NotificationChannel]) {
        for sent_log in self.entries.values_mut() {
            sent_log
                .chats
                .retain(|channel, _| channels.contains(channel));
            sent_log
                .pages
                .retain(|channel, _| channels.contains(channel));
            sent_log.alarm = sent_log
                .alarm
                .filter(|_| channels.contains(&NotificationChannel::PagerDuty));
        }
        self.entries.retain(|_, sent_log| !sent_log.is_empty());
    }
}

/// A [`SentMessageLog`] that is saved to a file after every change.
#[derive(Debug)]
pub struct SentMessageLogFile {
    path: PathBuf,
    sent_log: Mutex<SentMessageLog>,
    /// True while the file lacks a change.
    is_unsaved: AtomicBool,
}

/// Maximum size of the file, far more than [`ENTRIES_MAX`] entries need.
const FILE_BYTES_MAX: u64 = 16 << 20;

impl SentMessageLogFile {
    /// Opens the file, or starts with an empty record if it does not exist.
    ///
    /// # Errors
    /// `Unavailable` if the file cannot be read, `Damaged` if its content is invalid. If it is then
    /// moved away, all open messages are sent again.
    pub fn open(path: impl Into<PathBuf>) -> PortResult<Self> {
        let path = path.into();
        let damaged = |why: String| PortError::Damaged {
            what: path.display().to_string(),
            why: format!(
                "{why}; move it away to continue (messages about all open entries will be sent \
                 again)"
            ),
        };
        let sent_log = match File::open(&path) {
            Ok(file) => {
                let mut bytes = Vec::new();
                file.take(FILE_BYTES_MAX + 1)
                    .read_to_end(&mut bytes)
                    .map_err(|e| file_unavailable_error(&path, &e))?;
                if bytes.len() as u64 > FILE_BYTES_MAX {
                    return Err(damaged("it is larger than 16 MiB".to_owned()));
                }
                serde_json::from_slice(&bytes).map_err(|e| damaged(e.to_string()))?
            }
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => SentMessageLog::default(),
            Err(error) => return Err(file_unavailable_error(&path, &error)),
        };
        Ok(Self {
            path,
            sent_log: Mutex::new(sent_log),
            is_unsaved: AtomicBool::new(false),
        })
    }

    /// Calls `at` with the in-memory log and returns its result.
    pub fn read<R>(&self, at: impl FnOnce(&SentMessageLog) -> R) -> R {
        at(&self.sent_log.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Applies `edit` to the log and saves the file. If saving fails, the change remains in memory.
    ///
    /// # Errors
    /// `Unavailable` if the file cannot be written. After a restart, messages sent
    /// since then are repeated.
    pub fn update_and_save<R>(&self, edit: impl FnOnce(&mut SentMessageLog) -> R) -> PortResult<R> {
        let mut sent_log = self.sent_log.lock().unwrap_or_else(PoisonError::into_inner);
        let result = edit(&mut sent_log);
        // Write while holding the lock, so that an older state cannot overwrite a newer one.
        let bytes = serde_json::to_vec(&*sent_log).map_err(|e| PortError::Damaged {
            what: self.path.display().to_string(),
            why: e.to_string(),
        })?;
        let saved = picket_files::write_atomically(&self.path, &bytes, 0o666);
        self.is_unsaved.store(saved.is_err(), Ordering::Relaxed);
        saved.map_err(|e| file_unavailable_error(&self.path, &e))?;
        Ok(result)
    }

    /// Returns what the file should hold, if it could not be written.
    #[must_use]
    pub fn unsaved_text(&self) -> Option<String> {
        let is_unsaved = self.is_unsaved.load(Ordering::Relaxed);
        is_unsaved.then(|| self.read(|log| serde_json::to_string(log).ok()))?
    }

    /// Records a message about an entry.
    ///
    /// # Errors
    /// Same as [`SentMessageLogFile::update_and_save`].
    pub fn record(
        &self,
        receiver: &str,
        sent: &OutgoingMessage,
        subject: &MessageSubject,
        post: Option<PostedMessageRef>,
    ) -> PortResult<()> {
        let looks = subject.entry().is_some_and(|e| {
            super::decide::needs_operator(e)
                && e.state != picket_core::ledger::EntryState::AwaitingApproval
        });
        let record = |all: &mut SentMessageLog| {
            let sent_log = all.of_mut(receiver);
            let MessageSubject::Problem(update) = subject else {
                return sent_log.record(sent, looks, post);
            };
            let told = &update.step.told;
            // An alert stays open when only its earlier key is resolved.
            let is_change = update.pages() || told.state != ToldState::Open;
            let forgotten = is_change.then(|| sent_log.record(sent, looks, post));
            sent_log.keep_page(&sent.entry, sent.channel, told);
            forgotten.flatten()
        };
        if let Some(forgotten) = self.update_and_save(record)? {
            tracing::error!(entry = %forgotten, "too many open entries; dropped the record of messages sent for this one");
            metrics::counter!("picket_chatops_forgotten_total").increment(1);
        }
        Ok(())
    }
}

pub(crate) fn is_disk_full(error: &std::io::Error) -> bool {
    use std::io::ErrorKind::{QuotaExceeded, StorageFull};
    matches!(error.kind(), StorageFull | QuotaExceeded)
}

fn file_unavailable_error(path: &Path, why: &std::io::Error) -> PortError {
    PortError::Unavailable {
        what: path.display().to_string(),
        why: why.to_string(),
    }
}
