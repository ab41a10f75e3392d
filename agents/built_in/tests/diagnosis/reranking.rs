//! Tests the search with a reranker.

use super::*;
use picket_core::knowledge::Passage;
use picket_core::ports::{PassageReranker, PortError, PortResult};
use picket_diagnosis::retrieve::RERANKED_PASSAGES_MAX;
use std::sync::Mutex;

/// A reranker that prefers passages with a certain word and records how many it has scored.
struct MockScorer {
    word: String,
    /// The score of each occurrence of the word.
    weight: f32,
    asked: Mutex<Vec<usize>>,
}

impl PassageReranker for MockScorer {
    fn score(&self, _: &str, passages: &[&str]) -> PortResult<Vec<f32>> {
        self.asked.lock().unwrap().push(passages.len());
        let score = |text: &&str| text.matches(&self.word).count() as f32 * self.weight;
        Ok(passages.iter().map(score).collect())
    }
}

fn scorer(word: &str, weight: f32) -> Arc<MockScorer> {
    Arc::new(MockScorer {
        word: word.into(),
        weight,
        asked: Mutex::default(),
    })
}

fn retriever_with_scorer(scorer: &Arc<MockScorer>) -> Retriever {
    Retriever::new(built_in_documents(), None)
        .unwrap()
        .with_reranker(scorer.clone())
}

#[test]
fn reranker_promotes_preferred_passages() {
    let query = "memory limit of a container exceeded";
    let plain = RETRIEVER.search(query, 5).unwrap();
    // Take a passage from another document and a word in it that the best
    // passage does not contain.
    let other = plain
        .iter()
        .find(|passage| passage.document != plain[0].document)
        .unwrap();
    let word = other
        .text
        .split_whitespace()
        .filter(|word| word.len() > 4)
        .find(|word| !plain[0].text.contains(word))
        .unwrap();
    let scorer = scorer(word, 1.0);
    let moved = retriever_with_scorer(&scorer).search(query, 5).unwrap();
    let place = |found: &[Passage]| {
        found
            .iter()
            .position(|p| p.document == other.document && p.text == other.text)
    };
    assert!(
        place(&moved) < place(&plain),
        "{word}: from {:?} to {:?}",
        place(&plain),
        place(&moved)
    );
    assert!(moved.windows(2).all(|pair| pair[0].score >= pair[1].score));
    assert_eq!(*scorer.asked.lock().unwrap(), [RERANKED_PASSAGES_MAX]);
}

#[test]
fn equal_scores_keep_order_and_nan_is_rejected() {
    let query = "disk is almost full";
    let plain = RETRIEVER.search(query, 8).unwrap();
    let search = |weight| retriever_with_scorer(&scorer("\u{1}", weight)).search(query, 8);
    assert_eq!(search(1.0).unwrap(), plain);
    assert!(matches!(search(f32::NAN), Err(PortError::Damaged { .. })));
}
