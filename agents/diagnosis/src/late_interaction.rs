//! Late interaction: compares each token of a query with the most similar token of a passage
//! (MaxSim: Khattab and Zaharia, 2020, "ColBERT"). Rare tokens count more.

use picket_core::token_vectors::TokenVectors;
use std::collections::{BTreeMap, BTreeSet};

/// Number of a query's tokens that are compared, rarest first. More tokens cost time and do
/// not improve the results.
const QUERY_TOKENS_MAX: usize = 32;

/// The tokens of every passage, and how many passages contain each token.
pub struct LateInteractionIndex {
    passages: Vec<TokenVectors>,
    passages_with: BTreeMap<u32, usize>,
}

/// The tokens of a query that are compared, with weights that add up to 1.
pub struct WeightedQuery {
    tokens: TokenVectors,
    weights: Vec<f32>,
}

impl LateInteractionIndex {
    /// Builds the index. Passages are identified by their index in `passages`.
    pub fn new(passages: Vec<TokenVectors>) -> Self {
        let mut passages_with = BTreeMap::new();
        for passage in &passages {
            for token in passage.tokens().iter().collect::<BTreeSet<_>>() {
                *passages_with.entry(*token).or_insert(0) += 1;
            }
        }
        Self {
            passages,
            passages_with,
        }
    }

    /// Returns the inverse document frequency, as in BM25.
    fn inverse_document_frequency(&self, token: u32) -> f32 {
        let (n, df) = (
            self.passages.len() as f32,
            self.passages_with.get(&token).copied().unwrap_or(0) as f32,
        );
        (1.0 + (n - df + 0.5) / (df + 0.5)).ln()
    }

    /// Chooses and weighs the tokens of a query. Returns `None` if it has none.
    pub fn prepare_query(&self, question: &TokenVectors) -> Option<WeightedQuery> {
        let mut rarest: Vec<(f32, usize)> = question
            .tokens()
            .iter()
            .map(|token| self.inverse_document_frequency(*token))
            .zip(0..)
            .collect();
        rarest.sort_by(|a, b| b.0.total_cmp(&a.0).then(a.1.cmp(&b.1)));
        rarest.truncate(QUERY_TOKENS_MAX);
        let all: f32 = rarest.iter().map(|(rarity, _)| rarity).sum();
        let places: Vec<_> = rarest.iter().map(|(_, place)| *place).collect();
        let weights = rarest.iter().map(|(rarity, _)| rarity / all).collect();
        (all > 0.0).then(|| WeightedQuery {
            tokens: question.select_tokens(&places),
            weights,
        })
    }

    /// Returns for each token of the query the cosine (-1 to 1) of the most similar token in a
    /// passage. For a passage without tokens, all values are -1.
    pub fn best_cosine_per_query_token(&self, query: &WeightedQuery, passage: usize) -> Vec<f32> {
        let nearest = self
            .passages
            .get(passage)
            .map(|tokens| query.tokens.best_similarities_in(tokens))
            .unwrap_or_default();
        if nearest.is_empty() {
            vec![-1.0; query.weights.len()]
        } else {
            nearest
        }
    }
}

impl WeightedQuery {
    /// Returns the weighted mean of the cosines from [`Self::best_cosine_per_query_token`], -1 to
    /// 1.
    pub fn score(&self, nearest: &[f32]) -> f64 {
        self.weights
            .iter()
            .zip(nearest)
            .map(|(weight, near)| f64::from(weight * near))
            .sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::embed_hash::HashEmbedder;
    use picket_core::ports::Embedder as _;

    fn embed_test_tokens(text: &str) -> TokenVectors {
        HashEmbedder
            .embed_tokens(&[text.to_owned()])
            .unwrap()
            .remove(0)
            .tokens
    }

    #[test]
    fn a_rare_token_counts_more_than_a_frequent_one() {
        let late = LateInteractionIndex::new(
            ["pod memory", "pod disk", "pod network", ""]
                .map(embed_test_tokens)
                .to_vec(),
        );
        let query = late.prepare_query(&embed_test_tokens("pod disk")).unwrap();
        let score = |passage| query.score(&late.best_cosine_per_query_token(&query, passage));
        assert!((score(1) - 1.0).abs() < 0.01, "{}", score(1));
        assert!(score(0) < 0.5 && score(0) > 0.0, "{}", score(0));
        assert!(
            (score(3) + 1.0).abs() < 1e-6 && (score(99) + 1.0).abs() < 1e-6,
            "an empty or missing passage must score -1"
        );
        assert!(late.prepare_query(&embed_test_tokens("")).is_none());
    }

    #[test]
    fn long_query_uses_rarest_tokens() {
        let late = LateInteractionIndex::new(vec![embed_test_tokens("pod"); 3]);
        let long: String = (0..2 * QUERY_TOKENS_MAX)
            .map(|n| format!("pod w{n} "))
            .collect();
        let query = late.prepare_query(&embed_test_tokens(&long)).unwrap();
        assert_eq!(query.tokens.len(), QUERY_TOKENS_MAX);
        assert!(
            !query
                .tokens
                .tokens()
                .contains(&embed_test_tokens("pod").tokens()[0])
        );
    }
}
