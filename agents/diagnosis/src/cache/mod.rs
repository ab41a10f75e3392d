//! The semantic cache: reuses an answer if the same question is asked again.
//!
//! Comparing vectors alone is unsafe: with a cosine threshold of 0.95, one public alert in fourteen
//! is mistaken for another. So the cache first requires equal keys ([`CacheKey`]) and then equal
//! numbers, identifiers and words such as "not" or "above"; only then does it compare the vectors.
//! Its size is limited, and the least recently used answer is removed first. Time is an argument.

mod question;

pub use question::{CacheKey, Question};

use picket_core::diagnosis::Hypothesis;
use picket_core::knowledge::Passage;
use picket_core::time::Timestamp;

/// Settings of the cache.
#[derive(Copy, Clone, Debug, PartialEq)]
pub struct CacheSettings {
    /// Maximum number of answers stored, over all keys; 0 turns the cache off.
    pub entries_max: usize,
    /// Older answers are not used.
    pub ttl_ms: i64,
    /// Minimum cosine between the new question and the stored one.
    pub similarity_min: f64,
}

impl Default for CacheSettings {
    fn default() -> Self {
        Self {
            entries_max: 512,
            ttl_ms: 3_600_000,
            similarity_min: 0.95,
        }
    }
}

/// The result of a search, and what the reasoner concluded from it.
#[derive(Clone, Debug, PartialEq)]
pub struct Answer {
    /// The passages that were found.
    pub passages: Vec<Passage>,
    /// The reasoner's hypothesis. It cites the evidence of its own incident, so it must be
    /// validated against the current evidence before it is used.
    pub hypothesis: Option<Hypothesis>,
}

/// An answer found in the cache.
#[derive(Clone, Debug, PartialEq)]
pub struct Hit {
    /// The stored answer. The hypothesis is left out if it was about another service.
    pub answer: Answer,
    /// Cosine between the two questions.
    pub similarity: f64,
    pub age_ms: i64,
    /// The alert in the key.
    pub alert: String,
}

impl Hit {
    /// Returns a note for the audit log that says that the answer came from the cache,
    /// and from which question.
    #[must_use]
    pub fn note(&self) -> String {
        let what = if self.answer.hypothesis.is_some() {
            "passages and hypothesis"
        } else {
            "passages"
        };
        let (alert, age_s, similarity) = (&self.alert, self.age_ms / 1000, self.similarity);
        format!(
            "{what} from the cache: stored for {alert} {age_s} s ago, similarity {similarity:.3}"
        )
    }
}

#[derive(Clone, Debug)]
struct Entry {
    question: Question,
    vector: Vec<f32>,
    answer: Answer,
    stored_at: Timestamp,
    /// Time and number of the last use. The number decides between uses at the same time.
    used: (Timestamp, u64),
}

#[derive(Clone, Debug)]
pub struct SemanticCache {
    settings: CacheSettings,
    /// At most [`CacheSettings::entries_max`]. These are few enough for a linear search.
    entries: Vec<Entry>,
    uses: u64,
}

impl SemanticCache {
    #[must_use]
    pub const fn new(settings: CacheSettings) -> Self {
        Self {
            settings,
            entries: Vec::new(),
            uses: 0,
        }
    }

    #[must_use]
    pub const fn len(&self) -> usize {
        self.entries.len()
    }

    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the answer to the most similar stored question that matches. `vector` is the
    /// embedding of [`Question::text`].
    pub fn get(&mut self, question: &Question, vector: &[f32], now: Timestamp) -> Option<Hit> {
        self.expire(now);
        self.uses += 1;
        let same = |e: &&mut Entry| {
            e.question.key == question.key && e.question.exact_terms == question.exact_terms
        };
        let same = self
            .entries
            .iter_mut()
            .filter(same)
            .filter_map(|e| cosine(&e.vector, vector).map(|c| (e, c)));
        let (entry, similarity) = same
            .max_by(|a, b| a.1.total_cmp(&b.1))
            .filter(|(_, c)| *c >= self.settings.similarity_min)?;
        entry.used = (now, self.uses);
        let mut answer = entry.answer.clone();
        if entry.question.service != question.service {
            answer.hypothesis = None;
        }
        Some(Hit {
            answer,
            similarity,
            age_ms: now.since_ms(entry.stored_at),
            alert: question.key.alert.clone(),
        })
    }

    /// Stores an answer and replaces one to the same question. Does nothing if the question's key
    /// is incomplete or the vector is invalid.
    pub fn put(&mut self, question: Question, vector: Vec<f32>, answer: Answer, now: Timestamp) {
        self.expire(now);
        if self.settings.entries_max == 0
            || !question.key.is_complete()
            || cosine(&vector, &vector).is_none()
        {
            return;
        }
        self.uses += 1;
        self.entries.retain(|e| e.question != question);
        if self.entries.len() >= self.settings.entries_max {
            let longest_unused = self.entries.iter().map(|e| e.used).min();
            self.entries.retain(|e| Some(e.used) != longest_unused);
        }
        self.entries.push(Entry {
            question,
            vector,
            answer,
            stored_at: now,
            used: (now, self.uses),
        });
    }

    /// Removes answers that are too old, and those with a time in the future, whose age is unknown.
    fn expire(&mut self, now: Timestamp) {
        let ttl_ms = self.settings.ttl_ms;
        self.entries
            .retain(|entry| (0..=ttl_ms).contains(&now.since_ms(entry.stored_at)));
    }
}

/// Returns the cosine of two vectors, or `None` if they cannot be compared.
fn cosine(a: &[f32], b: &[f32]) -> Option<f64> {
    let dot = |x: &[f32], y: &[f32]| {
        x.iter()
            .zip(y)
            .map(|(x, y)| f64::from(*x) * f64::from(*y))
            .sum::<f64>()
    };
    let cosine = dot(a, b) / (dot(a, a) * dot(b, b)).sqrt();
    (a.len() == b.len() && cosine.is_finite()).then_some(cosine)
}

#[cfg(test)]
mod tests;
