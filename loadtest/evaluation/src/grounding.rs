//! Evaluates the compression of runbook passages: how much text remains, and whether the relevant
//! passage still scores highest.

use crate::retrieval::LabelledQuery;
use picket_core::knowledge::Passage;
use picket_core::ports::PortResult;
use picket_diagnosis::Retriever;
use picket_diagnosis::bm25::Bm25;
use picket_diagnosis::compress::{WordInformation, compress_passages, is_negation};
use picket_diagnosis::fence::{Fences, LinePlace};
use serde::Serialize;

/// Number of passages that the search returns for each query, as in the default configuration.
const TOP_K: usize = 5;

/// The result of evaluating passage compression. Shares are between 0 and 1.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct CompressionReport {
    /// Token budget for all passages of a question together.
    pub target_tokens: usize,
    /// Number of queries for which the search found a relevant passage. Only these are evaluated.
    pub questions: usize,
    /// Number of queries whose passages exceeded the token budget and were compressed.
    pub shortened: usize,
    /// Number of tokens after compression, divided by the number before it.
    pub ratio: f64,
    /// Largest total number of tokens that the passages of any query have after compression.
    pub tokens_max: usize,
    /// Share of queries for which a relevant passage has the best BM25 score before compression.
    pub right_before: f64,
    /// Share of queries for which a relevant passage has the best BM25 score after compression.
    pub right_after: f64,
    /// Share of the code lines in relevant passages that compression keeps unchanged.
    pub commands_kept: f64,
    /// Share of the numbers in relevant passages that compression keeps.
    pub figures_kept: f64,
    /// Share of the negations in relevant passages that compression keeps.
    pub negations_kept: f64,
    /// Share of the sentences after compression whose words follow each other in the original.
    pub sentences_intact: f64,
}

fn best_passage_is_relevant(passages: &[Passage], question: &LabelledQuery) -> bool {
    let scores = Bm25::new(passages.iter().map(|p| p.text.as_str())).scores(&question.query);
    // If several passages have the same score, the first one counts, which keeps the order of the
    // search.
    let best = (0..scores.len()).max_by(|a, b| scores[*a].total_cmp(&scores[*b]).then(b.cmp(a)));
    best.is_some_and(|best| question.relevant.contains(&passages[best].document))
}

fn code_lines(text: &str) -> Vec<&str> {
    let mut fences = Fences::default();
    text.lines()
        .map(str::trim)
        .filter(|line| fences.place_of(line) == LinePlace::Inside && !line.is_empty())
        .collect()
}

fn numbers_in(text: &str) -> Vec<&str> {
    let words = text.split(|c: char| c.is_whitespace() || matches!(c, '(' | ')' | ',' | '`' | '"'));
    words
        .filter(|word| word.starts_with(|c: char| c.is_ascii_digit()))
        .collect()
}

fn negations_in(text: &str) -> Vec<&str> {
    text.split_whitespace()
        .filter(|word| is_negation(word))
        .collect()
}

/// Returns how many sentences of the compressed prose are in the original, and how many there are.
fn count_intact(whole: &str, left: &str) -> (usize, usize) {
    let spaced = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    let (whole, code) = (spaced(whole), code_lines(left));
    let prose = left
        .lines()
        .map(str::trim)
        .filter(|line| !code.contains(line));
    let sentences = prose
        .flat_map(|line| line.split_inclusive(". "))
        .map(spaced);
    let sentences: Vec<_> = sentences.filter(|one| one.contains(' ')).collect();
    (
        sentences
            .iter()
            .filter(|one| whole.contains(one.as_str()))
            .count(),
        sentences.len(),
    )
}

/// Extracts items, such as code lines, with `of`. Returns how many items of the original text the
/// compressed text still contains, and how many the original has.
fn count_retained<'a>(
    whole: &'a str,
    left: &'a str,
    of: impl Fn(&'a str) -> Vec<&'a str>,
) -> (usize, usize) {
    let (whole, left) = (of(whole), of(left));
    (
        whole.iter().filter(|one| left.contains(one)).count(),
        whole.len(),
    )
}

/// Searches for each question, shortens the passages and compares both
/// versions. `count` counts tokens.
///
/// # Errors
/// Returns an error if the retriever's embedder fails.
pub fn evaluate_compression(
    retriever: &Retriever,
    questions: &[LabelledQuery],
    target_tokens: usize,
    count: &dyn Fn(&str) -> usize,
    information: Option<&WordInformation<'_>>,
) -> PortResult<CompressionReport> {
    let mut report = CompressionReport {
        target_tokens,
        ..CompressionReport::default()
    };
    let (mut before, mut after, mut right) = (0, 0, (0, 0));
    let (mut lines, mut numbers) = ((0, 0), (0, 0));
    let (mut negations, mut intact) = ((0, 0), (0, 0));
    for question in questions {
        let whole = retriever.search(&question.query, TOP_K)?;
        if !whole
            .iter()
            .any(|p| question.relevant.contains(&p.document))
        {
            continue;
        }
        let mut left = whole.clone();
        let ratio = compress_passages(
            &question.query,
            &mut left,
            target_tokens,
            count,
            information,
        );
        let tokens = |passages: &[Passage]| {
            passages
                .iter()
                .filter(|p| !p.text.is_empty())
                .map(|p| count(&p.text))
                .sum::<usize>()
        };
        report.questions += 1;
        report.shortened += usize::from(ratio < 1.0);
        report.tokens_max = report.tokens_max.max(tokens(&left));
        (before, after) = (before + tokens(&whole), after + tokens(&left));
        right = (
            right.0 + usize::from(best_passage_is_relevant(&whole, question)),
            right.1 + usize::from(best_passage_is_relevant(&left, question)),
        );
        for (whole, left) in whole
            .iter()
            .zip(&left)
            .filter(|(p, _)| question.relevant.contains(&p.document))
        {
            let (code, digits) = (
                count_retained(&whole.text, &left.text, code_lines),
                count_retained(&whole.text, &left.text, numbers_in),
            );
            let (whole, left) = (&whole.text, &left.text);
            let (all, kept) = (negations_in(whole).len(), negations_in(left).len());
            negations = (negations.0 + kept, negations.1 + all);
            let sentences = count_intact(whole, left);
            intact = (intact.0 + sentences.0, intact.1 + sentences.1);
            lines = (lines.0 + code.0, lines.1 + code.1);
            numbers = (numbers.0 + digits.0, numbers.1 + digits.1);
        }
    }
    let share = |part: usize, all: usize| {
        if all == 0 {
            1.0
        } else {
            part as f64 / all as f64
        }
    };
    Ok(CompressionReport {
        ratio: share(after, before),
        right_before: share(right.0, report.questions),
        right_after: share(right.1, report.questions),
        commands_kept: share(lines.0, lines.1),
        figures_kept: share(numbers.0, numbers.1),
        negations_kept: share(negations.0, negations.1),
        sentences_intact: share(intact.0, intact.1),
        ..report
    })
}
