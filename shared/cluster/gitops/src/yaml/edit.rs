//! Sets or removes one field of one document and keeps every other byte.

use super::tree::{Node, NodeKind, parse};
use super::{EditResult, documents, emit, lines, scalar};
use crate::pointer;
use granit_parser::ScalarStyle;
use serde_json::Value;
use std::ops::Range;

/// A range of the text and its replacement.
type Replacement = (Range<usize>, String);

/// Sets the value at `pointer` (RFC 6901) in document `index`. `null` removes the entry and the
/// maps that become empty. Missing maps are created, missing list items are not. The pointer may
/// lead into a literal block that holds YAML.
///
/// An alias on the way is written out, but an anchored value also changes for its aliases. The
/// caller MUST therefore verify the result.
pub(crate) fn set_field(
    source: &str,
    index: usize,
    pointer: &str,
    value: &Value,
) -> EditResult<String> {
    let root = parse(source)?.into_iter().nth(index).and_then(|d| d.root);
    let mut wanted = documents(source)?
        .into_iter()
        .nth(index)
        .unwrap_or_default();
    let is_reachable = pointer::set_at_pointer(&mut wanted, pointer, value).is_some();
    let steps = pointer::split_pointer(pointer);
    let piece = match root.filter(|root| !root.has_no_source_text()) {
        None => Ok(insertion(
            source,
            source.len(),
            &emit::to_block_yaml(&wanted),
        )),
        Some(root) if value.is_null() => replacement_to_remove(source, &root, &steps),
        Some(root) => {
            let wanted = is_reachable.then_some(&wanted);
            replacement_to_set(source, &root, &steps, value, wanted)
        }
    };
    let (range, text) =
        piece.map_err(|why| format!("{pointer} cannot be edited in place: {why}"))?;
    let mut edited = source.to_owned();
    edited.replace_range(range, &text);
    Ok(edited)
}

/// Inserts whole lines at the end of a line.
pub(super) fn insertion(source: &str, at: usize, text: &str) -> Replacement {
    let lead = if at == 0 || source[..at].ends_with('\n') {
        ""
    } else {
        "\n"
    };
    let text = format!("{lead}{text}").replace('\n', lines::line_break(source));
    (at..at, text)
}

/// `wanted` is the document after the change; `None` if the pointer passes through a scalar.
fn replacement_to_set(
    source: &str,
    root: &Node,
    steps: &[String],
    value: &Value,
    wanted: Option<&Value>,
) -> EditResult<Replacement> {
    let wanted_after = |taken: usize| {
        let part = wanted.and_then(|all| all.pointer(&pointer::join_steps(&steps[..taken])));
        part.ok_or("the path passes through a scalar")
    };
    // `key` is the node's key in a map in block style.
    let (mut at, mut key): (&Node, Option<&Node>) = (root, None);
    for (taken, step) in steps.iter().enumerate() {
        (at, key) = match (&at.kind, key) {
            (NodeKind::List(items), _) => {
                let item = step.parse().ok().and_then(|n: usize| items.get(n));
                (item.ok_or("the list has no such item")?, None)
            }
            (NodeKind::Map(_), _) => match at.entry(step) {
                Some((key, part)) => (part, (!at.is_flow).then_some(key)),
                None => return replacement_to_insert(source, at, step, wanted_after(taken + 1)?),
            },
            (NodeKind::Scalar(_, ScalarStyle::Literal { .. }), Some(key)) => {
                let start = lines::line_end(source, key.end);
                let block = start..lines::line_end(source, at.content_end(source)).max(start);
                let inner = pointer::join_steps(&steps[taken..]);
                return Ok((block.clone(), set_field(&source[block], 0, &inner, value)?));
            }
            _ => return replacement_of_value(source, key, at, wanted_after(taken)?),
        };
    }
    replacement_of_value(source, key, at, value)
}

fn replacement_of_value(
    source: &str,
    key: Option<&Node>,
    old: &Node,
    value: &Value,
) -> EditResult<Replacement> {
    let range = old.start..old.content_end(source);
    let is_one_line = source
        .get(range.clone())
        .is_some_and(|text| !text.is_empty() && !text.contains('\n'));
    let is_block = value.as_str().is_some_and(|text| text.contains('\n'));
    let style = match old.kind {
        NodeKind::Scalar(_, ScalarStyle::Literal { .. } | ScalarStyle::Folded { .. }) => None,
        NodeKind::Scalar(_, style) => Some(style),
        NodeKind::Alias(_) => Some(ScalarStyle::plain()),
        _ => None,
    };
    if let (Ok(text), true) = (
        scalar::format_scalar(value, style),
        style.is_some() && is_one_line && !is_block,
    ) {
        return Ok((range, text));
    }
    let Some(key) = key else {
        return Ok((range, emit::format_inline(value)));
    };
    let last = if old.has_no_source_text() {
        key.end
    } else {
        range.end
    };
    let end = lines::line_end(source, last);
    let comment = source[last..end].trim_start_matches(':').trim_end();
    let text = emit::entry_value(value, lines::column(source, key.start));
    let text = format!(":{}", text.replacen('\n', &format!("{comment}\n"), 1));
    Ok((key.end..end, text.replace('\n', lines::line_break(source))))
}

/// Inserts a new entry into an existing map.
fn replacement_to_insert(
    source: &str,
    map: &Node,
    key: &str,
    value: &Value,
) -> EditResult<Replacement> {
    let key = scalar::format_key(key);
    if map.is_flow {
        let entry = format!("{key}: {}", emit::format_inline(value));
        return Ok(match map.entries().last() {
            Some((key, last)) => {
                let end = if last.has_no_source_text() {
                    key.end
                } else {
                    last.content_end(source)
                };
                (end..end, format!(", {entry}"))
            }
            None => (map.start..map.end, format!("{{{entry}}}")),
        });
    }
    let (first, _) = map.entries().first().ok_or("its parent is empty")?;
    let indent = lines::column(source, first.start);
    let text = format!(
        "{}{key}:{}",
        " ".repeat(indent),
        emit::entry_value(value, indent)
    );
    Ok(insertion(
        source,
        lines::line_end(source, map.content_end(source)),
        &text,
    ))
}

fn replacement_to_remove(source: &str, root: &Node, steps: &[String]) -> EditResult<Replacement> {
    let mut path = vec![root];
    for step in steps {
        let at = path[path.len() - 1];
        let next = match &at.kind {
            NodeKind::List(items) => step.parse().ok().and_then(|n: usize| items.get(n)),
            _ => at.entry(step).map(|(_, part)| part),
        };
        path.push(next.ok_or("it does not exist")?);
    }
    // Also remove the parent maps that would become empty.
    let mut depth = steps.len();
    while depth > 1 && path[depth - 1].entries().len() == 1 {
        depth -= 1;
    }
    let parent = path[depth - 1];
    let Some((key, value)) = parent.entry(&steps[depth - 1]) else {
        return Err("it is an item of a list".to_owned());
    };
    if parent.is_flow || !lines::is_first_on_line(source, key.start) {
        return Err("it shares its line with something else".to_owned());
    }
    let last = if value.has_no_source_text() {
        key.end
    } else {
        value.content_end(source)
    };
    Ok((
        lines::line_start(source, key.start)..lines::line_end(source, last),
        String::new(),
    ))
}
