//! Gives the records of earlier releases today's form as they are decoded, from the bus, the store
//! or an API. All other code sees only that form.
//!
//! Architecture invariant: nothing that is signed, hashed or applied by the coordinator is upgraded,
//! because the result changes with the program. Reading never rewrites what is stored.

mod sentences;

use crate::anomaly::SHARED_FAULT;
use crate::diagnosis::Diagnosis;
use crate::evidence::EvidenceSource;
use crate::incident_record::IncidentRecord;
use crate::pages::ProblemPage;
use crate::ports::Readings;
use crate::redact::older::{mask_api_facts, mask_sentence};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Masks what was stored without redaction, and fills in the facts that were stored only as
/// sentences. It changes no record of today, which says `is_masked` and `is_filled`.
fn upgrade(record: Decoded<'_>) {
    match record {
        Decoded::Diagnosis(diagnosis) => {
            mask_api_facts(diagnosis.details.api.as_deref_mut());
            if !diagnosis.details.is_masked {
                mask_sentence(&mut diagnosis.sentence);
                for evidence in &mut diagnosis.evidence {
                    if evidence.source == EvidenceSource::Facts {
                        mask_sentence(&mut evidence.text);
                    }
                }
            }
        }
        // Its diagnosis was decoded first, so these sentences are masked.
        Decoded::IncidentRecord(record) => {
            for anomaly in &mut record.incident.anomalies {
                if anomaly.symptom == SHARED_FAULT && anomaly.fault.is_none() {
                    anomaly.fault = Some(Box::new(sentences::shared_fault(&anomaly.series)));
                }
            }
            if let Some(mut diagnosis) = record.diagnosis.take_if(|read| !read.details.is_filled) {
                diagnosis.details = sentences::details(record, &diagnosis);
                record.diagnosis = Some(diagnosis);
            }
        }
        Decoded::Readings(readings) if !readings.api.as_ref().is_some_and(|api| api.is_masked) => {
            mask_api_facts(readings.api.as_deref_mut());
            readings.api_evidence.iter_mut().for_each(mask_sentence);
            let failure = readings.failure.as_mut();
            if let Some(problem) = failure.and_then(|failure| failure.problem.as_mut()) {
                mask_sentence(&mut problem.summary);
                problem.evidence.iter_mut().for_each(mask_sentence);
            }
            if readings.api.is_none() {
                readings.api = sentences::api_facts(&readings.api_evidence).map(Box::new);
            }
        }
        Decoded::ProblemPage(page) if !page.context.is_masked => mask_sentence(&mut page.summary),
        Decoded::Readings(_) | Decoded::ProblemPage(_) => {}
    }
}

/// Each type derives its format with `#[serde(remote = "Self")]`, which leaves the traits to this.
macro_rules! upgraded_on_reading {
    ($($type:ident),+) => {
        enum Decoded<'a> {
            $($type(&'a mut $type)),+
        }

        $(impl Serialize for $type {
            fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                Self::serialize(self, to)
            }
        }

        impl<'de> Deserialize<'de> for $type {
            fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                let mut read = Self::deserialize(from)?;
                upgrade(Decoded::$type(&mut read));
                Ok(read)
            }
        })+
    };
}

upgraded_on_reading!(Diagnosis, IncidentRecord, ProblemPage, Readings);
