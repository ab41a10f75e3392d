//! Patterns of the secrets and personal data that are recognised by their format.

use super::Rules;
use super::checksums::{is_card_number, is_iban, is_public_address};
use super::ordinary::continues_sentence;
use super::random::is_random;
use regex::{Captures, Regex};
use std::borrow::Cow;
use std::sync::LazyLock;

crate::regexes! {
    /// Four numbers after one of these are a version. After any other word they may be an address.
    VERSION_LABEL = r#"(?i)(?:(?:\b|_)version["']?[ :=]{1,2}["']?|\b(?:rails|jruby) |\b(?:chrome|openresty)/"#
        r"|/gems/[a-z_-]+-)$";
}

pub(super) fn follows_version_label(before: &str) -> bool {
    /// Longer than any label. It bounds the work for a text with many addresses.
    const LABEL_BYTES_MAX: usize = 64;
    let start = before.len().saturating_sub(LABEL_BYTES_MAX);
    VERSION_LABEL.is_match(&before[before.floor_char_boundary(start)..])
}

/// One kind of secret or personal data.
pub(super) struct RedactionPattern {
    /// The name that appears in `[redacted: …]`.
    what: &'static str,
    regex: Regex,
    /// A match is only redacted if this returns true.
    holds: fn(&str) -> bool,
}

impl RedactionPattern {
    /// Replaces all matches. Text in the group `keep` is kept, and so is a match with `unless`,
    /// or with a `version` that follows its label.
    pub(super) fn apply<'a>(&self, text: &'a str, rules: Rules) -> Cow<'a, str> {
        let is_of_names = matches!(self.what, "address" | "e-mail");
        // Nearly no text matches, and a search for groups costs more.
        if (rules == Rules::KeepNames && is_of_names) || !self.regex.is_match(text) {
            return Cow::Borrowed(text);
        }
        self.regex.replace_all(text, |found: &Captures<'_>| {
            let label = found.name("keep");
            let is_sentence = rules == Rules::Prose
                && label
                    .is_some_and(|label| continues_sentence(label.as_str(), &text[label.end()..]));
            let numbers = found.name("version");
            let is_version = numbers.is_some_and(|at| follows_version_label(&text[..at.start()]));
            let is_exempt = is_sentence
                || is_version
                || found.name("unless").is_some()
                || self.is_part_of_name(&found[0], rules);
            if is_exempt || !(self.holds)(&found[0]) {
                return found[0].to_owned();
            }
            let label = label.map_or("", |label| label.as_str());
            format!("{label}[redacted: {}]", self.what)
        })
    }

    fn is_part_of_name(&self, found: &str, rules: Rules) -> bool {
        match (rules, self.what) {
            (Rules::Name | Rules::Title, "address") | (Rules::Title, "key") => true,
            (Rules::Name, "key") => !is_random(found),
            // Such as `global-checkout` and `hf_requests_total`.
            (Rules::Name | Rules::Title, "token") => {
                let is_of_name = |c: char| c.is_ascii_lowercase() || "-._".contains(c);
                found.chars().all(is_of_name)
                    || found
                        .chars()
                        .all(|c| c != '_' && (is_of_name(c) || c.is_ascii_digit()))
            }
            _ => false,
        }
    }
}

/// A redaction pattern: its name, its regular expression, and a function that confirms a match.
type PatternDefinition<'a> = (&'static str, &'a str, fn(&str) -> bool);

fn always_matches(_: &str) -> bool {
    true
}

/// Returns true if a text mixes upper case, lower case and digits, as API keys do. Object names and
/// image digests do not.
pub(super) fn mixes_letters_and_digits(text: &str) -> bool {
    let count = |test: fn(&u8) -> bool| text.bytes().filter(test).count();
    count(u8::is_ascii_lowercase) >= 3
        && count(u8::is_ascii_uppercase) >= 3
        && count(u8::is_ascii_digit) >= 2
}

/// These come before the labelled values, whose masks would break them up.
pub(super) static BLOCKS: LazyLock<Vec<RedactionPattern>> = LazyLock::new(|| {
    compile(&[
        (
            "private key",
            r"(?s)-----BEGIN [A-Z0-9 ]*PRIVATE KEY[A-Z ]*-----.*?(?:-----END [A-Z0-9 ]*PRIVATE KEY[A-Z ]*-----|\z)",
            always_matches,
        ),
        (
            "token",
            r"\beyJ[\w\-]{5,}\.[\w\-]{5,}(?:\.[\w\-]*)*",
            always_matches,
        ),
        (
            "cookie",
            r"(?i)(?P<keep>\b(?:set-)?cookie\s*:\s*).+",
            always_matches,
        ),
    ])
});

pub(super) static FORMATS: LazyLock<Vec<RedactionPattern>> = LazyLock::new(|| {
    compile(&[
        (
            "token",
            r"(?i)(?P<keep>\b(?:bearer|basic)\s+)[A-Za-z0-9._~+/\-]{8,}=*",
            |found| !found.ends_with(" authentication"),
        ),
        (
            "AWS key",
            r"\b(?:AKIA|ASIA|AGPA|AIDA|AROA|ANPA)[A-Z0-9]{12,}",
            always_matches,
        ),
        (
            "token",
            r"\b(?:gh[opusr]_|github_pat_|glpat-|gl[a-z]{2,5}-|xox[a-z]-|xapp-|sk-|sk_live_|sk_test_|rk_live_|pk_live_|AIza|ya29\.|npm_|pypi-|hf_|dckr_pat_|SG\.|dop_v1_|hvs\.|hvb\.|shpat_|whsec_)[\w.\-]{10,}",
            always_matches,
        ),
        (
            "webhook",
            r"https://hooks\.slack\.com/[\w/\-]+",
            always_matches,
        ),
        (
            "signature",
            r"(?i)(?P<keep>[?&](?:sig|signature|x-amz-signature|x-amz-credential|x-goog-signature|code|key)=)[^\s&]+",
            always_matches,
        ),
        (
            "e-mail",
            r"(?i)(?P<unless>://)?[a-z0-9._%+'\-]+(?:@|%40)(?:[a-z0-9\-]+\.)+[a-z][a-z0-9\-]+",
            always_matches,
        ),
        (
            "bank account",
            r"\b[A-Z]{2}[0-9]{2}(?: ?[A-Z0-9]{4}){2,7}(?: ?[A-Z0-9]{1,4})?\b",
            is_iban,
        ),
        ("card", r"\b[0-9](?:[ \-]?[0-9]){12,18}\b", is_card_number),
        (
            "social security number",
            r"\b[0-9]{3}-[0-9]{2}-[0-9]{4}\b",
            always_matches,
        ),
        (
            "phone",
            r"\+[0-9]{1,3}[ .\-]?(?:\(0?[0-9]{1,4}\)[ .\-]?)?[0-9]{2,4}(?:[ .\-]?[0-9]{2,4}){1,4}\b",
            always_matches,
        ),
        (
            "phone",
            r"(?:\([0-9]{3}\) ?|\b[0-9]{3}[.\-])[0-9]{3}[.\-][0-9]{4}\b",
            always_matches,
        ),
        (
            "phone",
            r"\b0[0-9]{2,4}[ /\-][0-9]{3,4}[ \-]?[0-9]{3,5}\b",
            always_matches,
        ),
        (
            "address",
            // The server that a program calls is not a person.
            r"(?P<unless>dial tcp |ECONNREFUSED |ETIMEDOUT )?\b(?P<version>[0-9]{1,3}(?:\.[0-9]{1,3}){3})\b",
            is_public_address,
        ),
        (
            "address",
            r"(?i)(?:[0-9a-f]{1,4}:){2,7}(?::?[0-9a-f]{1,4}){1,7}(?:%\w+)?|(?:[0-9a-f]{1,4}:){1,6}(?::[0-9a-f]{1,4}){1,6}",
            is_public_address,
        ),
        (
            "key",
            r"[A-Za-z0-9+/_\-]{32,}={0,2}",
            mixes_letters_and_digits,
        ),
    ])
});

pub(super) fn expressions() -> impl Iterator<Item = &'static str> {
    BLOCKS
        .iter()
        .chain(&*FORMATS)
        .map(|pattern| pattern.regex.as_str())
}

fn compile(table: &[PatternDefinition<'_>]) -> Vec<RedactionPattern> {
    // The expressions are constants, and a test compiles all of them.
    let pattern = |&(what, regex, holds): &PatternDefinition<'_>| RedactionPattern {
        what,
        regex: Regex::new(regex).expect("a constant"),
        holds,
    };
    table.iter().map(pattern).collect()
}
