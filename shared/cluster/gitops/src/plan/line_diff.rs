//! Compares texts line by line.
//!
//! `similar`'s own text interface compiles every algorithm for several types, which is megabytes of
//! code. This module compiles Myers's algorithm once.

use similar::DiffOp;
use similar::algorithms::{Capture, Compact, Replace, myers};
use std::ops::Range;

/// Returns the operations that turn a range of `old` into a range of `new`.
pub(super) fn operations(
    old: &[&str],
    old_range: Range<usize>,
    new: &[&str],
    new_range: Range<usize>,
) -> Vec<DiffOp> {
    let mut capture = Compact::new(Replace::new(Capture::new()), old, new);
    let Ok(()) = myers::diff(&mut capture, old, old_range, new, new_range);
    capture.into_inner().into_inner().into_ops()
}

/// Returns a unified diff with this many lines of context, or an empty text if nothing differs.
pub(super) fn unified(old: &str, new: &str, context: usize, [from, to]: [&str; 2]) -> String {
    let hunks = hunks(old, new, context);
    if hunks.is_empty() {
        return hunks;
    }
    format!("--- {from}\n+++ {to}\n{hunks}")
}

/// Returns a unified diff without the names of the files.
pub(super) fn hunks(old: &str, new: &str, context: usize) -> String {
    let old = split_lines(old);
    let new = split_lines(new);
    let operations = operations(&old, 0..old.len(), &new, 0..new.len());
    let mut text = String::new();
    for hunk in similar::group_diff_ops(operations, context) {
        let Some((first, last)) = hunk.first().zip(hunk.last()) else {
            continue;
        };
        text += &format!(
            "@@ -{} +{} @@\n",
            position(first.old_range().start..last.old_range().end),
            position(first.new_range().start..last.new_range().end)
        );
        for operation in &hunk {
            for change in operation.iter_changes(&old, &new) {
                text += &format!("{}{}", change.tag(), change.value());
                if !change.value().ends_with(['\r', '\n']) {
                    text += "\n\\ No newline at end of file\n";
                }
            }
        }
    }
    text
}

/// An empty range is named by the line before it.
fn position(lines: Range<usize>) -> String {
    match lines.len() {
        0 => format!("{},0", lines.start),
        1 => format!("{}", lines.start + 1),
        count => format!("{},{count}", lines.start + 1),
    }
}

/// A line ends at LF, CRLF or CR, as in YAML.
fn split_lines(mut text: &str) -> Vec<&str> {
    let mut lines = Vec::new();
    while !text.is_empty() {
        let end = match text.find(['\r', '\n']) {
            Some(at) if text[at..].starts_with("\r\n") => at + 2,
            Some(at) => at + 1,
            None => text.len(),
        };
        lines.push(&text[..end]);
        text = &text[end..];
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_hunks_in_the_unified_format() {
        for (old, new, context, expected) in [
            ("a\n", "a\n", 3, ""),
            ("", "a\nb\n", 3, "@@ -0,0 +1,2 @@\n+a\n+b\n"),
            ("a\nb\nc\n", "a\nc\n", 0, "@@ -2 +1,0 @@\n-b\n"),
            ("a\r\nb\r", "a\r\nc\r", 1, "@@ -1,2 +1,2 @@\n a\r\n-b\r+c\r"),
            (
                "a\n",
                "a",
                3,
                "@@ -1 +1 @@\n-a\n+a\n\\ No newline at end of file\n",
            ),
        ] {
            assert_eq!(hunks(old, new, context), expected, "{old:?} to {new:?}");
        }
        assert_eq!(unified("a\n", "a\n", 3, ["a/x", "b/x"]), "");
    }
}
