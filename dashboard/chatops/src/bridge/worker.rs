//! Processes the queue of one channel: sends messages, records them, and backs off
//! while the channel is down.

use super::decide::{MessageKind, NotificationChannel, OutgoingMessage, needs_operator};
use super::pending::{MessageSubject, QueueItem};
use super::queue::{ChannelQueue, ChannelSender};
use super::sent_log::SentMessageLogFile;
use crate::retry::RetryLimits;
use picket_core::ledger::EntryState;
use picket_core::ports::{PortError, PortResult};
use picket_core::severity::Severity;
use picket_core::time::Clock;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Sends the queued notifications of one channel, such as Slack, and retries after failures.
pub struct ChannelWorker<D> {
    /// Sends the messages.
    pub deliver: D,
    /// The queue to process.
    pub queue: Arc<ChannelQueue>,
    /// The recorded messages about ledger entries.
    pub store: Arc<SentMessageLogFile>,
    /// The recorded messages about components and workloads.
    pub parts: Arc<SentMessageLogFile>,
    /// The mesh's clock, which a demo may speed up. Approval deadlines use it.
    pub clock: Clock,
    pub pauses: RetryDelays,
}

/// How long to wait after failures.
#[derive(Copy, Clone, Debug)]
pub struct RetryDelays {
    /// Back-off while the channel is down.
    pub down: RetryLimits,
    /// Delay before resending an approval request or page that the channel rejected.
    pub refused: Duration,
}

impl Default for RetryDelays {
    fn default() -> Self {
        Self {
            down: RetryLimits {
                base_ms: 1000,
                cap_ms: 30_000,
                attempts: u32::MAX,
            },
            refused: Duration::from_secs(60),
        }
    }
}

impl RetryDelays {
    /// Returns false if the channel has answered, and has rejected the message.
    pub(super) const fn is_down(error: &PortError) -> bool {
        matches!(
            error,
            PortError::Unavailable { .. } | PortError::Full { .. } | PortError::Timeout { .. }
        )
    }

    /// Returns the pause after so many failures in a row.
    pub(super) fn after(&self, error: &PortError, failures: u32) -> Duration {
        let own_ms = self.down.wait_ms(failures, None, rand::random());
        let own_ms = own_ms.unwrap_or(self.down.cap_ms);
        Duration::from_millis(match error {
            PortError::Full { retry_after_ms, .. } => {
                own_ms.max((*retry_after_ms).min(RETRY_AFTER_MAX_MS))
            }
            _ => own_ms,
        })
    }
}

/// Upper limit for the delay that a channel can request with `Retry-After`.
const RETRY_AFTER_MAX_MS: u64 = 10 * 60_000;
/// Maximum number of messages sent for one queue item, which guards against an endless loop. Two
/// are normally enough: one withdraws an approval request and one posts its replacement.
const MESSAGES_PER_ITEM_MAX: usize = 4;

/// A page waits at most this long for the answer to a conclusion that is on its way. To hang up at
/// once would often send that conclusion twice.
const CONCLUSION_GRACE: Duration = Duration::from_secs(1);
/// How long a conclusion waits after a failure. Other messages do not wait with it.
const CONCLUSION_PAUSE: Duration = Duration::from_secs(10);

/// A repair that shares an alert raises its own this soon after that one has ended.
const SAME_CHANGE_PAUSE: Duration = Duration::from_secs(10);

/// Why an item could not be processed.
enum SendError {
    /// The channel is down.
    Down(PortError),
    /// The channel rejected an approval request or page, which must not be dropped.
    Refused(PortError),
}

impl<D: ChannelSender> ChannelWorker<D> {
    /// Runs until it is dropped.
    pub async fn run(self) {
        let mut failures = 0_u32;
        loop {
            let item = self.queue.take().await;
            if let Err(error) = self.process(item).await {
                failures = failures.saturating_add(1);
                tokio::time::sleep(self.pauses.after(&error, failures)).await;
            } else {
                failures = 0;
            }
        }
    }

    /// Sends the messages of an item that was taken from the queue.
    ///
    /// # Errors
    /// Returns an error if the channel is down. The item is then back in the queue.
    pub async fn process(&self, item: QueueItem) -> PortResult<()> {
        if matches!(item.subject, MessageSubject::Conclusion(_)) {
            self.process_conclusion(item).await;
            return Ok(());
        }
        if self.has_alerted_for_same_change(&item.subject) {
            let due = Some(Instant::now() + SAME_CHANGE_PAUSE);
            self.queue
                .finish_current_item(Some(QueueItem { due, ..item }));
            return Ok(());
        }
        let channel = self.queue.channel().as_str();
        let receiver = self.queue.receiver();
        match self.send_due(&item).await {
            Ok(()) => self.queue.finish_current_item(None),
            Err(SendError::Refused(error)) => {
                tracing::error!(receiver, channel, entry = %item.subject.id(), %error, "channel rejected an approval request or page; retrying");
                let page = (!item.subject.is_channel_check()).then(|| item.subject.id());
                self.queue.record_failure(error, page);
                self.queue.finish_current_item(Some(QueueItem {
                    due: Some(Instant::now() + self.pauses.refused),
                    ..item
                }));
            }
            Err(SendError::Down(error)) => {
                tracing::warn!(receiver, channel, entry = %item.subject.id(), %error, "channel is down; retrying");
                self.queue.record_failure(error.clone(), None);
                self.queue.finish_current_item(Some(item));
                return Err(error);
            }
        }
        Ok(())
    }

    /// Returns true if a repair would raise an alert, although the receiver has one open for the same
    /// change. A repair that has gone wrong always raises its own.
    fn has_alerted_for_same_change(&self, subject: &MessageSubject) -> bool {
        const PAGER: NotificationChannel = NotificationChannel::PagerDuty;
        let MessageSubject::Entry(entry) = subject else {
            return false;
        };
        let is_routine = entry.state == EntryState::AwaitingApproval || !needs_operator(entry);
        let raises = || {
            self.next_due_message(subject)
                .is_some_and(|next| next.kind == MessageKind::Raise)
        };
        let change = (is_routine && raises()).then(|| self.deliver.change_of(entry));
        change.flatten().is_some_and(|change| {
            let (receiver, severity) = (self.queue.receiver(), entry.alert_severity());
            let has_page = self.parts.read(|all| {
                let mut pages = all.of(receiver).pages(PAGER);
                pages.any(|page| page.incident == change.incident && page.severity >= severity)
            });
            let has_request = self.store.read(|all| {
                let mut others = change.entries.iter();
                others.any(|other| all.of(receiver).is_open(other, PAGER))
            });
            // Another repair's alert may have only severity 2.
            has_page || (has_request && severity < Severity::One)
        })
    }

    async fn process_conclusion(&self, item: QueueItem) {
        let page_waits = async {
            tokio::time::sleep(CONCLUSION_GRACE).await;
            self.queue.wait_for_page().await;
        };
        let pause = tokio::select! {
            sent = self.send_due(&item) => sent.err().map(|(SendError::Down(error) | SendError::Refused(error))| {
                tracing::warn!(receiver = self.queue.receiver(), entry = %item.subject.id(), %error, "cannot send a conclusion; retrying");
                self.pauses.after(&error, 1)
            }),
            () = page_waits => Some(Duration::ZERO),
        };
        let again = pause.map(|pause| QueueItem {
            due: Some(Instant::now() + CONCLUSION_PAUSE.max(pause)),
            ..item
        });
        self.queue.finish_current_item(again);
    }

    async fn send_due(&self, item: &QueueItem) -> Result<(), SendError> {
        for _ in 0..MESSAGES_PER_ITEM_MAX {
            let Some(next) = self.next_due_message(&item.subject) else {
                return Ok(());
            };
            let page = item.subject.page();
            let post = self.sent_log_for(page).read(|sent_log| {
                let messages = sent_log.of(self.queue.receiver()).messages_for(page.id());
                messages?.post(next.channel)
            });
            let sent = self
                .deliver
                .send(next.kind, &item.subject, item.stop_epoch, post.as_ref())
                .await;
            let (result, post) = match sent {
                Ok(post) => {
                    self.queue.record_acceptance(item.subject.id());
                    ("sent", post)
                }
                Err(error) if RetryDelays::is_down(&error) => {
                    self.count_message(next.kind, "down");
                    return Err(SendError::Down(error));
                }
                Err(error)
                    if matches!(
                        next.kind,
                        MessageKind::Ask | MessageKind::Page | MessageKind::Raise
                    ) || item.subject.is_channel_check() =>
                {
                    self.count_message(next.kind, "refused");
                    return Err(SendError::Refused(error));
                }
                Err(error) => {
                    let channel = self.queue.channel().as_str();
                    tracing::error!(receiver = self.queue.receiver(), channel, entry = %next.entry, say = next.kind.as_str(), %error, "channel rejected a status update; skipping it");
                    ("refused", post)
                }
            };
            self.count_message(next.kind, result);
            self.record_sent_message(&next, &item.subject, post);
        }
        Ok(())
    }

    fn next_due_message(&self, subject: &MessageSubject) -> Option<OutgoingMessage> {
        if subject.is_channel_check() {
            let channel = self.queue.channel();
            return self.queue.has_missed_last().then(|| OutgoingMessage {
                channel,
                kind: match channel {
                    NotificationChannel::PagerDuty => MessageKind::Resolve,
                    _ => MessageKind::Over,
                },
                entry: subject.id().clone(),
                step: 0,
            });
        }
        if let MessageSubject::Conclusion(update) = subject {
            let (receiver, channel) = (self.queue.receiver(), self.queue.channel());
            let pages = self.sent_log_for(&update.page);
            if !pages.read(|all| update.has_open_page(all.of(receiver), channel, (self.clock)())) {
                return None;
            }
        }
        let all = self.sent_log_for(subject).read(|sent_log| {
            subject.due_messages(sent_log.of(self.queue.receiver()), (self.clock)())
        });
        all.into_iter()
            .find(|out| out.channel == self.queue.channel())
    }

    fn sent_log_for(&self, subject: &MessageSubject) -> &SentMessageLogFile {
        match subject {
            MessageSubject::Entry(_) | MessageSubject::Gone(_) => &self.store,
            _ => &self.parts,
        }
    }

    fn record_sent_message(
        &self,
        sent: &OutgoingMessage,
        subject: &MessageSubject,
        post: Option<crate::slack::client::PostedMessageRef>,
    ) {
        let noted: PortResult<()> =
            self.sent_log_for(subject)
                .record(self.queue.receiver(), sent, subject, post);
        if let Err(error) = noted {
            tracing::error!(%error, "cannot record a sent message; a restart will send it again");
            metrics::counter!("picket_chatops_unnoted_total").increment(1);
        }
    }

    fn count_message(&self, kind: MessageKind, result: &'static str) {
        kind.count(self.queue.receiver(), self.queue.channel(), result);
    }
}
