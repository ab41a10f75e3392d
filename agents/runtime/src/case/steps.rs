//! Follows a containment, whose steps are proposed one after another.

use super::{CaseStage, IncidentCase};
use picket_core::action::{Action, Remediation, RemediationKind};
use picket_core::coordination::LedgerEntry;
use picket_core::ledger::EntryState;
use picket_core::limits::LimitRule;
use picket_core::time::Timestamp;

/// The coordinator learns of a second rule from the observer's next report, so a step that the
/// agent has withdrawn is proposed again only after this time.
const NEW_PROPOSAL_DELAY_MS: i64 = 10_000;

pub(crate) const fn is_step(action: &Action) -> bool {
    matches!(
        action.kind(),
        RemediationKind::DenyTraffic | RemediationKind::QuarantinePod
    )
}

impl IncidentCase {
    /// Returns true from the proposal of a containment's first step until its last one has ended.
    pub(crate) const fn is_containing(&self) -> bool {
        self.has_proposed_step && !self.agent_has_finished()
    }

    /// Corrects what [`Self::apply_ledger_entry`] concluded, if the entry is a step.
    pub(super) fn follow_step(&mut self, entry: &LedgerEntry, now: Timestamp) {
        use EntryState as S;
        let action = entry.work.action();
        if !is_step(action) {
            return;
        }
        self.has_proposed_step = true;
        let is_rule = action.kind() == RemediationKind::DenyTraffic;
        // The rights for a ClusterNetworkPolicy are optional, and the containment works without it.
        let is_optional = action.remediation == Remediation::DenyTraffic { cluster_wide: true };
        let mut rules = entry.violations.iter().map(|violation| violation.rule);
        let is_withdrawn = rules.clone().any(|rule| rule == LimitRule::NotNeeded);
        let is_refused = rules.any(|rule| rule == LimitRule::NotPossible);
        match entry.state {
            S::Cancelled if is_withdrawn => self.next_at = now.plus_ms(NEW_PROPOSAL_DELAY_MS),
            S::Settled if is_rule => self.go_on_after(action, now),
            S::Cancelled if is_optional && is_refused => self.go_on_after(action, now),
            S::Denied | S::Failed | S::Expired if is_optional => self.go_on_after(action, now),
            S::Settled | S::Inconclusive | S::RolledBack => {
                self.forget_deny_rules();
                self.tried.remove(&action.kind());
                if !is_rule && !self.finished_steps.contains(action) {
                    self.finished_steps.push(action.clone());
                }
                // The quarantined pod may go on raising events, and another pod may follow.
                self.recovered = (entry.helped() == Some(true)).then_some((now, None));
                self.has_proposed_step = false;
                if self.recovered.is_none() {
                    self.give_up();
                }
            }
            _ => {}
        }
    }

    /// From now on only the cluster shows whether the rules are in force, as a user can lift them.
    pub(super) fn forget_deny_rules(&mut self) {
        self.finished_steps
            .retain(|step| step.kind() != RemediationKind::DenyTraffic);
    }

    fn go_on_after(&mut self, action: &Action, now: Timestamp) {
        if !self.finished_steps.contains(action) {
            self.finished_steps.push(action.clone());
        }
        self.tried.remove(&action.kind());
        self.not_possible.remove(&action.kind());
        (self.attempts, self.recovered, self.in_cooldown) = (0, None, false);
        (self.stage, self.next_at, self.since) = (CaseStage::Diagnose, now, now);
    }
}
