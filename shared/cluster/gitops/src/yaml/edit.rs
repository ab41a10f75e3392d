//! Sets or removes one field of one document and keeps every other byte.

use super::tree::{Node, NodeKind, parse};
use super::{EditResult, emit, lines, scalar};
use crate::pointer;
use serde_json::Value;
use std::ops::Range;

/// A range of the text and its replacement.
type Replacement = (Range<usize>, String);

/// Sets the scalar at `pointer` (RFC 6901) in document `index`. `null` removes the entry and the
/// maps that become empty. Missing maps are created, missing list items are not. A new entry may
/// also be a list or a map.
///
/// # Errors
/// Returns an error if the field cannot be edited without changing anything else. The caller MUST
/// verify the result by parsing it.
pub(crate) fn set_field(
    source: &str,
    index: usize,
    pointer: &str,
    value: &Value,
) -> EditResult<String> {
    let documents = parse(source)?;
    let root = documents
        .get(index)
        .and_then(|document| document.root.as_ref())
        .ok_or("the document is empty")?;
    let steps = pointer::split_pointer(pointer);
    let to_error = |why: String| format!("{pointer} cannot be edited in place: {why}");
    let piece = if value.is_null() {
        replacement_to_remove(source, root, &steps)
    } else {
        replacement_to_set(source, root, &steps, value)
    };
    let (range, text) = piece.map_err(to_error)?;
    let mut edited = source.to_owned();
    edited.replace_range(range, &text);
    Ok(edited)
}

/// Follows `steps` from the root as far as the nodes exist. Returns the visited nodes and the
/// number of steps taken.
fn existing_nodes_on_path<'a>(
    root: &'a Node,
    steps: &[String],
) -> EditResult<(Vec<&'a Node>, usize)> {
    let mut path = vec![root];
    for (taken, step) in steps.iter().enumerate() {
        let at = path[path.len() - 1];
        if at.has_anchor_or_tag || at.get("<<").is_some() {
            return Err("the path contains an anchor, an alias, a tag or a merge key".to_owned());
        }
        let next = match &at.kind {
            NodeKind::List(items) => Some(
                step.parse()
                    .ok()
                    .and_then(|n: usize| items.get(n))
                    .ok_or("the list has no such item")?,
            ),
            NodeKind::Map(_) => at.get(step),
            NodeKind::Scalar(..) | NodeKind::Alias => {
                return Err("the path passes through a scalar".to_owned());
            }
        };
        match next {
            Some(next) => path.push(next),
            None => return Ok((path, taken)),
        }
    }
    Ok((path, steps.len()))
}

fn replacement_to_set(
    source: &str,
    root: &Node,
    steps: &[String],
    value: &Value,
) -> EditResult<Replacement> {
    let (path, taken) = existing_nodes_on_path(root, steps)?;
    let at = path[path.len() - 1];
    if taken < steps.len() {
        return replacement_to_insert(source, at, &steps[taken..], value);
    }
    let NodeKind::Scalar(old, style) = &at.kind else {
        return Err("it is not a scalar".to_owned());
    };
    if at.has_anchor_or_tag {
        return Err("it has an anchor or a tag".to_owned());
    }
    if old.contains("{{") {
        return Err("it is a template".to_owned());
    }
    if at.has_no_source_text() {
        return Err("it has no value".to_owned());
    }
    if source
        .get(at.start..at.end)
        .is_none_or(|text| text.contains('\n'))
    {
        return Err("it spans several lines".to_owned());
    }
    Ok((
        at.start..at.end,
        scalar::format_scalar(value, Some(*style))?,
    ))
}

/// Inserts new entries into an existing map.
fn replacement_to_insert(
    source: &str,
    map: &Node,
    missing: &[String],
    value: &Value,
) -> EditResult<Replacement> {
    if !matches!(map.kind, NodeKind::Map(_)) {
        return Err("its parent is not a map".to_owned());
    }
    if map.is_flow {
        let value = emit::format_inline(value);
        let inner = missing
            .iter()
            .skip(1)
            .map(|step| format!("{{{}: ", scalar::format_key(step)))
            .collect::<String>();
        let entry = format!(
            "{}: {inner}{value}{}",
            scalar::format_key(&missing[0]),
            "}".repeat(missing.len() - 1)
        );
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
    let (indent, newline) = (
        lines::column(source, first.start),
        lines::line_break(source),
    );
    let mut text = String::new();
    for (depth, step) in missing.iter().enumerate() {
        text += &format!(
            "{}{}:",
            " ".repeat(indent + 2 * depth),
            scalar::format_key(step)
        );
        text += &if depth + 1 == missing.len() {
            emit::entry_value(value, indent + 2 * depth).replace('\n', newline)
        } else {
            newline.to_owned()
        };
    }
    let at = lines::line_end(source, map.content_end(source));
    if !source[..at].ends_with('\n') {
        text.insert_str(0, newline);
    }
    Ok((at..at, text))
}

fn replacement_to_remove(source: &str, root: &Node, steps: &[String]) -> EditResult<Replacement> {
    let (path, taken) = existing_nodes_on_path(root, steps)?;
    if taken < steps.len() {
        return Err("it does not exist".to_owned());
    }
    // Also remove the parent maps that would become empty.
    let mut depth = steps.len();
    while depth > 1 && path[depth - 1].entries().len() == 1 {
        depth -= 1;
    }
    let parent = path[depth - 1];
    let Some((key, value)) = parent
        .entries()
        .iter()
        .find(|(key, _)| key.text() == Some(steps[depth - 1].as_str()))
    else {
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
