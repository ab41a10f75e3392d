//! Follows the standing approvals of the simulation's one playbook (I7).

use super::InvariantChecker;
use crate::actors::playbooks::REPLICAS;
use picket_core::action::{Digest, Remediation};
use picket_core::coordination::{Command, LedgerEntry};
use picket_core::ids::AgentKind;
use picket_core::outcome::Outcome;
use picket_core::phase::Phase;
use picket_core::playbook::PlaybookStep;
use picket_core::time::Timestamp;
use picket_state_machine::State;

pub(super) struct KnownApproval {
    digest: Digest,
    until: Timestamp,
}

impl InvariantChecker<'_> {
    /// Follows a command that was carried out.
    pub(super) fn follow_standing_approvals(&mut self, state: &State, command: &Command) {
        match command {
            Command::ControlPlaybook { service, step, .. } => match &**step {
                PlaybookStep::Approve {
                    digest,
                    duration_ms,
                    ..
                } => {
                    let (digest, until) = (digest.clone(), state.now().plus_ms(*duration_ms));
                    self.standing
                        .insert(service.clone(), KnownApproval { digest, until });
                }
                PlaybookStep::Revoke => drop(self.standing.remove(service)),
                PlaybookStep::Resume => {}
            },
            Command::Stop { .. }
            | Command::SetPhase {
                agent: AgentKind::Sre,
                phase: Phase::Observe,
                ..
            } => self.standing.clear(),
            Command::Grade {
                entry,
                outcome: Outcome::Regressed { .. },
                ..
            } => {
                let harmed = state.entry(entry).map(|one| &one.work.action().service);
                self.standing.retain(|service, _| Some(service) != harmed);
            }
            _ => {}
        }
    }

    pub(super) fn has_standing_approval(&self, state: &State, entry: &LedgerEntry) -> bool {
        let action = entry.work.action();
        let facts = self.facts.get(&action.service.cluster);
        let known = facts.and_then(|facts| facts.services.get(&action.service));
        let (Some(approval), Some(known)) = (self.standing.get(&action.service), known) else {
            return false;
        };
        state.now() < approval.until
            && known.triggers.contains_key(&approval.digest)
            && matches!(
                action.remediation,
                Remediation::Scale {
                    replicas: REPLICAS,
                    ..
                }
            )
    }
}
