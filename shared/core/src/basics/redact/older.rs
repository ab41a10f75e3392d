//! Masks what older observers put into their sentences without redaction. Today's quotations are
//! [`Redacted`] before they enter a sentence.

use super::{Redacted, Rules, redact_with, strip_colours, strip_invisible};
use crate::cluster_problem::ApiFacts;
use regex::Captures;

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

pub(crate) fn mask_sentence(text: &mut String) {
    let Some(label) = QUOTATION.find(text) else {
        *text = mask_own(text);
        return;
    };
    let (own, rest) = text.split_at(label.end());
    // The names in Picket's command may look generated.
    let (quoted, command) = rest.split_at(rest.rfind(". Next: ").unwrap_or(rest.len()));
    *text = mask_own(own) + &output(quoted) + &mask_own(command);
}

pub(crate) fn mask_api_facts(api: Option<&mut ApiFacts>) {
    if let Some(api) = api.filter(|api| !api.is_masked) {
        mask_sentence(&mut api.summary);
        api.remarks.iter_mut().for_each(mask_sentence);
        if let Some(pods) = &mut api.pods {
            mask_sentence(&mut pods.what);
        }
    }
}
