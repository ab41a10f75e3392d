//! Reduces an object of the Kubernetes API to the fields that checks may read.

mod allowed;
pub(crate) mod credential;
mod heap;
#[cfg(test)]
mod tests;

use crate::fields::{array_at, bool_at, str_at};
use crate::{Kind, Object, key_of};
use allowed::Field;
use serde_json::{Map, Value};

/// Returns the fields of an object that checks may read; `None` if the object has no name or its
/// kind is neither in [`Kind::FOR_CHECKS`] nor `ConfigMap`, whose content only manifests show.
#[must_use]
pub fn reduce(kind: Kind, object: &Value) -> Option<Object> {
    let (mut namespace, name) = key_of(object)?;
    // The API server ignores a namespace in the manifest of a cluster-scoped object.
    if !kind.is_namespaced() {
        namespace.clear();
    }
    let fields = match allowed::fields_of(kind, is_created_from_template(kind, object)) {
        Some(allowed) => select(allowed, object)?,
        None if kind.is_report() => crate::reports::reduce(kind, object, &namespace, &name),
        None => return None,
    };
    Some(Object {
        kind,
        namespace,
        name,
        fields,
    })
}

impl Object {
    /// Returns true for a pod, `ReplicaSet` or Job that a workload created from its template. Such
    /// an object has few fields, so a check of pod specs must skip it and read the workload.
    #[must_use]
    pub fn is_created_from_template(&self) -> bool {
        is_created_from_template(self.kind, &self.fields)
    }
}

fn is_created_from_template(kind: Kind, object: &Value) -> bool {
    let owners = array_at(object, "/metadata/ownerReferences").iter();
    owners
        .filter(|owner| bool_at(owner, "/controller"))
        .any(|owner| {
            // Add-ons have kinds of the same names, whose templates checks cannot see.
            let group = str_at(owner, "/apiVersion")
                .map(|version| version.split_once('/').map_or("", |(group, _)| group));
            kind.creators().iter().any(|creator| {
                owner["kind"] == creator.as_str()
                    && group.is_none_or(|group| group == creator.group())
            })
        })
}

/// Copies the allowed fields of an object, or of each object in a list. Any other value is dropped,
/// because it could be anything.
fn select(allowed: &[Field], value: &Value) -> Option<Value> {
    match value {
        Value::Object(_) => {
            let mut kept = Map::new();
            copy_fields(allowed, value, &mut kept);
            Some(Value::Object(kept))
        }
        Value::Array(items) => Some(
            items
                .iter()
                .filter(|item| item.is_object())
                .filter_map(|item| select(allowed, item))
                .collect(),
        ),
        _ => None,
    }
}

fn copy_fields(allowed: &[Field], from: &Value, kept: &mut Map<String, Value>) {
    for field in allowed {
        match *field {
            Field::Whole(name) => {
                if let Some(value) = from.get(name).filter(|value| !value.is_null()) {
                    kept.insert(name.to_owned(), value.clone());
                }
            }
            Field::Part(name, inner) => {
                if let Some(value) = from.get(name).and_then(|value| select(inner, value)) {
                    kept.insert(name.to_owned(), value);
                }
            }
            Field::Derived(name, derive) => {
                kept.extend(derive(from).map(|value| (name.to_owned(), value)));
            }
            Field::AllOf(shared) => copy_fields(shared, from, kept),
            Field::NamesOfOthers => {
                let all = from.as_object().into_iter().flatten();
                for (name, _) in all.filter(|(_, value)| value.is_object()) {
                    kept.entry(name).or_insert_with(|| Map::new().into());
                }
            }
        }
    }
}
