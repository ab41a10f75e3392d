//! BM25 ranking of texts (Robertson and Zaragoza, 2009).

use crate::terms::split_into_terms;
use std::collections::BTreeMap;

/// BM25's `k1`: how quickly further repetitions of a term stop raising the score. 1.2 is customary.
const TERM_SATURATION_K1: f64 = 1.2;
/// BM25's `b`: how strongly long passages are penalised, 0 to 1. 0.75 is customary.
const LENGTH_NORMALISATION_B: f64 = 0.75;

/// A BM25 keyword index over a fixed set of passages.
#[derive(Clone, Debug, Default)]
pub struct Bm25 {
    lengths: Vec<usize>,
    mean_length: f64,
    postings: BTreeMap<String, Vec<(usize, u32)>>,
}

impl Bm25 {
    /// Indexes passages. [`Self::scores`] returns scores in the same order.
    #[must_use]
    pub fn new<'a>(passages: impl IntoIterator<Item = &'a str>) -> Self {
        let mut index = Self::default();
        for (number, passage) in passages.into_iter().enumerate() {
            let words = split_into_terms(passage);
            index.lengths.push(words.len());
            let mut counts = BTreeMap::new();
            for word in words {
                *counts.entry(word).or_insert(0) += 1;
            }
            for (word, count) in counts {
                index
                    .postings
                    .entry(word)
                    .or_default()
                    .push((number, count));
            }
        }
        let total: usize = index.lengths.iter().sum();
        index.mean_length = (total as f64 / index.lengths.len().max(1) as f64).max(1.0);
        index
    }

    /// Returns one score per passage; it is 0 if the passage shares no term with the query.
    #[must_use]
    pub fn scores(&self, query: &str) -> Vec<f64> {
        let mut scores = vec![0.0; self.lengths.len()];
        for word in distinct_terms(query) {
            let Some(found) = self.postings.get(&word) else {
                continue;
            };
            let inverse_document_frequency = self.inverse_document_frequency(found.len());
            for (number, count) in found {
                scores[*number] += inverse_document_frequency
                    * self.term_frequency_weight(*count, self.lengths[*number]);
            }
        }
        scores
    }

    /// Scores a text that is not in the index, using the index's term statistics.
    #[must_use]
    pub fn score_unindexed_text(&self, query: &str, text: &str) -> f64 {
        let words = split_into_terms(text);
        let score = |word: String| {
            let count = words.iter().filter(|other| **other == word).count() as u32;
            self.inverse_document_frequency(self.postings.get(&word).map_or(0, Vec::len))
                * self.term_frequency_weight(count, words.len())
        };
        distinct_terms(query).into_iter().map(score).sum()
    }

    /// Returns the inverse document frequency of a term that `found` passages contain.
    fn inverse_document_frequency(&self, found: usize) -> f64 {
        let (n, df) = (self.lengths.len() as f64, found as f64);
        (1.0 + (n - df + 0.5) / (df + 0.5)).ln()
    }

    fn term_frequency_weight(&self, count: u32, length: usize) -> f64 {
        let tf = f64::from(count);
        tf * (TERM_SATURATION_K1 + 1.0)
            / (tf
                + TERM_SATURATION_K1
                    * (1.0 - LENGTH_NORMALISATION_B
                        + LENGTH_NORMALISATION_B * length as f64 / self.mean_length))
    }
}

fn distinct_terms(query: &str) -> Vec<String> {
    let mut words = split_into_terms(query);
    words.sort_unstable();
    words.dedup();
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rare_terms_score_higher_and_plurals_match() {
        let index = Bm25::new([
            "the volume fills up",
            "the pod restarts, the pod waits",
            "the pod is killed for memory",
        ]);
        let scores = index.scores("volumes");
        assert!(scores[0] > 0.0 && scores[1] == 0.0 && scores[2] == 0.0);
        let scores = index.scores("pod memory");
        assert!(scores[2] > scores[1] && scores[1] > scores[0]);
        assert!(
            (index.score_unindexed_text("pod memory", "the pod is killed for memory") - scores[2])
                .abs()
                < 1e-9
        );
        assert!(index.score_unindexed_text("pod", "nothing").abs() < 1e-9);
        assert!(Bm25::new([]).scores("x").is_empty());
    }
}
