//! Keyword search over incidents.

use crate::sql::variant_name;
use picket_core::incident_record::IncidentRecord;
use picket_core::words::{IncidentWords, describe_decision, describe_repair};

/// Returns true if each word of `search` occurs in the incident's words, id, services, symptoms,
/// cause, evidence or decision. Case does not matter, and no character has a special meaning.
#[must_use]
pub fn incident_matches_search(record: &IncidentRecord, search: &str) -> bool {
    if search.is_empty() {
        return true;
    }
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
    let (text, search) = (texts.join("\n").to_lowercase(), search.to_lowercase());
    search.split_whitespace().all(|word| text.contains(word))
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
