//! What the actors do in a run with a playbook. The agent also tries other targets and values, and
//! ignores whether the trigger holds or the approval has ended.

use super::fleet;
use crate::client::Client;
use picket_core::action::{Action, Digest, Remediation};
use picket_core::facts::ClusterFacts;
use picket_core::playbook::{
    Attestation, ListedPlaybook, PLAYBOOK, Playbook, PlaybookAction, PlaybookStep, Trigger,
};
use picket_core::proposal::Proposal;
use picket_core::selector::Selector;
use rand::RngExt as _;

pub const REPLICAS: u32 = 6;

#[must_use]
pub fn playbook() -> Playbook {
    Playbook {
        name: "backlog".into(),
        selector: Selector {
            clusters: Vec::new(),
            namespaces: vec!["*".into()],
            workloads: vec!["*".into()],
        },
        trigger: Trigger::Alert {
            name: "Backlog".into(),
        },
        for_ms: 0,
        action: PlaybookAction::Scale { replicas: REPLICAS },
        max_runs: 2,
        per_ms: 60_000,
    }
}

pub(super) fn attest(client: &mut Client, listed: &ListedPlaybook, facts: &mut ClusterFacts) {
    for known in facts.services.values_mut() {
        let digest = if client.rng.random_bool(0.7) {
            listed.digest.clone()
        } else {
            Digest::of(b"another playbook")
        };
        known.triggers.insert(digest, Attestation::default());
    }
}

pub(super) fn rewrite(client: &mut Client, proposal: &mut Proposal) {
    let replicas = REPLICAS + u32::from(client.rng.random_bool(0.3));
    (proposal.cause, proposal.confidence) = (PLAYBOOK, 1.0);
    proposal.action = Action {
        service: fleet::nth_service(client.rng.random_range(1..4)),
        remediation: Remediation::Scale { replicas, from: 4 },
    };
}

pub(super) async fn control(client: &mut Client, listed: &ListedPlaybook, stop_epoch: u64) {
    for service in [1, 2].map(fleet::nth_service) {
        let step = match client.rng.random_range(0..5) {
            0 => PlaybookStep::Revoke,
            1 => PlaybookStep::Resume,
            _ => PlaybookStep::Approve {
                digest: listed.digest.clone(),
                duration_ms: client.rng.random_range(1_000..10_000),
                stop_epoch,
            },
        };
        client
            .submit(step.into_command(&listed.playbook.name, &service))
            .await;
    }
}
