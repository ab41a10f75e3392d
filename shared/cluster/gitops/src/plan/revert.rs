//! Takes a change of the cluster back in a manifest. A manifest lacks the server's defaults, so only
//! the values in which the change differs are compared and written.

use crate::pointer::{FieldsByPointer, escape_segment};
use crate::yaml::EditResult;
use picket_core::change::{FieldPath, PathStep};
use picket_core::quantity;
use picket_core::revert::Revert;
use serde_json::Value;
use std::collections::BTreeSet;

/// Returns the fields of the manifest that take the change back.
pub(super) fn fields_to_set(revert: &Revert, manifest: &Value) -> EditResult<FieldsByPointer> {
    revert.check().map_err(String::from)?;
    let mut restored = manifest.clone();
    for field in &revert.fields {
        let [before, after] = [&field.before, &field.after].map(|v| v.parsed().unwrap_or_default());
        take_back_field(&mut restored, &field.path, &before, &after)?;
    }
    Ok(changed_fields(manifest, &restored))
}

/// Gives the manifest the value `before`. Fails unless it has the value `after`, as the cluster does.
pub(super) fn take_back_field(
    manifest: &mut Value,
    path: &FieldPath,
    before: &Value,
    after: &Value,
) -> EditResult<()> {
    let mut value = path.get(manifest).cloned().unwrap_or_default();
    // Only a plain field of a spec can have come from a default.
    let has_defaults =
        manifest["kind"] != "ConfigMap" && matches!(path.0.last(), Some(PathStep::Key(_)));
    if (value.is_null() && !after.is_null() && !has_defaults)
        || !take_back(&mut value, before, after)
    {
        return Err(describe_drift(path));
    }
    path.set(manifest, Some(value).filter(|value| !value.is_null()));
    Ok(())
}

pub(super) fn describe_drift(path: &FieldPath) -> String {
    format!(
        "its manifest does not have the changed value of {path}; if the change was made in the \
         cluster, sync the branch instead"
    )
}

/// Returns the fields that turn one manifest into the other.
pub(super) fn changed_fields(old: &Value, new: &Value) -> FieldsByPointer {
    let differences = differences(old, new).into_iter();
    differences.map(|(at, _, new)| (at, new.clone())).collect()
}

/// Returns true if the API server may have made `live` of this value of a manifest.
fn may_become(written: &Value, live: &Value) -> bool {
    let amount = quantity::parse_json_field(written);
    let is_empty = *written == "" || *written == false || *written == 0;
    written.is_null()
        || (is_empty && live.is_null())
        || (amount.is_some() && amount == quantity::parse_json_field(live))
}

/// Replaces what `after` has by what `before` has. Returns false if `written` has something else.
fn take_back(written: &mut Value, before: &Value, after: &Value) -> bool {
    if written.is_null() {
        *written = before.clone();
        return true;
    }
    differences(after, before)
        .into_iter()
        .all(|(at, after, before)| {
            let own = written.pointer(&at).unwrap_or(&Value::Null);
            let is_unset = own.is_null() && before.is_null();
            let is_changed = differences(own, after)
                .into_iter()
                .all(|(_, written, live)| may_become(written, live));
            if is_changed && at.is_empty() {
                *written = before.clone();
                return true;
            }
            is_unset || is_changed && crate::pointer::set_at_pointer(written, &at, before).is_some()
        })
}

/// Returns the innermost pointers at which the two differ, with both values.
fn differences<'a>(one: &'a Value, other: &'a Value) -> Vec<(String, &'a Value, &'a Value)> {
    let parts: Vec<_> = match (one, other) {
        _ if one == other => Vec::new(),
        (Value::Object(a), Value::Object(b)) => {
            let keys: BTreeSet<_> = a.keys().chain(b.keys()).collect();
            let part = |key: &String| (escape_segment(key), &one[key], &other[key]);
            keys.into_iter().map(part).collect()
        }
        (Value::Array(a), Value::Array(b)) if a.len() == b.len() => {
            let part = |index: usize| (index.to_string(), &a[index], &b[index]);
            (0..a.len()).map(part).collect()
        }
        _ => return vec![(String::new(), one, other)],
    };
    let below = |(step, one, other): (String, &'a Value, &'a Value)| {
        let found = differences(one, other).into_iter();
        found.map(move |(at, one, other)| (format!("/{step}{at}"), one, other))
    };
    parts.into_iter().flat_map(below).collect()
}
