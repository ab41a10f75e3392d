//! Selects the highest-scoring sentences, list items and code blocks that fit the token budget.

use super::unit::{TextUnit, UnitKind, split_into_units};
use crate::bm25::Bm25;
use crate::literal::{is_identifier, is_number, split_words};
use std::collections::BTreeSet;

// The weights below are relative to the relevance of the best match, which is 1.
// `RANK_BONUS` and `COMMAND_BONUS` are the best of seven pairs that were tried on the public
// runbooks (loadtest/evaluation/README.md): they keep the most commands without making the right
// runbook harder to recognise.

/// Score bonus for the sentences of a passage, divided by the passage's search rank. The rank
/// predicts relevance better than the words of a single sentence do.
const RANK_BONUS: f64 = 1.0;
/// Bonus for a text's first sentence or block, which usually states its topic.
const FIRST_UNIT_BONUS: f64 = 0.1;
/// Bonus for a command: operators can run it, and they could not guess it.
const COMMAND_BONUS: f64 = 1.2;
/// Score bonus for a sentence or block that contains a number or an identifier.
const LITERAL_BONUS: f64 = 0.3;
/// A sentence or block inherits this share of the relevance of its heading or of the one before it.
const INHERITED_RELEVANCE_SHARE: f64 = 0.5;
/// A line that introduces a code block ("Run:") gets this share of the block's score.
const CODE_INTRODUCTION_SCORE_SHARE: f64 = 0.9;

/// A sentence or block that may be kept in the shortened text.
struct CandidateUnit<'a> {
    text: usize,
    unit: TextUnit,
    words: &'a str,
    worth: f64,
}

/// Selects the best sentences and blocks within the token budget and returns the shortened texts.
pub(super) fn choose_units_within_budget(
    query: &str,
    texts: &[&str],
    budget: usize,
    tokens: &dyn Fn(&str) -> usize,
) -> Vec<String> {
    let mut candidates: Vec<_> = texts
        .iter()
        .enumerate()
        .flat_map(|(text, words)| {
            let of = move |unit: TextUnit| CandidateUnit {
                text,
                words: &words[unit.range.clone()],
                unit,
                worth: 0.0,
            };
            split_into_units(words).into_iter().map(of)
        })
        .collect();
    score_units(query, &mut candidates);
    let mut order: Vec<_> = (0..candidates.len()).collect();
    order.sort_by(|a, b| {
        candidates[*b]
            .worth
            .total_cmp(&candidates[*a].worth)
            .then(a.cmp(b))
    });
    let (mut kept, mut left) = (Vec::new(), budget);
    for index in order {
        let needed = tokens(candidates[index].words);
        if needed <= left {
            left -= needed;
            kept.push(index);
        }
    }
    // The joined text may have more tokens than its parts together, so drop the sentences and
    // blocks that were chosen last until it fits.
    loop {
        let chosen: BTreeSet<_> = kept.iter().copied().collect();
        let joined: Vec<_> = (0..texts.len())
            .map(|text| join_chosen_units(texts[text], text, &candidates, &chosen))
            .collect();
        if kept.is_empty() || joined.iter().map(|text| tokens(text)).sum::<usize>() <= budget {
            return joined;
        }
        kept.pop();
    }
}

fn score_units(query: &str, candidates: &mut [CandidateUnit<'_>]) {
    let mut relevance = Bm25::new(candidates.iter().map(|c| c.words)).scores(query);
    let most = relevance.iter().copied().fold(0.0, f64::max);
    if most > 0.0 {
        relevance.iter_mut().for_each(|r| *r /= most);
    }
    // Track the relevance of the current heading and of the previous sentence or block.
    let (mut heading, mut before, mut text) = (0.0, 0.0, usize::MAX);
    for (candidate, own) in candidates.iter_mut().zip(&relevance) {
        let opens = candidate.text != text;
        if opens {
            (heading, before, text) = (0.0, 0.0, candidate.text);
        }
        let near = if candidate.unit.kind == UnitKind::Heading {
            (heading, before) = (*own, 0.0);
            *own
        } else {
            let context = INHERITED_RELEVANCE_SHARE * f64::max(heading, before);
            before = *own;
            own.max(context)
        };
        let place = RANK_BONUS / (1 + text) as f64 + if opens { FIRST_UNIT_BONUS } else { 0.0 };
        candidate.worth = near + place + literal_bonus(candidate.unit.kind, candidate.words);
    }
    for index in 1..candidates.len() {
        let introduces = candidates[index].unit.kind == UnitKind::Code
            && candidates[index - 1].text == candidates[index].text
            && candidates[index - 1].words.ends_with(':');
        if introduces {
            candidates[index - 1].worth = candidates[index - 1]
                .worth
                .max(CODE_INTRODUCTION_SCORE_SHARE * candidates[index].worth);
        }
    }
}

fn literal_bonus(kind: UnitKind, text: &str) -> f64 {
    if kind == UnitKind::Code || text.contains('`') || text.starts_with("$ ") {
        COMMAND_BONUS
    } else if kind != UnitKind::Heading
        && split_words(text).any(|word| is_number(word) || is_identifier(word))
    {
        LITERAL_BONUS
    } else {
        0.0
    }
}

/// Joins the chosen sentences and blocks of one text in their original order. The white space
/// between neighbours is kept; an omitted stretch is replaced by the largest break in it.
fn join_chosen_units(
    whole: &str,
    text: usize,
    candidates: &[CandidateUnit<'_>],
    chosen: &BTreeSet<usize>,
) -> String {
    let mut joined = String::new();
    let mut end = None;
    for candidate in chosen
        .iter()
        .map(|index| &candidates[*index])
        .filter(|c| c.text == text)
    {
        if let Some(end) = end {
            let between = &whole[end..candidate.unit.range.start];
            joined.push_str(match between.matches('\n').count() {
                _ if between.trim().is_empty() => between,
                0 => " ",
                1 => "\n",
                _ => "\n\n",
            });
        }
        joined.push_str(candidate.words);
        end = Some(candidate.unit.range.end);
    }
    joined
}
