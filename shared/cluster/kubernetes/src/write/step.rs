//! Computes what one step of a general change writes, and what its preview shows. No message here
//! quotes a value, because the objects have the hidden ones in plain.

pub(crate) mod undo;

use super::executor::empty_object;
use super::history::CHANGE_CAUSE_ANNOTATION;
use crate::read::revisions::RESTARTED_AT_ANNOTATION;
use picket_core::action::Digest;
use picket_core::change::{FieldPath, FieldValue, HASH_PREFIX, HIDDEN_VALUE, PathStep};
use picket_core::kinds::Fields;
use picket_core::masking::HIDDEN;
use picket_core::outcome::ObjectRef;
use picket_core::preview::DryRun;
use picket_core::steps::{ObjectStep, Operation};
use picket_sealing::ActuatorKey;
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;

/// The observer's copies lack these fields of a container.
const UNTRACKED_FIELDS: [&str; 2] = ["terminationMessagePath", "terminationMessagePolicy"];
const SERVER_METADATA: [&str; 5] = [
    "uid",
    "resourceVersion",
    "generation",
    "creationTimestamp",
    "managedFields",
];
const ROUTINE_ANNOTATIONS: [&str; 2] = [
    CHANGE_CAUSE_ANNOTATION,
    "deprecated.daemonset.template.generation",
];
/// Maps whose entries are independent, so that a missing one is the same as an empty one.
const OPEN_MAPS: [&str; 3] = ["labels", "annotations", "data"];

/// Returns the object after the step's edits, with the true values.
///
/// # Errors
/// Returns a message if the object is not as the observer saw it, or a value cannot be opened.
pub(crate) fn edited(
    step: &ObjectStep,
    at: &ObjectRef,
    target: Option<&Value>,
    key: &ActuatorKey,
) -> Result<Value, String> {
    let mut object = match (step.operation, target) {
        (Operation::Create, None) => empty_object(at),
        (Operation::Create, Some(_)) => return Err("someone has created it again".to_owned()),
        (_, None) => return Err("it no longer exists".to_owned()),
        (_, Some(target)) => {
            check_unchanged(step, target)?;
            target.clone()
        }
    };
    for edit in &step.edits {
        let open = |context: &str, ciphertext: &str| key.open(context, ciphertext).ok();
        edit.path.set(&mut object, edit.opened(&step.object, open)?);
    }
    if !step.edits.is_empty() && target == Some(&object) {
        return Err("already in the desired state".to_owned());
    }
    Ok(object)
}

fn check_unchanged(step: &ObjectStep, target: &Value) -> Result<(), String> {
    if target["metadata"]["uid"] != step.object.uid.as_str() {
        return Err("it was deleted and created again after the restore was proposed".to_owned());
    }
    for edit in &step.edits {
        let live = edit.path.get(target).unwrap_or(&Value::Null);
        if !still_holds(&edit.from.parsed().unwrap_or_default(), live) {
            let path = &edit.path;
            return Err(format!("{path} has changed since the restore was proposed"));
        }
    }
    Ok(())
}

/// Only the observer can check its hashes, so one matches any value. The preview's digest then
/// keeps that value from changing.
fn still_holds(seen: &Value, live: &Value) -> bool {
    let is_empty = |value: &Value| match value {
        Value::Object(fields) => fields.is_empty(),
        Value::Array(items) => items.is_empty(),
        _ => value.is_null(),
    };
    match (seen, live) {
        (Value::String(text), _) if text.contains(HASH_PREFIX) => !live.is_null(),
        (Value::Object(seen_fields), Value::Object(live_fields)) => {
            let keys = seen_fields.keys().chain(live_fields.keys());
            keys.filter(|key| !UNTRACKED_FIELDS.contains(&key.as_str()))
                .all(|key| still_holds(&seen[key], &live[key]))
        }
        (Value::Array(seen), Value::Array(live)) => {
            let mut pairs = seen.iter().zip(live);
            seen.len() == live.len() && pairs.all(|(seen, live)| still_holds(seen, live))
        }
        _ => seen == live || (is_empty(seen) && is_empty(live)),
    }
}

/// Returns the object without Picket's stamps, and without what the API server assigns anew in
/// every write.
pub(crate) fn content(object: &Value) -> Value {
    let mut content = object.clone();
    let mut retain = |pointer: &str, is_kept: &dyn Fn(&str, &Value) -> bool| {
        if let Some(Value::Object(fields)) = content.pointer_mut(pointer) {
            fields.retain(|key, value| is_kept(key, value));
        }
    };
    retain("", &|key, _| key != "status");
    retain("/metadata/annotations", &|key, _| {
        !key.starts_with("picket.dev/") && !ROUTINE_ANNOTATIONS.contains(&key)
    });
    retain("/metadata", &|key, value| {
        !SERVER_METADATA.contains(&key) && !value.as_object().is_some_and(Map::is_empty)
    });
    if object["spec"]["clusterIP"] != "None" {
        retain("/spec", &|key, _| key != "clusterIP" && key != "clusterIPs");
    }
    content
}

/// Returns the paths at which two objects differ. A list counts as a whole unless both have the
/// same names in the same order, so no path can mean another item later.
fn differences(old: &Value, new: &Value) -> Vec<FieldPath> {
    let mut found = Vec::new();
    compare(&mut Vec::new(), old, new, &mut found);
    found
}

fn compare(path: &mut Vec<PathStep>, old: &Value, new: &Value, found: &mut Vec<FieldPath>) {
    if old == new {
        return;
    }
    let is_open = matches!(path.last(), Some(PathStep::Key(key)) if OPEN_MAPS.contains(&&**key));
    let is_map = |value: &Value| value.is_object() || (is_open && value.is_null());
    let mut inner = Vec::new();
    if is_map(old) && is_map(new) {
        let maps = [old, new].into_iter().filter_map(Value::as_object);
        for key in maps.flat_map(Map::keys).collect::<BTreeSet<_>>() {
            inner.push((PathStep::Key(key.clone()), &old[key], &new[key]));
        }
    } else if let Some(names) = unique_names(old)
        && unique_names(new).as_ref() == Some(&names)
    {
        for (index, name) in names.into_iter().enumerate() {
            let item = PathStep::Item {
                key: "name".to_owned(),
                value: name.to_owned(),
            };
            inner.push((item, &old[index], &new[index]));
        }
    } else {
        found.push(FieldPath(path.clone()));
    }
    for (step, old, new) in inner {
        path.push(step);
        compare(path, old, new, found);
        path.pop();
    }
}

fn unique_names(list: &Value) -> Option<Vec<&str>> {
    let names = list.as_array()?.iter().map(|item| item["name"].as_str());
    let names: Vec<_> = names.collect::<Option<_>>()?;
    (names.iter().collect::<BTreeSet<_>>().len() == names.len()).then_some(names)
}

/// Webhooks keep times and the checksums of ConfigMaps there, which differ from one write to the
/// next.
fn is_metadata(path: &FieldPath) -> bool {
    path.0.contains(&PathStep::Key("metadata".to_owned()))
}

fn restart_path() -> FieldPath {
    FieldPath::of_keys(&[
        "spec",
        "template",
        "metadata",
        "annotations",
        RESTARTED_AT_ANNOTATION,
    ])
}

fn canonical(mut value: Value) -> Vec<u8> {
    value.sort_all_objects();
    value.to_string().into_bytes()
}

/// Describes a dry run, and shows no value that the step hides. `objects` are the [`content`] as it
/// was read, sent and answered.
///
/// The digest covers the step, the true values that it overwrites, and what the server makes of it.
/// It leaves out the other fields, which autoscalers and a plan's earlier steps may change.
pub(crate) fn dry_run(step: &ObjectStep, objects: [&Value; 3], key: &ActuatorKey) -> DryRun {
    let [read, sent, answered] = objects;
    let (mut before, mut after) = (Fields::new(), Fields::new());
    let mut covered = vec![json!(step.digest())];
    let mut hashes = Vec::new();
    for edit in &step.edits {
        let mut shown = |value: &FieldValue| {
            let mut value = value.parsed().unwrap_or_default();
            number_hashes(&mut value, &mut hashes);
            value
        };
        before.insert(edit.path.to_string(), shown(&edit.from));
        after.insert(edit.path.to_string(), shown(edit.to.shown()));
        covered.push(json!(edit.path.get(read)));
    }
    if step.operation == Operation::PatchAndRestart {
        let time = json!("(the time of the restart)");
        after.insert(restart_path().to_string(), time);
    }
    for path in differences(sent, answered) {
        let name = format!("{path} (changed by the API server or a webhook)");
        after.insert(name, json!(HIDDEN_VALUE));
        if !is_metadata(&path) {
            covered.push(json!([path, path.get(answered)]));
        }
    }
    DryRun {
        before,
        after,
        digest: Digest(key.digest(&canonical(covered.into()))),
    }
}

/// Replaces each hash by a number, as a [`picket_core::masking::Mask`] does with values.
fn number_hashes(value: &mut Value, hashes: &mut Vec<String>) {
    match value {
        Value::Array(items) => {
            for item in items {
                number_hashes(item, hashes);
            }
        }
        Value::Object(fields) => {
            for inner in fields.values_mut() {
                number_hashes(inner, hashes);
            }
        }
        Value::String(text) if text.contains(HASH_PREFIX) => {
            let known = hashes.iter().position(|hash| hash == text);
            let index = known.unwrap_or(hashes.len());
            if known.is_none() {
                hashes.push(text.clone());
            }
            *text = format!("{HIDDEN} {})", index + 1);
        }
        _ => {}
    }
}
