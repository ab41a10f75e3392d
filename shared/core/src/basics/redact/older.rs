//! Masks, on reading, what older observers put into their sentences without redaction.
//!
//! Architecture invariant: nothing that is signed, hashed or applied by the coordinator is read
//! through these functions, because their results change with the patterns.

use super::{Redacted, mask_objects, redact, redact_own};
use crate::diagnosis::Diagnosis;
use crate::evidence::EvidenceSource;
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

fn mask_sentence(text: &str) -> String {
    let Some(label) = QUOTATION.find(text) else {
        return redact_own(text);
    };
    let (own, rest) = text.split_at(label.end());
    // The names in Picket's command may look generated.
    let (quoted, command) = rest.split_at(rest.rfind(". Next: ").unwrap_or(rest.len()));
    redact_own(own) + &output(quoted) + &redact_own(command)
}

pub(crate) fn sentence<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    String::deserialize(from).map(|text| mask_sentence(&text))
}

pub(crate) fn sentences<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
    let texts = Vec::<String>::deserialize(from)?;
    Ok(texts.iter().map(|text| mask_sentence(text)).collect())
}

pub(crate) fn pattern<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    String::deserialize(from).map(|text| mask_objects(&redact(&text)))
}

pub(crate) fn diagnosis<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Diagnosis>, D::Error> {
    let mut read = Option::<Diagnosis>::deserialize(from)?;
    if let Some(diagnosis) = &mut read {
        diagnosis.sentence = mask_sentence(&diagnosis.sentence);
        let details = &mut diagnosis.details;
        let assessed = details
            .assessment
            .iter_mut()
            .flat_map(|found| &mut found.error);
        for (_, error) in details.new_error.iter_mut().chain(assessed) {
            *error = mask_objects(&redact(error));
        }
        for evidence in &mut diagnosis.evidence {
            if evidence.source == EvidenceSource::Facts {
                evidence.text = mask_sentence(&evidence.text);
            }
        }
    }
    Ok(read)
}
