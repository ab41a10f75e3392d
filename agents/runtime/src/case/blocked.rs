//! Resumes a case when the obstacle to its repair has gone, or when a person asks for that.

use super::{CaseStage, IncidentCase};
use picket_core::action::Action;
use picket_core::blocker::Blocker;
use picket_core::coordination::{CoordinatorStatus, LedgerEntry};
use picket_core::ids::EntryId;
use picket_core::ledger::EntryState;
use picket_core::limits::{LimitRule, Violation};
use picket_core::mitigation::MITIGATION;
use picket_core::policy::PolicyView;
use picket_core::time::Timestamp;

/// The agent's copies of the policy follow the coordinator's within this time.
const POLICY_LAG_MS: i64 = 15_000;

#[derive(Clone, Debug, Default)]
pub(crate) struct Blockage {
    pub awaited: Option<Awaited>,
    /// The entry that the case had when it resumed. Its later changes must not end the case again.
    pub left_behind: Option<EntryId>,
    /// A person's wish for a new offer counts only if it is later than this.
    pub asked_at: Option<Timestamp>,
    /// True if the case has resumed although the agent saw no obstacle end. It does so only once in
    /// a row, so that an obstacle which it cannot see does not fill the ledger.
    pub(super) has_guessed: bool,
}

#[derive(Clone, Debug)]
pub(crate) enum Awaited {
    EndOfBlocker {
        action: Box<Action>,
        since: Timestamp,
        seen: Option<Blocker>,
    },
    /// A limit or a rule has denied the repair under this version of the policy.
    PolicyAfter(u64),
}

/// Returns true if a [`Blocker`] is among the reasons for a denial.
pub(crate) fn has_blocker(violations: &[Violation]) -> bool {
    use LimitRule as L;
    violations
        .iter()
        .any(|one| matches!(one.rule, L::ChangeFreeze | L::Stopped | L::BreakerOpen))
}

impl IncidentCase {
    /// The denial of a mitigation does not end the case, because the reasoner may still find the
    /// cause.
    pub(crate) fn give_up_denied_proposal(&mut self) {
        let remedy = self.diagnosis.as_ref().and_then(|d| d.verdict.remedy());
        if remedy.is_some_and(|(cause, _)| cause == MITIGATION) {
            self.denied_mitigation.clone_from(&self.decision);
        } else {
            self.give_up();
        }
    }

    pub(crate) fn block(&mut self, action: Action, now: Timestamp) {
        self.blockage.awaited = Some(Awaited::EndOfBlocker {
            action: Box::new(action),
            since: now,
            seen: self.blocker(),
        });
    }

    pub(crate) fn wait_for_policy_after(&mut self, version: u64) {
        self.blockage.awaited = Some(Awaited::PolicyAfter(version));
    }

    pub(crate) fn blocker(&self) -> Option<Blocker> {
        match self.blockage.awaited.as_ref()? {
            Awaited::EndOfBlocker { seen, .. } => seen.clone(),
            Awaited::PolicyAfter(_) => None,
        }
    }

    /// Follows an entry that was only recorded, or that the coordinator has cancelled.
    pub(super) fn follow_unused_entry(&mut self, entry: &LedgerEntry, now: Timestamp) {
        self.give_up();
        // Without an obstacle, as after a preemption, there is nothing whose end to wait for.
        let is_explained = entry.state == EntryState::Shadowed || entry.obstacle.is_some();
        // Unlike an incident, a finding is not handed to a person, and it lasts.
        if is_explained || self.incident.is_episode() {
            self.block(entry.work.action().clone(), now);
        }
    }

    /// Names the obstacle that applies now, and resumes the case if there is none.
    pub(crate) fn follow_obstacle(
        &mut self,
        status: &CoordinatorStatus,
        policy: &PolicyView,
        now: Timestamp,
    ) {
        let blockage = &mut self.blockage;
        match &mut blockage.awaited {
            Some(Awaited::PolicyAfter(version)) if status.policy_version != *version => {
                self.resume(now.plus_ms(POLICY_LAG_MS), now);
            }
            Some(Awaited::EndOfBlocker {
                action,
                since,
                seen,
            }) => {
                let found = Blocker::find(self.incident.agent, action, status, policy);
                // It may have ended before the agent looked, as during a restart.
                let may_guess = !blockage.has_guessed && now.since_ms(*since) >= POLICY_LAG_MS;
                if found.is_some() {
                    *seen = found;
                } else if seen.is_some() || may_guess {
                    blockage.has_guessed = seen.is_none();
                    // The obstacle must not use up an attempt.
                    self.attempts = self.attempts.saturating_sub(1);
                    self.resume(now, now);
                }
            }
            _ => {}
        }
    }

    /// Resumes the case once for each time `at` which a person has asked for a new offer.
    pub(crate) fn ask_again(&mut self, at: Timestamp, now: Timestamp) {
        let is_new = Some(at) > self.blockage.asked_at;
        self.blockage.asked_at = self.blockage.asked_at.max(Some(at));
        if is_new && matches!(self.stage, CaseStage::Done | CaseStage::Diagnose) {
            self.not_possible.clear();
            self.restoring.start_over();
            self.attempts = 0;
            self.resume(now, now);
        }
    }

    /// The old proposal is not sent again: a new diagnosis decides, and sizes the repair anew.
    pub(super) fn resume(&mut self, at: Timestamp, now: Timestamp) {
        (self.blockage.awaited, self.denied_mitigation) = (None, None);
        self.blockage.left_behind.clone_from(&self.entry);
        self.forget_deny_rules();
        self.hide_request();
        // The coordinator would repeat its refusal of the last id.
        self.proposals += 1;
        (self.stage, self.next_at, self.since) = (CaseStage::Diagnose, at, now);
    }
}
