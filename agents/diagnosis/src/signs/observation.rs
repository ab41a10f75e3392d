//! The result of checking one condition of a service, such as "had a recent rollout".

use super::{DiagnosticSignEvaluator, describe_measured_and_usual};
use picket_core::anomaly::Anomaly;
use picket_core::evidence::EvidenceSource;
use picket_core::time::Timestamp;

#[derive(Clone, Debug, PartialEq)]
pub struct Observation {
    /// Whether the checked condition holds, or `None` if the data to decide this is missing.
    pub present: Option<bool>,
    /// A description with the measured values, for the list of evidence.
    pub text: String,
    /// The short form, for a sentence that already names the service.
    pub summary: String,
    pub source: EvidenceSource,
    pub at: Timestamp,
}

impl Observation {
    /// Adds measured values to the text, but not to the summary.
    pub(super) fn with_measured_values(self, figures: &str) -> Self {
        Self {
            text: format!("{} ({figures})", self.text),
            ..self
        }
    }
}

impl DiagnosticSignEvaluator<'_> {
    /// Builds the result of a check. If the condition does not hold, the evidence source is
    /// `Absence` instead of `source`. `at` defaults to now.
    pub(super) fn build_observation(
        &self,
        present: bool,
        text: String,
        source: EvidenceSource,
        at: Option<Timestamp>,
    ) -> Observation {
        Observation {
            present: Some(present),
            summary: text.clone(),
            text,
            source: if present {
                source
            } else {
                EvidenceSource::Absence
            },
            at: at.unwrap_or(self.context.now),
        }
    }

    #[must_use]
    pub fn observation_from_condition(
        &self,
        present: bool,
        source: EvidenceSource,
        at: Option<Timestamp>,
        yes: String,
        no: String,
    ) -> Observation {
        self.build_observation(present, if present { yes } else { no }, source, at)
    }

    pub(super) fn absent_observation(&self, text: String) -> Observation {
        self.build_observation(false, text, EvidenceSource::Absence, None)
    }

    pub(super) fn observation_from_anomaly(&self, anomaly: &Anomaly, text: String) -> Observation {
        self.build_observation(true, text, EvidenceSource::Anomaly, Some(anomaly.last_seen))
            .with_measured_values(&describe_measured_and_usual(anomaly))
    }

    #[must_use]
    pub fn observation_from_optional_anomaly(
        &self,
        found: Option<&Anomaly>,
        yes: &str,
        no: &str,
    ) -> Observation {
        match found {
            Some(anomaly) => self.observation_from_anomaly(anomaly, yes.to_owned()),
            None => self.absent_observation(no.to_owned()),
        }
    }

    #[must_use]
    pub fn observation_without_data(&self, what: &str) -> Observation {
        Observation {
            present: None,
            ..self.absent_observation(format!("no reading of {what} of {}", self.service.name))
        }
    }
}
