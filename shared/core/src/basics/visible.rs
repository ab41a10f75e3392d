//! Removes the characters that a reader cannot see. With them, a text can reverse or hide what
//! stands next to it, or control a terminal.

use std::borrow::Cow;
use std::fmt::Write as _;

/// Returns false for control characters, marks of direction and formatting, fillers and tags.
#[must_use]
pub const fn is_visible(c: char) -> bool {
    !matches!(c,
        '\0'..='\u{1f}' | '\u{7f}'..='\u{9f}' | '\u{ad}' | '\u{34f}' | '\u{61c}' | '\u{115f}' | '\u{1160}' | '\u{17b4}' | '\u{17b5}'
        | '\u{180b}'..='\u{180f}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{3164}'
        | '\u{fe00}'..='\u{fe0f}' | '\u{feff}' | '\u{ffa0}' | '\u{fff0}'..='\u{fffb}' | '\u{13430}'..='\u{1343f}'
        | '\u{1bca0}'..='\u{1bca3}' | '\u{1d173}'..='\u{1d17a}' | '\u{e0000}'..='\u{e0fff}')
}

/// Replaces line breaks and other control characters with spaces, and removes invisible marks.
#[must_use]
pub fn line(text: &str) -> String {
    clean(text, |_| false).into_owned()
}

/// Like [`line()`], but keeps tabs and the ends of lines.
#[must_use]
pub fn lines(text: &str) -> Cow<'_, str> {
    // A carriage return alone lets a text overwrite its line.
    clean(text, |rest| {
        rest.starts_with(['\n', '\t']) || rest.starts_with("\r\n")
    })
}

/// `is_layout` gets the text from a control character on.
fn clean(text: &str, is_layout: fn(&str) -> bool) -> Cow<'_, str> {
    let is_kept = |(at, c): (usize, char)| is_visible(c) || is_layout(&text[at..]);
    if text.char_indices().all(is_kept) {
        return Cow::Borrowed(text);
    }
    let shown = |(at, c): (usize, char)| match c {
        _ if is_kept((at, c)) => Some(c),
        '\u{2028}' | '\u{2029}' => Some(' '),
        _ => c.is_control().then_some(' '),
    };
    Cow::Owned(text.char_indices().filter_map(shown).collect())
}

/// Writes the invisible characters of serialized JSON as escapes, so that it keeps its value.
#[must_use]
pub fn json(serialized: &str) -> String {
    let mut escaped = String::with_capacity(serialized.len());
    for c in serialized.chars() {
        // JSON has these only between its values.
        if c < ' ' || is_visible(c) {
            escaped.push(c);
        } else {
            for unit in c.encode_utf16(&mut [0; 2]) {
                _ = write!(escaped, "\\u{unit:04x}");
            }
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The crate `regex` has Unicode's own tables.
    #[test]
    fn no_mark_of_direction_and_no_ignorable_character_is_visible() {
        let marks = r"[\p{Bidi_Control}\p{Default_Ignorable_Code_Point}\p{Cc}\p{Zl}\p{Zp}]";
        let visible: String = ('\0'..=char::MAX).filter(|c| is_visible(*c)).collect();
        let found = regex::Regex::new(marks).unwrap().find(&visible);
        assert_eq!(found.map(|mark| mark.as_str()), None);
    }

    #[test]
    fn removes_marks_and_keeps_letters_of_any_direction() {
        let text = "a\u{202e}b\u{e0041}\u{1b}[2J שלום\r\nc\rd\te\u{2028}f";
        assert_eq!(line(text), "ab [2J שלום  c d e f");
        assert_eq!(lines(text), "ab [2J שלום\r\nc d\te f");

        let escaped = json(&serde_json::to_string_pretty(&[text]).unwrap());
        assert_eq!(lines(&escaped), escaped);
        let read: [String; 1] = serde_json::from_str(&escaped).unwrap();
        assert_eq!(read, [text]);
    }
}
