//! Gives a playbook its turn in a case, and keeps the case quiet while it needs no person.

use super::{CaseStage, IncidentCase};
use crate::playbooks::{Match, Matches};
use picket_core::action::Digest;
use picket_core::action::RemediationKind;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::EntryId;
use picket_core::incident::Incident;
use picket_core::ledger::EntryState;
use picket_core::limits::{LimitRule, Violation};
use picket_core::playbook::PlaybookRef;
use picket_core::time::Timestamp;
use std::collections::BTreeSet;

/// A run that is due has this long to be attested, proposed and permitted.
const START_WAIT_MS: i64 = 2 * 60_000;
/// The next status shows the suspension that a denial has caused, which has a page of its own.
const SUSPENSION_WAIT_MS: i64 = 10_000;
const ENDED_ALERTS_MAX: usize = 8;

#[derive(Clone, Debug, Default)]
pub(crate) struct PlaybookWork {
    pub matches: Matches,
    /// The playbook that was last proposed, or for which the case last dropped its own course.
    pub turn: Option<Digest>,
    pub ended_alerts: BTreeSet<String>,
    rate_denied_at: Option<Timestamp>,
}

impl IncidentCase {
    pub(crate) fn offered_playbook(&self) -> Option<&PlaybookRef> {
        self.diagnosis.as_ref()?.details.playbook.as_deref()
    }

    /// Returns false if such an action did not help, or if the cluster would refuse it.
    pub(crate) fn may_propose(&self, kind: RemediationKind, now: Timestamp) -> bool {
        let refusal = self.not_possible.get(&kind);
        !self.tried.contains(&kind)
            && refusal.is_none_or(|(_, until)| until.is_some_and(|until| until <= now))
    }

    /// Returns the playbook that is about to run unattended.
    pub(crate) fn awaited_playbook(&self, now: Timestamp) -> Option<&Match> {
        let next = self.playbooks.matches.next.as_ref();
        next.filter(|one| {
            one.is_unattended && now.since_ms(one.due_at.max(self.since)) < START_WAIT_MS
        })
    }

    pub(super) fn is_left_to_playbook(&self, now: Timestamp) -> bool {
        let is_free = self.stage != CaseStage::Done && !self.in_cooldown && !self.is_offer_open();
        (is_free && self.awaited_playbook(now).is_some())
            || self
                .playbooks
                .rate_denied_at
                .is_some_and(|at| now.since_ms(at) < SUSPENSION_WAIT_MS)
    }

    /// Returns the agent's own entry, if it must be withdrawn to make way for a playbook.
    pub(crate) fn follow_playbooks(&mut self, matches: Matches, now: Timestamp) -> Option<EntryId> {
        let work = &mut self.playbooks;
        work.matches = matches;
        let Some(next) = work.matches.next.clone().filter(|one| one.action.is_some()) else {
            work.turn = None;
            return None;
        };
        let turn = Some(next.playbook.digest.clone());
        if self.entry_state == Some(EntryState::AwaitingApproval) {
            let verdict = &self.diagnosis.as_ref()?.verdict;
            let is_guess = verdict.certain_cause().is_none();
            let gives_way = is_guess || (next.is_unattended && next.is_like(verdict.remedy()?.1));
            let is_own = self.offered_playbook().is_none() && !self.has_pull_request;
            // A playbook that cannot run must not displace one offer after another.
            if !gives_way || !is_own || self.playbooks.turn == turn {
                return None;
            }
            (self.playbooks.turn, self.attempts) = (turn, 0);
            return self.entry.clone();
        }
        if self.stage == CaseStage::Done
            && self.playbooks.turn != turn
            && !self.has_action_gone_wrong()
        {
            (self.playbooks.turn, self.attempts) = (turn, 0);
            self.resume(now, now);
        }
        None
    }

    pub(crate) fn note_playbook_denial(&mut self, violations: &[Violation], now: Timestamp) {
        if self.offered_playbook().is_some() {
            // The coordinator would repeat its refusal of the last id.
            self.proposals += 1;
            let is_rate = violations
                .iter()
                .any(|one| one.rule == LimitRule::RateLimit);
            self.playbooks.rate_denied_at = is_rate.then_some(now);
        }
    }

    /// A playbook has its own limit, so a success uses up no attempt.
    pub(super) fn follow_playbook_entry(&mut self, entry: &LedgerEntry) {
        if entry.proposal.is_playbook() && entry.helped() == Some(true) {
            self.attempts = 0;
        }
    }

    /// An incident drops an alert when it ends, but the draft of a playbook needs its name.
    pub(crate) fn note_ended_alerts(&mut self, next: &Incident) {
        let ended = &mut self.playbooks.ended_alerts;
        if next.service != self.incident.service {
            ended.clear();
        }
        let own = self
            .incident
            .anomalies
            .iter()
            .filter(|one| one.service == next.service);
        for name in own.filter_map(|one| one.alert_name()) {
            if ended.len() < ENDED_ALERTS_MAX
                && next
                    .anomalies
                    .iter()
                    .all(|one| one.alert_name() != Some(name))
            {
                ended.insert(name.to_owned());
            }
        }
    }
}
