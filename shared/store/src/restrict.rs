//! Shows a caller its part of a stored incident.

use crate::withdrawn::{cites_withdrawn_document, is_withdrawn_document};
use picket_core::access::Access;
use picket_core::incident_curves::IncidentCurves;
use picket_core::incident_record::IncidentRecord;
use picket_core::readers::{Reader, Sharing};

/// Returns the incident as the caller may see it, or `None` if it concerns only other teams.
#[must_use]
pub fn restrict_incident(
    record: &IncidentRecord,
    access: &Access,
    sharing: Sharing,
) -> Option<IncidentRecord> {
    let reader = Reader::of_caller(access, record.incident.agent, sharing);
    let mut shown = record.shown_to(&reader)?.into_owned();
    if let Some(diagnosis) = &mut shown.diagnosis {
        diagnosis.documents.retain(|id| !is_withdrawn_document(id));
        diagnosis
            .evidence
            .retain(|evidence| !cites_withdrawn_document(evidence));
    }
    Some(shown)
}

/// Removes from an incident's curves what the reader may not see.
pub fn restrict_curves(curves: &mut IncidentCurves, record: &IncidentRecord, reader: &Reader<'_>) {
    curves
        .passages
        .retain(|passage| !is_withdrawn_document(&passage.document));
    if reader.reads_whole_incidents(&record.incident.service.cluster) {
        return;
    }
    // The runbooks would tell what is wrong with another team's workload.
    if !reader.reads(record.owner()) {
        curves.passages.clear();
    }
    let is_first = reader.reads(&record.incident.service);
    curves
        .curves
        .retain(|curve| reader.reads(&curve.service) || (is_first && curve.service.is_outside()));
    // The label of a call names the callee, which the records of earlier releases hide.
    if record.details().quoted.is_none() {
        let mask = reader.mask(record.named_services());
        for curve in &mut curves.curves {
            curve.series = mask.apply(&curve.series);
        }
    }
    curves
        .changes
        .retain(|change| reader.reads(&change.service));
    curves
        .blast_radius
        .retain(|(service, _)| reader.reads(service));
}
