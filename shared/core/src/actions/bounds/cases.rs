//! Reads `cases.json`, which the tests of the admission policy share.
//!
//! `before` and `after` are edits of the sample object of that kind, by JSON pointer without its
//! first slash. Null removes a field, `-` appends to a list, and `"before": null` is a creation.

use serde_json::{Value, json};

/// Short names for the start of a pointer.
const PREFIXES: [(&str, &str); 3] = [
    ("app/", "spec/template/spec/containers/0/"),
    ("pod/", "spec/template/spec/"),
    ("template/", "spec/template/"),
];

#[allow(dead_code, reason = "each test reads other fields")]
pub struct Case {
    pub name: String,
    pub kind: String,
    /// Null for a creation. Like `after`, it has no name and no namespace.
    pub before: Value,
    pub after: Value,
    /// A part of the message of `check_difference`; `None` if the write is allowed.
    pub refusal: Option<String>,
    /// True if the write never reaches the admission policy: the API server rejects it, drops the
    /// field, or finds no role that allows it.
    pub is_never_admitted: bool,
}

pub fn cases() -> Vec<Case> {
    let table: Value = serde_json::from_str(include_str!("cases.json")).unwrap();
    let read = |case: &Value| {
        let kind = case["kind"].as_str().unwrap();
        let object = |side| match case.get(side) {
            Some(Value::Null) => Value::Null,
            edits => edited(&table["objects"][kind], edits.unwrap_or(&json!({}))),
        };
        Case {
            name: case["name"].as_str().unwrap().to_owned(),
            kind: kind.to_owned(),
            before: object("before"),
            after: object("after"),
            refusal: case["refused"].as_str().map(str::to_owned),
            is_never_admitted: case["never_admitted"] == true,
        }
    };
    table["cases"]
        .as_array()
        .unwrap()
        .iter()
        .map(read)
        .collect()
}

fn edited(sample: &Value, edits: &Value) -> Value {
    let mut object = sample.clone();
    for (short, value) in edits.as_object().unwrap() {
        let long = PREFIXES
            .iter()
            .find_map(|(name, start)| Some(format!("{start}{}", short.strip_prefix(name)?)));
        let pointer = format!("/{}", long.as_ref().unwrap_or(short));
        let (parent, key) = pointer.rsplit_once('/').unwrap();
        match (object.pointer_mut(parent).expect(short), value.clone()) {
            (Value::Array(items), value) if key == "-" => items.push(value),
            (Value::Array(items), Value::Null) => drop(items.remove(key.parse().unwrap())),
            (Value::Array(items), value) => items[key.parse::<usize>().unwrap()] = value,
            (Value::Object(fields), Value::Null) => drop(fields.shift_remove(key)),
            (parent, value) => parent[key] = value,
        }
    }
    object
}
