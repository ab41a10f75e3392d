//! Parses a team's runbooks, which are Markdown with or without front matter.

use super::TeamPassage;
use super::markdown::to_plain_markdown;
use super::supports::{mentioned_remedies, most_mentioned_cause};
use crate::catalogue::Catalogue;
use crate::document::DOCUMENT_MAX_BYTES;
use crate::fence::Fences;
use crate::passages::split_into_passages;
use crate::redact::RedactedProse;
use picket_core::action::RemediationKind;
use picket_core::cause::Cause;
use picket_core::knowledge::Document;

/// Maximum number of passages per runbook, so that the whole runbook fits into one message.
const PASSAGES_MAX: usize = 400;
/// Maximum number of characters of a title.
const TITLE_MAX_CHARS: usize = 200;

/// A runbook that has been split into passages.
#[derive(Clone, Debug, PartialEq)]
pub struct ParsedRunbook {
    pub title: String,
    pub passages: Vec<TeamPassage>,
}

/// The reason why a runbook was not read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RunbookParseError {
    #[error("the document has no text")]
    Empty,
    #[error(
        "the document is too long: at most {DOCUMENT_MAX_BYTES} bytes and {PASSAGES_MAX} sections \
         are allowed; split it"
    )]
    TooLong,
}

/// Reads a runbook. `name` is its title if the text has none. Secrets are removed.
///
/// # Errors
/// Returns an error if the text is empty or too long.
pub fn parse_team_runbook(
    catalogue: &Catalogue,
    name: &str,
    text: &str,
) -> Result<ParsedRunbook, RunbookParseError> {
    if text.len() > DOCUMENT_MAX_BYTES {
        return Err(RunbookParseError::TooLong);
    }
    let (front, body) = split_front_matter(catalogue, text);
    let body = to_plain_markdown(body);
    let mut fences = Fences::default();
    let heading = body
        .lines()
        .filter(|line| !fences.is_code(line))
        .find_map(|line| line.strip_prefix("# "))
        .map(|line| line.trim().trim_matches(['*', '`']).to_owned());
    let title = front
        .title
        .or(heading)
        .filter(|title| !title.is_empty())
        .unwrap_or_else(|| name.replace(['-', '_'], " "));
    let title: String = RedactedProse::new(&title)
        .chars()
        .take(TITLE_MAX_CHARS)
        .collect();
    let document = Document {
        id: name.into(),
        title,
        cause: front.cause,
        remedies: front.remedies,
        text: body,
    };
    let chunks = split_into_passages(0, &document);
    if chunks.is_empty() {
        return Err(RunbookParseError::Empty);
    }
    if chunks.len() > PASSAGES_MAX {
        return Err(RunbookParseError::TooLong);
    }
    // A document about one alert names the cause in its title. One about several alerts names a
    // cause in each section.
    let whole_cause = document
        .cause
        .or_else(|| most_mentioned_cause(catalogue, &document.title))
        .or_else(|| most_mentioned_cause(catalogue, &document.text));
    let whole_remedies = if document.remedies.is_empty() {
        mentioned_remedies(&document.text)
    } else {
        document.remedies.clone()
    };
    let passages = chunks.into_iter().map(|chunk| {
        let cause = document
            .cause
            .or_else(|| most_mentioned_cause(catalogue, &chunk.heading))
            .or(whole_cause);
        let of_cause = cause
            .and_then(|cause| catalogue.get(cause))
            .map_or(&[][..], |known| known.remedies);
        let remedies = whole_remedies
            .iter()
            .copied()
            .filter(|kind| of_cause.contains(kind))
            .collect();
        TeamPassage {
            heading: RedactedProse::new(&chunk.heading).into(),
            text: RedactedProse::document(&chunk.text).trim_end().to_owned(),
            cause,
            remedies,
            embedding: None,
        }
    });
    let passages = passages.collect();
    Ok(ParsedRunbook {
        title: document.title,
        passages,
    })
}

#[derive(Default)]
struct FrontMatter {
    title: Option<String>,
    cause: Option<Cause>,
    remedies: Vec<RemediationKind>,
}

/// Returns the front matter and the text after it. Unknown keys are ignored, because other tools
/// add their own. An opening `---` without a closing one is treated as a horizontal rule.
fn split_front_matter<'a>(catalogue: &Catalogue, text: &'a str) -> (FrontMatter, &'a str) {
    let text = text.trim_start();
    let fence = text
        .lines()
        .next()
        .map(str::trim_end)
        .filter(|line| ["---", "+++"].contains(line));
    let Some(fence) = fence else {
        return (FrontMatter::default(), text);
    };
    let mut front = FrontMatter::default();
    let mut at = text.find('\n').map_or(text.len(), |end| end + 1);
    for line in text[at..].split_inclusive('\n') {
        at += line.len();
        if line.trim_end() == fence {
            return (front, &text[at..]);
        }
        // YAML separates with `:`, TOML with `=`.
        let Some((key, value)) = line.split_once([':', '=']) else {
            continue;
        };
        let value = value.trim().trim_matches(['"', '\'']).trim();
        match key {
            _ if value.is_empty() => {}
            "title" | "title " => front.title = Some(value.to_owned()),
            "cause" | "cause " => front.cause = catalogue.find_by_name(value),
            "remedies" | "remedies " => {
                let names: Vec<_> = value
                    .trim_matches(['[', ']'])
                    .split(',')
                    .map(|name| name.trim().trim_matches(['"', '\'']))
                    .collect();
                front.remedies = RemediationKind::ALL
                    .into_iter()
                    .filter(|kind| names.contains(&kind.as_str()))
                    .collect();
            }
            _ => {}
        }
    }
    (FrontMatter::default(), text)
}
