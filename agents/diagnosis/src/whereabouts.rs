//! Tells a person where to look. The text quotes what programs wrote, so
//! it is added after the diagnosis and reaches no model.

use picket_core::clues::{AFTER_SECRET_MS, Clues, ErrorKind};
use picket_core::cluster_problem::ApiFacts;
use picket_core::diagnosis::Diagnosis;
use picket_core::ids::ServiceId;
use picket_core::incident::Incident;
use picket_core::ports::{DiagnosisContext, Readings};
use picket_core::redact::Redacted;
use picket_core::severity::has_impact;
use picket_core::words::{command_to_list, is_plain};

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
    let clues = |service: &ServiceId| context.readings.get(service)?.clues.as_deref();
    let place = &diagnosis.place().unwrap_or(&incident.service).clone();
    let details = &mut diagnosis.details;
    let readings = context.readings.get(place);
    details.next_command = next_command(place, is_failure, readings);
    if !is_failure {
        return;
    }
    details.changed_secret = [&incident.service, place].into_iter().find_map(|workload| {
        let clues = clues(workload)?;
        let (secret, at) = clues.changed_secret.as_ref()?;
        let fits = AFTER_SECRET_MS.contains(&incident.onset.since_ms(*at))
            || clues.has_error(ErrorKind::Authentication, context.now);
        fits.then(|| (workload.clone(), secret.clone()))
    });
    if diagnosis.verdict.remedy().is_some() {
        return;
    }
    let mut parts = Vec::new();
    if incident.shared_fault().is_none() {
        let (sentence, fact) = describe_start(place, incident, context);
        parts.push(sentence);
        details.first_failure = fact;
    }
    if let Some(api) = readings.and_then(present_problem) {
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
    parts.extend(
        details
            .next_command
            .iter()
            .map(|command| format!("Next: {command}")),
    );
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

pub(crate) fn new_error<'a>(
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

fn present_problem(readings: &Readings) -> Option<&ApiFacts> {
    readings.api.as_deref().filter(|api| !api.has_ended)
}

/// Returns a command that only reads, and that works with the pods as they are now.
fn next_command(
    place: &ServiceId,
    is_failure: bool,
    readings: Option<&Readings>,
) -> Option<String> {
    // The observer knows which pod fails, and whether its container has started.
    let problem = readings.and_then(present_problem);
    let of_pod = problem.filter(|api| api.pods.is_some());
    let advised = of_pod.and_then(|api| api.next.as_ref()?.command.clone());
    // A command with a payload changes something, and needs its explanation.
    if let Some(command) = advised.filter(|command| is_plain(command, "-. /")) {
        return Some(command);
    }
    let (namespace, name) = (&place.namespace, place.workload_name());
    let kind = place.kind().unwrap_or("deployment").to_lowercase();
    let pods = readings.and_then(|known| known.pods);
    let Some(pods) = pods.filter(|_| is_plain(&format!("{namespace}{kind}{name}"), "-.")) else {
        return command_to_list(place);
    };
    let odd = readings.and_then(|known| {
        let pod = *known.clues.as_ref()?.contrast()?.bad_pods.first()?;
        Some(&pod.name).filter(|name| !name.is_empty() && is_plain(name, "-."))
    });
    let all = pods.current.merge(pods.old);
    // kubectl picks one pod of a workload, a ready one if it can, and only for the built-in kinds.
    let picks_pod = matches!(kind.as_str(), "deployment" | "statefulset" | "daemonset");
    let have_all_crashed = all.crashed_at.is_some() && all.ready == 0 && pods.old.total == 0;
    let do_all_run = all.ready == all.total || all.hangs_since.is_some();
    let arguments = if !is_failure || all.total == 0 {
        format!("describe {kind}/{name}")
    } else if let Some(pod) = odd {
        format!("logs {pod} --tail=50")
    } else if picks_pod && have_all_crashed {
        format!("logs {kind}/{name} --previous")
    } else if picks_pod && do_all_run {
        format!("logs {kind}/{name} --tail=50")
    } else {
        // A container may never have started. This takes the name as a prefix.
        format!("describe pod {name}-")
    };
    Some(format!("kubectl -n {namespace} {arguments}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::cluster_problem::{Advice, PodFacts};
    use picket_core::pods::{PodGroup, WorkloadPods};
    use picket_core::time::Timestamp;

    #[test]
    fn the_command_works_in_the_state_of_the_pods() {
        let with_pods = |total, ready, has_crashed: bool| Readings {
            pods: Some(WorkloadPods {
                current: PodGroup {
                    total,
                    ready,
                    crashed_at: has_crashed.then_some(Timestamp(0)),
                    ..PodGroup::default()
                },
                ..WorkloadPods::default()
            }),
            ..Readings::default()
        };
        let with_problem = |has_ended| Readings {
            api: Some(Box::new(ApiFacts {
                pods: Some(PodFacts::default()),
                next: Some(Advice::new("", "kubectl -n shop describe pod api-1".into())),
                has_ended,
                ..ApiFacts::default()
            })),
            ..with_pods(2, 2, false)
        };
        for (readings, expected) in [
            (with_pods(2, 2, false), "logs deployment/api --tail=50"),
            (with_pods(2, 0, true), "logs deployment/api --previous"),
            (with_pods(2, 1, true), "describe pod api-"),
            (with_pods(2, 0, false), "describe pod api-"),
            (with_pods(0, 0, false), "describe deployment/api"),
            (with_problem(false), "describe pod api-1"),
            (with_problem(true), "logs deployment/api --tail=50"),
            (Readings::default(), "get pods,services,endpointslices"),
        ] {
            let command = next_command(
                &ServiceId::new("east", "shop", "api"),
                true,
                Some(&readings),
            );
            assert_eq!(command, Some(format!("kubectl -n shop {expected}")));
        }
        for (name, expected) in [
            ("api.pay.com", Some("curl --verbose api.pay.com")),
            ("Node/10.0.0.23", Some("kubectl get nodes -o wide")),
            ("Alert/Backlog", None),
        ] {
            let command = next_command(&ServiceId::new("east", "", name), true, None);
            assert_eq!(command.as_deref(), expected);
        }
    }
}
