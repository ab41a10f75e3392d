//! Makes a restore the way back of suspects, unless a rollback, a scaling or a revert does the same.

use super::Scope;
use crate::history::kept;
use crate::suspects::past::Past;
use crate::suspects::template::{is_bookkeeping, is_checksum};
use crate::suspects::{Candidate, repeat};
use crate::{Inventory, Kind};
use picket_core::change::{
    FieldChange, FieldPath, NoRestore, ObjectChange, SAME_RELEASE_MS, Suspect, WayBack,
};
use picket_core::steps::{Edit, ObjectStep, Operation};
use std::collections::BTreeSet;

/// `suspects` are those of `found`. The suspects of one workload all get the same steps.
pub(in crate::suspects) fn offer(
    inventory: &Inventory,
    past: &Past<'_>,
    found: &[Candidate<'_>],
    suspects: &mut [Suspect],
) {
    let history = &inventory.history;
    if !history.can_restore() {
        return;
    }
    let workloads: BTreeSet<_> = found.iter().map(|it| &it.case.target.id).collect();
    for workload in workloads {
        let mut own: Vec<_> = found.iter().zip(suspects.iter_mut()).collect();
        own.retain(|(it, _)| it.case.target.id == *workload && kept::KINDS.contains(&it.case.kind));
        if own.is_empty() || own.iter().any(|(_, it)| it.repeated_by.is_some()) {
            continue;
        }
        let is_suspected = |step: &usize| {
            let change = past.change(*step);
            let mut changes = own.iter().map(|(it, _)| it.case.change);
            !repeat::is_by_picket(change) && changes.any(|it| is_one_change(it, change))
        };
        let writes: BTreeSet<_> = (0..past.len()).filter(is_suspected).collect();
        let scope = Scope {
            inventory,
            past,
            workload,
            writes: Some(&writes),
        };
        let restore = match scope.restore() {
            Ok(restore) => restore,
            Err(refusal) => {
                for (_, suspect) in own {
                    explain(suspect, &refusal);
                }
                continue;
            }
        };
        let deleted = history.deleted_namespaces(history.now());
        own.retain(|(it, _)| {
            !deleted.contains(&workload.namespace) && takes_back(&restore.steps, it, past)
        });
        let is_plain = own
            .iter()
            .all(|(it, suspect)| does_the_same(&suspect.way_back, it, &restore.steps));
        for (_, suspect) in own {
            if is_plain {
                suspect.same_as_restore.clone_from(&restore.steps);
            } else {
                suspect.way_back = WayBack::Restore(restore.steps.clone());
                suspect.also_changes.clone_from(&restore.also_changes);
            }
        }
    }
}

fn explain(suspect: &mut Suspect, refusal: &NoRestore) {
    if let (WayBack::Unknown(why), NoRestore::Refused(reason)) = (&mut suspect.way_back, refusal) {
        why.clone_from(reason);
    }
}

/// Returns true if one release or script has made both writes. The API names no writer of a
/// deletion or of a removed field, and each command of `kubectl` has a name of its own.
fn is_one_change(suspect: &ObjectChange, other: &ObjectChange) -> bool {
    // A person who sees the failure may add replicas at once.
    let replicas = FieldPath::of_keys(&["spec", "replicas"]);
    let only_scales = matches!(&other.fields[..], [field] if field.path == replicas);
    let is_same_writer = match (suspect.manager.as_deref(), other.manager.as_deref()) {
        (own, theirs) if own == theirs => true,
        _ if only_scales => false,
        (Some(own), Some(theirs)) => own.starts_with("kubectl") && theirs.starts_with("kubectl"),
        _ => true,
    };
    is_same_writer && suspect.at.since_ms(other.at).abs() <= SAME_RELEASE_MS
}

/// Returns true if the steps have the field that fits the failure best.
fn takes_back(steps: &[ObjectStep], candidate: &Candidate<'_>, past: &Past<'_>) -> bool {
    let (case, fields) = (&candidate.case, &candidate.fit.fields);
    if !fields.is_empty() && fields.iter().all(is_checksum) {
        // The checksum may be that of a Secret.
        let is_of_content = |step: &ObjectStep| step.object.kind == Kind::ConfigMap.as_str();
        return steps.iter().any(is_of_content);
    }
    let object = &case.change.object;
    let old = case.versions().0;
    let now = past.now().get(case.kind, &object.namespace, &object.name);
    let mut fields = fields.iter();
    let lead = fields.find(|field| field.path.get(old) != field.path.get(now));
    let is_lead = |edit: &Edit| lead.is_none_or(|field| field.path.overlaps(&edit.path));
    steps.iter().any(|step| {
        (&step.object.kind, &step.object.name) == (&object.kind, &object.name)
            && (step.operation == Operation::Create || step.edits.iter().any(is_lead))
    })
}

fn does_the_same(way_back: &WayBack, candidate: &Candidate<'_>, steps: &[ObjectStep]) -> bool {
    let case = &candidate.case;
    match (way_back, steps) {
        (WayBack::OwnRemedy, [step]) => {
            let is_only = |key| {
                let part = FieldPath::of_keys(&["spec", key]);
                step.edits.iter().all(|edit| edit.path.overlaps(&part))
            };
            let has_revisions = case.versions().1["spec"]["revisionHistoryLimit"] != 0;
            is_only("replicas") || (is_only("template") && has_revisions)
        }
        (WayBack::Revert(revert), [step, rest @ ..]) => {
            let is_reverted = |edit: &Edit| {
                let is_it = |field: &FieldChange| {
                    field.path == edit.path && field.before.parsed() == edit.to.shown().parsed()
                };
                case.change.fields.iter().any(is_it)
            };
            // A new checksum or label only replaces the pods.
            let is_restart = |step: &ObjectStep| {
                let mut edits = step.edits.iter();
                revert.needs_restart
                    && step.is_of(&case.target.id)
                    && edits.all(|edit| is_bookkeeping(&edit.path))
            };
            step.object == revert.object
                && step.edits.iter().all(is_reverted)
                && rest.iter().all(is_restart)
        }
        _ => false,
    }
}
