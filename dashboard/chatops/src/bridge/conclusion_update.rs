//! What a model has found, as a message that belongs to a page or to a request for approval.

use super::decide::{MessageKind, NotificationChannel, OutgoingMessage};
use super::pending::MessageSubject;
use super::sent_log::{ChatMessageStage, SentMessageLog};
use crate::text::sanitize_line;
use picket_core::action::Action;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::{EntryId, IncidentId, ServiceId};
use picket_core::investigation::{Investigation, PublishedInvestigation};
use picket_core::time::Timestamp;
use picket_core::words::ConclusionWords;

/// Longer than any text that [`ConclusionWords`] takes from a model.
const LINE_CHARS_MAX: usize = 700;

#[derive(Clone, Debug, PartialEq)]
pub struct ConclusionUpdate {
    /// The key in the sent log.
    pub id: EntryId,
    /// [`MessageKind::Conclusion`], [`MessageKind::Amend`], or [`MessageKind::Ask`] for a new card.
    pub kind: MessageKind,
    /// The sent log keeps it, so that the same is not said twice.
    pub version: usize,
    /// The workload's page or the ledger entry that the channel has heard of.
    pub page: MessageSubject,
    pub advice: Advice,
}

/// One run of a model, and the offer that the reader has before them.
#[derive(Clone, Debug, PartialEq)]
pub struct Advice {
    pub incident: IncidentId,
    pub service: ServiceId,
    pub run: Investigation,
    pub offer: Option<Action>,
}

impl Advice {
    /// Returns the newest conclusion.
    pub(crate) fn for_page(found: &PublishedInvestigation) -> Option<Self> {
        let run = Some(found.shown()).filter(|run| run.conclusion.is_some())?;
        Self::new(found, run, run.offer.as_ref())
    }

    /// Returns the run about the entry's action, also if it has no conclusion.
    pub(crate) fn for_card(found: &PublishedInvestigation, entry: &LedgerEntry) -> Option<Self> {
        // An undo names the action that it reverses, so a verdict would say the opposite.
        let action = entry.parent.is_none().then_some(entry.work.action())?;
        Self::new(found, found.about(&entry.id, action)?, Some(action))
    }

    fn new(
        found: &PublishedInvestigation,
        run: &Investigation,
        offer: Option<&Action>,
    ) -> Option<Self> {
        Some(Self {
            incident: found.incident.clone(),
            service: found.services.first()?.clone(),
            run: run.clone(),
            offer: offer.cloned(),
        })
    }

    /// Returns the words without invisible characters. Each channel still has to escape them.
    #[must_use]
    pub fn words(&self) -> ConclusionWords {
        let mut words = ConclusionWords::of(&self.run, self.offer.as_ref());
        let lines = words.lines.iter_mut();
        let texts = lines.flat_map(|(label, text)| [label, text]);
        for text in texts.chain(&mut words.warning).chain([&mut words.note]) {
            *text = sanitize_line(text, LINE_CHARS_MAX);
        }
        words
    }
}

impl ConclusionUpdate {
    pub(super) fn due_messages(&self, sent: &SentMessageLog) -> Vec<OutgoingMessage> {
        let is_due = |channel: &NotificationChannel| {
            let messages = sent.messages_for(&self.id);
            let last = messages.and_then(|messages| messages.last_message(*channel));
            last.is_none_or(|last| match self.kind {
                MessageKind::Amend => last.step != self.version,
                _ => last.step < self.version,
            })
        };
        let due = NotificationChannel::ALL.into_iter().filter(is_due);
        due.map(|channel| OutgoingMessage {
            channel,
            kind: self.kind,
            entry: self.id.clone(),
            step: self.version,
        })
        .collect()
    }

    /// Returns true if the page is open, and is the last that the channel has heard. Otherwise an
    /// update would open an alert again, or give its buttons back to a card that was decided.
    pub(super) fn has_open_page(
        &self,
        pages: &SentMessageLog,
        channel: NotificationChannel,
        now: Timestamp,
    ) -> bool {
        let id = self.page.id();
        if let MessageSubject::Problem(update) = &self.page {
            return pages.page(id, channel) == update.before.as_ref();
        }
        let last = pages.messages_for(id);
        let last = last.and_then(|messages| messages.last_message(channel));
        let is_card = self.kind == MessageKind::Amend && channel == NotificationChannel::Slack;
        let due = self.page.due_messages(pages, now);
        pages.is_open(id, channel)
            && due.iter().all(|message| message.channel != channel)
            && (!is_card || last.is_some_and(|last| last.stage == ChatMessageStage::Asked))
    }
}
