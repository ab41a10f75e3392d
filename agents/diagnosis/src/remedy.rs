//! Chooses the remedy for a candidate cause, unless the evidence is too weak to act on.

use crate::reason::ScoredCause;
use crate::size::{RemedyTarget, default_remedy_for, remedy_for};
use picket_core::action::{Action, RemediationKind};
use picket_core::ids::ServiceId;
use picket_core::incident::{ChangeEvent, ChangeKind, Incident};
use picket_core::ports::DiagnosisContext;

/// Returns the action for a cause, whether the built-in reasoner or a language model named the
/// cause.
pub(crate) fn choose_remedy(
    chosen: &ScoredCause,
    incident: &Incident,
    context: &DiagnosisContext,
) -> Option<Action> {
    // Alerts and security events can concern these objects, but there are no remedies for them.
    if matches!(
        chosen.service.kind(),
        Some("Node" | "Alert" | "DataSource" | "PersistentVolumeClaim")
    ) {
        return None;
    }
    let target = target_of(chosen, incident, context);
    let is_enough = (chosen.profile.has_enough_evidence)(target, incident)
        && why_left_to_person(chosen, incident, context).is_none();
    if is_enough {
        remedy_for(chosen.profile, target)
    } else {
        None
    }
}

/// Returns the action for a cause whose lead is its evidence.
pub(crate) fn remedy_for_lead(
    chosen: &ScoredCause,
    incident: &Incident,
    context: &DiagnosisContext,
) -> Option<Action> {
    remedy_for(chosen.profile, target_of(chosen, incident, context))
        .filter(|_| why_left_to_person(chosen, incident, context).is_none())
}

/// Returns a reason to change nothing if the only harm is a delay that users would not notice.
#[must_use]
pub fn reason_to_leave_mild_harm(
    _: &ServiceId,
    incident: &Incident,
    _: &DiagnosisContext,
) -> Option<String> {
    (incident.is_mild()).then(|| "the delay is too small for users to notice".to_owned())
}

/// Returns why the cause's remedy would not work, or why an operator must decide about it.
pub(crate) fn why_no_remedy(
    chosen: &ScoredCause,
    incident: &Incident,
    context: &DiagnosisContext,
) -> Option<String> {
    target_of(chosen, incident, context)
        .obstacle(chosen.profile)
        .or_else(|| why_left_to_person(chosen, incident, context))
}

fn target_of<'a>(
    chosen: &'a ScoredCause,
    incident: &'a Incident,
    context: &'a DiagnosisContext,
) -> RemedyTarget<'a> {
    let object = incident
        .anomalies
        .iter()
        .filter(|a| a.service == chosen.service && Some(a.symptom) == chosen.profile.object_symptom)
        .find_map(|a| a.object.as_deref());
    RemedyTarget::new(&chosen.service, object, context)
}

fn why_left_to_person(
    chosen: &ScoredCause,
    incident: &Incident,
    context: &DiagnosisContext,
) -> Option<String> {
    if repeats_rollback(chosen, context) {
        return Some("it has already been rolled back".to_owned());
    }
    (chosen.profile.left_to_person)(&chosen.service, incident, context)
}

/// Returns true if the remedy is a rollback of a workload that Picket has just rolled back. Its
/// previous revision is now the bad release, which a second rollback would restore.
fn repeats_rollback(chosen: &ScoredCause, context: &DiagnosisContext) -> bool {
    let (cause, service) = (chosen.profile, &chosen.service);
    let by_picket = |c: &ChangeEvent| c.kind == ChangeKind::PicketRollback && &c.service == service;
    // The API server may have rejected Picket's rollback, so the revision history must confirm it.
    let readings = context.readings.get(service);
    let is_rollback = |action: Action| action.kind() == RemediationKind::Rollback;
    context.changes.iter().any(by_picket)
        && readings.is_some_and(|known| known.circumstances.history.is_rolled_back())
        && cause.remedies.contains(&RemediationKind::Rollback)
        && default_remedy_for(cause, service, context).is_none_or(is_rollback)
}
