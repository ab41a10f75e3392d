//! Removes secrets and personal data from a text before it leaves the mesh.
//!
//! In doubt, text is removed, because that only costs a word in a prompt. The data that Picket
//! reasons about are kept: names of services, pods and images, versions, figures and addresses of
//! private networks, which pods and nodes have (RFC 1918, 6598, 4193). Public addresses may
//! identify a person and are removed.
//!
//! [`redact`] suits any text. What a workload wrote becomes a [`Redacted`], which masks more.

mod checksums;
mod labelled;
mod objects;
pub(crate) mod older;
mod patterns;
mod random;
mod redacted;

#[cfg(test)]
mod tests;

pub use objects::mask_objects;
pub use random::mask_random_words;
pub use redacted::Redacted;

use patterns::RedactionPattern;
use std::borrow::Cow;

crate::regexes! {
    /// The sequences with which a program colours its output, moves the cursor or makes a link.
    TERMINAL_CODE = r"\x1b(?:\[[0-9;:?]*[A-Za-z]|\][^\x07\x1b\n]*(?:\x07|\x1b\\)|\([A-Z])";
    FAILURE = r"(?i)(?:error|exception|\b(?:fail(?:ed|ure|s)|fatal|panic(?:ked)?|refused|denied|cannot"
        r"|can't|could not|couldn't|unable to|timed out|(?:i/o|pool|read|connect) timeout|exceeded|exhausted"
        r"|too many|out of memory|no such|no space|unavailable|unreachable|reset by peer|broken pipe"
        r"|deadlock|has expired|does not exist|is down))(?:$|[\s:,;!)\]]|\.(?:\s|$))";
    NO_FAILURE = r"(?i)\b(?:0|no|without) (?:error|fail)\w*|\b(?:error|fail)\w*: (?:0|none|null|<nil>|false)(?:$|[ ,])";
}

/// Returns the text with secrets and personal data replaced by `[redacted: WHAT]` and
/// without invisible characters and colour codes. A second call changes nothing.
#[must_use]
pub fn redact(text: &str) -> String {
    // Invisible characters come first, because a secret that contains them would match no pattern.
    replace_secrets(strip_invisible(&strip_colours(text)).into_owned())
}

/// Like [`redact`], but keeps the line breaks of a document. A secret can still span lines.
#[must_use]
pub fn redact_document(text: &str) -> String {
    let text = strip_colours(text);
    let lines = text.lines().map(|line| strip_invisible(line) + "\n");
    replace_secrets(lines.collect())
}

#[must_use]
pub fn strip_colours(text: &str) -> Cow<'_, str> {
    TERMINAL_CODE.replace_all(text, "")
}

/// Returns true if a text reads like an error. Masking keeps such texts where it drops others.
#[must_use]
pub fn tells_of_failure(text: &str) -> bool {
    FAILURE.is_match(&NO_FAILURE.replace_all(text, ""))
}

fn replace_secrets(text: String) -> String {
    replace_secrets_where(text, |_| true)
}

/// Like [`redact`], for a sentence of Picket's own. It keeps public addresses and e-mail addresses.
fn redact_own(text: &str) -> String {
    let text = strip_invisible(&strip_colours(text)).into_owned();
    replace_secrets_where(text, |pattern| !pattern.is_of_names())
}

fn replace_secrets_where(text: String, applies: fn(&&RedactionPattern) -> bool) -> String {
    let text = labelled::mask(replace_all(text, patterns::BLOCKS.iter()));
    replace_all(text, patterns::FORMATS.iter().filter(applies))
}

fn replace_all<'a>(
    mut text: String,
    patterns: impl Iterator<Item = &'a RedactionPattern>,
) -> String {
    for pattern in patterns {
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
