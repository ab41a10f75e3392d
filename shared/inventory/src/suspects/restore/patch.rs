//! Puts back the fields of an object that still exists, or exists again.

use super::{Difference, Found, applied};
use crate::Object;
use crate::fields::array_at;
use crate::history::{HASH_PREFIX, differences, identity};
use crate::suspects::repeat::is_by_picket;
use picket_core::bounds::{check_difference, check_steps};
use picket_core::change::{ChangeType, FieldPath, PathStep};
use picket_core::steps::{Edit, ObjectStep, Operation};
use serde_json::Value;

pub(super) fn step(difference: &Difference<'_>) -> Found {
    let Some(object) = difference.object else {
        return Ok(None);
    };
    let (scope, earlier) = (difference.scope, &difference.earlier);
    let current = scope.inventory.history.whole(object);
    let step = |edits| ObjectStep {
        object: identity(object),
        operation: Operation::Patch,
        edits,
        good_until: difference.good_until,
    };
    let check = |edit: Edit| {
        if is_fixed(current, &edit.path) {
            return Err(format!("{} cannot change like this", difference.name()));
        }
        let alone = step(vec![edit.clone()]);
        let after = applied(current, &alone.edits);
        check_difference(object.kind.as_str(), current, &after).map_err(String::from)?;
        check_steps(scope.workload, &[alone]).map_err(String::from)?;
        Ok(edit)
    };
    let (mut edits, mut refusal) = (Vec::new(), None);
    for path in paths(difference, object, current) {
        match difference.edit(current, earlier, path).and_then(check) {
            Ok(edit) => edits.push(edit),
            Err(why) => refusal = refusal.or(Some(why)),
        }
    }
    if edits.is_empty() {
        return refusal.map_or(Ok(None), Err);
    }
    Ok(Some(step(edits)))
}

/// Returns the fields to restore. None is a part of another.
fn paths(difference: &Difference<'_>, object: &Object, current: &Value) -> Vec<FieldPath> {
    let mut found: Vec<FieldPath> = Vec::new();
    for field in differences(current, &difference.earlier) {
        let mut path = field.path;
        if is_of_others(difference, object, &path) || !is_suspected(difference, &path) {
            continue;
        }
        // The actuator could not find an item by the hash of its name.
        let is_hidden = |step: &PathStep| matches!(step, PathStep::Item { value, .. } if value.contains(HASH_PREFIX));
        if let Some(at) = path.0.iter().position(is_hidden) {
            path.0.truncate(at);
        } else if path.get(current).is_none() && needs_its_place(difference, object, &path) {
            path.0.pop();
        }
        if !found.iter().any(|known| path.0.starts_with(&known.0)) {
            found.retain(|known| !known.0.starts_with(&path.0));
            found.push(path);
        }
    }
    found
}

/// An item comes back at the end of its list, but a variable must precede those that use it.
fn needs_its_place(difference: &Difference<'_>, object: &Object, path: &FieldPath) -> bool {
    let history = &difference.scope.inventory.history;
    matches!(&path.0[..], [.., PathStep::Key(list), PathStep::Item { value, .. }]
        if list == "env" && history.expands_variable(object, value))
}

/// Returns true for metadata, the mark of a restart, and what an autoscaler or a webhook sets.
fn is_of_others(difference: &Difference<'_>, object: &Object, path: &FieldPath) -> bool {
    let history = &difference.scope.inventory.history;
    let is_key = |step: Option<&PathStep>, name: &str| matches!(step, Some(PathStep::Key(key)) if key == name);
    is_key(path.0.first(), "metadata")
        || is_key(path.0.last(), "kubectl.kubernetes.io/restartedAt")
        || (*path == FieldPath::of_keys(&["spec", "replicas"]) && history.has_autoscaler(object))
        || (history.is_injected(object, path) && path.get(&difference.earlier).is_none())
}

/// Returns true if the API server would refuse the edit, although the bounds allow it.
fn is_fixed(current: &Value, path: &FieldPath) -> bool {
    let labels = FieldPath::of_keys(&["spec", "template", "metadata", "labels"]);
    let Some([PathStep::Key(label)]) = path.0.strip_prefix(labels.0.as_slice()) else {
        return current["immutable"] == true;
    };
    let selector = &current["spec"]["selector"];
    let mut expressions = array_at(selector, "/matchExpressions").iter();
    selector["matchLabels"].get(label).is_some() || expressions.any(|it| it["key"] == *label)
}

/// Returns true if a suspected write has changed the field, and Picket has not set it since. The
/// whole difference has every field but those with a value of Picket's.
fn is_suspected(difference: &Difference<'_>, path: &FieldPath) -> bool {
    let (past, object) = (difference.scope.past, &difference.good.object);
    let value_before = |step: usize| {
        let moment = past.before(step);
        path.get(moment.get(difference.kind, &object.namespace, &object.name))
    };
    let mut writers = Vec::new();
    let mut deletion = None;
    for &step in difference.past_steps() {
        if past.change(step).change_type == ChangeType::Deleted {
            deletion = Some(step);
        } else if value_before(deletion.take().unwrap_or(step)) != value_before(step + 1) {
            writers.push(step);
        }
    }
    let is_own = |step: &usize| is_by_picket(past.change(*step));
    let is_last_own = writers.last().is_some_and(is_own);
    match difference.scope.writes {
        Some(writes) => !is_last_own && writers.iter().any(|step| writes.contains(step)),
        // The undo of a restore has brought back somebody else's value.
        None => {
            let theirs = writers.iter().rfind(|step| !is_own(step));
            let is_back = |step: &usize| value_before(step + 1) == value_before(past.len());
            !is_last_own || theirs.is_some_and(is_back)
        }
    }
}
