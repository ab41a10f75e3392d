//! Converts YAML nodes to JSON according to the core schema (YAML 1.2.2, chapter 10.3).

use super::EditResult;
use super::tree::{Node, NodeKind};
use granit_parser::ScalarStyle;
use serde_json::{Map, Value};

/// Converts a node to JSON.
///
/// # Errors
/// Returns an error if the node uses an alias, an anchor, a tag or a merge key, because its meaning
/// then depends on other places.
pub(crate) fn node_to_json(node: &Node) -> EditResult<Value> {
    if node.has_anchor_or_tag {
        return Err("it uses an anchor, an alias or a tag".to_owned());
    }
    match &node.kind {
        NodeKind::Scalar(text, ScalarStyle::Plain) => Ok(plain_scalar_to_json(text)),
        NodeKind::Scalar(text, _) => Ok(Value::String(text.clone())),
        NodeKind::List(items) => items
            .iter()
            .map(node_to_json)
            .collect::<EditResult<Vec<_>>>()
            .map(Value::Array),
        NodeKind::Map(entries) => {
            let mut map = Map::new();
            for (key, part) in entries {
                match key.text() {
                    Some("<<") => return Err("it uses a merge key".to_owned()),
                    Some(text) if !key.has_anchor_or_tag => {
                        map.insert(text.to_owned(), node_to_json(part)?)
                    }
                    _ => return Err("it has a key that is not plain text".to_owned()),
                };
            }
            Ok(Value::Object(map))
        }
        NodeKind::Alias => Err("it uses an alias".to_owned()),
    }
}

/// Converts a plain scalar.
pub(super) fn plain_scalar_to_json(text: &str) -> Value {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => Value::Null,
        "true" | "True" | "TRUE" => Value::Bool(true),
        "false" | "False" | "FALSE" => Value::Bool(false),
        _ => parse_number(text).unwrap_or_else(|| Value::String(text.to_owned())),
    }
}

fn parse_number(text: &str) -> Option<Value> {
    let digits = text.strip_prefix(['-', '+']).unwrap_or(text);
    if !digits.is_empty() && digits.bytes().all(|b| b.is_ascii_digit()) {
        let text = text.strip_prefix('+').unwrap_or(text);
        return text
            .parse::<i64>()
            .map(Value::from)
            .or_else(|_| text.parse::<u64>().map(Value::from))
            .ok();
    }
    let is_float = digits.starts_with(|c: char| c.is_ascii_digit() || c == '.')
        && digits.bytes().any(|b| b.is_ascii_digit())
        && digits
            .bytes()
            .all(|b| b.is_ascii_digit() || matches!(b, b'.' | b'e' | b'E' | b'+' | b'-'));
    let number = text
        .parse::<f64>()
        .ok()
        .filter(|number| is_float && number.is_finite())?;
    serde_json::Number::from_f64(number).map(Value::Number)
}
