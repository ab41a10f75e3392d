//! Masks, on reading, what older observers put into their sentences without redaction. Today's
//! records say `is_masked`, because their quotations were [`Redacted`] before they entered a sentence.
//!
//! Architecture invariant: nothing that is signed, hashed or applied by the coordinator is read
//! through these functions, because their results change with the patterns.

use super::{Redacted, Rules, redact_with, strip_colours, strip_invisible};
use crate::cluster_problem::ApiFacts;
use crate::diagnosis::Diagnosis;
use crate::evidence::EvidenceSource;
use crate::pages::ProblemPage;
use crate::ports::Readings;
use regex::Captures;
use serde::{Deserialize, Deserializer};

crate::regexes! {
    /// A program's own words follow. Before them, brackets are Picket's and show a change.
    QUOTATION = r"last output: |New error in \S+: |(?:exit|with) code \d+[^:.]*: |probe (?:failed|errored): "
        r"|cannot (?:start|be created)[^:.]*: ";
    /// They wrote a space in place of the escape character.
    BROKEN_COLOUR = r"(?:^| )\[(?:[0-4]|2[2-4]|[349]\d)(?:;\d{1,3})*m(\]?)";
}

pub(super) fn output(text: &str) -> Redacted {
    // `[1m]` is a range in a query.
    let plain = BROKEN_COLOUR.replace_all(text, |code: &Captures<'_>| {
        if code[1].is_empty() { "" } else { &code[0] }.to_owned()
    });
    Redacted::new(&plain)
}

fn mask_own(text: &str) -> String {
    redact_with(
        strip_invisible(&strip_colours(text)).into_owned(),
        Rules::KeepNames,
    )
}

fn mask_sentence(text: &mut String) {
    let Some(label) = QUOTATION.find(text) else {
        *text = mask_own(text);
        return;
    };
    let (own, rest) = text.split_at(label.end());
    // The names in Picket's command may look generated.
    let (quoted, command) = rest.split_at(rest.rfind(". Next: ").unwrap_or(rest.len()));
    *text = mask_own(own) + &output(quoted) + &mask_own(command);
}

pub(crate) fn mask_readings(readings: &mut Readings) {
    if readings.api.as_ref().is_some_and(|api| api.is_masked) {
        return;
    }
    readings.api_evidence.iter_mut().for_each(mask_sentence);
    let failure = readings.failure.as_mut();
    if let Some(problem) = failure.and_then(|failure| failure.problem.as_mut()) {
        mask_sentence(&mut problem.summary);
        problem.evidence.iter_mut().for_each(mask_sentence);
    }
}

pub(crate) fn mask_page(page: &mut ProblemPage) {
    if !page.context.is_masked {
        mask_sentence(&mut page.summary);
    }
}

pub(crate) fn api_facts<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<Option<Box<ApiFacts>>, D::Error> {
    let mut read = Option::<Box<ApiFacts>>::deserialize(from)?;
    if let Some(api) = read.as_deref_mut().filter(|api| !api.is_masked) {
        mask_sentence(&mut api.summary);
        api.remarks.iter_mut().for_each(mask_sentence);
        if let Some(pods) = &mut api.pods {
            mask_sentence(&mut pods.what);
        }
    }
    Ok(read)
}

pub(crate) fn diagnosis<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Diagnosis>, D::Error> {
    let mut read = Option::<Diagnosis>::deserialize(from)?;
    if let Some(diagnosis) = read.as_mut().filter(|read| !read.details.is_masked) {
        mask_sentence(&mut diagnosis.sentence);
        for evidence in &mut diagnosis.evidence {
            if evidence.source == EvidenceSource::Facts {
                mask_sentence(&mut evidence.text);
            }
        }
    }
    Ok(read)
}
