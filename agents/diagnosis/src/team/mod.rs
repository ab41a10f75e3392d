//! Runbooks that a team wrote itself. They are kept outside the agents, which search them through
//! [`TeamLibrary`], so that an agent needs the same memory for any number of them.

mod markdown;
mod read;
mod supports;

pub use picket_knowledge::team::{FoundPassage, QuantisedVector, TeamPassage};
pub use read::{ParsedRunbook, RunbookParseError, parse_team_runbook};

use crate::retrieve::Retriever;
use picket_core::anomaly::Anomaly;
use picket_core::diagnosis::Diagnosis;
use picket_core::evidence::{Evidence, EvidenceSource};
use picket_core::ids::{DocumentId, ServiceId};
use picket_core::incident::Incident;
use picket_core::knowledge::Passage;
use picket_core::ports::PortResult;

/// A user's runbook is cited only if it ranks this high in the search results. With a larger value,
/// most diagnoses would cite an unrelated runbook. Built-in documents about the most probable cause
/// do not count towards the rank.
const CITED_RANK_MAX: usize = 2;
/// Number of passages to request from the search. It is high enough for the results to span several
/// documents.
const PASSAGES_SEARCHED: usize = 12;
/// Maximum number of alerts whose text is included in the query.
const QUERY_ALERTS_MAX: usize = 2;

/// Finds passages in the team's runbooks.
pub trait TeamLibrary: Send + Sync {
    /// Returns the passages that may answer a query, in any order. The caller ranks them. Returns
    /// nothing if the library does not answer: a diagnosis does not depend on it.
    fn find(&self, query: &str, embedding: Option<&QuantisedVector>) -> Vec<FoundPassage>;
}

/// Adds the team's runbooks about an incident to the evidence of its diagnosis, even if the cause
/// is unknown. This evidence is only for readers, and supports no action.
pub(crate) fn cite_team_runbooks(
    library: &Retriever,
    incident: &Incident,
    diagnosis: &mut Diagnosis,
) -> PortResult<()> {
    if !library.has_team_library() {
        return Ok(());
    }
    let (leading, root) = diagnosis
        .ranking
        .first()
        .map_or((None, &incident.service), |first| {
            (Some(first.cause), &first.service)
        });
    let query = team_runbook_query(&incident.anomalies, root);
    let mut seen: Vec<DocumentId> = Vec::new();
    for passage in library.search(&query, PASSAGES_SEARCHED)? {
        let is_built_in = library.get(&passage.document).is_some();
        if seen.contains(&passage.document)
            || (is_built_in && passage.cause.is_some() && passage.cause == leading)
        {
            continue;
        }
        if seen.len() >= CITED_RANK_MAX {
            break;
        }
        seen.push(passage.document.clone());
        if is_built_in {
            continue;
        }
        let text = citation_text(&passage);
        if !diagnosis
            .evidence
            .iter()
            .any(|evidence| evidence.text == text)
        {
            let id = format!("e{}", diagnosis.evidence.len() + 1);
            let about = diagnosis.place().cloned();
            diagnosis.evidence.push(Evidence {
                id,
                source: EvidenceSource::Knowledge,
                text,
                weight: 0.0,
                at: diagnosis.at,
                about,
            });
        }
    }
    Ok(())
}

/// Returns the text of the evidence that cites a passage.
pub(crate) fn citation_text(passage: &Passage) -> String {
    // The title of a short runbook is often its only heading.
    if passage.heading == passage.title {
        passage.title.clone()
    } else {
        format!("{}, {}", passage.title, passage.heading)
    }
}

/// Builds the search query from the alert texts, or else from the symptoms of the root service. Its
/// callers' symptoms would match runbooks about other faults.
fn team_runbook_query(anomalies: &[Anomaly], root: &ServiceId) -> String {
    let alerts: Vec<_> = anomalies
        .iter()
        .filter(|a| a.alert_level().is_some())
        .take(QUERY_ALERTS_MAX)
        .map(|a| a.series.clone())
        .collect();
    if !alerts.is_empty() {
        return alerts.join(". ");
    }
    let has_own = anomalies.iter().any(|a| a.service == *root);
    let own = anomalies.iter().filter(|a| a.service == *root || !has_own);
    let mut words: Vec<_> = own
        .map(|a| crate::signs::symptom_description(a.symptom))
        .collect();
    words.sort_unstable();
    words.dedup();
    format!("{}. {}", root.name, words.join(". "))
}
