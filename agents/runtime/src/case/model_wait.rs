//! Lets an unattended repair wait for a model's verdict. A warning turns the repair into an offer,
//! which is the model's only power over the rules.

use super::IncidentCase;
use crate::cluster::ClusterView;
use picket_core::action::Action;
use picket_core::diagnosis::Diagnosis;
use picket_core::investigation::{InvestigationEnd, PublishedInvestigation, is_same_step};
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
    /// True if the latest diagnosis ended in one of them.
    pub is_waiting: bool,
}

impl ModelWaits {
    fn of(&self, action: &Action) -> Option<&ModelWait> {
        let mut all = self.all.iter();
        all.find(|wait| is_same_step(&wait.action, action))
    }

    pub fn has_begun(&self, action: &Action) -> bool {
        self.of(action).is_some()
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
        self.model_waits.all.push(ModelWait {
            action: action.clone(),
            since: now,
            until: now.plus_ms(MODEL_WAIT_MS),
            is_warned: false,
        });
        self.keep_waiting_for_model(action, now);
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

    /// Ends the waits of the repairs that a model has judged, or has failed to.
    pub(crate) fn hear_model(&mut self, found: &PublishedInvestigation, now: Timestamp) {
        for wait in &mut self.model_waits.all {
            let run = found.runs().find(|run| run.is_about(&wait.action));
            let Some(run) = run.filter(|_| now <= wait.until) else {
                continue;
            };
            wait.is_warned = run.warns_against(&wait.action);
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
