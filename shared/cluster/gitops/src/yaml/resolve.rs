//! Converts YAML nodes to JSON according to the core schema (YAML 1.2.2, chapter 10.3).

use super::EditResult;
use super::tree::{NODES_MAX, Node, NodeKind, parse};
use granit_parser::ScalarStyle;
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// Returns the documents of a text. An empty one is `null`.
pub(crate) fn documents(text: &str) -> EditResult<Vec<Value>> {
    let mut resolver = Resolver::default();
    let roots = parse(text)?.into_iter().map(|document| document.root);
    roots
        .map(|root| root.map_or(Ok(Value::Null), |root| resolver.convert(&root, 0)))
        .collect()
}

/// Maximum nesting after aliases are expanded.
const DEPTH_MAX: usize = 128;

#[derive(Default)]
struct Resolver {
    anchors: BTreeMap<usize, Node>,
    /// Aliases of aliases can expand a small file beyond all memory.
    nodes: usize,
}

impl Resolver {
    fn convert(&mut self, node: &Node, depth: usize) -> EditResult<Value> {
        self.nodes += 1;
        if self.nodes > NODES_MAX || depth > DEPTH_MAX {
            return Err("its aliases expand too far".to_owned());
        }
        let value = match &node.kind {
            NodeKind::Scalar(text, ScalarStyle::Plain { .. }) => plain_scalar_to_json(text),
            NodeKind::Scalar(text, _) => Value::String(text.clone()),
            NodeKind::List(items) => {
                let items = items.iter().map(|item| self.convert(item, depth + 1));
                Value::Array(items.collect::<EditResult<_>>()?)
            }
            NodeKind::Map(entries) => self.convert_map(entries, depth + 1)?,
            NodeKind::Alias(anchor) => {
                let anchored = self.anchors.get(anchor).ok_or("an alias has no anchor")?;
                self.convert(&anchored.clone(), depth + 1)?
            }
        };
        if node.anchor != 0 {
            self.anchors.insert(node.anchor, node.clone());
        }
        Ok(value)
    }

    fn convert_map(&mut self, entries: &[(Node, Node)], depth: usize) -> EditResult<Value> {
        let mut map = Map::new();
        for (key, part) in entries {
            let key = match (self.convert(key, depth)?, key.text()) {
                (_, Some(text)) => text.to_owned(),
                (Value::String(text), _) => text,
                _ => return Err("it has a key that is not text".to_owned()),
            };
            let merged = match self.convert(part, depth)? {
                Value::Array(maps) if key == "<<" => maps,
                value if key == "<<" => vec![value],
                value => {
                    map.insert(key, value);
                    continue;
                }
            };
            for (key, value) in merged.iter().filter_map(Value::as_object).flatten() {
                map.entry(key).or_insert_with(|| value.clone());
            }
        }
        Ok(Value::Object(map))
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
