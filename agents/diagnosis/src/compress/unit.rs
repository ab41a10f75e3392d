//! Divides Markdown into units that are kept or left out as a whole: code blocks, headings, list
//! items, table rows and sentences.

use crate::fence::{Fences, LinePlace, list_item_text};
use std::ops::Range;

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum UnitKind {
    Heading,
    /// A fenced or indented code block, including the fences.
    Code,
    /// A list item with its continuation lines, or a table row.
    Line,
    /// A sentence of a paragraph.
    Sentence,
}

/// The byte range of one sentence or Markdown block, without surrounding white space.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TextUnit {
    pub range: Range<usize>,
    pub kind: UnitKind,
}

/// Splits Markdown into its sentences and blocks, in order. Only white space is omitted.
pub(super) fn split_into_units(text: &str) -> Vec<TextUnit> {
    let mut splitter = MarkdownSplitter {
        text,
        units: Vec::new(),
        open: None,
        fences: Fences::default(),
    };
    for line in text.split_inclusive('\n') {
        // Both are slices of the same text, so the difference of their addresses
        // is the line's position.
        let start = line.as_ptr() as usize - text.as_ptr() as usize;
        splitter.push_line(line, start);
    }
    splitter.close_block();
    splitter.units
}

/// A Markdown block that has started and may continue on the next line.
enum OpenBlock {
    Fence,
    Indented,
    Item,
    Paragraph,
}

struct MarkdownSplitter<'a> {
    text: &'a str,
    units: Vec<TextUnit>,
    /// The current block and its range so far.
    open: Option<(OpenBlock, Range<usize>)>,
    fences: Fences,
}

impl MarkdownSplitter<'_> {
    fn push_line(&mut self, line: &str, start: usize) {
        let (end, trimmed) = (start + line.len(), line.trim());
        let place = self.fences.place_of(line);
        if let Some((OpenBlock::Fence, range)) = &mut self.open {
            range.end = end;
            if place == LinePlace::Closing {
                self.close_block();
            }
            return;
        }
        let indented = line.starts_with("    ") || line.starts_with('\t');
        if trimmed.is_empty() {
            // A blank line may be part of an indented code block. It ends every other block.
            if !matches!(self.open, Some((OpenBlock::Indented, _))) {
                self.close_block();
            }
        } else if place == LinePlace::Opening {
            self.start_block(OpenBlock::Fence, start..end);
        } else if trimmed.starts_with('#') {
            self.start_block(OpenBlock::Paragraph, start..end);
            self.emit_open_block(UnitKind::Heading);
        } else if list_item_text(trimmed).is_some() {
            self.start_block(OpenBlock::Item, start..end);
        } else if trimmed.starts_with('|') {
            self.start_block(OpenBlock::Item, start..end);
            self.close_block();
        } else {
            match &mut self.open {
                Some((OpenBlock::Item | OpenBlock::Paragraph, range)) => range.end = end,
                Some((OpenBlock::Indented, range)) if indented => range.end = end,
                _ => self.start_block(
                    if indented {
                        OpenBlock::Indented
                    } else {
                        OpenBlock::Paragraph
                    },
                    start..end,
                ),
            }
        }
    }

    fn start_block(&mut self, open: OpenBlock, range: Range<usize>) {
        self.close_block();
        self.open = Some((open, range));
    }

    fn close_block(&mut self) {
        match self.open {
            Some((OpenBlock::Fence | OpenBlock::Indented, _)) => {
                self.emit_open_block(UnitKind::Code)
            }
            Some((OpenBlock::Item, _)) => self.emit_open_block(UnitKind::Line),
            Some((OpenBlock::Paragraph, _)) => self.emit_open_block(UnitKind::Sentence),
            None => {}
        }
    }

    fn emit_open_block(&mut self, kind: UnitKind) {
        let Some((_, range)) = self.open.take() else {
            return;
        };
        let text = self.text;
        let parts = if kind == UnitKind::Sentence {
            split_sentences(text, range)
        } else {
            vec![range]
        };
        self.units.extend(parts.into_iter().map(|range| TextUnit {
            range: trim_range(text, range, kind),
            kind,
        }));
    }
}

/// Removes the white space around a sentence or block; code keeps the indentation of its first
/// line.
fn trim_range(text: &str, range: Range<usize>, kind: UnitKind) -> Range<usize> {
    let part = &text[range.clone()];
    let lead = if kind == UnitKind::Code {
        0
    } else {
        part.len() - part.trim_start().len()
    };
    range.start + lead..range.start + part.trim_end().len()
}

/// Abbreviations that do not end a sentence.
const ABBREVIATIONS: [&str; 7] = ["e.g.", "i.e.", "etc.", "vs.", "cf.", "approx.", "no."];

/// Divides a paragraph into sentences. A sentence ends at `.`, `!` or `?` if white space and then a
/// capital, a digit or code follow. Inline code is not divided.
fn split_sentences(text: &str, range: Range<usize>) -> Vec<Range<usize>> {
    let part = &text[range.clone()];
    let (mut found, mut from, mut in_code) = (Vec::new(), 0, false);
    for (at, c) in part.char_indices() {
        if c == '`' {
            in_code = !in_code;
        }
        if in_code || !matches!(c, '.' | '!' | '?') {
            continue;
        }
        let rest = &part[at + 1..];
        let next = rest.trim_start();
        let begins = next.starts_with(|c: char| {
            c.is_uppercase() || c.is_ascii_digit() || matches!(c, '`' | '*' | '"' | '[')
        });
        let last_word = part[from..=at]
            .rsplit(char::is_whitespace)
            .next()
            .unwrap_or_default()
            .to_lowercase();
        let ends = rest.len() > next.len()
            && begins
            && !ABBREVIATIONS.contains(&last_word.trim_start_matches('('));
        if ends {
            found.push(range.start + from..range.start + at + 1);
            from = at + (rest.len() - next.len()) + 1;
        }
    }
    if !part[from..].trim().is_empty() {
        found.push(range.start + from..range.end);
    }
    found
}
