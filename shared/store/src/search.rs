//! Keyword search over incidents.

use crate::sql::variant_name;
use picket_core::incident_record::IncidentRecord;
use picket_core::words::{IncidentWords, describe_decision, describe_repair};

/// Each release may word an incident differently, so it trusts only the words that it has stored.
pub const WORDED_BY: &str = env!("CARGO_PKG_VERSION");
/// The stored [`distinct_words`] of a row of `incidents`, or NULL.
pub const STORED_WORDS_SQL: &str = concat!(
    "(SELECT s.words FROM incident_summaries s
        WHERE s.opened_at = incidents.opened_at AND s.id = incidents.id AND s.worded_by = '",
    env!("CARGO_PKG_VERSION"),
    "')"
);

/// Returns true if each word of `search` occurs in the incident's words, id, services, symptoms,
/// cause, evidence or decision. Case does not matter, and no character has a special meaning.
#[must_use]
pub fn incident_matches_search(record: &IncidentRecord, search: &str) -> bool {
    if search.is_empty() {
        return true;
    }
    let (text, search) = (searched_text(record), search.to_lowercase());
    search.split_whitespace().all(|word| text.contains(word))
}

/// Returns a short text in which a search finds the same as in the incident.
pub fn distinct_words(record: &IncidentRecord) -> String {
    let text = searched_text(record);
    let mut words = Vec::from_iter(text.split_whitespace());
    words.sort_unstable();
    words.dedup();
    words.join(" ")
}

fn searched_text(record: &IncidentRecord) -> String {
    let incident = &record.incident;
    let words = IncidentWords::of(record);
    let mut texts = vec![words.text(), words.pods.unwrap_or_default()];
    texts.extend(words.facts);
    texts.extend(describe_decision(record));
    texts.extend([incident.id.to_string(), incident.service.to_string()]);
    texts.extend(incident.services.iter().map(ToString::to_string));
    for anomaly in &incident.anomalies {
        texts.extend(variant_name(&anomaly.symptom).text().map(str::to_owned));
        texts.push(anomaly.series.clone());
    }
    texts.extend(record.decision.clone());
    if let Some(diagnosis) = &record.diagnosis {
        texts.push(diagnosis.sentence.clone());
        texts.extend(diagnosis.evidence.iter().map(|one| one.text.clone()));
        let details = &diagnosis.details;
        let assessed = details.assessment.iter().flat_map(|found| &found.error);
        texts.extend(
            assessed
                .chain(&details.new_error)
                .map(|(_, error)| error.to_string()),
        );
        let output = details.api.iter().flat_map(|api| &api.output);
        texts.extend(output.map(ToString::to_string));
        if let Some((cause, _)) = diagnosis.verdict.cause() {
            texts.push(cause.to_string());
        }
        if let Some((_, action)) = diagnosis.verdict.remedy() {
            texts.push(describe_repair(action, Some(record)));
        }
    }
    texts.join("\n").to_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_search_word_must_occur_literally() {
        let mut record = crate::tests::records::sample_incident(1);
        record.decision = Some("Überlast".into());
        for search in ["", "CART oom_killed", "überlast"] {
            assert!(incident_matches_search(&record, search), "{search}");
        }
        for search in ["cart zebra", "c_rt", "c%t", "opened_at", "' OR 1=1"] {
            assert!(!incident_matches_search(&record, search), "{search}");
        }
    }
}
