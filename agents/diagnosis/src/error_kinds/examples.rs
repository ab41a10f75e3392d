//! A keyword index of the runbooks' example messages. Unlike BM25, its scores lie between 0 and 1
//! for every query, so one threshold can reject weak matches.

use super::runbooks::{self, HARMLESS, RUNBOOKS};
use crate::terms::split_into_terms;
use picket_core::error_runbook::ErrorRunbook;
use regex::Regex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};

/// How much the query's unmatched words count, compared with the example's. It is small because
/// programs wrap an error in much context.
const QUERY_SHARE: f64 = 0.15;
/// Added to the weight that must be matched, so that a long match beats a short one.
const WEIGHT_PRIOR: f64 = 2.0;

pub(super) static EXAMPLES: LazyLock<ExampleIndex> = LazyLock::new(ExampleIndex::built_in);

pub(super) struct Example {
    pub text: String,
    /// `None` for a harmless message.
    pub runbook: Option<Arc<ErrorRunbook>>,
    /// Its runbook claims more than a mere likeness shows, unless the error has one of these.
    needed_words: Vec<&'static str>,
    /// The total weight of its terms.
    weight: f64,
}

pub(super) struct ExampleIndex {
    examples: Vec<Example>,
    postings: BTreeMap<String, Vec<usize>>,
}

impl ExampleIndex {
    fn built_in() -> Self {
        let parsed = RUNBOOKS.iter().map(|&(id, file)| {
            let runbook = runbooks::parse(id, file).unwrap_or_else(|why| panic!("{id}.md: {why}"));
            (Some(Arc::new(runbook)), file)
        });
        let mut examples: Vec<Example> = Vec::new();
        let mut postings: BTreeMap<String, Vec<usize>> = BTreeMap::new();
        for (runbook, file) in parsed.chain([(None, HARMLESS)]) {
            for text in runbooks::examples(file).map(strip_particulars) {
                for term in stems_and_pairs(&text) {
                    postings.entry(term).or_default().push(examples.len());
                }
                examples.push(Example {
                    text,
                    runbook: runbook.clone(),
                    needed_words: runbooks::needed_words(file),
                    weight: 0.0,
                });
            }
        }
        for (term, found) in &postings {
            let weight = term_weight(term, found.len(), examples.len());
            for number in found {
                examples[*number].weight += weight;
            }
        }
        Self { examples, postings }
    }

    /// Returns the examples with their scores, the best first.
    pub fn rank(&self, query: &str) -> Vec<(&Example, f64)> {
        let mut shared = vec![0.0_f64; self.examples.len()];
        let mut of_query = 0.0_f64;
        for term in stems_and_pairs(query) {
            let found = self.postings.get(&term);
            let weight = term_weight(&term, found.map_or(1, Vec::len), self.examples.len());
            of_query += weight;
            for number in found.into_iter().flatten() {
                shared[*number] += weight;
            }
        }
        let scored = self.examples.iter().zip(shared).map(|(example, shared)| {
            let whole = (1.0 - QUERY_SHARE) * example.weight + QUERY_SHARE * of_query;
            (example, shared / (whole + WEIGHT_PRIOR))
        });
        let query = query.to_lowercase();
        let fits =
            |words: &[&str]| words.is_empty() || words.iter().any(|word| query.contains(word));
        let scored = scored.filter(|(example, _)| fits(&example.needed_words));
        let mut scored: Vec<(&Example, f64)> = scored.collect();
        scored.sort_by(|a, b| b.1.total_cmp(&a.1));
        scored
    }
}

/// Removes URLs, masks, paths, addresses and the packages of classes. With them, different errors
/// of one program look more alike than the same error of two programs.
pub(super) fn strip_particulars(text: &str) -> String {
    static PARTICULARS: LazyLock<Regex> = LazyLock::new(|| {
        let pattern = concat!(
            r"[a-z]+://[^ ]+|\[redacted[^\]]*\]|<[a-z*]+>|(?:^| )/[^ ]+",
            r"|[0-9]+(?:[.:][0-9]+)+|(?:[a-z][a-z0-9_]*\.)+([A-Z])",
        );
        Regex::new(pattern).expect("the pattern is valid")
    });
    let stripped = PARTICULARS.replace_all(text, " $1");
    stripped.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn stems_and_pairs(text: &str) -> BTreeSet<String> {
    // "not" is a stop word, but it is often all that tells an error from a success.
    let text = text.replace(" not ", " no ").replace("n't ", " no ");
    let text = text.replace("Not", "No").replace("NOT", "NO");
    let stems: Vec<String> = split_into_terms(&text).into_iter().step_by(2).collect();
    let pairs = stems.windows(2).map(|pair| pair.join(" "));
    pairs.chain(stems.iter().cloned()).collect()
}

/// Rare terms weigh more. A pair weighs half, because its words already count.
fn term_weight(term: &str, found: usize, examples: usize) -> f64 {
    let rarity = (examples as f64 / found as f64).ln_1p();
    if term.contains(' ') {
        rarity / 2.0
    } else {
        rarity
    }
}
