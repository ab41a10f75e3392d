//! Looks into the lists that commands print.

use serde_json::Value;

#[track_caller]
pub fn items(list: &Value) -> &[Value] {
    match list {
        Value::Array(items) => items,
        other => panic!("expected a list: {other:#}"),
    }
}

/// Returns the first item that has `wanted` at `pointer`.
pub fn find<'a>(list: &'a Value, pointer: &str, wanted: &str) -> Option<&'a Value> {
    let mut items = list.as_array()?.iter();
    items.find(|item| item.pointer(pointer).is_some_and(|value| value == wanted))
}

/// Like [`find`], for an item that must be there.
#[track_caller]
pub fn item<'a>(list: &'a Value, pointer: &str, wanted: &str) -> &'a Value {
    match find(list, pointer, wanted) {
        Some(item) => item,
        None => panic!("no item has {wanted} at {pointer}: {list:#}"),
    }
}

/// Returns the list of each item's value at `key`.
#[track_caller]
pub fn column(list: &Value, key: &str) -> Value {
    items(list).iter().map(|item| item[key].clone()).collect()
}

#[track_caller]
pub fn text(value: &Value) -> &str {
    match value {
        Value::String(text) => text,
        other => panic!("expected a string: {other:#}"),
    }
}
