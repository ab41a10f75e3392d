//! What people read about incidents and repairs, on the dashboard, the command line, in chat and in
//! pages. It is worked out from a record when it is shown, so stored incidents get the same words.

mod advice;
mod clues;
mod conclusion;
mod diff;
mod facts;
mod figures;
mod harm;
mod measured;
mod other_teams;
mod page;
mod paging;
mod reading;
mod repair;
mod rules;
mod title;

pub use advice::command_to_list;
pub use conclusion::ConclusionWords;
pub use diff::{FieldDiff, ObjectDiff, describe_report};
pub use facts::describe_evidence;
pub(crate) use figures::{count, format_size};
pub use figures::{describe_deviation, format_number};
pub use page::PageLines;
pub use paging::{PagingWords, Undelivered};
pub(crate) use repair::Replaced;
pub use repair::{describe_decision, describe_entry, describe_repair, describe_state};
pub use rules::describe_failed_rule;

use crate::incident_record::IncidentRecord;
use crate::shorten::shorten_middle;
use crate::visible::line as one_line;
use reading::Reading;
use std::collections::BTreeSet;

/// Titles and sentences quote names and values that users choose.
const TITLE_BYTES_MAX: usize = 200;
const SENTENCE_BYTES_MAX: usize = 900;
/// Enough for an exception with its root cause.
const QUOTE_BYTES_MAX: usize = 800;
/// The coordinator refuses a proposal whose sentence is longer than 4 KiB.
const TEXT_BYTES_MAX: usize = 4_000;
/// Chat shows at least this much of a proposal's sentence.
const CHAT_BYTES_MIN: usize = 1_400;
/// The ledger keeps a proposal's lines as one paragraph, with these labels between them.
const COST_LABEL: &str = " Cost: ";
const RISK_LABEL: &str = " Risk: ";
const NO_CAUSE: &str = "Picket has found no cause";

/// An incident in plain words. All texts are single lines without markup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IncidentWords {
    /// What is broken: `api ran out of memory at its 32 MiB limit`.
    pub title: String,
    /// What is known about the cause, in one or two sentences. A repair adds the clues for its approver.
    pub explanation: String,
    /// At most four labels with their figures.
    pub impact: Vec<(&'static str, String)>,
    /// At most five, the most telling first.
    pub facts: Vec<String>,
    /// What the cluster's API said about the pods at the time of the diagnosis, until the incident ends.
    pub pods: Option<String>,
    /// The last output of a container that ended, oldest first, and then the new patterns in the logs.
    pub log_lines: Vec<String>,
    /// Sentences on what an approver must know, or on why there is no repair, until it ends.
    pub notes: Vec<String>,
    /// The notes on a repair that say what it costs, and those that say why it may go wrong.
    pub costs: Vec<String>,
    pub risks: Vec<String>,
    /// What a person can do, while the incident lasts and Picket has no repair left.
    pub next_step: Option<String>,
    pub next_command: Option<String>,
}

impl IncidentWords {
    #[must_use]
    pub fn of(record: &IncidentRecord) -> Self {
        let reading = Reading::new(record);
        let (title, sentences) = reading.title_and_explanation();
        let title = clip(&reading.capitalise(&title), TITLE_BYTES_MAX);
        let mut told = format!("{title}.");
        let sentences = sentences
            .iter()
            .flatten()
            .map(|one| to_sentence(&reading.capitalise(one)));
        let mut explanation = keep_news(&mut told, sentences, 2);
        let clues = reading.clues_for_approver(&format!("{title} {}", explanation.join(" ")));
        let clues = clues.iter().map(|clue| to_sentence(clue));
        explanation.extend(keep_news(&mut told, clues, usize::MAX));
        let mut notes = reading.costs();
        told.extend(notes.iter().map(|cost| format!(" {cost}")));
        let others = keep_news(&mut told, reading.notes(), usize::MAX);
        let (mut costs, mut risks) = (notes.clone(), Vec::new());
        for note in others.iter().filter(|_| reading.has_repair()) {
            let mut warnings = reading.details.warnings.iter();
            if !warnings.any(|warning| one_line(warning) == *note) {
                risks.push(note.clone());
            } else if !costs.is_empty() {
                costs.push(note.clone());
            }
        }
        notes.extend(others);
        let (next_step, next_command) = reading.next();
        Self {
            title,
            impact: reading.impact(),
            facts: reading.facts(told),
            pods: reading
                .pods()
                .filter(|_| !reading.is_over)
                .as_deref()
                .map(one_line),
            log_lines: reading.log_lines().map(|line| one_line(&line)).collect(),
            notes,
            costs,
            risks,
            next_step: next_step.as_deref().map(one_line),
            next_command: next_command.as_deref().map(one_line),
            explanation: explanation.join(" "),
        }
    }

    /// Returns the title, the explanation and the notes as one paragraph that fits into a proposal.
    /// The explanation gives way to the costs.
    #[must_use]
    pub fn text(&self) -> String {
        let [costs, risks] = [&self.costs, &self.risks].map(|notes| notes.join(" "));
        let room = CHAT_BYTES_MIN.saturating_sub(self.title.len() + costs.len());
        let mut why = format!("{}. {}", self.title, clip(&self.explanation, room));
        let is_labelled = |note: &String| self.costs.contains(note) || self.risks.contains(note);
        for note in self.notes.iter().filter(|note| !is_labelled(note)) {
            why = format!("{} {note}", why.trim_end());
        }
        Self::join_lines(&why, &costs, &risks)
    }

    /// Joins the lines that [`Self::break_lines`] returns.
    #[must_use]
    pub fn join_lines(why: &str, cost: &str, risk: &str) -> String {
        let mut text = without_labels(why.trim_end());
        for (label, notes) in [(COST_LABEL, cost), (RISK_LABEL, risk)] {
            if !notes.is_empty() {
                text.extend([label, &without_labels(notes)]);
            }
        }
        clip(&text, TEXT_BYTES_MAX)
    }

    /// Breaks a paragraph of [`Self::text`] into the lines Why, Cost and Risk. It is only layout: any
    /// other text stays whole, as the first line.
    #[must_use]
    pub fn break_lines(text: &str) -> [&str; 3] {
        let (rest, risk) = text.split_once(RISK_LABEL).unwrap_or((text, ""));
        let (why, cost) = rest.split_once(COST_LABEL).unwrap_or((rest, ""));
        [why, cost, risk]
    }

    /// Returns the next step with its command.
    #[must_use]
    pub fn next(&self) -> Option<String> {
        match (&self.next_step, &self.next_command) {
            (Some(step), Some(command)) => Some(format!("{step}: {command}")),
            (step, command) => step.clone().or_else(|| command.clone()),
        }
    }
}

/// A program's text cannot begin a line in Picket's voice.
fn without_labels(text: &str) -> String {
    let labels = [COST_LABEL, RISK_LABEL].into_iter();
    labels.fold(text.to_owned(), |text, label| {
        // Two labels in a row share the space between them.
        let label = label.trim();
        text.replace(label, &label.to_lowercase())
    })
}

fn clip(text: &str, bytes_max: usize) -> String {
    let (shown, cut) = text.split_at(text.floor_char_boundary(bytes_max));
    one_line(shown.trim()) + if cut.is_empty() { "" } else { "…" }
}

/// For a text that may end with the message of another program.
fn clip_middle(text: &str, bytes_max: usize) -> String {
    one_line(&shorten_middle(text.trim(), bytes_max))
}

fn to_sentence(text: &str) -> String {
    with_full_stop(clip_middle(text, SENTENCE_BYTES_MAX))
}

fn with_full_stop(text: String) -> String {
    let has_end = text.ends_with(['.', '…']);
    text + if has_end { "" } else { "." }
}

fn upper_first(text: &str) -> String {
    let mut text = text.to_owned();
    if let Some(first) = text.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    text
}

/// A program's text cannot close the quotation and go on in Picket's voice.
#[must_use]
pub fn quote(text: &str) -> String {
    format!(
        "“{}”",
        clip_middle(&text.replace(['“', '”'], "\""), QUOTE_BYTES_MAX)
    )
}

/// Returns the first texts that `told` does not contain, and adds them to it.
fn keep_news(
    told: &mut String,
    texts: impl IntoIterator<Item = String>,
    count_max: usize,
) -> Vec<String> {
    let news = texts
        .into_iter()
        .map(|text| one_line(&text))
        .filter(|text| {
            let claim = format!(" {}", text.trim_end_matches('.')).to_lowercase();
            let is_new = !format!(" {told}").to_lowercase().contains(&claim);
            told.extend([" ", text]);
            is_new
        });
    news.take(count_max).collect()
}

/// Returns true if `text` has no word that `title` lacks, apart from those that only count.
fn repeats(text: &str, title: &str) -> bool {
    const COUNTING: [&str; 8] = [
        "it", "of", "pod", "pods", "restart", "restarts", "time", "times",
    ];
    let words = |text: &str| -> BTreeSet<String> {
        text.split(|c: char| !c.is_alphanumeric())
            .map(str::to_lowercase)
            .filter(|word| word.contains(char::is_alphabetic) && !COUNTING.contains(&word.as_str()))
            .collect()
    };
    words(text).is_subset(&words(title))
}

/// Names come from telemetry, and a person pastes the command into a shell.
#[must_use]
pub fn is_plain(text: &str, signs: &str) -> bool {
    text.chars()
        .all(|c| c.is_ascii_alphanumeric() || signs.contains(c))
}

/// Splits a text at the earliest of the separators. Without one, the rest is empty.
pub(crate) fn split_at_first<'a>(text: &'a str, separators: &[&str]) -> (&'a str, &'a str) {
    let splits = separators.iter().filter_map(|one| text.split_once(one));
    splits
        .min_by_key(|(head, _)| head.len())
        .unwrap_or((text, ""))
}
