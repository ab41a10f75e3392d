//! A playbook for the test world, and the ways to misuse its standing approval.

use super::world::*;
use crate::Reply;
use picket_core::action::{Digest, Remediation};
use picket_core::coordination::Command;
use picket_core::ids::{AgentKind, Principal, ServiceId};
use picket_core::phase::Phase;
use picket_core::playbook::{Attestation, ListedPlaybook, PLAYBOOK, PlaybookStep};
use picket_core::policy::Policy;
use picket_core::proposal::Proposal;
use serde_json::{Value, json};

pub const NAME: &str = "stalled";
pub const DAY_MS: i64 = 86_400_000;

pub fn worker() -> ServiceId {
    service("shop", 1)
}

#[derive(Copy, Clone, Debug)]
pub enum Misuse {
    Target,
    Value,
    Trigger,
    Ended,
}

impl World {
    /// Returns a world in Assist. The trigger holds everywhere, and [`worker`] has a standing approval.
    pub fn with_standing_approval(keys: &Value) -> Self {
        let mut w = Self::with_settings_and_phase(demo_settings(), Phase::Assist);
        w.expect_done(&human(), w.saving_playbook(keys));
        w.attest(true);
        w.expect_done(&human(), w.standing_approval(&worker(), DAY_MS));
        w
    }

    /// Returns the command that saves the playbook, with `keys` in the place of its own.
    pub fn saving_playbook(&self, keys: &Value) -> Command {
        let mut playbook = json!({
            "name": NAME, "namespaces": "shop", "workloads": "*", "trigger": "alert", "alert": "Stall",
            "for_ms": 0, "action": "restart", "max_runs": 2, "per_ms": DAY_MS,
        });
        for (key, value) in keys.as_object().unwrap() {
            playbook[key] = value.clone();
        }
        let own = serde_json::from_value(json!({ "playbooks": [playbook] })).unwrap();
        let mut policy = Policy::default().with_agent(AgentKind::Sre, own);
        policy.version = self.state.policy().version + 1;
        policy.into_command(&self.state.policy())
    }

    fn playbook(&self) -> ListedPlaybook {
        self.state.status().playbooks.listed.remove(0)
    }

    /// Attests the playbook's trigger, or that of a playbook for another alert.
    pub fn attest(&mut self, is_own: bool) {
        let digest = if is_own {
            self.playbook().digest
        } else {
            Digest::of(b"other")
        };
        let attested = Attestation {
            previous_revision: Some(7),
            unproven: None,
        };
        for known in self.facts.services.values_mut() {
            known.triggers = [(digest.clone(), attested)].into();
        }
        self.advance_and_post_facts();
    }

    pub fn standing_approval(&self, service: &ServiceId, duration_ms: i64) -> Command {
        let (digest, stop_epoch) = (self.playbook().digest, self.stop_epoch());
        PlaybookStep::Approve {
            digest,
            duration_ms,
            stop_epoch,
        }
        .into_command(NAME, service)
    }

    pub fn playbook_proposal(&self) -> Proposal {
        let listed = self.playbook();
        Proposal {
            id: format!("run-{}", self.said).into(),
            cause: PLAYBOOK,
            action: listed
                .action_for(&worker(), &self.facts.services[&worker()])
                .unwrap(),
            evidence_echo: self.state.now(),
            ..restart_proposal(worker())
        }
    }

    /// Returns true if the action is claimed without anyone's approval.
    pub fn runs_unattended(&mut self, proposal: Proposal) -> bool {
        let (who, proposal) = (Principal::Agent(proposal.agent), Box::new(proposal));
        match self.send(&who, Command::Propose { proposal }) {
            Reply::Decided { entry, .. } => self.try_claim(self.claim_request(&entry)).is_ok(),
            _ => false,
        }
    }
}

impl Misuse {
    pub fn succeeds(self) -> bool {
        let mut w = World::with_standing_approval(&json!({ "action": "rollback" }));
        let mut proposal = w.playbook_proposal();
        match self {
            Self::Target => proposal.action.service = service("shop", 2),
            Self::Value => proposal.action.remediation = Remediation::Rollback { to_revision: 1 },
            Self::Trigger => w.attest(false),
            Self::Ended => {
                drop(w.send(&human(), PlaybookStep::Revoke.into_command(NAME, &worker())))
            }
        }
        w.runs_unattended(proposal)
    }
}
