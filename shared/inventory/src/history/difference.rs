//! Finds the fields in which two tracked copies differ.

use super::tracked::HASH_PREFIX;
use picket_core::change::{FieldChange, FieldPath, FieldValue, PathStep};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};

/// The fields that can identify the items of a list, in order of preference.
const ITEM_KEYS: [&str; 6] = ["name", "mountPath", "host", "path", "key", "type"];
/// Maps whose entries are independent, so the first and the last one are changes like any other.
const OPEN_MAPS: [&str; 4] = ["labels", "annotations", "data", "binaryData"];
/// Controllers maintain the other fields of `metadata`.
const COMPARED_METADATA: [&str; 3] = ["labels", "annotations", "deletionTimestamp"];

pub(crate) fn between(old: &Value, new: &Value) -> Vec<FieldChange> {
    let mut found = Vec::new();
    compare(&[], Some(old), Some(new), &mut found);
    found
}

/// Returns the top-level fields of an object that was created or deleted.
pub(super) fn whole(old: Option<&Value>, new: Option<&Value>) -> Vec<FieldChange> {
    let fields = old.or(new).and_then(Value::as_object).into_iter().flatten();
    let change = |(key, value): (&String, &Value)| FieldChange {
        path: FieldPath::of_keys(&[key]),
        before: field_value(old.and(Some(value))),
        after: field_value(new.and(Some(value))),
    };
    fields.map(change).collect()
}

fn compare(
    path: &[PathStep],
    old: Option<&Value>,
    new: Option<&Value>,
    found: &mut Vec<FieldChange>,
) {
    if old == new {
        return;
    }
    let Some(steps) = keys(path, old, new).or_else(|| items(old, new)) else {
        found.push(FieldChange {
            path: FieldPath(path.to_vec()),
            before: field_value(old),
            after: field_value(new),
        });
        return;
    };
    for step in steps {
        let step = FieldPath(vec![step]);
        let [old, new] = [old, new].map(|value| step.get(value?));
        compare(&[path, step.0.as_slice()].concat(), old, new, found);
    }
}

/// Returns the steps into two objects; `None` if the values are compared as a whole.
fn keys(path: &[PathStep], old: Option<&Value>, new: Option<&Value>) -> Option<Vec<PathStep>> {
    let is_open = matches!(path.last(), Some(PathStep::Key(key)) if OPEN_MAPS.contains(&&**key));
    let empty = Map::new();
    let [old, new] = [old, new].map(|it| it.map_or(is_open.then_some(&empty), Value::as_object));
    let is_metadata = matches!(path, [PathStep::Key(key)] if key == "metadata");
    let keys: BTreeSet<_> = old?.keys().chain(new?.keys()).cloned().collect();
    let is_compared = |key: &String| !is_metadata || COMPARED_METADATA.contains(&key.as_str());
    let compared = keys.into_iter().filter(is_compared);
    Some(compared.map(PathStep::Key).collect())
}

/// Returns the steps into two lists; `None` if items have no identity, or were renamed or moved.
fn items(old: Option<&Value>, new: Option<&Value>) -> Option<Vec<PathStep>> {
    let empty = Vec::new();
    let [old, new] = [old, new].map(|list| list.map_or(Some(&empty), Value::as_array));
    let (old, new) = (old?, new?);
    let (key, old, new) = ITEM_KEYS
        .into_iter()
        .find_map(|key| Some((key, identities(old, key)?, identities(new, key)?)))?;
    let kept = old.iter().filter(|id| new.contains(id));
    let is_moved = kept.ne(new.iter().filter(|id| old.contains(id)));
    if is_moved || (old.len() == new.len() && old != new) {
        return None;
    }
    let step = |id: &&str| PathStep::Item {
        key: key.to_owned(),
        value: (*id).to_owned(),
    };
    let added = new.iter().filter(|id| !old.contains(id));
    Some(old.iter().chain(added).map(step).collect())
}

fn identities<'a>(items: &'a [Value], key: &str) -> Option<Vec<&'a str>> {
    let all = items.iter().map(|item| item[key].as_str());
    let all: Vec<_> = all.collect::<Option<_>>()?;
    (all.iter().collect::<BTreeSet<_>>().len() == all.len()).then_some(all)
}

/// Returns the paths of the values for which hashes stand, always in the same order. A list whose
/// items have no readable identity counts as one value.
pub(super) fn hidden_paths(copy: &Value) -> Vec<FieldPath> {
    let mut found = Vec::new();
    if copy["spec"]["template"].is_object() {
        // Picket never creates a workload, so it needs none of its metadata.
        let mut path = FieldPath::of_keys(&["spec"]).0;
        collect_hidden(&mut path, &copy["spec"], &mut found);
    } else {
        collect_hidden(&mut Vec::new(), copy, &mut found);
    }
    found
}

fn collect_hidden(path: &mut Vec<PathStep>, value: &Value, found: &mut Vec<FieldPath>) {
    let inner: Option<Vec<_>> = match value {
        Value::Object(fields) => {
            let sorted: BTreeMap<_, _> = fields.iter().collect();
            let step = |(key, inner): (&String, _)| (PathStep::Key(key.clone()), inner);
            Some(sorted.into_iter().map(step).collect())
        }
        Value::Array(items) => named_items(items),
        Value::String(_) => None,
        _ => return,
    };
    let Some(inner) = inner else {
        if value.to_string().contains(HASH_PREFIX) {
            found.push(FieldPath(path.clone()));
        }
        return;
    };
    for (step, value) in inner {
        path.push(step);
        collect_hidden(path, value, found);
        path.pop();
    }
}

/// Returns each item with the step to it; `None` if they have no identity, or a hidden one.
pub(super) fn named_items(items: &[Value]) -> Option<Vec<(PathStep, &Value)>> {
    let (key, names) = ITEM_KEYS
        .into_iter()
        .find_map(|key| Some((key, identities(items, key)?)))?;
    if names.iter().any(|name| name.contains(HASH_PREFIX)) {
        return None;
    }
    let step = |name: &str| PathStep::Item {
        key: key.to_owned(),
        value: name.to_owned(),
    };
    Some(names.into_iter().map(step).zip(items).collect())
}

pub(crate) fn field_value(value: Option<&Value>) -> FieldValue {
    match value.map(Value::to_string) {
        None => FieldValue::Absent,
        Some(text) if text.contains(HASH_PREFIX) => FieldValue::Redacted(text),
        Some(text) => FieldValue::Json(text),
    }
}
