//! Compares two renderings.

use crate::http::{array_at, text_at};
use crate::pointer::{FieldsByPointer, escape_segment, split_pointer};
use crate::render::{Key, Level};
use picket_core::kinds::rollback::{is_checksum_key, is_version_key};
use picket_core::quantity;
use serde_json::Value;
use std::collections::BTreeSet;

/// A field that differs. The pointer is empty if only one rendering has the object.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Difference {
    pub level: usize,
    pub key: Key,
    pub pointer: String,
}

impl Difference {
    /// Objects with random names, such as hooks, can be recognised only by their kind.
    pub(super) fn without_random_name(mut self) -> Self {
        if self.pointer.is_empty() {
            self.key.name.clear();
        }
        self
    }
}

pub(super) fn differences(one: &[Level], other: &[Level]) -> Vec<Difference> {
    let mut found = Vec::new();
    for (level, (one, other)) in one.iter().zip(other).enumerate() {
        let (one, other) = (&one.objects, &other.objects);
        for key in one.keys().chain(other.keys()).collect::<BTreeSet<_>>() {
            let pointers = match one.get(key).zip(other.get(key)) {
                Some((one, other)) if std::sync::Arc::ptr_eq(one, other) => continue,
                Some((one, other)) => differing_fields(one, other, ""),
                None => vec![String::new()],
            };
            found.extend(pointers.into_iter().map(|pointer| Difference {
                level,
                key: key.clone(),
                pointer,
            }));
        }
    }
    found
}

/// Returns the innermost pointers below `at` whose values mean something else to Kubernetes.
pub(crate) fn differing_fields(one: &Value, other: &Value, at: &str) -> Vec<String> {
    let amount = quantity::parse_json_field;
    match (one, other) {
        _ if one == other => Vec::new(),
        (Value::Object(_) | Value::Null, Value::Object(_) | Value::Null) => {
            let maps = [one, other].into_iter().filter_map(Value::as_object);
            let keys: BTreeSet<_> = maps.flat_map(|map| map.keys()).collect();
            let below = |key: &String| {
                differing_fields(
                    &one[key],
                    &other[key],
                    &format!("{at}/{}", escape_segment(key)),
                )
            };
            keys.into_iter().flat_map(below).collect()
        }
        (Value::Array(a), Value::Array(b)) if a.len() == b.len() => (0..a.len())
            .flat_map(|n| differing_fields(&a[n], &b[n], &format!("{at}/{n}")))
            .collect(),
        (Value::Array(list), Value::Null) | (Value::Null, Value::Array(list))
            if list.is_empty() =>
        {
            Vec::new()
        }
        _ if at.contains("/resources/")
            && amount(one).is_some()
            && amount(one) == amount(other) =>
        {
            Vec::new()
        }
        _ => vec![at.to_owned()],
    }
}

pub(crate) fn is_same(pointer: &str, one: &Value, other: &Value) -> bool {
    differing_fields(one, other, pointer).is_empty()
}

fn metadata_key(pointer: &str, map: &str) -> Option<String> {
    match &split_pointer(pointer)[..] {
        [.., metadata, own, key] if metadata == "metadata" && own == map => {
            Some(key.to_lowercase())
        }
        _ => None,
    }
}

fn is_checksum(pointer: &str) -> bool {
    metadata_key(pointer, "annotations").is_some_and(|key| is_checksum_key(&key))
}

/// Returns true for a checksum or a chart's version, which no value sets by itself.
pub(super) fn is_mark(pointer: &str) -> bool {
    is_checksum(pointer) || (pointer.contains("/metadata/") && pointer.ends_with("chart"))
}

pub(super) fn is_version_label(pointer: &str) -> bool {
    metadata_key(pointer, "labels").is_some_and(|key| is_version_key(&key))
}

/// Returns true for fields that a chart derives from the values that matter.
pub(super) fn is_derived(pointer: &str) -> bool {
    is_checksum(pointer) || is_version_label(pointer)
}

/// Names what differs at `pointer`, if these are only figures in the variables or arguments of a container
/// whose resources are among `fields`. Charts derive `GOMEMLIMIT` or `-Xmx` from a limit.
pub(super) fn followers(
    pointer: &str,
    fields: &FieldsByPointer,
    [old, new]: [&Value; 2],
) -> Option<Vec<String>> {
    let list = fields
        .keys()
        .filter_map(|field| field.split_once("/resources/"))
        // Every container may follow the resources of its pod.
        .flat_map(|(owner, _)| {
            let count = array_at(old, &format!("{owner}/containers")).len();
            let containers = (0..count).map(move |index| format!("{owner}/containers/{index}"));
            containers.chain([owner.to_owned()])
        })
        .flat_map(|container| ["env", "args", "command"].map(|one| format!("{container}/{one}")))
        .find(|list| format!("{pointer}/").starts_with(&format!("{list}/")))?;
    let (old, new) = (array_at(old, &list), array_at(new, &list));
    let changed = old
        .iter()
        .chain(new)
        .filter(|one| old.contains(one) != new.contains(one));
    let names = changed.map(|one| {
        let text = one.as_str().unwrap_or_else(|| text_at(one, "/value"));
        let is_figure =
            text.contains(char::is_numeric) || one["valueFrom"]["resourceFieldRef"].is_object();
        is_figure.then(|| one["name"].as_str().unwrap_or("an argument").to_owned())
    });
    names
        .collect::<Option<Vec<_>>>()
        .filter(|all| !all.is_empty())
}
