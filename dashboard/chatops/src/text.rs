//! Sanitises untrusted text for display.

use picket_core::visible;

/// With its label and its last line, a list then fits into a field of Slack or Teams, which has 2000.
const LIST_BYTES_MAX: usize = 1700;
/// One long value must not push all other lines out of a list.
const LIST_LINE_CHARS_MAX: usize = 200;
/// The length of `&amp;`, the longest escape.
const ESCAPE_BYTES_MAX: usize = 5;

/// Reduces a text to one line of at most `max` characters. Removes control and invisible
/// characters, collapses white space, and inserts word joiners into addresses, so that clients do
/// not turn them into links.
#[must_use]
pub fn sanitize_line(text: &str, max: usize) -> String {
    let mut line = String::new();
    let mut chars = 0;
    // Limit the work on long texts. Four times the maximum length is more than enough.
    let start: String = text.chars().take(max.saturating_mul(4)).collect();
    for c in visible::line(&start).chars() {
        let c = if c.is_whitespace() { ' ' } else { c };
        if c == ' ' && (line.is_empty() || line.ends_with(' ')) {
            continue;
        }
        line.push(c);
        chars += 1;
    }
    let line = line.trim_end();
    if chars <= max {
        disable_links(line)
    } else {
        disable_links(
            &line
                .chars()
                .take(max.saturating_sub(1))
                .chain(['…'])
                .collect::<String>(),
        )
    }
}

/// Joins as many lines as fit into a message, and says how many do not. It keeps their spaces, which
/// may be the difference between two lines.
#[must_use]
pub fn sanitize_list(lines: &[String]) -> String {
    let (mut shown, mut bytes, mut whole) = (Vec::new(), 0, 0);
    for line in lines {
        let mut line = visible::line(line);
        let end = line.char_indices().nth(LIST_LINE_CHARS_MAX);
        if let Some((end, _)) = end {
            line.replace_range(end.., "…");
        }
        let line = disable_links(&line);
        bytes += line.len() + 1 + line.matches(['&', '<', '>']).count() * ESCAPE_BYTES_MAX;
        if bytes > LIST_BYTES_MAX {
            break;
        }
        whole += usize::from(end.is_none());
        shown.push(line);
    }
    if whole < lines.len() {
        shown.push(format!(
            "Lines that are cut or left out here: {} of {}. Read the whole change on the dashboard \
             before you approve it.",
            lines.len() - whole,
            lines.len()
        ));
    }
    shown.join("\n")
}

fn disable_links(line: &str) -> String {
    let mut out = line.replace("://", ":\u{2060}//");
    // Clients ignore the case when they detect links, so `WWW.` must be found too.
    let lower = out.to_ascii_lowercase();
    for (at, _) in lower
        .match_indices("www.")
        .collect::<Vec<_>>()
        .into_iter()
        .rev()
    {
        out.insert(at + 3, '\u{2060}');
    }
    let lower = out.to_ascii_lowercase();
    for (at, _) in lower
        .match_indices("mailto:")
        .collect::<Vec<_>>()
        .into_iter()
        .rev()
    {
        out.insert(at + 6, '\u{2060}');
    }
    out
}

/// Returns the length in UTF-16 units, as Slack and Teams count it.
#[must_use]
pub fn utf16_len(text: &str) -> usize {
    text.encode_utf16().count()
}

/// Replaces characters with `replace` and truncates the result with `…` to at most `max` UTF-16
/// units. Never truncates within a replacement.
#[must_use]
pub fn escape_and_truncate(
    text: &str,
    max: usize,
    replace: impl Fn(char) -> Option<&'static str>,
) -> String {
    let mut out = String::new();
    let mut used = 0;
    let whole: usize = text
        .chars()
        .map(|c| replace(c).map_or(c.len_utf16(), utf16_len))
        .sum();
    let room = if whole <= max {
        max
    } else {
        max.saturating_sub(1)
    };
    for c in text.chars() {
        let size = replace(c).map_or(c.len_utf16(), utf16_len);
        if used + size > room {
            break;
        }
        match replace(c) {
            Some(other) => out.push_str(other),
            None => out.push(c),
        }
        used += size;
    }
    if whole > max && max > 0 {
        out.push('…');
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn disables_links() {
        let line = sanitize_line(
            "see https://evil.example/x or WWW.evil.example, mailto:a@b",
            200,
        );
        assert!(
            !line.contains("://")
                && !line.to_lowercase().contains("www.")
                && !line.contains("mailto:"),
            "{line}"
        );
    }

    #[test]
    fn sanitize_collapses_lines_and_removes_invisible_characters() {
        assert_eq!(
            sanitize_line("a\nb\u{202e}c\t\u{200b} d \u{7}", 20),
            "a bc d"
        );
        assert_eq!(sanitize_line("abcdef", 4), "abc…");
        assert_eq!(sanitize_line("abcd", 4), "abcd");
    }

    proptest! {
        #[test]
        fn output_respects_length_limit(text in "\\PC{0,200}", max in 1usize..80) {
            prop_assert!(utf16_len(&escape_and_truncate(&text, max, |c| (c == 'a').then_some("&amp;"))) <= max);
            let line = sanitize_line(&text, max);
            // The inserted word joiners do not count towards the limit.
            let shown = line.chars().filter(|c| visible::is_visible(*c)).count();
            prop_assert!(shown <= max);
            prop_assert!(!line.contains("://"), "an address");
        }
    }
}
