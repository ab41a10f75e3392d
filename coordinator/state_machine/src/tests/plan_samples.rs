//! General changes for the test world, and the actuator's part in their plans.

use super::commands::*;
use super::world::*;
use crate::Reply;
use picket_core::action::{Digest, Remediation};
use picket_core::change::{ChangedObject, FieldPath, FieldValue};
use picket_core::coordination::LedgerEntry;
use picket_core::ids::EntryId;
use picket_core::ledger::EntryState;
use picket_core::outcome::Report;
use picket_core::preview::Preview;
use picket_core::proposal::Proposal;
use picket_core::revert::BAD_CHANGE;
use picket_core::steps::{Edit, ObjectStep, Operation, Source};
use picket_core::time::Timestamp;

fn step(kind: &str, name: &str, operation: Operation, edits: Vec<Edit>) -> ObjectStep {
    let uid = if operation == Operation::Create {
        ""
    } else {
        "1"
    };
    ObjectStep {
        object: ChangedObject {
            kind: kind.into(),
            namespace: "shop".into(),
            name: name.into(),
            uid: uid.into(),
        },
        operation,
        edits,
        good_until: Timestamp(1),
    }
}

/// Returns the steps that restore the ConfigMap `settings`, and restart `s1` to `s{workloads}`.
pub fn config_and_restarts(operation: Operation, workloads: usize) -> Vec<ObjectStep> {
    let edit = Edit {
        path: FieldPath::of_keys(&["data", "url"]),
        from: FieldValue::Absent,
        to: Source::Earlier {
            value: FieldValue::Json(r#""db""#.into()),
            sealed: Vec::new(),
        },
    };
    let mut steps = vec![step("ConfigMap", "settings", operation, vec![edit])];
    for n in 1..=workloads {
        let (name, restart) = (format!("s{n}"), Operation::PatchAndRestart);
        steps.push(step("Deployment", &name, restart, Vec::new()));
    }
    steps
}

pub fn three_steps() -> Vec<ObjectStep> {
    config_and_restarts(Operation::Patch, 2)
}

/// Returns the SRE agent's proposal for `s1`.
pub fn change_proposal(steps: Vec<ObjectStep>) -> Proposal {
    remedy(BAD_CHANGE, Remediation::Change { steps })
}

/// Returns the preview of a direct change.
pub fn dry_run_of(steps: &[ObjectStep]) -> Preview {
    let digests = steps.iter().map(ObjectStep::digest);
    Preview {
        diff: "+ url: db".into(),
        digest: Some(Digest::of(b"dry run")),
        step_digests: digests.filter(|_| steps.len() > 1).collect(),
        ..Preview::default()
    }
}

impl World {
    /// Posts facts in which `s1` attests exactly these steps.
    pub fn attest_steps(&mut self, steps: &[ObjectStep]) {
        let digests = steps.iter().map(ObjectStep::digest).collect();
        self.edit_facts(&service("shop", 1), |known| known.restores = digests);
    }

    /// Returns an attested change that waits for its preview.
    #[track_caller]
    pub fn propose_change(&mut self, steps: &[ObjectStep]) -> EntryId {
        self.attest_steps(steps);
        let (id, _) = self.propose(change_proposal(steps.to_vec()));
        self.assert_state(&id, EntryState::Queued);
        id
    }

    /// Returns an approved plan whose first step is permitted.
    #[track_caller]
    pub fn start_plan(&mut self, steps: &[ObjectStep]) -> EntryId {
        let id = self.propose_change(steps);
        self.send_preview(&id, dry_run_of(steps));
        self.approve_and_refresh(&id);
        self.assert_state(&id, EntryState::Permitted);
        id
    }

    /// Returns the plan's step that is permitted or claimed.
    pub fn open_step(&self, plan: &EntryId) -> Option<LedgerEntry> {
        let mut all = self.state.all_entries(0).into_iter();
        all.find(|entry| entry.step_of.as_ref() == Some(plan) && !entry.state.is_terminal())
    }

    /// Claims the plan's next step and reports on it. Returns the name of its object.
    #[track_caller]
    pub fn take_step(&mut self, plan: &EntryId, report: Report) -> String {
        let step = self.open_step(plan).unwrap();
        self.claim(&step.id);
        assert_eq!(self.report(&step.id, report), Reply::Done);
        step.work.action().remediation.steps()[0]
            .object
            .name
            .clone()
    }

    /// Applies steps until the plan ends or waits. Returns the names of their objects.
    #[track_caller]
    pub fn apply_steps(&mut self, plan: &EntryId) -> Vec<String> {
        let mut names = Vec::new();
        while self.open_step(plan).is_some() {
            names.push(self.take_step(plan, applied_report()));
        }
        names
    }
}
