//! Tells a person where to look when Picket has no remedy. The text quotes what programs wrote, so
//! it is added after the diagnosis and reaches no model.

use picket_core::anomaly::Symptom;
use picket_core::clues::{Clues, ErrorKind};
use picket_core::diagnosis::Diagnosis;
use picket_core::ids::ServiceId;
use picket_core::incident::Incident;
use picket_core::ports::{DiagnosisContext, Readings};
use picket_core::redact::Redacted;
use picket_core::severity::has_impact;

/// The coordinator limits the length of a sentence.
const SUMMARY_CHARS_MAX: usize = 240;
/// An error is new if it began at most this long before the incident.
const NEW_ERROR_LEAD_MS: i64 = 120_000;

/// Adds where the failure begins, what is different there, its error, and the next command to run.
pub fn add_whereabouts(diagnosis: &mut Diagnosis, incident: &Incident, context: &DiagnosisContext) {
    let is_failure = incident
        .anomalies
        .iter()
        .any(|a| has_impact(a.symptom) || a.is_noticeable());
    if !is_failure || diagnosis.verdict.remedy().is_some() {
        return;
    }
    let clues = |service: &ServiceId| context.readings.get(service)?.clues.as_deref();
    let place = &diagnosis.place().unwrap_or(&incident.service).clone();
    let details = &mut diagnosis.details;
    let readings = context.readings.get(place);
    let mut parts = Vec::new();
    if incident.shared_fault().is_none() {
        let (sentence, fact) = describe_start(place, incident, context);
        parts.push(sentence);
        details.first_failure = fact;
    }
    if let Some(api) = readings.and_then(|readings| readings.api.as_ref()) {
        let summary = api.summary.trim_end_matches('.');
        parts.push(format!("{summary:.SUMMARY_CHARS_MAX$}"));
    }
    // A program without telemetry shows only in the errors of its callers.
    let callers = incident
        .anomalies
        .iter()
        .filter(|a| a.peer.as_ref() == Some(place));
    let mut witnesses =
        ([place].into_iter().chain(callers.map(|a| &a.service))).chain(&incident.services);
    details.new_error = witnesses.find_map(|one| {
        let error = new_error(clues(one)?, incident, context)?;
        Some((one.clone(), error.clone()))
    });
    let command = details
        .next_command
        .insert(next_command(place, incident, readings));
    parts.push(format!("Next: {command}"));
    diagnosis.sentence = format!("{} {}", diagnosis.sentence, parts.join(". "));
}

/// Returns the sentence, and its figures as a fact that can stand alone.
fn describe_start(
    place: &ServiceId,
    incident: &Incident,
    context: &DiagnosisContext,
) -> (String, Option<String>) {
    let name = &place.name;
    let clues = |service: &ServiceId| context.readings.get(service)?.clues.as_deref();
    let calls_to_it = incident.services.iter().find_map(|caller| {
        let calls = clues(caller)?
            .calls
            .get(place)
            .filter(|calls| calls.show_outage())?;
        Some((
            format!("calls from {}: {calls}", caller.name),
            format!("calls from {} to {name}: {calls}", caller.name),
        ))
    });
    let inside = clues(place).and_then(|own| {
        let callee = own.failing_callee();
        let calls = callee.map(|(callee, calls)| {
            (
                format!("its calls to {}: {calls}", callee.name),
                format!("calls from {name} to {}: {calls}", callee.name),
            )
        });
        let requests = Some(own.recent()).filter(|all| all.all >= 1.0 && !own.is_well(*all));
        (own.contrast()
            .map(|contrast| (contrast.to_string(), contrast.to_string())))
        .or(calls)
        .or(requests.map(|all| {
            (
                format!("its requests: {all}"),
                format!("requests to {name} at the diagnosis: {all}"),
            )
        }))
    });
    let is_guess = incident.services.len() > 1
        && clues(place).is_some_and(|c| c.callees_unknown)
        && !incident.anomalies.iter().any(|a| a.peer.is_some());
    let begins = if is_guess {
        "probably begins"
    } else {
        "begins"
    };
    let (detail, fact) = inside.or(calls_to_it).unzip();
    let detail = detail.map_or(String::new(), |text| format!(" ({text})"));
    (format!("The failure {begins} at {name}{detail}"), fact)
}

fn new_error<'a>(
    clues: &'a Clues,
    incident: &Incident,
    context: &DiagnosisContext,
) -> Option<&'a Redacted> {
    let errors = clues.current_errors(context.now);
    let new = errors.filter(|error| incident.onset.since_ms(error.first_at) <= NEW_ERROR_LEAD_MS);
    // Later errors tend to follow from the first.
    let best = new.min_by_key(|error| (error.kind != ErrorKind::Lookup, error.first_at))?;
    Some(&best.text)
}

fn next_command(place: &ServiceId, incident: &Incident, readings: Option<&Readings>) -> String {
    // Names come from telemetry, and a person pastes the command into a shell.
    let plain = |name: &str| {
        let is_plain = |c: &char| c.is_ascii_alphanumeric() || matches!(c, '-' | '.');
        name.chars().filter(is_plain).take(253).collect::<String>()
    };
    let (namespace, name) = (plain(&place.namespace), plain(place.workload_name()));
    let kind = plain(place.kind().unwrap_or("deployment")).to_lowercase();
    let (pods, clues) = readings.map_or((None, None), |r| (r.pods, r.clues.as_deref()));
    let odd = clues.and_then(|clues| Some(plain(&clues.contrast()?.bad_pods.first()?.name)));
    let has_crashed = incident.symptoms_of(place).contains(&Symptom::Restarts);
    match (kind.as_str(), pods) {
        ("node", _) => format!("kubectl describe node {name}"),
        ("cluster", _) => "kubectl get nodes; kubectl -n kube-system get pods".to_owned(),
        _ if namespace.is_empty() => format!("curl --verbose {name}"),
        (_, None) => format!("kubectl -n {namespace} get pods,services,endpointslices"),
        _ if let Some(pod) = odd => format!("kubectl -n {namespace} logs {pod} --tail=50"),
        _ if has_crashed => format!("kubectl -n {namespace} logs {kind}/{name} --previous"),
        (_, Some(pods)) if pods.current.total + pods.old.total == 0 => {
            format!("kubectl -n {namespace} describe {kind}/{name}")
        }
        _ => format!("kubectl -n {namespace} logs {kind}/{name} --tail=50"),
    }
}
