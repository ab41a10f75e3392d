//! Searches post-mortems, the team's runbooks and the built-in ones by their words.

use super::Call;
use super::services::Services;
use crate::{ToolError, ToolOutput};
use picket_knowledge::redact::RedactedProse;
use picket_knowledge::terms::split_into_terms;
use picket_store::{PageQuery, StoreClient as _};
use std::collections::BTreeSet;

const PASSAGES_MAX: usize = 4;

pub(super) async fn search(call: &Call<'_>) -> Result<ToolOutput, ToolError> {
    let question = call.text("query").unwrap_or_default();
    let mut query = PageQuery::new(call.scope.access().clone(), PASSAGES_MAX as u32);
    question.clone_into(&mut query.search);
    let mut post_mortems = call.post_mortems(query).await?;
    post_mortems.retain(|one| !call.scope.is_blind_to(&one.incident));
    let of_team = call.passages(question.to_owned(), None);
    // All teams share the runbooks. They are ranked without the names that the scope hides.
    let mask = Services::of_graph(call).await?.mask_all();
    let mut passages = Vec::from_iter(of_team.await?.iter().map(|found| {
        let text = RedactedProse::new(&found.passage.text_to_index(&found.title));
        (format!("Runbook {}", found.document), mask.apply(&text))
    }));
    for document in call.sources.documents() {
        let (id, title) = (&document.id, &document.title);
        let sections = document.text.split("\n## ");
        passages.extend(
            sections.map(|text| (format!("Built-in runbook {id}"), format!("{title}. {text}"))),
        );
    }
    let lines = post_mortems.iter().map(|one| {
        mask.apply(&format!(
            "Post-mortem of {} on {}: {}",
            one.incident, one.service, one.text
        ))
    });
    let best = best_matches(passages, question).into_iter();
    let lines = lines.chain(best.map(|(source, text)| format!("{}: {text}", mask.apply(&source))));
    let mut output = ToolOutput::new("Post-mortems and runbooks", lines, "None has these words.");
    output.incidents = post_mortems.into_iter().map(|one| one.incident).collect();
    Ok(output)
}

/// Ranks pairs of a source and a text. A shared word counts more if few texts have it.
fn best_matches(passages: Vec<(String, String)>, question: &str) -> Vec<(String, String)> {
    let terms_of = |text: &str| BTreeSet::from_iter(split_into_terms(text));
    let terms = Vec::from_iter(passages.iter().map(|(_, text)| terms_of(text)));
    let mut scores = vec![0.0; passages.len()];
    for asked in terms_of(question) {
        let having = Vec::from_iter((0..terms.len()).filter(|at| terms[*at].contains(&asked)));
        let weight = (terms.len() as f64 / having.len() as f64).ln_1p();
        having.into_iter().for_each(|at| scores[at] += weight);
    }
    let mut scored = Vec::from_iter(scores.into_iter().zip(passages).filter(|one| one.0 > 0.0));
    scored.sort_by(|a, b| b.0.total_cmp(&a.0));
    scored
        .into_iter()
        .take(PASSAGES_MAX)
        .map(|one| one.1)
        .collect()
}
