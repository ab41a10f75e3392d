//! Says what a model has found, in the same words on every channel.

use crate::action::Action;
use crate::investigation::{Conclusion, Investigation, OfferVerdict};
use crate::model_text::plain;
use serde::{Deserialize, Serialize};

const TEXT_CHARS_MAX: usize = 600;
const QUOTATION_CHARS_MAX: usize = 240;
const STEP: &str = "Step";

/// Whole sentences without links and commands. They hold a model's words, so show them as text.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConclusionWords {
    /// Advises against the offer. It stands above the buttons.
    pub warning: Option<String>,
    /// Pairs of a label and a text, such as `Cause` and `Evidence`.
    pub lines: Vec<(String, String)>,
    /// Names the model, or says why there is no conclusion.
    pub note: String,
}

impl ConclusionWords {
    /// `offer` is the action on which the reader decides, if there is one.
    #[must_use]
    pub fn of(run: &Investigation, offer: Option<&Action>) -> Self {
        let verdict = offer.and_then(|offer| Some((offer, run.verdict_on(offer)?)));
        let warning = verdict.and_then(|(offer, (by, verdict))| {
            let effect = match verdict {
                OfferVerdict::Helps => return None,
                OfferVerdict::Useless => "will not help",
                OfferVerdict::Harms => "will do harm",
            };
            let (model, action) = (&by.model, offer.sentence());
            Some(format!("{model} says that it {effect} to {action}."))
        });
        let mut lines = Vec::new();
        if let Some(found) = &run.conclusion {
            lines = describe(run, found);
            // On the suggestion's own card, the step is the card.
            let named = found.action.as_ref().and_then(|named| named.sized.as_ref());
            lines.retain(|(label, _)| label != STEP || named.is_none() || named != offer);
            if let Some((offer, (_, OfferVerdict::Helps))) = verdict {
                let agrees = format!("It should help to {}.", offer.sentence());
                lines.push(("Offer".to_owned(), agrees));
            }
        }
        if let Some(second) = run.dissent() {
            let found = second.conclusion.iter();
            let other = found.flat_map(|found| describe(second, found));
            let by_second = |label: String| format!("{label}, says {}", second.model);
            lines.extend(other.map(|(label, text)| (by_second(label), text)));
        }
        let model = &run.model;
        let note = match &run.conclusion {
            None => format!("No conclusion from {model}: {}.", run.end),
            Some(_) if run.is_reused => {
                format!("{model} wrote this for an earlier incident with the same quotations.")
            }
            Some(_) => format!("{model} wrote this. Picket has checked only the quotations."),
        };
        Self {
            warning,
            lines,
            note,
        }
    }

    /// Returns the warning, the lines and the note, one to a line.
    #[must_use]
    pub fn text(&self) -> String {
        let lines = self.lines.iter();
        let lines = lines.map(|(label, text)| format!("{label}: {text}"));
        let all = self.warning.iter().cloned().chain(lines);
        Vec::from_iter(all.chain([self.note.clone()])).join("\n")
    }
}

fn describe(run: &Investigation, found: &Conclusion) -> Vec<(String, String)> {
    let words = |text: &str| plain(text, TEXT_CHARS_MAX);
    let cause = if found.is_unknown {
        "No cause found"
    } else {
        "Cause"
    };
    let workload = found.workload.as_ref().map(ToString::to_string);
    let object = Some(words(&found.object)).filter(|object| !object.is_empty());
    let quotation = found.quotations.first();
    let action = found.action.as_ref().and_then(|named| named.sized.as_ref());
    let step = match (action, &run.suggestion) {
        (Some(action), Some(entry)) => Some(format!("Approve {entry} to {}.", action.sentence())),
        (Some(action), None) => Some(format!("The model would {}.", action.sentence())),
        (None, _) => Some(words(&found.step)).filter(|step| !step.is_empty()),
    };
    let is_harmless = found.harms_users == Some(false);
    [
        (cause, Some(words(&found.text))),
        ("At fault", object.or(workload)),
        ("Users", is_harmless.then(|| "Not harmed.".to_owned())),
        (
            "Evidence",
            quotation.map(|quoted| format!("“{}”", plain(&quoted.text, QUOTATION_CHARS_MAX))),
        ),
        (STEP, step),
    ]
    .into_iter()
    .filter_map(|(label, text)| Some((label.to_owned(), text?)))
    .collect()
}
