//! Decides which notifications to send about a ledger entry, based only on its state and on the
//! notifications already sent.

use super::sent_log::{ChatMessageStage, LastMessage, OpenAlert, SentMessageLog};
use picket_core::coordination::LedgerEntry;
use picket_core::ids::EntryId;
use picket_core::ledger::EntryState;
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};

/// A service that Picket sends notifications to.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NotificationChannel {
    Slack,
    Teams,
    PagerDuty,
    Webhook,
}

impl NotificationChannel {
    pub const ALL: [Self; 4] = [Self::Slack, Self::Teams, Self::PagerDuty, Self::Webhook];
    /// The channels that get every approval request and its result.
    const CHATS: [Self; 3] = [Self::Slack, Self::Teams, Self::Webhook];

    /// Returns the name used in metrics.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Slack => "slack",
            Self::Teams => "teams",
            Self::PagerDuty => "pagerduty",
            Self::Webhook => "webhook",
        }
    }
}

/// What a notification does in a chat or in PagerDuty.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash)]
pub enum MessageKind {
    /// Ask for approval, with buttons if the channel supports them.
    Ask,
    /// Remove the buttons of an earlier approval request, because a new request replaces it.
    AskedAgain,
    /// Remove the buttons, because the approval request was decided or the action is in progress.
    Answered,
    /// Ask an operator to investigate the entry.
    Page,
    /// Report that the entry has reached a final state.
    Over,
    /// The ledger no longer contains the entry.
    Gone,
    /// Open a PagerDuty alert, or update the open one.
    Raise,
    /// Close the PagerDuty alert.
    Resolve,
    /// Say what a model has found, in a message that follows the page.
    Conclusion,
    /// Add what a model has found to an open card, or put it beside an open alert.
    Amend,
    /// Report an action that no person has approved, or an undo. It needs no answer.
    Change,
}

impl MessageKind {
    /// Returns the name used in metrics.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Ask => "ask",
            Self::AskedAgain => "asked_again",
            Self::Answered => "answered",
            Self::Page => "page",
            Self::Over => "over",
            Self::Gone => "gone",
            Self::Raise => "raise",
            Self::Resolve => "resolve",
            Self::Conclusion => "conclusion",
            Self::Amend => "amend",
            Self::Change => "change",
        }
    }

    pub(super) fn count(self, receiver: &str, channel: NotificationChannel, result: &'static str) {
        metrics::counter!("picket_chatops_sent_total", "channel" => channel.as_str(), "say" => self.as_str(), "result" => result, "receiver" => receiver.to_owned()).increment(1);
    }
}

/// A notification to send about a ledger entry on one channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutgoingMessage {
    pub channel: NotificationChannel,
    pub kind: MessageKind,
    pub entry: EntryId,
    /// Length of the entry's state history. Distinguishes repeated visits to the same state.
    pub step: usize,
}

/// The kind of operator attention that a ledger entry needs.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum AttentionNeeded {
    /// The entry is waiting for approval.
    Asking,
    /// The entry is waiting for an operator to investigate.
    Paging,
    /// The action is in progress and needs no attention.
    InProgress,
    /// The entry has reached a final state.
    Over,
}

fn attention_needed(entry: &LedgerEntry) -> AttentionNeeded {
    match entry.state {
        EntryState::AwaitingApproval => AttentionNeeded::Asking,
        // The action was first graded as successful, but later caused harm and was not undone.
        EntryState::Settled if entry.paging => AttentionNeeded::Paging,
        state if state.is_terminal() => AttentionNeeded::Over,
        EntryState::Indeterminate | EntryState::UndoFailed => AttentionNeeded::Paging,
        _ if entry.paging => AttentionNeeded::Paging,
        _ => AttentionNeeded::InProgress,
    }
}

/// Returns true if the entry needs approval or investigation. Messages about such entries must
/// never be dropped silently.
#[must_use]
pub fn needs_operator(entry: &LedgerEntry) -> bool {
    matches!(
        attention_needed(entry),
        AttentionNeeded::Asking | AttentionNeeded::Paging
    )
}

/// Returns the messages that are still needed for an entry on all channels, in order. `now` is the
/// time on the mesh's clock. No approval is requested after its deadline.
#[must_use]
pub fn due_entry_messages(
    previous: &SentMessageLog,
    entry: &LedgerEntry,
    now: Timestamp,
) -> Vec<OutgoingMessage> {
    let sent_log = previous.messages_for(&entry.id);
    let out = |channel: NotificationChannel| {
        move |kind: MessageKind| OutgoingMessage {
            channel,
            kind,
            entry: entry.id.clone(),
            step: entry.history.len(),
        }
    };
    let mut all = Vec::new();
    for channel in NotificationChannel::CHATS {
        // A webhook may lead to a pager.
        if channel == NotificationChannel::Webhook
            && entry.suggestion.is_some()
            && attention_needed(entry) == AttentionNeeded::Asking
        {
            continue;
        }
        all.extend(
            due_chat_messages(sent_log.and_then(|s| s.last_message(channel)), entry, now)
                .into_iter()
                .map(out(channel)),
        );
    }
    all.extend(
        due_alert_message(sent_log.and_then(|s| s.alarm), entry)
            .map(out(NotificationChannel::PagerDuty)),
    );
    all
}

/// Returns the messages that close the open chat messages and the alert of an entry that was
/// removed from the ledger.
#[must_use]
pub fn due_messages_for_removed_entry(
    previous: &SentMessageLog,
    id: &EntryId,
) -> Vec<OutgoingMessage> {
    let Some(sent_log) = previous.messages_for(id) else {
        return Vec::new();
    };
    let chats = NotificationChannel::CHATS
        .into_iter()
        .filter(|c| sent_log.last_message(*c).is_some())
        .map(|c| (c, MessageKind::Gone));
    let alert = sent_log
        .alarm
        .map(|_| (NotificationChannel::PagerDuty, MessageKind::Resolve));
    chats
        .chain(alert)
        .map(|(channel, kind)| OutgoingMessage {
            channel,
            kind,
            entry: id.clone(),
            step: usize::MAX,
        })
        .collect()
}

fn due_chat_messages(
    last: Option<&LastMessage>,
    entry: &LedgerEntry,
    now: Timestamp,
) -> Vec<MessageKind> {
    let step = entry.history.len();
    let before = last.map(|t| (t.stage, t.step));
    match (before, attention_needed(entry)) {
        (Some((ChatMessageStage::Asked, of)), AttentionNeeded::Asking) if of == step => vec![],
        (_, AttentionNeeded::Asking) if entry.deadline.is_some_and(|deadline| deadline <= now) => {
            vec![]
        }
        (Some((ChatMessageStage::Asked, _)), AttentionNeeded::Asking) => {
            vec![MessageKind::AskedAgain, MessageKind::Ask]
        }
        (_, AttentionNeeded::Asking) => vec![MessageKind::Ask],
        (Some((ChatMessageStage::Paged, of)), AttentionNeeded::Paging) if of == step => vec![],
        (Some((ChatMessageStage::Asked, _)), AttentionNeeded::Paging) => {
            vec![MessageKind::Answered, MessageKind::Page]
        }
        (_, AttentionNeeded::Paging) => vec![MessageKind::Page],
        (
            Some((ChatMessageStage::Asked | ChatMessageStage::Paged, _)),
            AttentionNeeded::InProgress,
        ) => {
            vec![MessageKind::Answered]
        }
        (Some(_), AttentionNeeded::Over) => vec![MessageKind::Over],
        (None | Some((ChatMessageStage::Answered, _)), AttentionNeeded::InProgress)
        | (None, AttentionNeeded::Over) => {
            vec![]
        }
    }
}

/// Decides whether to raise or resolve the entry's PagerDuty alert. The alert is open while an
/// action of severity 1 or 2 or an offered mitigation is unfinished, or while the entry needs
/// investigation. An undo gets its own alert only if it needs investigation.
fn due_alert_message(open: Option<OpenAlert>, entry: &LedgerEntry) -> Option<MessageKind> {
    let looks = attention_needed(entry) == AttentionNeeded::Paging;
    let is_severe = entry.alert_severity().number() <= 2
        && entry.parent.is_none()
        && attention_needed(entry) != AttentionNeeded::Over;
    match open {
        None => (looks || is_severe).then_some(MessageKind::Raise),
        // Update the alert, because the action has failed. An operator may have acknowledged the
        // alert while it was only an approval request.
        Some(alarm) if looks => {
            (!alarm.looks || alarm.step != entry.history.len()).then_some(MessageKind::Raise)
        }
        Some(_) => (!is_severe).then_some(MessageKind::Resolve),
    }
}
