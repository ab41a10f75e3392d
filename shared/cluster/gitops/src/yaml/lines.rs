//! Finds the line around a position in a text.

/// Returns the start of the line that contains `at`.
pub(super) fn line_start(source: &str, at: usize) -> usize {
    source
        .get(..at)
        .and_then(|before| before.rfind('\n'))
        .map_or(0, |newline| newline + 1)
}

/// Returns the end of the line that contains `at`, including its line break.
pub(super) fn line_end(source: &str, at: usize) -> usize {
    source
        .get(at..)
        .and_then(|after| after.find('\n'))
        .map_or(source.len(), |newline| at + newline + 1)
}

/// Returns the number of characters between the start of the line and `at`.
pub(super) fn column(source: &str, at: usize) -> usize {
    source
        .get(line_start(source, at)..at)
        .unwrap_or_default()
        .chars()
        .count()
}

/// Returns true if only spaces precede `at` in its line.
pub(super) fn is_first_on_line(source: &str, at: usize) -> bool {
    source
        .get(line_start(source, at)..at)
        .unwrap_or_default()
        .chars()
        .all(|c| c == ' ')
}

/// Returns the line break used in the text.
pub(super) fn line_break(source: &str) -> &'static str {
    if source.contains("\r\n") {
        "\r\n"
    } else {
        "\n"
    }
}
