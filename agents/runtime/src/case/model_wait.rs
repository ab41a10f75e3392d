//! Lets an unattended repair wait for a model's verdict. A warning turns the repair into an offer,
//! which is the model's only power over the rules. A repair that needs a preview waits in the ledger,
//! because only the preview shows whether a person will merge it.

use super::IncidentCase;
use crate::cluster::ClusterView;
use picket_core::action::Action;
use picket_core::coordination::LedgerEntry;
use picket_core::diagnosis::Diagnosis;
use picket_core::investigation::{InvestigationEnd, PublishedInvestigation, is_same_step};
use picket_core::ledger::EntryState;
use picket_core::time::Timestamp;

/// A strong model answers in about half a minute.
const MODEL_WAIT_MS: i64 = 45_000;
const WAITS_FOR_MODEL: &str = "a model judges the repair first, for at most 45 s";

#[derive(Clone, Debug)]
struct ModelWait {
    action: Action,
    since: Timestamp,
    until: Timestamp,
    is_warned: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct ModelWaits {
    /// Each repair waits only once, so these are as few as the incident's remedies.
    all: Vec<ModelWait>,
    /// True if the latest diagnosis ended in one of them, or while there is an `entry`.
    pub is_waiting: bool,
    /// The repair that waits in the ledger.
    entry: Option<Box<LedgerEntry>>,
}

impl ModelWaits {
    fn of(&self, action: &Action) -> Option<&ModelWait> {
        let mut all = self.all.iter();
        all.find(|wait| is_same_step(&wait.action, action))
    }

    pub fn has_begun(&self, action: &Action) -> bool {
        self.of(action).is_some()
    }

    fn begin(&mut self, action: &Action, now: Timestamp) {
        self.all.push(ModelWait {
            action: action.clone(),
            since: now,
            until: now.plus_ms(MODEL_WAIT_MS),
            is_warned: false,
        });
    }

    fn is_warned(&self, action: &Action) -> bool {
        self.of(action).is_some_and(|wait| wait.is_warned)
    }

    /// Returns the repair that still waits in the ledger, although its wait is over.
    pub fn judged_entry(&self, now: Timestamp) -> Option<&LedgerEntry> {
        let entry = self.entry.as_deref()?;
        (self.of(entry.work.action())?.until <= now).then_some(entry)
    }

    /// Returns true if the entry would run against a model's warning, without a person's approval.
    pub fn forbids(&self, entry: &LedgerEntry) -> bool {
        entry.approved_by.is_none()
            && entry.proposal.approval_reasons.is_empty()
            && self.is_warned(entry.work.action())
    }

    pub fn warned(&self) -> Vec<Action> {
        let warned = self.all.iter().filter(|wait| wait.is_warned);
        warned.map(|wait| wait.action.clone()).collect()
    }
}

impl IncidentCase {
    #[must_use]
    pub fn awaits_model(&self) -> bool {
        self.is_open() && self.model_waits.is_waiting
    }

    pub(crate) fn begin_wait_for_model(&mut self, action: &Action, now: Timestamp) {
        self.model_waits.begin(action, now);
        self.keep_waiting_for_model(action, now);
    }

    pub(super) fn follow_wait_in_ledger(&mut self, entry: &LedgerEntry, now: Timestamp) {
        let (waits, action) = (&mut self.model_waits, entry.work.action());
        if entry.awaits_model() {
            if !waits.has_begun(action) {
                waits.begin(action, now);
            }
            waits.entry = Some(Box::new(entry.clone()));
            waits.is_waiting = true;
        } else if waits.entry.take().is_some() {
            waits.is_waiting = false;
            // The offer that replaces the withdrawn repair is the same attempt.
            if entry.state == EntryState::Cancelled && waits.is_warned(action) {
                self.attempts = self.attempts.saturating_sub(1);
            }
        }
    }

    /// Returns the diagnosis whose repair waits. It stands, as that of a queued repair does, so that
    /// the wait neither loses the repair nor brings another. A warning or a change ends that.
    pub(crate) fn held_diagnosis(&self, view: &ClusterView) -> Option<Diagnosis> {
        let diagnosis = self.diagnosis.as_ref().filter(|_| self.awaits_model())?;
        let (_, action) = diagnosis.verdict.remedy()?;
        let wait = self.model_waits.of(action)?;
        let changes = view.changes_since(std::slice::from_ref(&action.service), wait.since);
        let has_changed = changes.iter().any(|one| one.service == action.service);
        (!wait.is_warned && !has_changed).then(|| diagnosis.clone())
    }

    /// Returns false unless the action's wait has begun and not ended. An offer never waits.
    pub(crate) fn keep_waiting_for_model(&mut self, action: &Action, now: Timestamp) -> bool {
        let until = self.model_waits.of(action).map(|wait| wait.until);
        let verdict = self.diagnosis.as_ref().map(|diagnosis| &diagnosis.verdict);
        let is_offer = verdict.is_some_and(|verdict| !verdict.approval_reasons().is_empty());
        let Some(until) = until.filter(|until| now < *until && !is_offer) else {
            return false;
        };
        self.model_waits.is_waiting = true;
        self.next_at = self.next_at.min(until);
        self.decision = Some(WAITS_FOR_MODEL.into());
        true
    }

    /// Ends the waits of the repairs that a model has judged, or has failed to. If the case
    /// `is_united` with others, the verdict on the same repair for one of those counts too.
    pub(crate) fn hear_model(
        &mut self,
        found: &PublishedInvestigation,
        is_united: bool,
        now: Timestamp,
    ) {
        for wait in &mut self.model_waits.all {
            let run = found.runs().find(|run| run.is_about(&wait.action));
            let is_same = |offer: &Action| {
                is_united
                    && offer.kind() == wait.action.kind()
                    && offer.service != wait.action.service
            };
            let of_other = || {
                found
                    .runs()
                    .find(|run| run.offer.as_ref().is_some_and(is_same))
            };
            let Some(run) = run.or_else(of_other).filter(|_| now <= wait.until) else {
                continue;
            };
            wait.is_warned = run
                .offer
                .as_ref()
                .is_some_and(|offer| run.warns_against(offer));
            let is_busy = matches!(
                run.end,
                InvestigationEnd::Running | InvestigationEnd::Queued
            );
            if wait.is_warned || !is_busy {
                wait.until = now;
                self.next_at = now;
            }
        }
    }
}
