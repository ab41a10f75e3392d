//! Decides where a model's conclusion goes. It only ever follows a page or a request for approval
//! that the channel has got, so it wakes nobody.

use super::conclusion_update::{Advice, ConclusionUpdate};
use super::decide::{MessageKind, NotificationChannel};
use super::entry_cache::EntryCache;
use super::pending::MessageSubject;
use super::problems::ProblemUpdate;
use super::queue::ChannelQueue;
use super::sent_log::{SentMessageLog, SentMessageLogFile};
use crate::routing::routes::Routes;
use crate::routing::surroundings::Surroundings;
use picket_core::action::Digest;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::{EntryId, IncidentId};
use picket_core::investigation::PublishedInvestigation;
use picket_core::ledger::EntryState;
use picket_core::pages::{Need, Step, StepKind, Told};
use picket_core::steering::IncidentRef;
use picket_core::time::Clock;
use std::cmp::Reverse;
use std::sync::Arc;

/// Starts the id of a message of its own, which ends with the incident's.
const FOLLOWS_PREFIX: &str = "conclusion-";
/// Starts the id of a change to a card or an alert, which ends with the id of that.
const AMENDS_PREFIX: &str = "amended-";

/// Queues the conclusions that each channel lacks.
pub struct ConclusionNotifier {
    pub entry_cache: Arc<EntryCache>,
    /// The log of messages about ledger entries.
    pub of_entries: Arc<SentMessageLogFile>,
    /// The log of messages about workloads, which also records the conclusions.
    pub of_workloads: Arc<SentMessageLogFile>,
    pub routes: Routes,
    /// The mesh's clock.
    pub clock: Clock,
}

impl ConclusionNotifier {
    pub(super) fn enqueue(&self, needs: &[Need], around: &Surroundings, queue: &ChannelQueue) {
        let (receiver, channel) = (queue.receiver(), queue.channel());
        let has_records = self.of_workloads.read(|all| {
            let mut ids = all.of(receiver).ids().map(EntryId::as_str);
            ids.any(|id| id.starts_with(FOLLOWS_PREFIX) || id.starts_with(AMENDS_PREFIX))
        });
        if !has_records && around.investigated().next().is_none() {
            return queue.replace_conclusions(Vec::new());
        }
        // Copies, because a worker must not wait for the lock to record a page.
        let copy = |file: &SentMessageLogFile| file.read(|all| all.of(receiver).clone());
        let (of_entries, of_workloads) = (copy(&self.of_entries), copy(&self.of_workloads));
        let open = of_entries.ids().filter_map(|id| self.entry_cache.get(id));
        let heard = Heard {
            channel,
            entries: Vec::from_iter(open.filter(|entry| of_entries.is_open(&entry.id, channel))),
            of_entries,
            of_workloads,
        };
        for id in heard.of_workloads.ids() {
            if heard.is_obsolete(id, around) {
                // The worker reports a file that cannot be written.
                let forget = |all: &mut SentMessageLog| all.of_mut(receiver).forget(id, channel);
                _ = self.of_workloads.update_and_save(forget);
            }
        }
        let now = (self.clock)();
        let updates = around
            .investigated()
            .filter_map(|incident| around.investigation_for(incident, receiver, &self.routes))
            .flat_map(|found| heard.updates(found, needs, around));
        let due = updates.filter(|update| {
            let due = update.due_messages(&heard.of_workloads);
            let pages = match update.page {
                MessageSubject::Problem(_) => &heard.of_workloads,
                _ => &heard.of_entries,
            };
            due.iter().any(|message| message.channel == channel)
                && update.has_open_page(pages, channel, now)
        });
        queue.replace_conclusions(due.collect());
    }
}

/// What one channel of one receiver has got.
struct Heard {
    channel: NotificationChannel,
    of_entries: SentMessageLog,
    of_workloads: SentMessageLog,
    /// Those with an open message or alert.
    entries: Vec<LedgerEntry>,
}

impl Heard {
    /// Returns true for the record of a conclusion that cannot become due again.
    fn is_obsolete(&self, id: &EntryId, around: &Surroundings) -> bool {
        let messages = self.of_workloads.messages_for(id);
        if messages.is_none_or(|messages| messages.last_message(self.channel).is_none()) {
            return false;
        }
        if let Some(incident) = id.as_str().strip_prefix(FOLLOWS_PREFIX) {
            return around.has_ended(&IncidentId::from(incident));
        }
        let page = id.as_str().strip_prefix(AMENDS_PREFIX).map(EntryId::from);
        let logs = [&self.of_entries, &self.of_workloads];
        page.is_some_and(|page| !logs.iter().any(|log| log.is_open(&page, self.channel)))
    }

    fn updates(
        &self,
        found: &PublishedInvestigation,
        needs: &[Need],
        around: &Surroundings,
    ) -> Vec<ConclusionUpdate> {
        let is_its = |need: &&Need| need.page.incident == found.incident;
        let open = needs.iter().filter(|need| need.page.over_at.is_none());
        let needs = Vec::from_iter(open.filter(is_its));
        let entries = self.entries.iter();
        let entries = entries.filter(|entry| entry.proposal.incident == found.incident);
        let is_muted = |entry: &&LedgerEntry| is_muted(entry, found, &needs, around);
        let unmuted = entries.clone().filter(|entry| !is_muted(entry));
        // A mute closes a workload's page, so none is found then.
        let page = self.page(&needs);

        let mut updates = Vec::new();
        if self.channel == NotificationChannel::PagerDuty {
            updates.extend(unmuted.filter_map(|entry| self.amend_alert(found, entry)));
            updates.extend(page.zip(Advice::for_page(found)).map(|(page, advice)| {
                let key = page.step.key as usize;
                amend(MessageSubject::Problem(Box::new(page)), key, advice)
            }));
            return updates;
        }
        // No mute holds back a card, so none may hide the warning on it.
        updates.extend(entries.filter_map(|entry| self.amend_card(found, entry)));
        let key = page.as_ref().map_or(0, |page| page.step.key as usize);
        let page = page.map(|page| MessageSubject::Problem(Box::new(page)));
        let page = page.or_else(|| {
            let newest_offer = unmuted.min_by_key(|entry| {
                let proposed_at = entry.history.first().map(|(at, _)| *at);
                (entry.suggestion.is_some(), Reverse(proposed_at))
            });
            newest_offer.map(entry_subject)
        });
        updates.extend(page.zip(Advice::for_page(found)).map(|(page, advice)| {
            // It grows with each run, and with each page that calls a person anew.
            let version = usize::try_from(advice.run.started_at.0).unwrap_or_default() + key;
            ConclusionUpdate {
                id: format!("{FOLLOWS_PREFIX}{}", found.incident).into(),
                kind: MessageKind::Conclusion,
                version,
                page,
                advice,
            }
        }));
        updates
    }

    /// Returns the open page that stands for one of an incident's. An agent's incident may have
    /// taken over from the one that paged.
    fn page(&self, needs: &[&Need]) -> Option<ProblemUpdate> {
        let stands_for = |told: &Told, need: &Need| {
            let page = &need.page;
            let was_taken_over =
                told.is_observers && page.context.workloads.contains(&told.workload);
            told.incident == page.incident
                || (told.agent == need.agent()
                    && (told.workload == page.workload || was_taken_over))
        };
        let pages = self.of_workloads.pages(self.channel);
        let pairs = pages.flat_map(|told| needs.iter().map(move |need| (told, *need)));
        let (told, need) = pairs
            .filter(|(told, need)| stands_for(told, need))
            .max_by_key(|(told, need)| (told.is_of(&need.page), !need.is_observers))?;
        let step = Step {
            kind: StepKind::Record,
            key: told.key,
            page: need.page.clone(),
            told: told.clone(),
        };
        Some(ProblemUpdate::new(step, Some(told.clone())))
    }

    fn amend_card(
        &self,
        found: &PublishedInvestigation,
        entry: &LedgerEntry,
    ) -> Option<ConclusionUpdate> {
        let messages = self.of_entries.messages_for(&entry.id)?;
        let card = messages.last_message(self.channel)?;
        // The new buttons have to be signed exactly as the old ones.
        let can_sign = card.post.as_ref()?.stop_epoch.is_some() && entry.deadline.is_some();
        let is_open =
            entry.state == EntryState::AwaitingApproval && card.step == entry.history.len();
        let advice = Advice::for_card(found, entry).filter(|_| can_sign && is_open)?;
        Some(amend(entry_subject(entry), card.step, advice))
    }

    fn amend_alert(
        &self,
        found: &PublishedInvestigation,
        entry: &LedgerEntry,
    ) -> Option<ConclusionUpdate> {
        let alert = self.of_entries.messages_for(&entry.id)?.alarm?;
        let advice = match entry.state {
            EntryState::AwaitingApproval => Advice::for_card(found, entry),
            _ if alert.looks => Advice::for_page(found),
            // Nobody has anything to decide, and whoever approved may have resolved the alert.
            _ => None,
        };
        let advice = advice.filter(|advice| advice.run.conclusion.is_some())?;
        Some(amend(entry_subject(entry), alert.step, advice))
    }
}

fn entry_subject(entry: &LedgerEntry) -> MessageSubject {
    MessageSubject::Entry(Box::new(entry.clone()))
}

/// `edition` changes when a new card or alert replaces the one with the same id.
fn amend(page: MessageSubject, edition: usize, advice: Advice) -> ConclusionUpdate {
    let digest = Digest::of(format!("{edition} {}", advice.words().text()).as_bytes());
    ConclusionUpdate {
        id: format!("{AMENDS_PREFIX}{}", page.id()).into(),
        kind: MessageKind::Amend,
        version: usize::from_str_radix(&digest.0[..8], 16).unwrap_or_default(),
        page,
        advice,
    }
}

fn is_muted(
    entry: &LedgerEntry,
    found: &PublishedInvestigation,
    needs: &[&Need],
    around: &Surroundings,
) -> bool {
    let (Some((steering, now)), Some(service)) = (&around.mutes, found.services.first()) else {
        return false;
    };
    let incident = IncidentRef {
        id: found.incident.clone(),
        service: service.clone(),
        agent: entry.proposal.agent,
    };
    let page = needs.first().map(|need| &need.page);
    let onset = page.map_or(entry.proposal.evidence_echo, |page| page.since);
    let worsened_at = page.and_then(|page| page.context.worsened_at.max(page.context.cut_off_at));
    let mut mutes = steering.mutes_of(&incident, onset, worsened_at, *now);
    mutes.next().is_some()
}
