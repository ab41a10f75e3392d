//! Reads and combines the values of a chart as Helm does.

use crate::{DEPTH_MAX, FILE_BYTES_MAX, documents};
use picket_files::spaces::SuspectLines;
use serde_json::{Value, json};
use std::path::Path;

/// An index fills the list up to its position.
const INDEX_MAX: usize = 1_000;

/// Returns the mapping in a file.
///
/// # Errors
/// Returns why the file has none, with its name.
pub fn read(file: &Path) -> Result<Value, String> {
    picket_files::read_text_up_to(file, FILE_BYTES_MAX)
        .map_err(|error| format!("cannot be read: {error}"))
        .and_then(|text| parse(&text))
        .map_err(|why| format!("{}: {why}", file.display()))
}

/// Merges the documents of a text.
///
/// # Errors
/// Returns why one of them is no mapping.
pub fn parse(text: &str) -> Result<Value, String> {
    let (mut all, mut failure) = (json!({}), None);
    documents::parse(text, &mut |line, document| {
        match document {
            Ok(Value::Null) => {}
            Ok(one @ Value::Object(_)) => merge(&mut all, one),
            Ok(_) => failure = Some((line, "the values are no mapping".to_owned())),
            Err(why) => failure = Some((line, format!("line {line} is not valid YAML ({why})"))),
        }
        Ok(())
    })
    .map_err(|(_, limit)| limit.to_string())?;
    let Some((line, why)) = failure else {
        return Ok(all);
    };
    Err(match SuspectLines::find(text).explain(line) {
        Some(cause) => format!("{why}; {cause}"),
        None => why,
    })
}

/// Keeps a `null`, because it deletes the chart's default.
pub fn merge(into: &mut Value, from: Value) {
    match (into, from) {
        (Value::Object(into), Value::Object(from)) => {
            for (key, value) in from {
                merge(into.entry(key).or_insert(Value::Null), value);
            }
        }
        (into, from) => *into = from,
    }
}

/// Does what `--set PATH=TEXT` does, or `--set-string`.
///
/// # Errors
/// Returns an error if the path is malformed.
pub fn set(values: &mut Value, path: &str, text: &str, is_string: bool) -> Result<(), String> {
    let malformed = || format!("`{path}` is not the path of a value");
    if path.matches(['.', '[']).count() > DEPTH_MAX {
        return Err(malformed());
    }
    let mut place = values;
    for step in path.replace("\\.", "\0").split('.') {
        let mut pieces = step.split('[');
        if !place.is_object() {
            *place = json!({});
        }
        place = &mut place[pieces.next().unwrap_or_default().replace('\0', ".")];
        for piece in pieces {
            let index = piece.trim_end_matches(']').parse::<usize>().ok();
            let index = index
                .filter(|index| *index <= INDEX_MAX)
                .ok_or_else(malformed)?;
            let mut items = place.as_array().cloned().unwrap_or_default();
            items.resize(items.len().max(index + 1), Value::Null);
            *place = Value::Array(items);
            place = &mut place[index];
        }
    }
    let typed = |text: &str| match serde_json::from_str::<Value>(&text.to_lowercase()) {
        _ if is_string => Value::from(text),
        Ok(value @ (Value::Bool(_) | Value::Null)) => value,
        // Helm would print a larger number from a file with an exponent.
        Ok(value) if matches!(value.as_i64(), Some(-999_999..=999_999)) => value,
        _ => Value::from(text),
    };
    *place = match text
        .strip_prefix('{')
        .and_then(|rest| rest.strip_suffix('}'))
    {
        Some(list) => list.split_terminator(',').map(typed).collect(),
        None => typed(text),
    };
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_values_and_parameters_win() {
        let mut values = parse("a: {b: 1, c: 1}\n---\na: {c: null}").unwrap();
        for (path, text, is_string) in [
            ("a.d\\.e", "True", false),
            ("f[1].g", "{1,1.10}", false),
            ("h", "true", true),
        ] {
            set(&mut values, path, text, is_string).unwrap();
        }
        assert_eq!(
            values,
            json!({"a": {"b": 1, "c": null, "d.e": true}, "f": [null, {"g": [1, "1.10"]}], "h": "true"})
        );
        assert!(set(&mut values, "f[x]", "1", false).is_err() && parse("[1]").is_err());
    }
}
