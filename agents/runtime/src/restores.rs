//! Joins the restores of several workloads into one plan, and tells what a plan covers.

use picket_core::action::{Action, Remediation};
use picket_core::bounds::check_steps;
use picket_core::change::{ChangedObject, Suspect};
use picket_core::ids::ServiceId;
use picket_core::steps::ObjectStep;
use std::collections::BTreeSet;

pub(crate) fn is_restore(action: &Action) -> bool {
    !action.remediation.steps().is_empty()
}

/// Returns true for a revert or a restore. The observer offers those while the failure lasts, and
/// replaces them when their objects change.
pub(crate) fn is_attested(action: &Action) -> bool {
    is_restore(action) || action.remediation.revert().is_some()
}

/// Returns the restore of this suspect alone.
pub(crate) fn restore_of(suspect: &Suspect) -> Action {
    let steps = suspect.restore_steps().to_vec();
    Action {
        service: suspect.workload.clone(),
        remediation: Remediation::Change { steps },
    }
}

/// Returns true if both actions write one object.
pub(crate) fn overlaps(action: &Action, other: &Action) -> bool {
    let objects = other.objects();
    action.service.cluster == other.service.cluster
        && action.objects().iter().any(|own| objects.contains(own))
}

/// Returns true if the action is a restore that takes the suspected change back.
pub(crate) fn covers(action: &Action, suspect: &Suspect) -> bool {
    let suspected = edited_objects(suspect.restore_steps());
    action.service.cluster == suspect.workload.cluster
        && !suspected.is_empty()
        && suspected.is_subset(&edited_objects(action.remediation.steps()))
}

fn edited_objects(steps: &[ObjectStep]) -> BTreeSet<&ChangedObject> {
    let editing = steps.iter().filter(|step| !step.edits.is_empty());
    editing.map(|step| &step.object).collect()
}

/// Returns true if the steps disagree about the present value of a field.
pub(crate) fn sees_other_value(step: &ObjectStep, other: &ObjectStep) -> bool {
    step.order() == other.order()
        && step.edits.iter().any(|own| {
            let mut edits = other.edits.iter();
            edits.any(|edit| edit.path == own.path && edit.from != own.from)
        })
}

/// Returns true for a step that starts new pods because it has edits, as that of a pod template.
pub(crate) fn edits_and_replaces_pods(step: &ObjectStep) -> bool {
    !step.edits.is_empty() && step.replaces_pods()
}

/// Adds the steps of other suspects to the `own` ones of `service`. A suspect gets all its steps or
/// none, so one that does not fit is left to a further plan.
pub(crate) fn join<'a>(
    service: &ServiceId,
    own: &[ObjectStep],
    others: impl IntoIterator<Item = &'a [ObjectStep]>,
) -> Vec<ObjectStep> {
    let mut plan = own.to_vec();
    for steps in others {
        let mut larger = plan.clone();
        for step in steps {
            match larger.iter_mut().find(|it| it.order() == step.order()) {
                Some(restart) if restart.edits.is_empty() && edits_and_replaces_pods(step) => {
                    restart.clone_from(step);
                }
                Some(_) => {}
                None => larger.push(step.clone()),
            }
        }
        larger.sort_by(|a, b| a.order().cmp(&b.order()));
        if larger != plan && check_steps(service, &larger).is_ok() {
            plan = larger;
        }
    }
    plan
}
