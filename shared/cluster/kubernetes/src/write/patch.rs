//! JSON pointers and merge patches (RFC 6901, RFC 7396).

use json_patch::jsonptr::Pointer;
pub(crate) use picket_core::kinds::{Fields as FieldsByPointer, escape_segment, values_at};
use serde_json::{Map, Value};

/// Returns the object with the fields set. Creates missing maps on the path, but no lists.
///
/// # Errors
/// Returns a message if a pointer leads through a missing list item or a scalar.
pub(crate) fn with_fields(object: &Value, fields: &FieldsByPointer) -> Result<Value, String> {
    let mut object = object.clone();
    for (pointer, value) in fields {
        set_at_pointer(&mut object, pointer, value)
            .ok_or_else(|| format!("{pointer} is not a valid path in the object"))?;
    }
    Ok(object)
}

/// Replaces each field whose parents are missing by the outermost map that it creates. An undo then
/// removes those maps too: an empty one may be invalid, and makes a pod template a new revision.
pub(crate) fn widen_to_new_maps(
    object: &Value,
    fields: &FieldsByPointer,
) -> Result<FieldsByPointer, String> {
    let widen = |pointer: &String| {
        let mut parents = pointer.match_indices('/').map(|(end, _)| &pointer[..end]);
        let missing = parents.find(|parent| object.pointer(parent).is_none());
        missing.unwrap_or(pointer).to_owned()
    };
    let pointers: Vec<String> = fields.keys().map(widen).collect();
    Ok(values_at(&with_fields(object, fields)?, &pointers))
}

fn set_at_pointer(object: &mut Value, pointer: &str, value: &Value) -> Option<()> {
    let (parent, last) = Pointer::parse(pointer).ok()?.split_back()?;
    let mut at = object;
    for token in parent.tokens() {
        let key = token.decoded();
        if at.is_null() {
            *at = Value::Object(Map::new());
        }
        at = match at {
            Value::Object(map) => map.entry(key).or_insert(Value::Null),
            Value::Array(list) => list.get_mut(key.parse::<usize>().ok()?)?,
            _ => return None,
        };
    }
    if at.is_null() {
        *at = Value::Object(Map::new());
    }
    let last = last.decoded().into_owned();
    match at {
        Value::Object(map) if value.is_null() => {
            map.remove(&last);
        }
        Value::Object(map) => {
            map.insert(last, value.clone());
        }
        Value::Array(list) => *list.get_mut(last.parse::<usize>().ok()?)? = value.clone(),
        _ => return None,
    }
    Some(())
}

/// Returns the merge patch that turns `from` into `to`. Compares maps key by key and replaces lists
/// as a whole.
pub(crate) fn merge_patch(from: &Value, to: &Value) -> Value {
    let (Value::Object(from), Value::Object(to)) = (from, to) else {
        return to.clone();
    };
    let mut patch = Map::new();
    for key in from
        .keys()
        .filter(|key| to.get(*key).is_none_or(Value::is_null))
    {
        if !from[key].is_null() {
            patch.insert(key.clone(), Value::Null);
        }
    }
    for (key, value) in to.iter().filter(|(_, value)| !value.is_null()) {
        match from.get(key) {
            Some(old) if old == value => {}
            Some(old) => {
                patch.insert(key.clone(), merge_patch(old, value));
            }
            None => {
                patch.insert(key.clone(), value.clone());
            }
        }
    }
    Value::Object(patch)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn merge_patch_round_trips() {
        let from = json!({"a": {"x": 1, "y": [1, {"z": 2}]}, "b": "old", "gone": {"k": 1}});
        let to = json!({"a": {"x": 1, "y": [1, {"z": 3}]}, "b": {"now": "a map"}, "new": true});
        let patch = merge_patch(&from, &to);
        let mut made = from.clone();
        json_patch::merge(&mut made, &patch);
        assert_eq!(made, to);
        assert_eq!(merge_patch(&to, &to), json!({}));
        assert!(
            patch["a"].get("x").is_none(),
            "unchanged fields are omitted"
        );
    }

    #[test]
    fn sets_creates_and_removes_fields() {
        let object = json!({"spec": {"list": [{"name": "a"}]}});
        let fields = FieldsByPointer::from([
            ("/metadata/annotations/a.b~1c".to_owned(), json!("v")),
            ("/spec/list/0/limits/memory".to_owned(), json!("1Gi")),
            ("/spec/list/0/name".to_owned(), Value::Null),
        ]);
        let made = with_fields(&object, &fields).unwrap();
        assert_eq!(
            made,
            json!({"metadata": {"annotations": {"a.b/c": "v"}}, "spec": {"list": [{"limits": {"memory": "1Gi"}}]}})
        );
        assert_eq!(
            values_at(&made, fields.keys())["/spec/list/0/name"],
            Value::Null
        );
        assert!(
            with_fields(
                &object,
                &FieldsByPointer::from([("/spec/list/5/x".to_owned(), json!(1))])
            )
            .is_err()
        );
    }
}
