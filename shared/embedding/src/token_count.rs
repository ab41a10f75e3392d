//! Counts tokens with the embedding model's tokenizer. Budgets for passages are in these tokens.

use super::model;
use picket_core::ports::{PortError, PortResult};
use std::path::Path;
use tokenizers::Tokenizer;

/// The tokenizer without the model's weights.
#[derive(Clone)]
pub struct TokenCounter(Tokenizer);

impl std::fmt::Debug for TokenCounter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("TokenCounter")
    }
}

impl TokenCounter {
    /// Loads `tokenizer.json` from a directory. Use [`model::locate`] to find and check one.
    ///
    /// # Errors
    /// Returns an error if the file is missing or is not a tokenizer.
    pub fn load(dir: &Path) -> PortResult<Self> {
        let damaged = |why: String| PortError::Damaged {
            what: dir.join(model::TOKENIZER_FILE).display().to_string(),
            why,
        };
        let mut tokenizer = Tokenizer::from_bytes(model::read_file(dir, model::TOKENIZER_FILE)?)
            .map_err(|e| damaged(e.to_string()))?;
        // The file asks for padding and for truncation; both would make the count wrong.
        tokenizer.with_padding(None);
        tokenizer
            .with_truncation(None)
            .map_err(|e| damaged(e.to_string()))?;
        Ok(Self(tokenizer))
    }

    /// Counts the tokens of a text without the special tokens at its ends. If the tokenizer refuses
    /// a text, returns its length in bytes, which is never too low.
    #[must_use]
    pub fn count(&self, text: &str) -> usize {
        self.0
            .encode_fast(text, false)
            .map_or(text.len(), |encoding| encoding.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_or_damaged_tokenizer_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        assert!(matches!(
            TokenCounter::load(dir.path()),
            Err(PortError::NotFound { .. })
        ));
        std::fs::write(dir.path().join(model::TOKENIZER_FILE), b"{}").unwrap();
        assert!(matches!(
            TokenCounter::load(dir.path()),
            Err(PortError::Damaged { .. })
        ));
    }

    #[test]
    #[ignore = "needs the model"]
    fn counts_long_texts_without_truncating() {
        let dir = model::locate().unwrap();
        let counter = TokenCounter::load(&dir).unwrap();
        assert_eq!((counter.count(""), counter.count("memory")), (0, 1));
        assert!(
            counter.count("kubectl") > 1,
            "a word outside the vocabulary must count as several tokens"
        );
        assert_eq!(counter.count(&"memory ".repeat(3_000)), 3_000);
    }
}
