//! Words for what is known about a fault, what an action costs, and why another is not offered.

use super::errors::Errors;
use super::facts::{Facts, describe_trouble};
use super::{Force, Objection};
use picket_core::action::{Action, Remediation, RemediationKind};
use picket_core::change::{FieldChange, PathStep};
use picket_core::clues::Clues;
use picket_core::diagnosis::Diagnosis;
use picket_core::error_runbook::End;
use picket_core::facts::ServiceFacts;
use picket_core::ids::ServiceId;
use picket_core::kept_data::{damage, erasure};
use picket_core::mitigation::Assessment;
use picket_core::ports::{DiagnosisContext, Readings};

/// An incident keeps this many log patterns of each workload, and this many in all.
const SAVED_PATTERNS_MAX: (usize, usize) = (5, 15);
const NAMES_MAX: usize = 3;
const UNDOES_NO_MIGRATION: &str = "It undoes no data migration";

pub(crate) fn describe_veto(action: &Action, veto: Objection) -> String {
    let Objection { force, why, .. } = veto;
    if force == Force::Advice {
        return why;
    }
    let what = match action.kind() {
        RemediationKind::RolloutRestart => "restart of",
        RemediationKind::Rollback => "rollback of",
        RemediationKind::RevertChange => "revert for",
        _ => "more replicas of",
    };
    format!(
        "Picket offers no {what} {}: {why}",
        action.service.workload_name()
    )
}

/// Returns what is known about the fault, without any action.
pub(crate) fn assess(facts: &Facts<'_>) -> Assessment {
    let (scene, place, runbook) = (facts.scene, &facts.place, facts.runbook());
    // A dependency that is down also gives errors that otherwise blame the caller: no route, no name.
    let root = &scene.incident.service;
    let is_outage = place.dependency.as_ref() == Some(root) && scene.is_down(root);
    let is_own = !is_outage
        && facts
            .kind()
            .is_some_and(|kind| matches!(kind.end, End::Own | End::Caller));
    let errors = Errors {
        scene,
        since: facts.harm.since,
        retriever: None,
    };
    let log_patterns = facts.parties().into_iter().flat_map(|one| {
        let logs = scene.clues(&one).and_then(|clues| clues.logs.as_ref());
        let patterns = logs.into_iter().flat_map(|logs| &logs.patterns);
        let current = patterns.filter(|pattern| {
            pattern.is_evidence() && (!pattern.is_error || errors.is_current(&one, pattern))
        });
        Vec::from_iter(
            current
                .take(SAVED_PATTERNS_MAX.0)
                .map(|pattern| (one.clone(), pattern.clone())),
        )
    });
    let observations = observations(facts);
    let has_evidence = place.error.is_some() || runbook.is_some() || !observations.is_empty();
    Assessment {
        place: (place
            .dependency
            .as_ref()
            .filter(|_| !is_own && has_evidence))
        .unwrap_or(&place.origin)
        .clone(),
        error: (place.error.as_ref()).map(|e| (e.witness.clone(), e.pattern.text.clone())),
        meaning: runbook.map(|known| known.meaning.clone()),
        runbook: runbook.map(|known| known.id.clone()),
        check: runbook.map(|known| known.check.clone()),
        observations: observations.iter().map(|(text, _)| text.clone()).collect(),
        observed: observations,
        parties: facts.parties(),
        log_patterns: log_patterns.take(SAVED_PATTERNS_MAX.1).collect(),
        ..Assessment::default()
    }
}

/// Returns each with the workloads whose teams may read it.
fn observations(facts: &Facts<'_>) -> Vec<(String, Vec<ServiceId>)> {
    let (scene, place, mut all) = (facts.scene, &facts.place, Vec::new());
    let origin = place.origin.workload_name();
    let of_origin = |text: String| (text, vec![place.origin.clone()]);
    if let Some(host) = &place.outside {
        all.push(of_origin(format!(
            "{origin} calls {host:.80}, which is outside the cluster"
        )));
    } else if place.has_unknown_callee {
        all.push(of_origin(format!(
            "The calls of {origin} go to no known workload, so probably outside the cluster"
        )));
    }
    if let Some(ratio) = facts.demand(&place.origin) {
        all.push(of_origin(format!(
            "{origin} gets {ratio:.1} times its usual traffic"
        )));
    }
    let job = facts.job().map(|(client_of, job)| {
        let text = format!("Job {:.80} ran as the trouble began", job.name);
        (text, vec![client_of.clone()])
    });
    if let Some(dependency) = &place.dependency {
        let name = dependency.workload_name();
        let of_dependency = |text: String| (text, vec![dependency.clone()]);
        let troubles = scene.troubles(dependency).into_iter();
        all.extend(troubles.map(|trouble| of_dependency(describe_trouble((dependency, trouble)))));
        if scene.is_down(dependency) {
            all.push(of_dependency(format!("{name} has no ready pod")));
        }
        all.extend(job);
        let calls = scene
            .calls(&place.origin, dependency)
            .filter(|calls| calls.all >= 1.0);
        all.extend(calls.map(|calls| {
            let ends = vec![place.origin.clone(), dependency.clone()];
            (format!("Calls from {origin} to {name}: {calls}"), ends)
        }));
        let others = facts.other_clients();
        let names = Vec::from_iter(others.iter().take(NAMES_MAX).map(|one| one.workload_name()));
        // A page may give the first observation as its reason, and this one would blame bystanders.
        if !names.is_empty() && !all.is_empty() {
            all.push(of_dependency(format!(
                "The other clients of {name} include {}",
                names.join(", ")
            )));
        }
    } else {
        all.extend(job);
    }
    let contrast = scene.clues(&place.origin).and_then(Clues::contrast);
    all.extend(contrast.map(|contrast| of_origin(format!("In {origin}, {contrast}"))));
    all
}

/// Returns true if the action replaces the pods of a data store that has no persistent volume.
pub(crate) fn erases_data(action: &Action, context: &DiagnosisContext) -> bool {
    let parts = action.parts();
    parts.iter().any(|part| part_erases_data(part, context))
}

fn part_erases_data(action: &Action, context: &DiagnosisContext) -> bool {
    let readings = context.readings.get(&action.service);
    let has_exporter =
        readings.is_some_and(|r| r.clues.as_ref().is_some_and(|c| c.store.is_some()));
    let wiring = readings.and_then(|known| known.wiring.as_deref());
    action.replaces_pods()
        && wiring.is_some_and(|w| (w.is_stateful || has_exporter) && !w.has_lasting_volume)
}

/// Returns true if the proposal itself should say that it erases data. The coordinator asks for the
/// approval in any case, unless the cluster's observer is too old to tell it. A repair also says so,
/// in order to alert as an offer does. A saving can wait in silence.
pub(crate) fn announces_erasure(action: &Action, context: &DiagnosisContext) -> bool {
    action.parts().iter().any(|part| {
        let readings = context.readings.get(&part.service);
        let wiring = readings.and_then(|known| known.wiring.as_deref());
        if wiring.is_none_or(|wiring| wiring.data.is_none()) {
            return part_erases_data(part, context);
        }
        !context.mitigations.permitted.is_empty()
            && facts_of(part, context).is_some_and(|known| erasure(part, known).is_some())
    })
}

fn facts_of<'a>(action: &Action, context: &'a DiagnosisContext) -> Option<&'a ServiceFacts> {
    context.facts.as_ref()?.services.get(&action.service)
}

/// Adds the costs of the proposed action. An agent without mitigations gets only the warning about
/// a data store.
pub fn add_costs(diagnosis: &mut Diagnosis, context: &DiagnosisContext) {
    if let Some((_, action)) = diagnosis.verdict.remedy()
        && (!context.mitigations.permitted.is_empty() || erases_data(action, context))
    {
        let assessment = diagnosis.details.assessment.get_or_insert_default();
        (assessment.place, assessment.costs) = (action.service.clone(), costs_of(action, context));
    }
}

pub(super) fn costs_of(action: &Action, context: &DiagnosisContext) -> Vec<String> {
    if action.remediation.steps().is_empty() {
        return costs_of_part(action, context);
    }
    let mut parts = action.parts();
    parts.retain(Action::replaces_pods);
    let may_have_migrated = parts
        .iter()
        .any(|part| facts_of(part, context).is_some_and(|known| damage(part, known).is_some()));
    let mut costs = Vec::new();
    // An approver must not have to search a long list for the data that is lost.
    if parts.len() > NAMES_MAX {
        let count = parts.len();
        costs.push(format!(
            "This erases the memory and local files of {count} workloads"
        ));
        parts.retain(|part| part_erases_data(part, context));
    }
    costs.extend(parts.iter().flat_map(|part| costs_of_part(part, context)));
    costs.extend(may_have_migrated.then(|| UNDOES_NO_MIGRATION.to_owned()));
    costs
}

fn costs_of_part(action: &Action, context: &DiagnosisContext) -> Vec<String> {
    let name = action.service.workload_name();
    let wiring = (context.readings.get(&action.service)).and_then(|known| known.wiring.as_deref());
    let is_damaging =
        facts_of(action, context).is_some_and(|known| damage(action, known).is_some());
    let cost = match (&action.remediation, wiring) {
        (Remediation::Scale { replicas, from }, _) if replicas > from && *from > 0 => {
            "The added replicas use resources until someone removes them".to_owned()
        }
        (Remediation::ExpandVolume { .. }, _) if is_damaging => {
            "Upgrades and rollbacks of its Helm release fail until the values have the new size"
                .to_owned()
        }
        _ if !action.replaces_pods() => return Vec::new(),
        _ if part_erases_data(action, context) => {
            format!("This erases the data of {name}, which has no persistent volume")
        }
        (_, Some(wiring)) if !wiring.scratch_volumes.is_empty() => format!(
            "This erases {name}'s memory and local files, including {:.120}",
            wiring.scratch_volumes.join(", ")
        ),
        _ => format!("This erases {name}'s memory and local files"),
    };
    let mut costs = vec![cost];
    if let (Remediation::Rollback { to_revision }, Some(known)) =
        (&action.remediation, context.readings.get(&action.service))
    {
        costs.extend(costs_of_rollback(*to_revision, known, is_damaging, context));
    }
    costs
}

fn costs_of_rollback(
    to_revision: i64,
    known: &Readings,
    may_have_migrated: bool,
    context: &DiagnosisContext,
) -> Vec<String> {
    let history = &known.circumstances.history;
    let is_stateful = |known: &Readings| {
        known
            .wiring
            .as_ref()
            .is_some_and(|wiring| wiring.is_stateful)
    };
    let mut callees = known
        .wiring
        .iter()
        .flat_map(|wiring| &wiring.hinted_callees);
    let has_data = is_stateful(known)
        || callees.any(|callee| context.readings.get(callee).is_some_and(is_stateful));
    let is_image = |field: &FieldChange| matches!(field.path.0.last(), Some(PathStep::Key(key)) if key == "image");
    let changes = history.rollback_changes(to_revision).unwrap_or_default();
    let mut costs = Vec::new();
    // A program that was never ready may still have begun its migration.
    if may_have_migrated || (has_data && changes.iter().any(is_image)) {
        costs.push(UNDOES_NO_MIGRATION.to_owned());
    }
    let later = history
        .revisions
        .iter()
        .take_while(|revision| revision.number != to_revision);
    let mut templates: Vec<_> = later.map(|revision| revision.template).collect();
    templates.dedup();
    if templates.len() > 1 {
        costs.push(format!("It takes back {} releases", templates.len()));
    }
    costs
}
