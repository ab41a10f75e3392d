//! A bounded queue with the newest state of each entry. The gravest pages go first, and the rest in
//! the order in which it was first queued. A model's conclusions go last, and take no other's room.

use super::conclusion_update::ConclusionUpdate;
use super::decide::{
    OutgoingMessage, due_entry_messages, due_messages_for_removed_entry, needs_operator,
};
use super::notice::{Notice, NoticeKind};
use super::parts::{ComponentHealthUpdate, due_component_messages, due_health_messages};
use super::problems::ProblemUpdate;
use super::sent_log::SentMessageLog;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::EntryId;
use picket_core::severity::Severity;
use picket_core::time::Timestamp;
use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use tokio::time::Instant;

/// The ledger entry, component or workload problem that a message is about.
#[derive(Clone, Debug, PartialEq)]
pub enum MessageSubject {
    /// An entry with its newest known state.
    Entry(Box<LedgerEntry>),
    /// An entry that the ledger no longer contains.
    Gone(EntryId),
    /// A change in the health of one of Picket's components.
    Part(Box<ComponentHealthUpdate>),
    /// A problem of a workload.
    Problem(Box<ProblemUpdate>),
    /// A STOP, a suspended playbook or a test.
    Notice(Box<Notice>),
    /// What a model has found about an incident.
    Conclusion(Box<ConclusionUpdate>),
}

impl MessageSubject {
    #[must_use]
    pub fn id(&self) -> &EntryId {
        match self {
            Self::Entry(entry) => &entry.id,
            Self::Gone(id) => id,
            Self::Part(update) => &update.id,
            Self::Problem(update) => &update.id,
            Self::Notice(notice) => &notice.id,
            Self::Conclusion(update) => &update.id,
        }
    }

    /// Returns the page that a conclusion belongs to, and any other subject itself.
    #[must_use]
    pub fn page(&self) -> &Self {
        match self {
            Self::Conclusion(update) => &update.page,
            other => other,
        }
    }

    /// Returns the ledger entry, if there is one.
    #[must_use]
    pub fn entry(&self) -> Option<&LedgerEntry> {
        match self {
            Self::Entry(entry) => Some(entry),
            _ => None,
        }
    }

    /// Returns the messages that are still needed on all channels. `now` is the time on the mesh's
    /// clock.
    #[must_use]
    pub fn due_messages(&self, sent_log: &SentMessageLog, now: Timestamp) -> Vec<OutgoingMessage> {
        match self {
            Self::Entry(entry) => due_entry_messages(sent_log, entry, now),
            Self::Gone(id) => due_messages_for_removed_entry(sent_log, id),
            Self::Part(update) => due_component_messages(sent_log, update),
            Self::Problem(update) => update.due_messages(sent_log),
            Self::Conclusion(update) => update.due_messages(sent_log),
            Self::Notice(notice) => {
                due_health_messages(sent_log, &notice.id, Some(!notice.is_over))
            }
        }
    }

    pub(super) fn is_channel_check(&self) -> bool {
        matches!(self, Self::Notice(notice) if notice.kind == NoticeKind::ChannelCheck)
    }

    fn needs_operator(&self) -> bool {
        match self {
            Self::Entry(entry) => needs_operator(entry),
            Self::Gone(_) | Self::Conclusion(_) => false,
            Self::Part(update) => update.state.standing.is_unhealthy(),
            Self::Problem(update) => update.pages(),
            Self::Notice(notice) => !notice.is_over,
        }
    }

    /// What is no page about a workload ranks like one of severity 2, and so keeps its order.
    fn rank(&self) -> Severity {
        match self {
            Self::Problem(update) if update.pages() => update.step.page.severity,
            _ => Severity::Two,
        }
    }

    fn history_len(&self) -> usize {
        self.entry().map_or(usize::MAX, |entry| entry.history.len())
    }
}

/// A subject that waits in a channel queue until its messages are sent.
#[derive(Clone, Debug)]
pub struct QueueItem {
    pub subject: MessageSubject,
    /// The number of emergency stops so far when the ledger entry was read.
    pub stop_epoch: u64,
    /// The item is not processed before this time.
    pub due: Option<Instant>,
}

impl QueueItem {
    fn is_due(&self, now: Instant) -> bool {
        self.due.is_none_or(|due| due <= now)
    }
}

/// The result of queueing an item.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EnqueueOutcome {
    /// The item is queued, or a newer state of its entry already was.
    Queued,
    /// The item is queued, and this entry was dropped to make room.
    Evicted(EntryId),
    /// The item was dropped: it is only a status update, and the queue is full of approval requests
    /// and pages.
    Dropped,
    /// The item is an approval request or page, but the queue is full of those. The caller must
    /// queue it again later.
    Full,
}

/// After this many attempts in a row, a page lets one other message go first. It may be the only one
/// that the channel fails to take.
const ATTEMPTS_IN_A_ROW_MAX: u32 = 8;

/// The queue of one channel.
#[derive(Debug)]
pub struct PendingItems {
    max: usize,
    order: VecDeque<EntryId>,
    items: BTreeMap<EntryId, QueueItem>,
    conclusions: Vec<QueueItem>,
    /// The last item that was taken, and how many times in a row.
    last_taken: Option<(EntryId, u32)>,
}

impl PendingItems {
    /// Creates a queue for at most `max` entries, at least one.
    #[must_use]
    pub fn new(max: usize) -> Self {
        Self {
            max: max.max(1),
            order: VecDeque::new(),
            items: BTreeMap::new(),
            conclusions: Vec::new(),
            last_taken: None,
        }
    }

    /// Returns true if the entry is queued.
    #[must_use]
    pub fn contains(&self, id: &EntryId) -> bool {
        self.items.contains_key(id)
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.items.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// Queues an item. A newer state replaces an older one and keeps its position. If the queue is
    /// full, the oldest status update is dropped.
    pub fn put(&mut self, item: QueueItem) -> EnqueueOutcome {
        let id = item.subject.id().clone();
        if matches!(item.subject, MessageSubject::Conclusion(_)) {
            self.conclusions
                .retain(|waiting| *waiting.subject.id() != id);
            self.conclusions.push(item);
            return EnqueueOutcome::Queued;
        }
        if let Some(waiting) = self.items.get_mut(&id) {
            if item.subject.history_len() >= waiting.subject.history_len() {
                *waiting = item;
            }
            return EnqueueOutcome::Queued;
        }
        let mut gone = EnqueueOutcome::Queued;
        if self.items.len() >= self.max {
            let old = self
                .order
                .iter()
                .find(|id| {
                    self.items
                        .get(*id)
                        .is_some_and(|i| !i.subject.needs_operator())
                })
                .cloned();
            match old {
                Some(old) => {
                    self.remove(&old);
                    gone = EnqueueOutcome::Evicted(old);
                }
                None if item.subject.needs_operator() => return EnqueueOutcome::Full,
                None => return EnqueueOutcome::Dropped,
            }
        }
        self.order.push_back(id.clone());
        self.items.insert(id, item);
        gone
    }

    /// Takes the oldest of the gravest items that are due at `now`.
    pub fn take_due(&mut self, now: Instant) -> Option<QueueItem> {
        let items = self.order.iter().filter_map(|id| self.items.get(id));
        let due = items.filter(|item| item.is_due(now));
        let next = due.map(|item| &item.subject).min_by_key(|subject| {
            let is_page = matches!(subject, MessageSubject::Problem(_));
            let attempts = if is_page {
                self.attempts_at(subject.id())
            } else {
                0
            };
            (
                attempts >= ATTEMPTS_IN_A_ROW_MAX,
                Reverse(subject.rank()),
                attempts,
            )
        });
        let Some(id) = next.map(|subject| subject.id().clone()) else {
            let index = self.conclusions.iter().position(|item| item.is_due(now))?;
            return Some(self.conclusions.remove(index));
        };
        self.last_taken = Some((id.clone(), self.attempts_at(&id).saturating_add(1)));
        self.remove(&id)
    }

    fn attempts_at(&self, id: &EntryId) -> u32 {
        let last = self.last_taken.as_ref().filter(|(last, _)| last == id);
        last.map_or(0, |(_, attempts)| *attempts)
    }

    /// Removes the messages about workloads' pages.
    pub fn remove_pages(&mut self) {
        self.items
            .retain(|_, item| !matches!(item.subject, MessageSubject::Problem(_)));
        self.order.retain(|id| self.items.contains_key(id));
    }

    /// Replaces the waiting conclusions. One that has failed keeps its pause.
    pub(super) fn replace_conclusions(&mut self, updates: Vec<ConclusionUpdate>) {
        let old = std::mem::take(&mut self.conclusions);
        for update in updates.into_iter().take(self.max) {
            let same = old.iter().find(|item| *item.subject.id() == update.id);
            self.conclusions.push(QueueItem {
                subject: MessageSubject::Conclusion(Box::new(update)),
                stop_epoch: 0,
                due: same.and_then(|item| item.due),
            });
        }
    }

    /// Returns true if a page or a request for approval could be sent now.
    pub(super) fn has_due_page(&self, now: Instant) -> bool {
        let mut items = self.items.values();
        items.any(|item| item.is_due(now) && item.subject.needs_operator())
    }

    /// Returns the earliest time at which a delayed item is due.
    #[must_use]
    pub fn next_due(&self) -> Option<Instant> {
        let items = self.items.values().chain(&self.conclusions);
        items.filter_map(|item| item.due).min()
    }

    fn remove(&mut self, id: &EntryId) -> Option<QueueItem> {
        self.order.retain(|waiting| waiting != id);
        self.items.remove(id)
    }
}
