//! What the actors do in a run with plans: restores of one to four objects, some of which no
//! observer attests.

use super::fleet;
use crate::client::Client;
use picket_core::action::{Action, Digest, Remediation};
use picket_core::change::{ChangedObject, FieldPath, FieldValue};
use picket_core::coordination::{Command, LedgerEntry};
use picket_core::facts::ClusterFacts;
use picket_core::ids::ServiceId;
use picket_core::ledger::EntryState;
use picket_core::preview::{Preview, PreviewUpdate};
use picket_core::proposal::Proposal;
use picket_core::requested::ActionRequest;
use picket_core::revert::BAD_CHANGE;
use picket_core::steps::{Edit, ObjectStep, Operation, Source};
use picket_core::time::Timestamp;
use rand::RngExt as _;

fn step(service: &ServiceId, kind: &str, operation: Operation, edits: Vec<Edit>) -> ObjectStep {
    let uid = match operation {
        Operation::Create => String::new(),
        Operation::Patch | Operation::PatchAndRestart => format!("{kind}-{}", service.name),
    };
    ObjectStep {
        object: ChangedObject {
            kind: kind.into(),
            namespace: service.namespace.clone(),
            name: service.name.clone(),
            uid,
        },
        operation,
        edits,
        good_until: Timestamp(0),
    }
}

fn set(path: &[&str], text: &str) -> Vec<Edit> {
    vec![Edit {
        path: FieldPath::of_keys(path),
        from: FieldValue::Absent,
        to: Source::Earlier {
            value: FieldValue::Json(format!("{text:?}")),
            sealed: Vec::new(),
        },
    }]
}

/// Returns the steps that put a service back to its last good state.
fn attested_steps(service: &ServiceId) -> [ObjectStep; 3] {
    let selector = set(&["spec", "selector", "app"], &service.name);
    [
        step(
            service,
            "ConfigMap",
            Operation::Patch,
            set(&["data", "mode"], "good"),
        ),
        step(service, "Service", Operation::Create, selector),
        step(
            service,
            "Deployment",
            Operation::PatchAndRestart,
            Vec::new(),
        ),
    ]
}

pub(super) fn attest(client: &mut Client, facts: &mut ClusterFacts) {
    for (service, known) in &mut facts.services {
        if client.rng.random_bool(0.97) {
            known.restores = attested_steps(service)
                .iter()
                .map(ObjectStep::digest)
                .collect();
        }
    }
}

fn random_restore(client: &mut Client) -> Action {
    let number = client.rng.random_range(0..12);
    // Every third service is in the same namespace.
    let [service, neighbour] = [number, number + 3].map(fleet::nth_service);
    let [.., restart] = attested_steps(&neighbour);
    let mut steps = Vec::from(attested_steps(&service));
    steps.push(restart);
    if client.rng.random_bool(0.1) {
        steps[0].edits = set(&["data", "mode"], "invented");
    }
    let certain = client.rng.random_range(0..3);
    let certain = steps[certain].clone();
    steps.retain(|step| *step == certain || client.rng.random_bool(0.7));
    steps.sort_by(|first, next| first.order().cmp(&next.order()));
    Action {
        service,
        remediation: Remediation::Change { steps },
    }
}

pub(super) fn rewrite(client: &mut Client, proposal: &mut Proposal) {
    proposal.cause = BAD_CHANGE;
    proposal.confidence = 0.95;
    proposal.action = random_restore(client);
}

/// A person who asks for restores, and undoes some that have ended.
pub async fn run_requester(mut client: Client) {
    while !client.world().callers_must_finish() {
        client.pause(500, 2_500).await;
        let (Ok(status), Ok(entries)) = (client.read_status().await, client.read_entries(8).await)
        else {
            continue;
        };
        let stop_epoch = status.stop.epoch;
        let request = ActionRequest {
            action: random_restore(&mut client),
            incident: None,
            why: "simulated".into(),
        };
        client.submit(request.into_command(stop_epoch)).await;
        let is_settled = |entry: &LedgerEntry| entry.state == EntryState::Settled;
        if let Some(entry) = entries.into_iter().rfind(is_settled)
            && client.rng.random_bool(0.3)
        {
            let entry = entry.id;
            client.submit(Command::Undo { entry, stop_epoch }).await;
        }
    }
}

/// Edits the objects of plans, as their owners may at any time.
pub async fn run_editor(mut client: Client) {
    while !client.world().callers_must_finish() {
        client.pause(20, 300).await;
        for part in random_restore(&mut client).parts() {
            let object = fleet::target_of(&part);
            client.world().fake_cluster().change_externally(&object);
        }
    }
}

/// Answers as the previewer does for a change that it would write directly.
pub(super) async fn preview(client: &mut Client, entry: &LedgerEntry) {
    let steps = entry.work.action().remediation.steps();
    let digests: Vec<Digest> = steps.iter().map(ObjectStep::digest).collect();
    let preview = Box::new(Preview {
        diff: "simulated".into(),
        digest: Some(entry.digest.clone()),
        step_digests: if steps.len() > 1 { digests } else { Vec::new() },
        ..Preview::default()
    });
    let (entry, update) = (entry.id.clone(), PreviewUpdate::Ready { preview });
    client.submit(Command::Preview { entry, update }).await;
}
