//! Random test steps for holds and for the remedies of the SecOps agent.

use super::*;
use picket_core::hold::QUARANTINE_HOLD_MS;

impl CheckedWorld {
    pub(super) fn run_hold_step(&mut self, act: &Move) {
        match *act {
            Move::Secure { kind, service: n } => {
                let target = service("shop", usize::from(n));
                self.w.propose(match kind {
                    0 | 1 => deny_traffic_proposal(target, kind == 1),
                    2 => harden_proposal(target),
                    _ => quarantine_pod_proposal(target, &format!("pod-{kind}")),
                });
            }
            // The hold starts between a permit and its claim, if there is a permit.
            Move::Hold { entry, ms } => {
                let id = self.pick_entry_in_state(entry, EntryState::Permitted);
                let Some(target) = self
                    .w
                    .state
                    .entry(&id)
                    .map(|e| e.work.action().service.clone())
                else {
                    return;
                };
                if self.w.send(&human(), hold_command(target.clone(), ms)) == Reply::Done {
                    self.held.insert(target, self.w.state.now().plus_ms(ms));
                }
                self.claim(&id, false);
            }
            Move::LiftHold { service: n } => {
                let service = service("shop", usize::from(n));
                self.held.remove(&service);
                self.w.send(&human(), Command::LiftHold { service });
            }
            _ => {}
        }
    }

    /// No hardening, and no action on a workload that is on hold, is claimed without approval. Only
    /// the SecOps agent may act during the hold of its own quarantine.
    pub(super) fn check_holds(&self, before: &BTreeMap<EntryId, LedgerEntry>) {
        let (now, holds) = (self.w.state.now(), self.w.state.status().holds);
        let is_too_long = |until: Timestamp| until.since_ms(now) > QUARANTINE_HOLD_MS;
        assert!(
            holds
                .values()
                .all(|hold| hold.until > now && !is_too_long(hold.until))
        );
        for entry in self.newly_claimed(before) {
            if before[&entry.id].approved_by.is_some() {
                continue;
            }
            let action = entry.work.action();
            let by_user = self
                .held
                .get(&action.service)
                .is_some_and(|until| *until > now);
            let by_agent = holds.contains_key(&action.service) && !action.kind().is_containment();
            assert!(
                !by_user && !by_agent && action.kind() != RemediationKind::Harden,
                "{} was claimed without approval",
                entry.id
            );
        }
    }
}
