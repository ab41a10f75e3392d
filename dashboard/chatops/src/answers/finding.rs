//! The diagnosis of an incident that includes alerts.

use crate::summary::MessageContent;
use crate::text::sanitize_line;
use picket_core::anomaly::Anomaly;
use picket_core::diagnosis::{Abstention, Verdict};
use picket_core::incident::{Incident, IncidentStatus};
use picket_core::incident_record::IncidentRecord;
use picket_core::words::{IncidentWords, describe_repair};
use std::sync::Arc;

/// Maximum number of alert names per incident to look up in Slack or Alertmanager.
const ALERT_NAMES_MAX: usize = 8;
const SENTENCE_CHARS_MAX: usize = 1500;

/// The diagnosis of an incident, prepared for sending in reply to the incident's alerts.
#[derive(Clone, Debug, PartialEq)]
pub struct AlertDiagnosis {
    pub incident: Incident,
    /// From which each team gets its own words.
    pub record: Arc<IncidentRecord>,
    /// Identifies the diagnosis by its cause and the location of the cause.
    pub verdict: String,
    /// The diagnosis on one line, without markup.
    pub sentence: String,
}

impl AlertDiagnosis {
    /// Extracts the diagnosis from an incident record. Returns `None` if the incident has no alert
    /// or is closed, or if Picket has neither found a cause nor escalated the incident to an
    /// operator.
    #[must_use]
    pub fn from_incident_record(record: &IncidentRecord) -> Option<Self> {
        let (incident, diagnosis) = (&record.incident, record.diagnosis.as_ref()?);
        let has_alert = incident
            .anomalies
            .iter()
            .any(|anomaly| anomaly.alert_level().is_some());
        if incident.status != IncidentStatus::Open || !has_alert {
            return None;
        }
        let verdict = match &diagnosis.verdict {
            _ if let Some((cause, service)) = diagnosis.named_cause() => {
                format!("{cause}|{service}")
            }
            Verdict::Abstained {
                why: Abstention::AwaitingOpinion,
            } => return None,
            _ => record.needs_person_since.map(|_| "none".to_owned())?,
        };
        Some(Self::new(record, verdict))
    }

    pub(crate) fn new(record: &IncidentRecord, verdict: String) -> Self {
        let words = IncidentWords::of(record);
        let repair = record.diagnosis.as_ref().and_then(|d| d.verdict.remedy());
        let repair = repair.map(|(_, action)| describe_repair(action, Some(record)));
        let end = (words.next().map(|next| format!(" Next: {next}")))
            .or(repair.map(|repair| format!(" Repair: {repair}.")));
        let sentence = words.text() + &end.unwrap_or_default();
        Self {
            incident: record.incident.clone(),
            record: Arc::new(record.clone()),
            verdict,
            sentence: sanitize_line(&sentence, SENTENCE_CHARS_MAX),
        }
    }

    /// Returns the names of the incident's alerts, the oldest first.
    #[must_use]
    pub fn alert_names(&self) -> Vec<&str> {
        let mut names = Vec::new();
        for name in self
            .incident
            .anomalies
            .iter()
            .filter_map(Anomaly::alert_name)
        {
            if !name.is_empty() && !names.contains(&name) && names.len() < ALERT_NAMES_MAX {
                names.push(name);
            }
        }
        names
    }

    /// Returns the name of the incident's workload without the kind.
    #[must_use]
    pub fn workload(&self) -> &str {
        let name = &self.incident.service.name;
        name.split_once('/').map_or(name, |(_, name)| name)
    }

    /// Returns the content of a chat message that presents this diagnosis.
    #[must_use]
    pub fn summary(&self) -> MessageContent {
        MessageContent {
            title: sanitize_line(&format!("Picket on {}", self.incident.service), 140),
            body: self.sentence.clone(),
            facts: Vec::new(),
            until: None,
            footer: sanitize_line(
                &format!("{}, incident {}", self.incident.severity, self.incident.id),
                200,
            ),
        }
    }
}
