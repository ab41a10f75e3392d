//! Reads the documents and queries of the retrieval evaluation. Its hard variant removes the alert
//! names from both.

use crate::{DatasetError, dataset};
use picket_core::ids::DocumentId;
use picket_core::knowledge::Document;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// Minimum length of an alert name that is removed from documents. Shorter names could be part of
/// other words.
const NAME_MIN_CHARS: usize = 4;

#[derive(Deserialize)]
struct DocumentLine {
    id: String,
    title: String,
    text: String,
    path: Option<String>,
}

#[derive(Deserialize)]
struct QueryLine {
    query: String,
    query_no_name: Option<String>,
    rel: Vec<String>,
}

/// A query and the documents that answer it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LabelledQuery {
    pub query: String,
    /// The search succeeds if it finds any of these documents.
    pub relevant: BTreeSet<DocumentId>,
}

/// Reads documents, one JSON object with `id`, `title` and `text` per line. The file may be
/// compressed with xz or gzip, regardless of its name.
///
/// # Errors
/// Returns an error if the file cannot be read, is empty, or has a line that is not a document.
pub fn read_documents(path: &Path) -> Result<Vec<Document>, DatasetError> {
    let lines: Vec<(usize, DocumentLine)> = read_json_lines(path, "document")?;
    let document = |(_, line): (usize, DocumentLine)| Document {
        id: DocumentId::from(line.id.as_str()),
        title: line.title,
        cause: None,
        remedies: Vec::new(),
        text: line.text,
    };
    Ok(lines.into_iter().map(document).collect())
}

/// Returns the family of each document: the name of the folder in its `path`, or else its id.
///
/// # Errors
/// Returns the errors of [`read_documents`].
pub fn read_families(path: &Path) -> Result<BTreeMap<DocumentId, String>, DatasetError> {
    let lines: Vec<(usize, DocumentLine)> = read_json_lines(path, "document")?;
    let family = |(_, line): &(usize, DocumentLine)| {
        let folder = line.path.as_ref().and_then(|path| path.rsplit('/').nth(1));
        (
            line.id.as_str().into(),
            folder.unwrap_or(&line.id).to_owned(),
        )
    };
    Ok(lines.iter().map(family).collect())
}

/// Reads queries, one JSON object per line with `query`, `query_no_name` (used instead if `hard`)
/// and `rel` (the ids of the right documents).
///
/// # Errors
/// Returns an error if the file cannot be read, is empty, or has a line that is not a query.
pub fn read_queries(path: &Path, hard: bool) -> Result<Vec<LabelledQuery>, DatasetError> {
    let lines: Vec<(usize, QueryLine)> = read_json_lines(path, "query")?;
    let question = |(number, line): (usize, QueryLine)| {
        let malformed = |why: &str| DatasetError::Malformed {
            path: path.to_owned(),
            line: number,
            why: why.to_owned(),
        };
        let query = if hard {
            line.query_no_name
                .ok_or_else(|| malformed("missing `query_no_name`"))?
        } else {
            line.query
        };
        if line.rel.is_empty() {
            return Err(malformed("`rel` names no document"));
        }
        Ok(LabelledQuery {
            query,
            relevant: line
                .rel
                .iter()
                .map(|id| DocumentId::from(id.as_str()))
                .collect(),
        })
    };
    lines.into_iter().map(question).collect()
}

/// Returns the document without its title and without the alert's name, which is removed
/// everywhere in the text, in upper or lower case. The name is the title, and also what
/// follows the last `:` of the id.
#[must_use]
pub fn strip_alert_name(document: &Document) -> Document {
    let by_id = document.id.0.rsplit(':').next().unwrap_or_default();
    let mut text = document.text.clone();
    for name in [document.title.as_str(), by_id] {
        if name.chars().count() >= NAME_MIN_CHARS {
            text = remove_name(&text, name);
        }
    }
    Document {
        title: String::new(),
        text,
        ..document.clone()
    }
}

fn remove_name(text: &str, name: &str) -> String {
    // Only ASCII letters change, and they keep their length, so positions are
    // the same in both texts.
    let (lower, name) = (text.to_ascii_lowercase(), name.to_ascii_lowercase());
    let (mut left, mut from) = (String::with_capacity(text.len()), 0);
    for (at, found) in lower.match_indices(&name) {
        left.push_str(&text[from..at]);
        from = at + found.len();
    }
    left.push_str(&text[from..]);
    left
}

/// Parses every line that is not empty and returns it with its number, from 1.
fn read_json_lines<T: DeserializeOwned>(
    path: &Path,
    what: &str,
) -> Result<Vec<(usize, T)>, DatasetError> {
    let text = dataset::read_decompressed_text(path)?;
    let parsed = |(index, line): (usize, &str)| {
        let malformed = |error: serde_json::Error| DatasetError::Malformed {
            path: path.to_owned(),
            line: index + 1,
            why: format!("invalid {what}: {error}"),
        };
        Ok((index + 1, serde_json::from_str(line).map_err(malformed)?))
    };
    let found: Vec<_> = text
        .lines()
        .enumerate()
        .filter(|(_, line)| !line.trim().is_empty())
        .map(parsed)
        .collect::<Result<_, _>>()?;
    if found.is_empty() {
        return Err(DatasetError::Missing {
            path: path.to_owned(),
            what: what.to_owned(),
        });
    }
    Ok(found)
}
