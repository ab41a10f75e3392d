//! Finds the fenced code blocks of Markdown. Every reader of runbooks uses this module, so that all
//! agree on what is code.

/// The place of a line relative to a fenced code block.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum LinePlace {
    Outside,
    Opening,
    Inside,
    Closing,
}

/// Follows the code blocks of one text. A block without a closing fence lasts to the end.
#[derive(Debug, Default)]
pub struct Fences {
    /// The character and length of the fence that opened the current block.
    open: Option<(char, usize)>,
}

impl Fences {
    /// Reads the next line. As in CommonMark, only a bare fence of the same character and at least
    /// the same length closes a block. A fence may have any indentation, because lists indent it.
    pub fn place_of(&mut self, line: &str) -> LinePlace {
        let line = line.trim();
        if let Some((mark, length)) = self.open {
            if line.len() < length || !line.chars().all(|c| c == mark) {
                return LinePlace::Inside;
            }
            self.open = None;
            return LinePlace::Closing;
        }
        let line = list_item_text(line).unwrap_or(line);
        self.open = ['`', '~'].into_iter().find_map(|mark| {
            let info = line.trim_start_matches(mark);
            let length = line.len() - info.len();
            let is_inline_code = mark == '`' && info.contains('`');
            (length >= 3 && !is_inline_code).then_some((mark, length))
        });
        self.open.map_or(LinePlace::Outside, |_| LinePlace::Opening)
    }

    /// Reads the next line, and returns true if it is code or a fence.
    pub fn is_code(&mut self, line: &str) -> bool {
        self.place_of(line) != LinePlace::Outside
    }
}

/// Returns the text after the marker of a list item, or `None` if the line begins no item.
pub(crate) fn list_item_text(trimmed: &str) -> Option<&str> {
    let after_number = trimmed.trim_start_matches(|c: char| c.is_ascii_digit());
    let after_marker = if after_number.len() < trimmed.len() {
        after_number.strip_prefix(['.', ')'])
    } else {
        trimmed.strip_prefix(['-', '*', '+'])
    };
    after_marker?.strip_prefix(' ').map(str::trim_start)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn block_ends_only_at_its_own_fence() {
        for (text, outside) in [
            ("a\n~~~sh\n# x\n```\n~~~\nb", "ab"),
            ("a\n````\n```\n# x\n```\n`````\nb", "ab"),
            ("a\n```\n```sh\n# x\n```\nb", "ab"),
            ("a\n1. ```sh\n   # x\n   ```\nb", "ab"),
            ("```ls``` lists\nb", "```ls``` listsb"),
            ("a\n```\n# x", "a"),
        ] {
            let mut fences = Fences::default();
            let found: String = text.lines().filter(|line| !fences.is_code(line)).collect();
            assert_eq!(found, outside, "{text}");
        }
    }
}
