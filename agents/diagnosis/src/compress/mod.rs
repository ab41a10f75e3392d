//! Shortens passages to a token budget. By default it chooses whole sentences, list items and code
//! blocks and does not change them. Given a [`WordInformation`], it drops single words.
//!
//! The value of a unit depends on its BM25 score for the query, on its position, and on whether it
//! contains commands, numbers or identifiers, which must not be paraphrased. Choosing whole units
//! by relevance under a budget follows J. Carbonell and J. Goldstein (SIGIR 1998), but without
//! their penalty for similar units, because runbooks hardly repeat themselves.

mod choose;
mod unit;
mod words;

pub use words::is_negation;

use picket_core::knowledge::Passage;
use std::sync::Arc;

/// Rates how much information a word carries.
pub type WordInformation<'a> = dyn Fn(&str) -> f32 + Send + Sync + 'a;

/// The result of shortening texts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompressedTexts {
    /// The shortened texts, in input order. A text that was dropped entirely is an empty string.
    pub texts: Vec<String>,
    pub tokens_before: usize,
    /// Total number of tokens in `texts`. It never exceeds the budget.
    pub tokens_after: usize,
}

impl CompressedTexts {
    /// Returns the tokens after compression divided by the tokens before; 1 for empty input.
    #[must_use]
    pub fn remaining_token_share(&self) -> f64 {
        if self.tokens_before == 0 {
            1.0
        } else {
            self.tokens_after as f64 / self.tokens_before as f64
        }
    }
}

/// Shortens texts to at most `target_tokens` together, as counted by `count`. The most relevant
/// text comes first. Texts that fit are not changed. Every unit that is kept is unchanged and in
/// its original order, and no code block is cut. The same input always gives the same output.
#[must_use]
pub fn compress(
    query: &str,
    texts: &[&str],
    target_tokens: usize,
    count: &dyn Fn(&str) -> usize,
) -> CompressedTexts {
    shorten_if_too_long(texts, target_tokens, count, |tokens| {
        choose::choose_units_within_budget(query, texts, target_tokens, tokens)
    })
}

fn shorten_if_too_long(
    texts: &[&str],
    target_tokens: usize,
    count: &dyn Fn(&str) -> usize,
    shorten: impl FnOnce(&dyn Fn(&str) -> usize) -> Vec<String>,
) -> CompressedTexts {
    let tokens = |text: &str| if text.is_empty() { 0 } else { count(text) };
    let tokens_before = texts.iter().map(|text| tokens(text)).sum();
    let texts: Vec<String> = if tokens_before <= target_tokens {
        texts.iter().map(|&text| text.to_owned()).collect()
    } else {
        shorten(&tokens)
    };
    CompressedTexts {
        tokens_after: texts.iter().map(|text| tokens(text)).sum(),
        tokens_before,
        texts,
    }
}

/// Shortens the texts of passages in place and returns the fraction of their tokens that was kept.
/// Titles, headings and the other fields are not changed. With `information`, it drops words.
pub fn compress_passages(
    query: &str,
    passages: &mut [Passage],
    target_tokens: usize,
    count: &dyn Fn(&str) -> usize,
    information: Option<&WordInformation<'_>>,
) -> f64 {
    let texts: Vec<_> = passages.iter().map(|p| p.text.as_str()).collect();
    let compressed = match information {
        None => compress(query, &texts, target_tokens, count),
        Some(rate) => shorten_if_too_long(&texts, target_tokens, count, |tokens| {
            words::drop_words_to_budget(&texts, target_tokens, tokens, rate)
        }),
    };
    let ratio = compressed.remaining_token_share();
    for (passage, text) in passages.iter_mut().zip(compressed.texts) {
        passage.text = text;
    }
    ratio
}

/// A token budget for the passages sent to a language model, and the function that counts tokens.
#[derive(Clone)]
pub struct Compressor {
    /// Maximum number of tokens of all passages together.
    pub target_tokens: usize,
    /// Counts the tokens of a text.
    pub count: Arc<dyn Fn(&str) -> usize + Send + Sync>,
    /// If it is given, single words are dropped and not whole sentences.
    pub information: Option<Arc<WordInformation<'static>>>,
}

impl Compressor {
    /// Shortens the passages in place to the token budget; see [`compress_passages`].
    pub fn shorten(&self, query: &str, passages: &mut [Passage]) -> f64 {
        compress_passages(
            query,
            passages,
            self.target_tokens,
            &*self.count,
            self.information.as_deref(),
        )
    }
}

impl std::fmt::Debug for Compressor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Compressor")
            .field("target_tokens", &self.target_tokens)
            .finish_non_exhaustive()
    }
}

/// Estimates the number of tokens without a tokenizer: one for every four letters of a word
/// (rounded up) and one for each punctuation mark.
#[must_use]
pub fn estimate_token_count(text: &str) -> usize {
    let of_run = |run: &str| run.chars().count().div_ceil(4);
    let words: usize = text.split(|c: char| !c.is_alphanumeric()).map(of_run).sum();
    words
        + text
            .chars()
            .filter(|c| !c.is_alphanumeric() && !c.is_whitespace())
            .count()
}

#[cfg(test)]
mod tests;
