//! Turns YAML or JSON into values, as `kubectl` reads them, within fixed limits.

use crate::{ALIAS_BYTES_MAX, DEPTH_MAX, Limit, NODES_MAX};
use granit_parser::{ErrorKind, Event, Options, Parser, ScalarStyle};
use serde::de::IgnoredAny;
use serde_json::{Map, Value};
use std::collections::HashMap;

/// The approximate memory of one key or value without its text.
const NODE_BYTES: usize = 64;

/// Calls `emit` with the line and the value of each document, or with its syntax error. The
/// objects of a list come one by one, before the rest of their document, so that the export of a
/// large cluster is never in memory as a whole.
pub fn parse(
    text: &str,
    emit: &mut dyn FnMut(usize, Result<Value, String>) -> Result<(), Limit>,
) -> Result<(), (usize, Limit)> {
    let mut options = Options::default();
    options.flow_nesting_limit = DEPTH_MAX;
    options.block_nesting_limit = DEPTH_MAX;
    options.emit_comments = false;
    let mut tree = Tree::default();
    let mut lines_before = 0;
    for piece in split_json_stream(text) {
        let mut parser = Parser::new_from_str_with_options(piece, options.clone());
        while let Some(next) = parser.next_event() {
            match next {
                Ok((event, span)) => {
                    let line = lines_before + span.start.line();
                    let done = tree.add(event, line).map_err(|limit| (line, limit))?;
                    if let Some((line, value)) = done {
                        emit(line, Ok(value)).map_err(|limit| (line, limit))?;
                    }
                }
                Err(error) => {
                    let line = lines_before + error.marker().line();
                    if matches!(error.kind(), ErrorKind::RecursionLimitExceeded) {
                        return Err((line, Limit::Depth));
                    }
                    emit(line, Err(error.info())).map_err(|limit| (line, limit))?;
                    tree.start_document();
                    if !matches!(parser.proceed_next_document(), Ok(true)) {
                        break;
                    }
                }
            }
        }
        lines_before += piece.matches('\n').count();
    }
    Ok(())
}

/// YAML includes JSON, but not several JSON values in a row, as `jq` prints them.
fn split_json_stream(text: &str) -> Vec<&str> {
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    let (mut pieces, mut start) = (Vec::new(), 0);
    while text[start..].trim_start().starts_with('{') && matches!(values.next(), Some(Ok(_))) {
        let end = values.byte_offset();
        if !text[end..].trim_start().starts_with('{') {
            break;
        }
        pieces.push(&text[start..end]);
        start = end;
    }
    pieces.push(&text[start..]);
    pieces
}

#[derive(Clone)]
struct Node {
    value: Value,
    line: usize,
    /// The number of keys and values, including this one.
    count: usize,
    text_bytes: usize,
    /// The number of nested mappings and lists.
    depth: usize,
}

impl Node {
    const fn new(value: Value, line: usize, text_bytes: usize, depth: usize) -> Self {
        Self {
            value,
            line,
            count: 1,
            text_bytes,
            depth,
        }
    }

    const fn bytes(&self) -> usize {
        self.count * NODE_BYTES + self.text_bytes
    }
}

/// A mapping or a list whose end has not been read yet.
struct OpenNode {
    node: Node,
    anchor: usize,
    /// The key whose value comes next.
    key: Option<String>,
}

/// Builds documents from the parser's events.
#[derive(Default)]
struct Tree {
    open: Vec<OpenNode>,
    anchors: HashMap<usize, Node>,
    /// The number of keys and values that the open nodes hold.
    count: usize,
    /// What anchors and aliases have copied in the whole file.
    copied_bytes: usize,
}

impl Tree {
    fn start_document(&mut self) {
        self.open.clear();
        self.anchors.clear();
        self.count = 0;
    }

    /// Returns a document or an object of a list, with its line, if the event completes one.
    fn add(&mut self, event: Event<'_>, line: usize) -> Result<Option<(usize, Value)>, Limit> {
        let (node, anchor) = match event {
            Event::DocumentStart { .. } => {
                self.start_document();
                return Ok(None);
            }
            Event::SequenceStart {
                anchor_id: anchor, ..
            } => {
                return self.open(Value::Array(Vec::new()), anchor, line);
            }
            Event::MappingStart {
                anchor_id: anchor, ..
            } => {
                return self.open(Value::Object(Map::new()), anchor, line);
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => match self.open.pop() {
                Some(open) => (open.node, open.anchor),
                None => return Ok(None),
            },
            Event::Scalar {
                value: text,
                style,
                anchor_id: anchor,
                tag,
                ..
            } => {
                let is_text = match tag.as_deref().and_then(|tag| tag.core_suffix()) {
                    Some(suffix) => suffix == "str",
                    None => !matches!(style, ScalarStyle::Plain { .. }),
                };
                let text_bytes = text.len();
                let typed = (!is_text).then(|| typed_scalar(&text)).flatten();
                let value = typed.unwrap_or_else(|| Value::String(text.into_owned()));
                self.reserve(1, 0)?;
                (Node::new(value, line, text_bytes, 0), anchor)
            }
            Event::Alias {
                anchor_id: anchor, ..
            } => {
                // An anchor is stored at its end, so this alias is part of what it repeats.
                let node = self.anchors.get(&anchor).ok_or(Limit::Aliases)?.clone();
                self.note_copy(&node)?;
                self.reserve(node.count, node.depth)?;
                (Node { line, ..node }, 0)
            }
            _ => return Ok(None),
        };
        if anchor != 0 {
            self.note_copy(&node)?;
            self.anchors.insert(anchor, node.clone());
        }
        Ok(self.attach(node))
    }

    fn open(
        &mut self,
        value: Value,
        anchor: usize,
        line: usize,
    ) -> Result<Option<(usize, Value)>, Limit> {
        self.reserve(1, 1)?;
        self.open.push(OpenNode {
            node: Node::new(value, line, 0, 1),
            anchor,
            key: None,
        });
        Ok(None)
    }

    fn reserve(&mut self, count: usize, depth: usize) -> Result<(), Limit> {
        self.count += count;
        if self.open.len() + depth > DEPTH_MAX {
            Err(Limit::Depth)
        } else if self.count > NODES_MAX {
            Err(Limit::Nodes)
        } else {
            Ok(())
        }
    }

    fn note_copy(&mut self, node: &Node) -> Result<(), Limit> {
        self.copied_bytes += node.bytes();
        if self.copied_bytes > ALIAS_BYTES_MAX {
            return Err(Limit::Aliases);
        }
        Ok(())
    }

    /// Adds a complete node to its parent, or returns it if it stands alone.
    fn attach(&mut self, mut node: Node) -> Option<(usize, Value)> {
        let is_listed = match self.open.as_slice() {
            [list] => list.node.value.is_array(),
            [root, list] if root.key.as_deref() == Some("items") && list.node.value.is_array() => {
                inherit_type(&root.node.value, &mut node.value);
                true
            }
            _ => false,
        };
        let has_type = node
            .value
            .get("apiVersion")
            .and(node.value.get("kind"))
            .is_some();
        if self.open.is_empty() || (is_listed && has_type) {
            self.count -= node.count;
            return Some((node.line, node.value));
        }
        let parent = self.open.last_mut()?;
        parent.node.count += node.count;
        parent.node.text_bytes += node.text_bytes;
        parent.node.depth = parent.node.depth.max(node.depth + 1);
        match (&mut parent.node.value, parent.key.take(), node.value) {
            (Value::Array(items), _, value) => items.push(value),
            (Value::Object(fields), Some(key), value) if key == "<<" => merge(fields, value),
            // If a key is repeated, `kubectl` uses its last value.
            (Value::Object(fields), Some(key), value) => drop(fields.insert(key, value)),
            (_, _, Value::String(key)) => parent.key = Some(key),
            // Only a template such as `{{ name }}` has a mapping as a key. Writing it out would
            // double the escapes at each level.
            (_, _, Value::Object(_) | Value::Array(_)) => parent.key = Some(String::new()),
            (_, _, key) => parent.key = Some(key.to_string()),
        }
        None
    }
}

/// Gives an item of a list such as `PodList` its `apiVersion` and `kind`, which the API server
/// leaves out.
pub fn inherit_type(list: &Value, item: &mut Value) {
    let kind = list["kind"].as_str().and_then(|k| k.strip_suffix("List"));
    if let (Some(kind), Some(version), Value::Object(fields)) = (kind, list.get("apiVersion"), item)
        && !kind.is_empty()
    {
        fields.entry("kind").or_insert_with(|| kind.into());
        fields
            .entry("apiVersion")
            .or_insert_with(|| version.clone());
    }
}

/// Applies a merge key. The mapping's own keys win, and then those of the earlier sources.
fn merge(fields: &mut Map<String, Value>, source: Value) {
    match source {
        Value::Array(sources) => sources.into_iter().for_each(|one| merge(fields, one)),
        Value::Object(source) => {
            for (key, value) in source {
                fields.entry(key).or_insert(value);
            }
        }
        _ => {}
    }
}

/// Returns `None` for text. Kubernetes reads YAML 1.1, in which `yes` and `on` are true.
pub fn typed_scalar(text: &str) -> Option<Value> {
    Some(match text {
        "" | "~" | "null" | "Null" | "NULL" => Value::Null,
        "true" | "True" | "TRUE" | "y" | "Y" | "yes" | "Yes" | "YES" | "on" | "On" | "ON" => {
            Value::Bool(true)
        }
        "false" | "False" | "FALSE" | "n" | "N" | "no" | "No" | "NO" | "off" | "Off" | "OFF" => {
            Value::Bool(false)
        }
        _ if text.starts_with(|c: char| c.is_ascii_digit() || "+-.".contains(c)) => number(text)?,
        _ => return None,
    })
}

fn number(text: &str) -> Option<Value> {
    let text = text.replace('_', "");
    let in_radix =
        |prefix: &str, radix| i64::from_str_radix(text.strip_prefix(prefix)?, radix).ok();
    let whole = [("0x", 16), ("0o", 8), ("0b", 2), ("0", 8), ("", 10)]
        .into_iter()
        .find_map(|(prefix, radix)| in_radix(prefix, radix));
    if let Some(whole) = whole {
        return Some(whole.into());
    }
    let real = text.parse::<f64>().ok().filter(|real| real.is_finite())?;
    // `kubectl` sends `1.0` as `1`.
    let whole = real as i64;
    Some(if whole as f64 == real {
        whole.into()
    } else {
        real.into()
    })
}
