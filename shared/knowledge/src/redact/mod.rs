//! Removes secrets and personal data from a text before it leaves the mesh.
//!
//! In doubt, text is removed, because that only costs a word in a prompt. The data that Picket
//! reasons about are kept: names of services, pods and images, versions, figures and addresses of
//! private networks, which pods and nodes have (RFC 1918, 6598, 4193). Public addresses may
//! identify a person and are removed.

mod checksums;
mod patterns;

#[cfg(test)]
mod tests;

use std::borrow::Cow;

/// Returns the text with secrets and personal data replaced by `[redacted: WHAT]` and
/// without invisible characters.
#[must_use]
pub fn redact(text: &str) -> String {
    // Invisible characters come first, because a secret that contains them would match no pattern.
    replace_secrets(strip_invisible(text).into_owned())
}

/// Like [`redact`], but keeps the line breaks of a document. A secret can still span lines.
#[must_use]
pub fn redact_document(text: &str) -> String {
    let lines = text.lines().map(|line| strip_invisible(line) + "\n");
    replace_secrets(lines.collect())
}

fn replace_secrets(mut text: String) -> String {
    for pattern in patterns::REDACTION_PATTERNS.iter() {
        if let Cow::Owned(changed) = pattern.apply(&text) {
            text = changed;
        }
    }
    text
}

/// Removes control characters (line breaks become spaces), formatting and direction marks, and tag
/// characters. People cannot see these, but models read them.
fn strip_invisible(text: &str) -> Cow<'_, str> {
    if text.chars().all(is_visible) {
        return Cow::Borrowed(text);
    }
    let shown = |c: char| match c {
        '\n' | '\r' | '\t' => Some(' '),
        c => is_visible(c).then_some(c),
    };
    Cow::Owned(text.chars().filter_map(shown).collect())
}

const fn is_visible(c: char) -> bool {
    !matches!(c,
        '\0'..='\u{1f}' | '\u{7f}'..='\u{9f}' | '\u{ad}' | '\u{34f}' | '\u{61c}' | '\u{115f}' | '\u{1160}' | '\u{17b4}' | '\u{17b5}'
        | '\u{180b}'..='\u{180f}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{3164}'
        | '\u{fe00}'..='\u{fe0f}' | '\u{feff}' | '\u{ffa0}' | '\u{fff0}'..='\u{fffb}' | '\u{e0000}'..='\u{e0fff}')
}
