//! Rates words by the length of their vectors in a model's vocabulary. The length grows with a
//! word's information (Oyama, Yokoi and Shimodaira, EMNLP 2023), and reading it needs no pass
//! through the model.

use super::bert::{ModelFiles, parse_config, parse_tokenizer};
use super::model::{CONFIG_FILE, TOKENIZER_FILE, WEIGHTS_FILE};
use picket_core::ports::PortResult;
use picket_core::token_vectors::TOKENS_MAX;
use std::path::Path;
use tokenizers::Tokenizer;

/// A tokenizer, and the squared length of each token's vector.
pub struct WordRater(Tokenizer, Vec<f32>);

impl std::fmt::Debug for WordRater {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("WordRater")
    }
}

impl WordRater {
    /// Loads the vocabulary of the model in a directory.
    pub fn load(dir: &Path) -> PortResult<Self> {
        let files = ModelFiles::read(dir)?;
        let config = parse_config(&files.config).map_err(|e| files.damaged(CONFIG_FILE, e))?;
        let words = files.tensors()?.words(&config);
        let lengths = words
            .map_err(|e| files.damaged(WEIGHTS_FILE, e))?
            .chunks(config.hidden_size)
            .map(|vector| vector.iter().map(|x| x * x).sum())
            .collect();
        let tokenizer = parse_tokenizer(&files.tokenizer, TOKENS_MAX)
            .map_err(|e| files.damaged(TOKENIZER_FILE, e))?;
        Ok(Self(tokenizer, lengths))
    }

    /// Returns the rating of the word's most informative token.
    #[must_use]
    pub fn rate(&self, word: &str) -> f32 {
        let tokens = self.0.encode_fast(word, false).unwrap_or_default();
        let ids = tokens.get_ids().iter();
        ids.filter_map(|id| self.1.get(*id as usize).copied())
            .fold(0.0, f32::max)
    }
}

#[cfg(test)]
mod tests {
    #[test]
    #[ignore = "needs the model"]
    fn rates_content_words_above_function_words() {
        let rater = super::WordRater::load(&crate::model::locate().unwrap()).unwrap();
        for (content, function) in [("disk", "the"), ("database", "is"), ("restart", "with")] {
            assert!(rater.rate(content) > rater.rate(function), "{content}");
        }
    }
}
