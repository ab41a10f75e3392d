//! Finds the runbook for an error message. Keywords choose a few example messages, and only those
//! are embedded, so that neither the start nor the first incident waits for all of them.

mod examples;
mod runbooks;
#[cfg(test)]
mod tests;

use examples::{EXAMPLES, Example, strip_particulars};
use picket_core::error_runbook::ErrorRunbook;
use picket_core::ports::{Embedder, PortResult};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

const SHORTLIST_MAX: usize = 6;
const KEYWORD_SCORE_MIN: f64 = 0.2;
/// Chosen on the half "tune" of `agents/built_in/tests/error_messages.tsv`.
const SCORE_MIN: f64 = 0.4;
/// A message often says both that a call failed and why. The reason should win.
const VAGUE_PENALTY: f64 = 0.05;
const ANSWERS_MAX: usize = 512;

type Answer = Option<Arc<ErrorRunbook>>;

pub(crate) struct ErrorKinds {
    embedder: Option<Arc<dyn Embedder>>,
    /// The vectors of the examples that have been on a shortlist.
    vectors: Mutex<BTreeMap<&'static str, Vec<f32>>>,
    /// The oldest first.
    answers: Mutex<VecDeque<(String, Answer)>>,
}

impl ErrorKinds {
    pub fn new(embedder: Option<Arc<dyn Embedder>>) -> Self {
        Self {
            // The threshold holds only for the default model. Some give any two texts a high cosine.
            embedder: embedder.filter(|embedder| embedder.model().is_empty()),
            vectors: Mutex::default(),
            answers: Mutex::default(),
        }
    }

    pub fn explain(&self, text: &str) -> PortResult<Answer> {
        let query = strip_particulars(text);
        if let Some((_, answer)) = lock(&self.answers).iter().find(|known| known.0 == query) {
            return Ok(answer.clone());
        }
        let answer = self.search(&query)?;
        let mut answers = lock(&self.answers);
        if answers.len() >= ANSWERS_MAX {
            answers.pop_front();
        }
        answers.push_back((query, answer.clone()));
        Ok(answer)
    }

    fn search(&self, query: &str) -> PortResult<Answer> {
        let mut shortlist = EXAMPLES.rank(query);
        shortlist.truncate(SHORTLIST_MAX);
        shortlist.retain(|(_, score)| *score >= KEYWORD_SCORE_MIN);
        if let Some(embedder) = &self.embedder
            && !shortlist.is_empty()
        {
            let asked = embedder.embed_query(query)?.whole;
            for found in &mut shortlist {
                let vector = self.vector_of(embedder.as_ref(), found.0)?;
                let cosine: f32 = vector.iter().zip(&asked).map(|(a, b)| a * b).sum();
                found.1 = f64::midpoint(found.1, f64::from(cosine));
            }
        }
        shortlist.retain(|(_, score)| *score >= SCORE_MIN);
        for (example, score) in &mut shortlist {
            if example
                .runbook
                .as_ref()
                .is_some_and(|runbook| runbook.is_vague)
            {
                *score -= VAGUE_PENALTY;
            }
        }
        shortlist.sort_by(|a, b| b.1.total_cmp(&a.1));
        Ok(shortlist
            .first()
            .and_then(|(example, _)| example.runbook.clone()))
    }

    fn vector_of(
        &self,
        embedder: &dyn Embedder,
        example: &'static Example,
    ) -> PortResult<Vec<f32>> {
        let text = example.text.as_str();
        if let Some(vector) = lock(&self.vectors).get(text) {
            return Ok(vector.clone());
        }
        let vector = embedder.embed_query(text)?.whole;
        lock(&self.vectors).insert(text, vector.clone());
        Ok(vector)
    }
}

fn lock<T>(cache: &Mutex<T>) -> MutexGuard<'_, T> {
    cache.lock().unwrap_or_else(PoisonError::into_inner)
}
