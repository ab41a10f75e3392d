//! What a general change may never do (docs/reference/actions.md#what-a-restore-never-does).
//!
//! The coordinator checks the edits, and the actuator its dry run. The admission policy in
//! `deploy/kubernetes/changer.yaml` repeats the rules, and both must pass `bounds/cases.json`. Only
//! listed fields may change, so a field of a later Kubernetes is refused. The state machine calls
//! these functions, so changing an answer needs a new rule level.

mod pod;

use crate::change::{FieldValue, PathStep};
use crate::ids::ServiceId;
use crate::kinds::revert::is_object_name;
use crate::limits::{Message, Wording};
use crate::steps::{
    CHANGE_BYTES_MAX, Edit, ObjectStep, Operation, PATH_STEPS_MAX, STEPS_MAX, Source,
    WORKLOAD_KINDS,
};
use serde_json::Value;

const WORKLOAD_FIELDS: [&str; 7] = [
    "minReadySeconds",
    "progressDeadlineSeconds",
    "replicas",
    "revisionHistoryLimit",
    "strategy",
    "template",
    "updateStrategy",
];
const SERVICE_FIELDS: [&str; 7] = [
    "internalTrafficPolicy",
    "ports",
    "publishNotReadyAddresses",
    "selector",
    "sessionAffinity",
    "sessionAffinityConfig",
    "trafficDistribution",
];
/// The API server fills these in for a new Service.
const ADDRESS_FIELDS: [&str; 4] = ["clusterIP", "clusterIPs", "ipFamilies", "ipFamilyPolicy"];
/// The API server changes these with every write.
const VERSION_FIELDS: [&str; 3] = ["generation", "managedFields", "resourceVersion"];
const NEW_METADATA: [&str; 5] = ["creationTimestamp", "labels", "name", "namespace", "uid"];
/// Picket's note for the rollout history, and a DaemonSet's counter, which the API server raises.
const ROUTINE_ANNOTATIONS: [&str; 2] = [
    "deprecated.daemonset.template.generation",
    "kubernetes.io/change-cause",
];

/// Checks the form of a change, and all that its edits show. They show no hidden value and no other
/// field, so the actuator must still call [`check_difference`].
///
/// # Errors
/// Returns the first reason why Picket must not make the change.
pub fn check_steps(service: &ServiceId, steps: &[ObjectStep]) -> Result<(), Message> {
    let wording = Wording::Current;
    let size = serde_json::to_vec(steps).map_or(usize::MAX, |bytes| bytes.len());
    if !(1..=STEPS_MAX).contains(&steps.len()) || size > CHANGE_BYTES_MAX {
        return Err(wording.invalid_change_size(STEPS_MAX, CHANGE_BYTES_MAX));
    }
    if !steps.is_sorted_by(|first, next| first.order() < next.order()) {
        return Err(wording.steps_out_of_order());
    }
    for step in steps {
        let object = &step.object;
        if !is_object_name(&object.namespace) || !is_object_name(&object.name) {
            return Err(wording.invalid_object_name());
        }
        if object.namespace != service.namespace {
            return Err(wording.revert_in_other_namespace(service));
        }
        check_step(step)?;
    }
    Ok(())
}

fn check_step(step: &ObjectStep) -> Result<(), Message> {
    let (object, edits) = (&step.object, &step.edits);
    let creates = step.operation == Operation::Create;
    let fits_object = match step.operation {
        Operation::Patch => !edits.is_empty(),
        Operation::PatchAndRestart => WORKLOAD_KINDS.contains(&object.kind.as_str()),
        Operation::Create => true,
    };
    // Otherwise one edit could hide what another does.
    let is_alone = |(index, edit): (usize, &Edit)| {
        !edits[..index]
            .iter()
            .any(|earlier| earlier.path.overlaps(&edit.path))
    };
    if !fits_object
        || object.uid.is_empty() != creates
        || !edits.iter().all(is_well_formed)
        || !edits.iter().enumerate().all(is_alone)
    {
        return Err(Wording::Current.malformed_step(&object.name));
    }
    let [before, after] = step.sides();
    // `check_difference` overlooks what the API server and Picket's stamp set.
    check_fields("", &Value::Null, &after, |key| match key {
        "spec" | "data" | "binaryData" => true,
        "metadata" | "immutable" => creates,
        _ => false,
    })?;
    let metadata = &after["metadata"];
    check_fields("metadata", &before["metadata"], metadata, |key| match key {
        "labels" | "annotations" => creates,
        "name" => metadata[key] == object.name.as_str(),
        "namespace" => metadata[key] == object.namespace.as_str(),
        _ => false,
    })?;
    check_difference(
        &object.kind,
        if creates { &Value::Null } else { &before },
        &after,
    )
}

fn is_well_formed(edit: &Edit) -> bool {
    let path = &edit.path.0;
    let is_json = |value: &FieldValue| *value == FieldValue::Absent || value.parsed().is_some();
    let seals_own_parts = match &edit.to {
        Source::Earlier { sealed, .. } => sealed.iter().all(|part| part.path.0.starts_with(path)),
        Source::Absent => true,
    };
    matches!(path.first(), Some(PathStep::Key(_)))
        && path.len() <= PATH_STEPS_MAX
        && is_json(&edit.from)
        && is_json(edit.to.shown())
        && seals_own_parts
}

/// Checks what a write does to an object. `before` is null for a creation.
///
/// # Errors
/// Names the first field that Picket must not write like this, and never a value.
pub fn check_difference(kind: &str, before: &Value, after: &Value) -> Result<(), Message> {
    let is_new = before.is_null();
    let is_workload = WORKLOAD_KINDS.contains(&kind);
    if !matches!(kind, "Service" | "ConfigMap") && (is_new || !is_workload) {
        return Err(Wording::Current.kind_out_of_bounds());
    }
    check_fields("", before, after, |key| match key {
        "apiVersion" | "kind" | "metadata" | "status" => true,
        "spec" => kind != "ConfigMap",
        "data" | "binaryData" => kind == "ConfigMap",
        "immutable" => kind == "ConfigMap" && is_new,
        _ => false,
    })?;
    check_metadata(&before["metadata"], &after["metadata"], is_new)?;
    let (old, new) = (&before["spec"], &after["spec"]);
    if !is_workload {
        return check_service(old, new, is_new);
    }
    check_fields("spec", old, new, |key| {
        WORKLOAD_FIELDS.contains(&key) || (key == "paused" && is_off(&new[key]))
    })?;
    pod::check_template(&old["template"], &new["template"])
}

fn check_metadata(old: &Value, new: &Value, is_new: bool) -> Result<(), Message> {
    check_fields("metadata", old, new, |key| {
        key == "annotations"
            || VERSION_FIELDS.contains(&key)
            || (is_new && NEW_METADATA.contains(&key))
    })?;
    check_fields(
        "metadata.annotations",
        &old["annotations"],
        &new["annotations"],
        |key| is_new || key.starts_with("picket.dev/") || ROUTINE_ANNOTATIONS.contains(&key),
    )
}

fn check_service(old: &Value, new: &Value, is_new: bool) -> Result<(), Message> {
    check_fields("spec", old, new, |key| {
        let is_inside_cluster =
            ADDRESS_FIELDS.contains(&key) || (key == "type" && new[key] == "ClusterIP");
        SERVICE_FIELDS.contains(&key) || (is_new && is_inside_cluster)
    })?;
    if adds_item(&old["ports"], &new["ports"], |port| {
        present(&port["nodePort"])
    }) {
        return Err(Wording::Current.never_reaches_host("spec.ports.nodePort"));
    }
    Ok(())
}

/// Refuses a difference in any field of an object, unless it `may_change`.
fn check_fields(
    at: &str,
    old: &Value,
    new: &Value,
    may_change: impl Fn(&str) -> bool,
) -> Result<(), Message> {
    let refused = |field: String| {
        let field = field.trim_start_matches('.').replace(char::is_control, " ");
        Err(Wording::Current.never_changes(field))
    };
    // A hash could stand for any fields.
    if !new.is_object() && !new.is_null() {
        return refused(at.to_owned());
    }
    // Manifests write `{}` or `[]` where the API server writes nothing.
    let is_empty = |value: &Value| match value {
        Value::Object(fields) => fields.is_empty(),
        Value::Array(items) => items.is_empty(),
        other => other.is_null(),
    };
    let differs = |key: &str| old[key] != new[key] && !(is_empty(&old[key]) && is_empty(&new[key]));
    match keys(old)
        .chain(keys(new))
        .find(|key| !may_change(key) && differs(key))
    {
        Some(key) => refused(format!("{at}.{key}")),
        None => Ok(()),
    }
}

/// Returns true if an item of the new list has a `part` that no item of the old one has.
fn adds_item<'a, T: PartialEq>(
    old: &'a Value,
    new: &'a Value,
    part: impl Fn(&'a Value) -> Option<T>,
) -> bool {
    let known: Vec<_> = items(old).iter().filter_map(&part).collect();
    items(new)
        .iter()
        .filter_map(&part)
        .any(|part| !known.contains(&part))
}

/// Anything else than a list counts as its only item, so that it is checked too.
fn items(list: &Value) -> &[Value] {
    match list {
        Value::Null => &[],
        Value::Array(items) => items,
        other => std::slice::from_ref(other),
    }
}

fn keys(object: &Value) -> impl Iterator<Item = &str> {
    let fields = object.as_object().into_iter().flatten();
    fields.map(|(key, _)| key.as_str())
}

fn present(value: &Value) -> Option<&Value> {
    (!value.is_null()).then_some(value)
}

const fn is_off(value: &Value) -> bool {
    matches!(value, Value::Null | Value::Bool(false))
}

#[cfg(test)]
mod cases;
#[cfg(test)]
mod tests;
