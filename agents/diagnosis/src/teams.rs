//! Adds what is needed to show each team its part of a diagnosis.

use picket_core::details::Details;
use picket_core::diagnosis::Diagnosis;
use picket_core::ids::ServiceId;
use picket_core::incident::Incident;
use picket_core::ports::DiagnosisContext;
use picket_core::readers::suspected_teams;
use picket_core::redact::Redacted;
use std::collections::BTreeSet;

pub fn add_teams(diagnosis: &mut Diagnosis, incident: &Incident, context: &DiagnosisContext) {
    let place = diagnosis.place().unwrap_or(&incident.service).clone();
    let details = &mut diagnosis.details;
    let parties = details.assessment.iter().flat_map(|found| &found.parties);
    let examined = incident.services.iter().chain(parties).chain([&place]);
    let failures = examined.filter_map(|workload| context.readings.get(workload)?.failure.as_ref());
    let suspects = failures.flat_map(|failure| &failure.suspects);
    details.quoted = Some(suspects.flat_map(suspected_teams).collect());

    let witnesses = details.errors().map(|(witness, _)| witness);
    let mut told: BTreeSet<_> = witnesses
        .chain([&place])
        .map(|workload| workload.namespace.clone())
        .collect();
    for workload in &incident.services {
        if details.errors_of_sufferers.len() < Details::ERRORS_OF_SUFFERERS_MAX
            && !told.contains(&workload.namespace)
            && let Some(error) = newest_error(workload, incident, context)
        {
            told.insert(workload.namespace.clone());
            details.errors_of_sufferers.push((workload.clone(), error));
        }
    }
}

/// Returns an error that the workload has reported during the incident.
fn newest_error(
    workload: &ServiceId,
    incident: &Incident,
    context: &DiagnosisContext,
) -> Option<Redacted> {
    let readings = context.readings.get(workload)?;
    let clues = readings.clues.as_deref();
    let logs = clues.and_then(|clues| clues.logs.as_ref());
    let mut patterns = logs.into_iter().flat_map(|logs| &logs.patterns);
    let logged = patterns.find(|pattern| pattern.is_error && pattern.last_at >= incident.onset);
    let sent = || crate::whereabouts::new_error(clues?, incident, context).cloned();
    let last_words = || readings.api.as_ref()?.last_words();
    logged
        .map(|pattern| pattern.text.clone())
        .or_else(sent)
        .or_else(last_words)
}
