//! Finds non-breaking spaces in YAML. Text from a web page or a chat often has them. They look like
//! spaces, but a parser takes them for letters, so its own message would not help.

/// The ordinary one, the one as wide as a digit, and the narrow one.
pub const NON_BREAKING: [char; 3] = ['\u{a0}', '\u{2007}', '\u{202f}'];
/// What to say about a line that has one.
pub const ADVICE: &str =
    "has a non-breaking space, which YAML takes for a letter: replace it with an ordinary space";

/// The lines in which a non-breaking space may be the cause of an error, counted from 1.
pub struct SuspectLines(Vec<usize>);

impl SuspectLines {
    #[must_use]
    pub fn find(yaml: &str) -> Self {
        let numbered = yaml.lines().zip(1..);
        let suspects = numbered.filter(|(line, _)| !line.is_ascii() && is_suspect(line));
        Self(suspects.map(|(_, number)| number).collect())
    }

    #[must_use]
    pub fn first(&self) -> Option<usize> {
        self.0.first().copied()
    }

    /// Returns what to say about an error in `line`. A parser may notice it before or after its cause.
    #[must_use]
    pub fn explain(&self, line: usize) -> Option<String> {
        let nearest = self.0.iter().min_by_key(|suspect| suspect.abs_diff(line))?;
        Some(format!("line {nearest} {ADVICE}"))
    }
}

/// One in a comment, in quotes or between two words does no harm.
fn is_suspect(line: &str) -> bool {
    let (mut quote, mut previous) = (None, ' ');
    let mut letters = line.chars().peekable();
    while let Some(letter) = letters.next() {
        match letter {
            _ if quote.is_some() => quote = quote.filter(|open| *open != letter),
            '"' | '\'' if !previous.is_alphanumeric() => quote = Some(letter),
            '#' if previous.is_ascii_whitespace() => return false,
            _ if NON_BREAKING.contains(&letter) => {
                let precedes_word = letters.peek().is_some_and(|next| next.is_alphanumeric());
                if !(previous.is_alphanumeric() && precedes_word) {
                    return true;
                }
            }
            _ => {}
        }
        previous = letter;
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suspects_only_spaces_that_yaml_needs() {
        let text = "# a:_b\na: 'b:_c' # _\na: Black_Friday\n__a: 1\na:_1\n-_a\na: 1_\na: 1_# b";
        assert_eq!(
            SuspectLines::find(&text.replace('_', "\u{a0}")).0,
            [4, 5, 6, 7, 8]
        );
    }
}
