//! Drops the words with the least information. `LLMLingua` (Jiang et al., EMNLP 2023) does this
//! with a language model's perplexity; here the embedding model rates the words.

use super::WordInformation;
use super::unit::{UnitKind, split_into_units};
use crate::literal::{is_identifier, is_number, split_words};

/// Words that reverse or limit a statement. The word after one stays too, so that it does not
/// attach to another.
const NEGATIONS: [&str; 12] = [
    "no", "not", "never", "none", "nothing", "neither", "nor", "cannot", "without", "unless",
    "except", "avoid",
];
/// Words that begin a command that is not marked as code. The rest of its sentence stays.
const PROGRAMS: [&str; 14] = [
    "$",
    "sudo",
    "kubectl",
    "oc",
    "helm",
    "docker",
    "crictl",
    "systemctl",
    "journalctl",
    "etcdctl",
    "curl",
    "aws",
    "gcloud",
    "az",
];

/// A word of prose, or a whole code block.
struct Piece<'a> {
    text: &'a str,
    /// The text that it belongs to, and its sentence or block in that text.
    place: (usize, usize),
    /// `None` if it may only be dropped together with its sentence or block.
    information: Option<f32>,
}

/// Returns true for a word that negates.
#[must_use]
pub fn is_negation(word: &str) -> bool {
    let word = word
        .trim_matches(|c: char| !c.is_alphanumeric())
        .to_lowercase();
    NEGATIONS.contains(&word.as_str()) || word.ends_with("n't") || word.ends_with("n’t")
}

/// Returns which words of a sentence are commands, numbers, names, negations or signs.
fn protected_words(words: &[&str]) -> Vec<bool> {
    let (mut in_code, mut in_command) = (false, false);
    let is_protected = |(place, word): (usize, &&str)| {
        let bare = split_words(word).next().unwrap_or_default();
        in_command |= !in_code && PROGRAMS.contains(&bare) && !word.contains('`');
        in_code ^= word.matches('`').count() % 2 == 1;
        let is_plain = bare.starts_with(char::is_alphabetic) && !word.contains('`');
        let is_name = is_identifier(bare) || (place > 0 && bare.starts_with(char::is_uppercase));
        let is_negated = words[place.saturating_sub(1)..=place]
            .iter()
            .any(|w| is_negation(w));
        let is_unit = place > 0 && is_number(words[place - 1]);
        in_code || in_command || !is_plain || is_name || is_negated || is_unit
    };
    words.iter().enumerate().map(is_protected).collect()
}

fn split_into_pieces<'a>(
    number: usize,
    text: &'a str,
    rate: &WordInformation<'_>,
) -> Vec<Piece<'a>> {
    let mut pieces = Vec::new();
    for (unit_number, unit) in split_into_units(text).into_iter().enumerate() {
        let piece = |text| Piece {
            text,
            place: (number, unit_number),
            information: None,
        };
        if unit.kind == UnitKind::Code {
            pieces.push(piece(&text[unit.range]));
            continue;
        }
        let words: Vec<_> = text[unit.range].split_whitespace().collect();
        for (word, is_protected) in words.iter().zip(protected_words(&words)) {
            let information = (!is_protected).then(|| rate(word));
            pieces.push(Piece {
                information,
                ..piece(*word)
            });
        }
    }
    pieces
}

/// Returns the texts without as few words as the budget requires. If the protected words alone
/// exceed it, whole sentences and blocks go too, beginning with the end of the last text.
pub(super) fn drop_words_to_budget(
    texts: &[&str],
    budget: usize,
    tokens: &dyn Fn(&str) -> usize,
    rate: &WordInformation<'_>,
) -> Vec<String> {
    let of_text = |(number, text)| split_into_pieces(number, text, rate);
    let pieces: Vec<_> = texts
        .iter()
        .copied()
        .enumerate()
        .flat_map(of_text)
        .collect();
    let mut words: Vec<_> = (0..pieces.len())
        .filter_map(|at| Some((pieces[at].information?, at)))
        .collect();
    words.sort_by(|a, b| a.0.total_cmp(&b.0).then(b.1.cmp(&a.1)));
    // The step at which each piece is dropped.
    let (mut step_of, mut steps) = (vec![0; pieces.len()], words.len());
    for at in (0..pieces.len()).rev() {
        steps += usize::from(
            pieces
                .get(at + 1)
                .is_none_or(|next| next.place != pieces[at].place),
        );
        step_of[at] = steps;
    }
    for (step, (_, at)) in words.into_iter().enumerate() {
        step_of[at] = step + 1;
    }
    let after = |steps: usize| {
        let (mut left, mut last) = (vec![String::new(); texts.len()], None);
        for (piece, _) in pieces
            .iter()
            .zip(&step_of)
            .filter(|(_, step)| **step > steps)
        {
            let text = &mut left[piece.place.0];
            // Each sentence gets a line, because it may have lost its full stop.
            if !text.is_empty() {
                text.push(if last == Some(piece.place) { ' ' } else { '\n' });
            }
            text.push_str(piece.text);
            last = Some(piece.place);
        }
        left
    };
    let is_too_long =
        |steps: &usize| after(*steps).iter().map(|text| tokens(text)).sum::<usize>() > budget;
    after(Vec::from_iter(0..steps).partition_point(is_too_long))
}
