//! Replaces one entry of a document by the same entry of another text, including comments.

use super::tree::{Node, NodeKind, parse};
use super::{EditResult, lines};
use crate::pointer;
use std::ops::Range;

/// Replaces the entry at `pointer` in document `index` by the one in document `from_index` of
/// `from`.
///
/// # Errors
/// Returns an error if one of the entries shares its lines with others. The caller MUST verify
/// the result by parsing it.
pub(crate) fn splice_entry(
    source: &str,
    index: usize,
    pointer: &str,
    from: &str,
    from_index: usize,
) -> EditResult<String> {
    let (old, old_column) = entry_line_range(source, index, pointer)?;
    let (new, new_column) = entry_line_range(from, from_index, pointer)?;
    let mut text = reindent(&from[new], new_column, old_column)?;
    if source.len() > old.end && !text.ends_with('\n') {
        text.push_str(lines::line_break(source));
    }
    let mut edited = source.to_owned();
    edited.replace_range(old, &text);
    Ok(edited)
}

/// Returns the range of an entry's lines, and its column.
fn entry_line_range(
    source: &str,
    index: usize,
    pointer: &str,
) -> EditResult<(Range<usize>, usize)> {
    let documents = parse(source)?;
    let root = documents
        .get(index)
        .and_then(|document| document.root.as_ref())
        .ok_or("the document is empty")?;
    let steps = pointer::split_pointer(pointer);
    let (last, path) = steps
        .split_last()
        .ok_or("cannot replace the whole document")?;
    let parent = path
        .iter()
        .try_fold(root, |at: &Node, step| match &at.kind {
            NodeKind::List(items) => items.get(step.parse::<usize>().ok()?),
            _ => at.get(step),
        })
        .ok_or_else(|| format!("{pointer} does not exist"))?;
    let entry = parent
        .entries()
        .iter()
        .find(|(key, _)| key.text() == Some(last.as_str()));
    let (key, value) = entry.ok_or_else(|| format!("{pointer} does not exist"))?;
    if parent.is_flow || !lines::is_first_on_line(source, key.start) {
        return Err(format!("{pointer} shares its line with something else"));
    }
    let end = if value.has_no_source_text() {
        key.end
    } else {
        value.content_end(source)
    };
    Ok((
        lines::line_start(source, key.start)..lines::line_end(source, end),
        lines::column(source, key.start),
    ))
}

/// Indents the lines for another column.
fn reindent(text: &str, from: usize, to: usize) -> EditResult<String> {
    if from == to {
        return Ok(text.to_owned());
    }
    let (less, more) = (
        " ".repeat(from.saturating_sub(to)),
        " ".repeat(to.saturating_sub(from)),
    );
    let mut moved = String::with_capacity(text.len());
    for line in text.split_inclusive('\n') {
        if line.trim().is_empty() {
            moved += line;
            continue;
        }
        moved += &more;
        moved += line
            .strip_prefix(&less)
            .ok_or("its lines cannot be re-indented")?;
    }
    Ok(moved)
}
