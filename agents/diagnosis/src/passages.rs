//! Divides documents into passages at their headings.

use crate::fence::Fences;
use picket_core::knowledge::Document;

/// Longer sections are split into several passages, so that the embedder does not truncate them.
const PASSAGE_MAX_CHARS: usize = 1200;

/// A passage of a document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DocumentChunk {
    /// Index of the document in the collection.
    pub document: usize,
    /// The heading above the passage, or the document's title if there is none.
    pub heading: String,
    pub text: String,
}

impl DocumentChunk {
    /// Returns the text to embed and index. It includes the title and the heading, because a list
    /// of steps alone does not say what it is for.
    #[must_use]
    pub fn text_to_index(&self, document: &Document) -> String {
        format!("{}. {}. {}", document.title, self.heading, self.text)
    }
}

/// Returns the passages of a document in order. `number` is its index.
#[must_use]
pub fn split_into_passages(number: usize, document: &Document) -> Vec<DocumentChunk> {
    let mut chunks = Vec::new();
    let (mut heading, mut text) = (document.title.clone(), String::new());
    let mut fences = Fences::default();
    let mut close = |heading: &str, text: &mut String| {
        for part in split_at_paragraphs(text.trim()) {
            chunks.push(DocumentChunk {
                document: number,
                heading: heading.to_owned(),
                text: part,
            });
        }
        text.clear();
    };
    for line in document.text.lines() {
        // In a code block, a line with `#` is a comment and not a heading.
        if !fences.is_code(line) && line.starts_with('#') {
            close(&heading, &mut text);
            heading = line.trim_start_matches('#').trim().to_owned();
        } else {
            text.push_str(line);
            text.push('\n');
        }
    }
    close(&heading, &mut text);
    chunks
}

/// Splits a long section at blank lines. A code block stays whole, because half of a procedure may
/// do harm.
fn split_at_paragraphs(text: &str) -> Vec<String> {
    let (mut parts, mut part) = (Vec::new(), String::new());
    let mut fences = Fences::default();
    for paragraph in text.split("\n\n").filter(|p| !p.trim().is_empty()) {
        // The blank line before the paragraph is code only if a block is open.
        let is_between_blocks = !fences.is_code("");
        if is_between_blocks && !part.is_empty() && part.len() + paragraph.len() > PASSAGE_MAX_CHARS
        {
            parts.push(std::mem::take(&mut part));
        }
        for line in paragraph.lines() {
            fences.place_of(line);
        }
        if !part.is_empty() {
            part.push_str("\n\n");
        }
        part.push_str(paragraph);
    }
    if !part.is_empty() {
        parts.push(part);
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn splits_at_headings_outside_code() {
        let text = format!(
            "Before.\n\n# First\n\nOne.\n\n```sh\n# a comment\nls\n```\n\n## Second\n\n{0}\n\n{0}\n\n## Empty\n",
            "x".repeat(700)
        );
        let document = Document {
            id: "d".into(),
            title: "Title".into(),
            cause: None,
            remedies: Vec::new(),
            text,
        };
        let chunks = split_into_passages(3, &document);
        let headings: Vec<_> = chunks.iter().map(|c| c.heading.as_str()).collect();
        assert_eq!(headings, ["Title", "First", "Second", "Second"]);
        assert_eq!(chunks[1].text, "One.\n\n```sh\n# a comment\nls\n```");
        assert!(
            chunks.iter().all(|c| c.document == 3)
                && chunks[0].text_to_index(&document) == "Title. Title. Before."
        );
    }
}
