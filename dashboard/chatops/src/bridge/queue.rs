//! The queue of one channel. Each channel has its own queue and worker, so a slow one
//! does not delay the others.

use super::conclusion_update::ConclusionUpdate;
use super::decide::{MessageKind, NotificationChannel};
pub use super::pending::MessageSubject;
use super::pending::{EnqueueOutcome, PendingItems, QueueItem};
use super::sent_log::SentMessageLogFile;
use crate::routing::settings::DEFAULT_RECEIVER;
use crate::slack::client::PostedMessageRef;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::{EntryId, IncidentId};
use picket_core::ports::{PortError, PortResult};
use picket_core::time::Timestamp;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use tokio::sync::Notify;
use tokio::time::Instant;

/// The incident of one change, with the repairs of all its workloads.
#[derive(Clone, Debug)]
pub struct SharedChange {
    pub incident: IncidentId,
    pub entries: Vec<EntryId>,
}

/// Sends messages on one channel.
pub trait ChannelSender: Send + Sync + 'static {
    fn channel(&self) -> NotificationChannel;

    /// Returns the change that has broken the entry's workload, if it has broken others too.
    fn change_of(&self, _: &LedgerEntry) -> Option<SharedChange> {
        None
    }

    /// Sends a message. Returns a reference for later updates, if the channel supports them. `post`
    /// is the reference of the previous message about the same entry. `Ok` MUST mean that the
    /// channel has accepted the message, and `Refused` that it never will.
    fn send(
        &self,
        kind: MessageKind,
        subject: &MessageSubject,
        stop_epoch: u64,
        post: Option<&PostedMessageRef>,
    ) -> impl Future<Output = PortResult<Option<PostedMessageRef>>> + Send;
}

/// Maximum number of queued entries per channel.
pub const QUEUED_ENTRIES_MAX: usize = 1024;

/// The pending notifications of one channel, such as Slack. The channel's worker sends them.
#[derive(Debug)]
pub struct ChannelQueue {
    receiver: String,
    channel: NotificationChannel,
    max: usize,
    inner: Mutex<QueueState>,
    wakeup: Notify,
}

#[derive(Debug)]
struct QueueState {
    pending: PendingItems,
    /// The entry that the worker is processing. Its messages may not be recorded yet.
    in_flight: Option<EntryId>,
    /// True if an item was dropped since the last full read of the ledger.
    overflowed: bool,
    /// Why the channel did not take the last message.
    last_error: Option<PortError>,
    /// The pages that the channel has refused. It may take other messages meanwhile.
    refused: BTreeMap<EntryId, PortError>,
}

impl ChannelQueue {
    /// Creates a queue of the default receiver for at most `max` entries.
    #[must_use]
    pub fn new(channel: NotificationChannel, max: usize) -> Self {
        let inner = QueueState {
            pending: PendingItems::new(max),
            in_flight: None,
            overflowed: false,
            last_error: None,
            refused: BTreeMap::new(),
        };
        Self {
            receiver: DEFAULT_RECEIVER.to_owned(),
            channel,
            max,
            inner: Mutex::new(inner),
            wakeup: Notify::new(),
        }
    }

    #[must_use]
    pub fn of_receiver(self, receiver: &str) -> Self {
        let receiver = receiver.to_owned();
        Self { receiver, ..self }
    }

    #[must_use]
    pub fn receiver(&self) -> &str {
        &self.receiver
    }

    /// Queues a subject if this channel may need a message about it. A receiver that has heard of a
    /// subject hears of its end, even if the routes now lead elsewhere.
    pub fn offer(
        &self,
        subject: &MessageSubject,
        is_routed: bool,
        store: &SentMessageLogFile,
        now: Timestamp,
        stop_epoch: u64,
    ) {
        // Check the queue first: a worker records its messages before it finishes an item.
        let is_needed = self.contains(subject.id())
            || store.read(|all| {
                let sent = all.of(&self.receiver);
                (is_routed || sent.is_open(subject.id(), self.channel))
                    && (subject.due_messages(sent, now).iter())
                        .any(|out| out.channel == self.channel)
            });
        if is_needed {
            self.put(QueueItem {
                subject: subject.clone(),
                stop_epoch,
                due: None,
            });
        }
    }

    /// Replaces the waiting messages about workloads' pages. Those that do not fit come again with
    /// the next call.
    pub(super) fn replace_pages(&self, pages: impl Iterator<Item = MessageSubject>) {
        let mut inner = self.lock();
        inner.pending.remove_pages();
        // Half of the queue stays free for approval requests.
        for subject in pages.take(self.max.div_ceil(2)) {
            let item = QueueItem {
                subject,
                stop_epoch: 0,
                due: None,
            };
            inner.put(self.channel, item);
        }
        inner.update_length_gauge(self.channel, &self.receiver);
        drop(inner);
        self.wakeup.notify_one();
    }

    /// Replaces the waiting conclusions. Those that do not fit come again with the next call.
    pub(super) fn replace_conclusions(&self, updates: Vec<ConclusionUpdate>) {
        self.lock().pending.replace_conclusions(updates);
        self.wakeup.notify_one();
    }

    /// Waits until a page or a request for approval is due. Only the worker may call it.
    pub(super) async fn wait_for_page(&self) {
        while !self.lock().pending.has_due_page(Instant::now()) {
            self.wakeup.notified().await;
        }
    }

    #[must_use]
    pub const fn channel(&self) -> NotificationChannel {
        self.channel
    }

    /// Returns true if an entry is queued or being processed. A newer state must then be queued,
    /// even if no message seems to be missing.
    #[must_use]
    pub fn contains(&self, id: &EntryId) -> bool {
        let inner = self.lock();
        inner.pending.contains(id) || inner.in_flight.as_ref() == Some(id)
    }

    /// Returns true if nothing is queued or being processed.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        let inner = self.lock();
        inner.pending.is_empty() && inner.in_flight.is_none()
    }

    /// Returns why the channel did not take its last message, or a page that still waits.
    #[must_use]
    pub fn failure(&self) -> Option<PortError> {
        let inner = &mut *self.lock();
        inner
            .refused
            .retain(|id, _| inner.pending.contains(id) || inner.in_flight.as_ref() == Some(id));
        let refusal = inner.refused.values().next();
        inner.last_error.as_ref().or(refusal).cloned()
    }

    pub(super) fn has_missed_last(&self) -> bool {
        self.lock().last_error.is_some()
    }

    pub(super) fn record_acceptance(&self, id: &EntryId) {
        let mut inner = self.lock();
        inner.last_error = None;
        inner.refused.remove(id);
    }

    /// `refused` is the page that the channel has rejected, if the fault may lie in that page.
    pub(super) fn record_failure(&self, error: PortError, refused: Option<&EntryId>) {
        let mut inner = self.lock();
        inner
            .refused
            .extend(refused.map(|id| (id.clone(), error.clone())));
        inner.last_error = Some(error);
    }

    /// Queues an item. If the queue is full, an item is dropped and counted, and the next full read
    /// of the ledger queues it again. Dropping an approval request or page also logs an error.
    pub fn put(&self, item: QueueItem) {
        let mut inner = self.lock();
        inner.put(self.channel, item);
        inner.update_length_gauge(self.channel, &self.receiver);
        drop(inner);
        self.wakeup.notify_one();
    }

    /// Returns true if the caller must read the full ledger to recover dropped items. This happens
    /// once per overflow, as soon as half of the queue is free.
    #[must_use]
    pub fn take_resync_request(&self) -> bool {
        let mut inner = self.lock();
        let wants = inner.overflowed && inner.pending.len() <= self.max / 2;
        if wants {
            inner.overflowed = false;
        }
        wants
    }

    /// Waits for the next due item and marks it as being processed.
    pub async fn take(&self) -> QueueItem {
        loop {
            let next_due = {
                let mut inner = self.lock();
                if let Some(item) = inner.pending.take_due(Instant::now()) {
                    inner.in_flight = Some(item.subject.id().clone());
                    return item;
                }
                inner.pending.next_due()
            };
            match next_due {
                Some(due) => tokio::select! {
                    () = tokio::time::sleep_until(due) => {}
                    () = self.wakeup.notified() => {}
                },
                None => self.wakeup.notified().await,
            }
        }
    }

    /// Finishes the current item. All of its messages must be recorded by now. `again` is put back
    /// at the end of the queue, unless a newer state of its entry was queued in the meantime.
    pub fn finish_current_item(&self, again: Option<QueueItem>) {
        let mut inner = self.lock();
        inner.in_flight = None;
        let is_outdated = |item: &QueueItem| {
            matches!(item.subject, MessageSubject::Problem(_))
                && inner.pending.contains(item.subject.id())
        };
        if let Some(item) = again.filter(|item| !is_outdated(item)) {
            inner.put(self.channel, item);
        }
        inner.update_length_gauge(self.channel, &self.receiver);
    }

    fn lock(&self) -> MutexGuard<'_, QueueState> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl QueueState {
    fn update_length_gauge(&self, channel: NotificationChannel, receiver: &str) {
        metrics::gauge!("picket_chatops_waiting", "channel" => channel.as_str(), "receiver" => receiver.to_owned())
            .set(self.pending.len() as f64);
    }

    fn put(&mut self, channel: NotificationChannel, item: QueueItem) {
        let (id, channel) = (item.subject.id().clone(), channel.as_str());
        let dropped = match self.pending.put(item) {
            EnqueueOutcome::Queued => return,
            EnqueueOutcome::Evicted(old) => old,
            EnqueueOutcome::Dropped => id,
            EnqueueOutcome::Full => {
                self.overflowed = true;
                metrics::counter!("picket_chatops_questions_held_back_total", "channel" => channel)
                    .increment(1);
                tracing::error!(channel, entry = %id, "channel queue is full of approval requests and pages; this one will be queued later");
                return;
            }
        };
        self.overflowed = true;
        metrics::counter!("picket_chatops_dropped_total", "channel" => channel).increment(1);
        tracing::warn!(channel, entry = %dropped, "channel queue is full; dropped the oldest status update");
    }
}
