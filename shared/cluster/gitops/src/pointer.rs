//! JSON pointers (RFC 6901).

use json_patch::jsonptr::{Pointer, PointerBuf};
pub(crate) use picket_core::kinds::{Fields as FieldsByPointer, escape_segment, values_at};
use serde_json::{Map, Value};

/// Splits a pointer into unescaped steps.
pub(crate) fn split_pointer(pointer: &str) -> Vec<String> {
    let tokens = Pointer::parse(pointer)
        .into_iter()
        .flat_map(Pointer::tokens);
    tokens.map(|token| token.decoded().into_owned()).collect()
}

/// Joins steps to a pointer.
pub(crate) fn join_steps(steps: &[String]) -> String {
    PointerBuf::from_tokens(steps).to_string()
}

/// Returns the value at a pointer, or `null`.
pub(crate) fn value_at<'a>(object: &'a Value, pointer: &str) -> &'a Value {
    object.pointer(pointer).unwrap_or(&Value::Null)
}

/// Sets a field and creates missing maps. `null` removes the field and the maps that become empty.
/// Returns `None` if the pointer does not fit the object, where `jsonptr` would overwrite a scalar or
/// invent a list.
pub(crate) fn set_at_pointer(object: &mut Value, pointer: &str, value: &Value) -> Option<()> {
    let steps = split_pointer(pointer);
    if value.is_null() {
        remove_at_path(object, &steps)
    } else {
        write_at_path(object, &steps, value)
    }
}

fn write_at_path(object: &mut Value, steps: &[String], value: &Value) -> Option<()> {
    let mut at = object;
    for step in steps {
        if at.is_null() {
            *at = Value::Object(Map::new());
        }
        at = match at {
            Value::Object(map) => map.entry(step.clone()).or_insert(Value::Null),
            Value::Array(list) => list.get_mut(step.parse::<usize>().ok()?)?,
            _ => return None,
        };
    }
    *at = value.clone();
    Some(())
}

fn remove_at_path(object: &mut Value, steps: &[String]) -> Option<()> {
    let (first, rest) = steps.split_first()?;
    let next = match object {
        Value::Object(map) if rest.is_empty() => return map.remove(first).map(drop),
        Value::Object(map) => map.get_mut(first)?,
        Value::Array(list) => list.get_mut(first.parse::<usize>().ok()?)?,
        _ => return None,
    };
    remove_at_path(next, rest)?;
    if next.as_object().is_some_and(Map::is_empty)
        && let Value::Object(map) = object
    {
        map.remove(first);
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn sets_fields_and_prunes_empty_maps() {
        let mut object = json!({"spec": {"list": [{"name": "a"}]}});
        set_at_pointer(&mut object, "/spec/list/0/limits/memory", &json!("1Gi")).unwrap();
        set_at_pointer(&mut object, "/a~1b", &json!(1)).unwrap();
        assert_eq!(
            object,
            json!({"spec": {"list": [{"name": "a", "limits": {"memory": "1Gi"}}]}, "a/b": 1})
        );
        assert_eq!(values_at(&object, [&"/a~1b".to_owned()])["/a~1b"], 1);
        set_at_pointer(&mut object, "/spec/list/0/limits/memory", &Value::Null).unwrap();
        assert_eq!(object, json!({"spec": {"list": [{"name": "a"}]}, "a/b": 1}));
        assert!(set_at_pointer(&mut object, "/spec/list/7/x", &json!(1)).is_none());
        assert_eq!(split_pointer("/a~1b/c"), ["a/b", "c"]);
        assert_eq!(escape_segment("a/b~c"), "a~1b~0c");
    }
}
