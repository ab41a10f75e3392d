//! Removes secrets and personal data from a text before it leaves the mesh.
//!
//! In doubt, text is removed, because that only costs a word in a prompt. The data that Picket
//! reasons about are kept: names of services, pods and images, versions, figures and addresses of
//! private networks, which pods and nodes have (RFC 1918, 6598, 4193). Public addresses may
//! identify a person and are removed.
//!
//! Architecture invariant: no public function returns a redacted `String`. What a workload wrote
//! becomes a [`Redacted`], and any other text a [`RedactedProse`]. Only the labels of an alert stay a
//! plain map, because Alertmanager's are compared with them.

mod checksums;
mod label;
mod labelled;
mod log_pattern;
mod objects;
pub(crate) mod older;
mod ordinary;
mod patterns;
mod prose;
mod random;
mod redacted;

#[cfg(test)]
mod tests;

pub use label::{LabelKind, names_secret_object, redact_alert_labels};
pub use prose::RedactedProse;
pub use redacted::Redacted;

use crate::visible::is_visible;
use objects::mask_objects;
use patterns::RedactionPattern;
use random::mask_random_words;
use regex::RegexSet;
use std::borrow::Cow;
use std::sync::LazyLock;

crate::regexes! {
    /// The sequences with which a program colours its output, moves the cursor or makes a link.
    TERMINAL_CODE = r"\x1b(?:\[[0-9;:?]*[A-Za-z]|\][^\x07\x1b\n]*(?:\x07|\x1b\\)|\([A-Z])";
    FAILURE = r"(?i)(?:error|exception|\b(?:fail(?:ed|ure|s)|fatal|panic(?:ked)?|refused|denied|cannot"
        r"|can't|could not|couldn't|unable to|timed out|(?:i/o|pool|read|connect) timeout|exceeded|exhausted"
        r"|too many|out of memory|no such|no space|unavailable|unreachable|reset by peer|broken pipe"
        r"|deadlock|has expired|does not exist|is down))(?:$|[\s:,;!)\]]|\.(?:\s|$))";
    NO_FAILURE = r"(?i)\b(?:0|no|without) (?:error|fail)\w*|\b(?:error|fail)\w*: (?:0|none|null|<nil>|false)(?:$|[ ,])";
}

/// Rules out all secrets in one pass. The gateway redacts every log record, and most have none.
static ANY_SECRET: LazyLock<RegexSet> = LazyLock::new(|| {
    RegexSet::new(labelled::expressions().chain(patterns::expressions())).expect("constants")
});

#[derive(Clone, Copy, PartialEq, Eq)]
enum Rules {
    All,
    /// Keeps the ordinary words after a label such as `password is`.
    Prose,
    /// Keeps public addresses and e-mail addresses, which Picket's own sentences need.
    KeepNames,
    /// For one word that identifies something. Keeps addresses, and what reads like a name.
    Name,
    /// Like `Name`, and keeps words that look generated, as `HTTP5xxP99SLO` does.
    Title,
}

/// Returns the text on one line, with secrets and personal data replaced by `[redacted: WHAT]`. A
/// second call changes nothing.
fn redact(text: &str) -> String {
    redact_with(
        strip_invisible(&strip_colours(text)).into_owned(),
        Rules::All,
    )
}

/// Like [`redact`], but keeps the line breaks. A secret can still span lines.
fn redact_document(text: &str) -> String {
    redact_with(visible_lines(text), Rules::All)
}

fn visible_lines(text: &str) -> String {
    let text = strip_colours(text);
    text.lines()
        .map(|line| strip_invisible(line) + "\n")
        .collect()
}

/// Returns true if a text has a secret or personal data of a known form.
#[must_use]
pub fn has_secret(text: &str) -> bool {
    redact(text).contains("[redacted")
}

/// Returns true if a text has a word that looks generated, as many passwords do.
#[must_use]
pub fn has_generated_word(text: &str) -> bool {
    mask_random_words(text) != text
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

/// `text` must have no invisible characters, because a secret with them would match no pattern.
fn redact_with(text: String, rules: Rules) -> String {
    // Beyond ASCII, the set needs a much slower engine.
    if text.is_ascii() && !ANY_SECRET.is_match(&text) {
        return text;
    }
    let text = labelled::mask(replace_all(text, &patterns::BLOCKS, rules), rules);
    replace_all(text, &patterns::FORMATS, rules)
}

fn replace_all(mut text: String, patterns: &[RedactionPattern], rules: Rules) -> String {
    for pattern in patterns {
        if let Cow::Owned(changed) = pattern.apply(&text, rules) {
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
