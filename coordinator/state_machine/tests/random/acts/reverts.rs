//! The random test step for reverts.

use super::*;
use crate::revert_samples::{CONFIG, FEWER_REPLICAS, NODE_PORT, SELECTOR};
use picket_core::mitigation::MITIGATION;

impl CheckedWorld {
    pub(super) fn run_revert_step(&mut self, act: &Move) {
        let Move::Revert {
            sample,
            service: n,
            is_trusted,
            is_outdated,
        } = *act
        else {
            return;
        };
        let target = service("shop", usize::from(n));
        self.w.trust_reverts(is_trusted);
        let sample = [SELECTOR, NODE_PORT, CONFIG, FEWER_REPLICAS][sample];
        let mut proposal = self.w.offer(target.clone(), sample);
        if n == 4 {
            (proposal.cause, proposal.confidence) = (MITIGATION, 0.3);
        }
        let is_by_model = n == 0;
        self.w.propose(if is_by_model {
            by_model(proposal)
        } else {
            proposal
        });
        if is_outdated {
            self.w.end_offer(&target);
        }
    }

    /// A revert is claimed only while it is on offer. Without approval, the policy must allow that,
    /// and it must open no node port. Mitigations and models' proposals get no permit without it.
    pub(super) fn check_reverts(&self, before: &BTreeMap<EntryId, LedgerEntry>) {
        for was in before.values().filter(|was| was.parent.is_none()) {
            let is_unapproved = was.state == EntryState::Permitted && was.approved_by.is_none();
            assert!(
                !(is_unapproved && was.proposal.model.is_some()),
                "{} is a model's, and has a permit without approval",
                was.id
            );
            assert!(
                !(is_unapproved && was.proposal.cause == MITIGATION),
                "{} is a mitigation, and has a permit without approval (I12)",
                was.id
            );
            let is = self.w.state.entry(&was.id);
            let is_claimed = is.is_some_and(|is| is.state == EntryState::Claimed);
            let action = was.work.action();
            let claimed = action.remediation.revert().filter(|_| is_claimed);
            let Some(revert) = claimed.filter(|_| was.state == EntryState::Permitted) else {
                continue;
            };
            let offers = &self.w.facts.services[&action.service].reverts;
            assert!(
                offers.contains(&revert.digest()),
                "{} is not on offer",
                was.id
            );
            let opens_port = serde_json::to_string(revert).unwrap().contains("NodePort");
            let is_trusted = self.w.state.policy().revert_without_approval;
            assert!(
                was.approved_by.is_some() || (is_trusted && !opens_port),
                "{} was claimed without approval",
                was.id
            );
        }
    }
}
