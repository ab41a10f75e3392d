//! The random test steps for general changes and their plans.

use super::*;
use crate::plan_samples::{change_proposal, config_and_restarts, dry_run_of};
use picket_core::steps::Operation;

impl CheckedWorld {
    /// Takes a change as far as its permit, if nothing is in the way.
    pub(super) fn offer_change(&mut self, workloads: usize, creates: bool, flaw: u8) {
        let operation = if creates {
            Operation::Create
        } else {
            Operation::Patch
        };
        let steps = config_and_restarts(operation, workloads);
        // With 15 broken pods, the budget has room for one rollout.
        self.w.facts_of(&service("pay", 19)).disrupted_by_others = if flaw == 1 { 15 } else { 0 };
        let attested = if flaw == 0 { 1 } else { steps.len() };
        self.w.attest_steps(&steps[..attested]);
        let (id, _) = self.w.propose(change_proposal(steps.clone()));
        if self.w.entry(&id).awaits_preview() {
            self.w.send_preview(&id, dry_run_of(&steps));
            self.w.approve(&id);
            self.w.refresh(&id);
        }
        // Chance alone seldom fails or stops a plan right after its first step.
        if matches!(flaw, 2 | 3) && self.w.entry_state(&id) == EntryState::Permitted {
            let (no_effect, applied) = (0, 5);
            self.take_step(applied, false);
            if flaw == 2 {
                self.take_step(no_effect, false);
            } else {
                self.stop(false);
                self.w.resume();
                self.w.set_phase(AgentKind::Sre, Phase::Autonomous);
            }
        }
    }

    /// Claims the open step of a plan or of its undo, and usually reports on it.
    pub(super) fn take_step(&mut self, how: u8, is_rolled_out: bool) {
        let mut plans = self.w.state.entries(0);
        plans.retain(|entry| !entry.steps.is_empty());
        for plan in plans.iter().filter(|_| is_rolled_out) {
            for part in plan.work.action().parts() {
                self.w.facts_of(&part.service).rolled_out = Some(plan.id.clone());
            }
        }
        self.w.advance_and_post_facts();
        let Some(step) = plans.iter().find_map(|plan| self.w.open_step(&plan.id)) else {
            return;
        };
        self.claim(&step.id, false);
        if how != 4 {
            self.report(&step.id, how);
        }
    }

    /// A change starts only with an approval, and while the observer attests each step.
    pub(super) fn check_changes(&self, before: &BTreeMap<EntryId, LedgerEntry>) {
        let attested = &self.w.facts.services[&service("shop", 1)].restores;
        let permitted = before.values().filter(|was| was.claim.is_none());
        for is in permitted.filter_map(|was| self.w.state.entry(&was.id)) {
            let starts = is.claim.is_some() && is.parent.is_none();
            for step in is
                .work
                .action()
                .remediation
                .steps()
                .iter()
                .filter(|_| starts)
            {
                assert!(
                    is.approved_by.is_some() && attested.contains(&step.digest()),
                    "{} has started without an approval or an attestation",
                    is.id
                );
            }
        }
    }
}
