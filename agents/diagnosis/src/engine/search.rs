//! Searches the knowledge base for what supports a cause and its remedy.

use super::EvidenceEngine;
use crate::reason::ScoredCause;
use crate::signs::symptom_description;
use crate::validate::passage_supports_remedy;
use picket_core::action::Action;
use picket_core::incident::Incident;
use picket_core::knowledge::Passage;
use picket_core::ports::PortResult;

/// Maximum number of alerts whose text is included in a query to the knowledge base.
const QUERY_ALERTS_MAX: usize = 2;

impl EvidenceEngine {
    /// Searches the knowledge base for passages about a candidate and its remedy.
    pub(crate) fn search_passages(
        &self,
        incident: &Incident,
        chosen: &ScoredCause,
        action: Option<&Action>,
    ) -> PortResult<Vec<Passage>> {
        let mut found = self.retriever.search(
            &knowledge_base_query(incident, chosen, action),
            self.settings.top_k,
        )?;
        if !found
            .iter()
            .any(|passage| passage_supports_remedy(passage, chosen.cause, action))
        {
            // With many symptoms, their words can outweigh those of the cause, so search
            // for the cause alone too.
            found.extend(self.retriever.search(
                &search_terms_for_cause(chosen, action).join(". "),
                self.settings.top_k,
            )?);
        }
        Ok(found)
    }
}

/// Returns search terms for the cause and its remedy.
fn search_terms_for_cause(chosen: &ScoredCause, action: Option<&Action>) -> Vec<String> {
    let mut parts = vec![
        chosen.cause.as_str().replace('_', " "),
        chosen.profile.description.to_owned(),
    ];
    parts.extend(action.map(|a| a.kind().as_str().replace('_', " ")));
    parts
}

/// Returns the query for the knowledge base: the cause, its remedy and the symptoms.
fn knowledge_base_query(
    incident: &Incident,
    chosen: &ScoredCause,
    action: Option<&Action>,
) -> String {
    let mut parts = search_terms_for_cause(chosen, action);
    parts.extend(
        incident
            .symptoms_of(&chosen.service)
            .into_iter()
            .map(|s| symptom_description(s).into_owned()),
    );
    // The text of an alert contains the description of its rule and the name of its runbook.
    let alerts = incident
        .anomalies
        .iter()
        .filter(|a| a.service == chosen.service && a.alert_level().is_some());
    parts.extend(alerts.take(QUERY_ALERTS_MAX).map(|a| a.series.clone()));
    parts.join(". ")
}
