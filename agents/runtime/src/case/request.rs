//! Follows an action that a person has requested. It is not the agent's, so it neither becomes the
//! case's entry nor confirms its diagnosis.

use super::IncidentCase;
use super::decision::with_steps;
use picket_core::action::RemediationKind;
use picket_core::case_decision::CaseDecision;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::EntryId;
use picket_core::ledger::EntryState;
use picket_core::time::Timestamp;
use picket_core::words::describe_state;

/// Symptoms outlast a recovery by about this long.
const AFTERMATH_MS: i64 = 60_000;

#[derive(Clone, Debug)]
pub(crate) struct FollowedRequest {
    pub entry: EntryId,
    /// `None` once there is a later decision.
    decision: Option<CaseDecision>,
    is_open: bool,
    pub helped_at: Option<Timestamp>,
}

/// Says how far a requested action has got.
pub(crate) fn describe_request(entry: &LedgerEntry) -> String {
    let result = match entry.helped() {
        Some(true) => "it helped",
        Some(false) if entry.is_done_as_requested() => "done",
        Some(false) => "it had no effect",
        None if entry.merged_request().is_some() && !entry.is_over() => "merged",
        None if entry.pull_request().is_some() && !entry.is_over() => "waits for a merge",
        None => describe_state(entry.state),
    };
    let why = entry
        .outcome
        .as_ref()
        .map(|outcome| outcome.why().to_owned());
    let why = why
        .or_else(|| entry.why_not_done())
        .or_else(|| entry.why_waiting());
    let why = with_steps(why, entry).map(|why| format!(" ({why})"));
    let who = if entry.proposal.is_suggested() {
        "a model suggested"
    } else {
        "a person asked"
    };
    format!(
        "{who} to {}: {result}{}",
        entry.work.action().sentence(),
        why.unwrap_or_default()
    )
}

impl IncidentCase {
    /// Returns true if the entry is a request that concerns this incident.
    pub(crate) fn follow_request(&mut self, entry: &LedgerEntry, now: Timestamp) -> bool {
        let (incident, action) = (&self.incident, entry.work.action());
        let is_followed = self
            .request
            .as_ref()
            .is_some_and(|one| one.entry == entry.id);
        // A person may also ask from the workload's page.
        let is_during = self.is_open()
            && !incident.is_episode()
            && incident.services.contains(&action.service)
            && entry
                .history
                .first()
                .is_some_and(|(at, _)| *at >= incident.onset);
        let is_named = entry.proposal.incident == *self.shown_id();
        let is_new = entry.proposal.is_requested()
            && !entry.is_only_suggested()
            && entry.parent.is_none()
            && entry.state != EntryState::Denied
            && (is_named || is_during);
        if !is_followed && !is_new {
            return false;
        }
        // Another number of replicas may still help.
        if (entry.helped() == Some(false) || entry.state == EntryState::RolledBack)
            && matches!(
                action.kind(),
                RemediationKind::RolloutRestart
                    | RemediationKind::Rollback
                    | RemediationKind::Change
            )
            && !self.useless.contains(action)
        {
            self.useless.push(action.clone());
        }
        self.request = Some(FollowedRequest {
            entry: entry.id.clone(),
            decision: Some(describe_request(entry).into()),
            is_open: !entry.is_over() && entry.state != EntryState::Inconclusive,
            helped_at: (entry.helped() == Some(true)).then_some(now),
        });
        true
    }

    /// Returns true until the result of a requested action shows in the symptoms.
    pub(crate) fn waits_for_request(&self, now: Timestamp) -> bool {
        self.request.as_ref().is_some_and(|one| {
            one.is_open
                || one
                    .helped_at
                    .is_some_and(|at| now.since_ms(at) < AFTERMATH_MS)
        })
    }

    pub(super) fn request_decision(&self) -> Option<CaseDecision> {
        self.request.as_ref()?.decision.clone()
    }

    pub(super) fn hide_request(&mut self) {
        if let Some(request) = self.request.as_mut().filter(|one| !one.is_open) {
            request.decision = None;
        }
    }

    /// Records a decision that replaces the result of a request, unless that has ended the incident.
    pub(crate) fn decide(&mut self, decision: CaseDecision) {
        if !self.has_recovered || self.is_open() {
            self.hide_request();
        }
        self.decision = Some(decision);
    }
}
