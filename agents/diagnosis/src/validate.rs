//! Validates the hypotheses of all reasoners. A hypothesis is accepted only if it agrees with the
//! call graph, the order of events, the evidence that its cause requires, and the runbooks (I12).

use crate::catalogue::CauseProfile;
use crate::intervals::window_for_reports_ms;
use crate::reason::ScoredCause;
use crate::signs::{
    DiagnosticSignEvaluator, callees_of, callers_of, is_independent_of_request_metrics,
};
use picket_core::action::Action;
use picket_core::cause::Cause;
use picket_core::diagnosis::Hypothesis;
use picket_core::evidence::{Evidence, EvidenceSource};
use picket_core::ids::{DocumentId, ServiceId};
use picket_core::incident::Incident;
use picket_core::knowledge::Passage;
use picket_core::ports::DiagnosisContext;
use std::collections::BTreeSet;

/// A cause may be measured this much later than its effect, because the effect may have a faster
/// detector. If two reporting intervals of the service are longer, they are used instead.
const CAUSE_LAG_MAX_MS: i64 = 60_000;

/// Why a hypothesis was rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HypothesisRejection {
    /// It cites no evidence in favour, or evidence that does not exist.
    Uncited,
    /// The call graph, the order of events or the runbooks contradict the hypothesis, or evidence
    /// that its cause requires is missing.
    Contradicted(String),
    /// There is also evidence for another cause that excludes this one.
    Rivalled(Cause),
}

/// A hypothesis is rejected if a mutually exclusive cause has at least this probability.
const COMPETING_CAUSE_PROBABILITY_MIN: f64 = 0.25;

/// Rejects a cause if a mutually exclusive cause has a probability of `COMPETING_CAUSE_PROBABILITY_MIN` or more.
///
/// The default confidence thresholds already rule this out. The check matters if they were lowered.
pub fn check_no_competing_cause(weighed: &ScoredCause) -> Result<(), HypothesisRejection> {
    match weighed.rival {
        Some((rival, share)) if share >= COMPETING_CAUSE_PROBABILITY_MIN => {
            Err(HypothesisRejection::Rivalled(rival))
        }
        _ => Ok(()),
    }
}

/// Checks a hypothesis about the cause that `profile` describes, and its action. Returns the
/// documents that support them.
pub fn validate(
    profile: &CauseProfile,
    hypothesis: &Hypothesis,
    action: Option<&Action>,
    evidence: &[Evidence],
    passages: &[Passage],
    incident: &Incident,
    context: &DiagnosisContext,
) -> Result<Vec<DocumentId>, HypothesisRejection> {
    let cause = profile.cause;
    check_citations(hypothesis, evidence)?;
    let contradicted = |why: String| Err(HypothesisRejection::Contradicted(why));
    let service = &hypothesis.service;
    if !hypothesis.probability.is_finite() || !(0.0..=1.0).contains(&hypothesis.probability) {
        return contradicted(format!(
            "its probability {} is not a number between 0 and 1",
            hypothesis.probability
        ));
    }
    if !is_part_of_incident(service, incident) {
        return contradicted(format!("{service} is not part of the incident"));
    }
    check_required_evidence(profile, service, incident, context)?;
    if !profile.standalone {
        check_call_path(profile, service, incident, context)?;
        check_onset_order(service, incident, context)?;
    }
    if let Some(action) = action {
        if !is_part_of_incident(&action.service, incident) {
            return contradicted(format!(
                "the action is on {}, outside the incident's blast radius",
                action.service
            ));
        }
        if &action.service != service {
            return contradicted(format!(
                "the action is on {}, but the cause is in {service}",
                action.service
            ));
        }
        if !profile.remedies.contains(&action.kind()) {
            return contradicted(format!("{} is not a remedy for {cause}", action.kind()));
        }
    }
    supporting_documents(cause, action, passages)
}

fn check_citations(
    hypothesis: &Hypothesis,
    evidence: &[Evidence],
) -> Result<(), HypothesisRejection> {
    let find = |id: &String| evidence.iter().find(|e| &e.id == id);
    let all_exist = hypothesis.citations.iter().all(|id| find(id).is_some());
    // A rank on the graph or a passage of a runbook is not an observation.
    let observed = |e: &Evidence| {
        e.weight > 0.0
            && matches!(
                e.source,
                EvidenceSource::Anomaly | EvidenceSource::Change | EvidenceSource::Facts
            )
    };
    if !all_exist || !hypothesis.citations.iter().filter_map(find).any(observed) {
        return Err(HypothesisRejection::Uncited);
    }
    Ok(())
}

fn is_part_of_incident(service: &ServiceId, incident: &Incident) -> bool {
    incident.services.contains(service)
        || incident
            .anomalies
            .iter()
            .any(|a| &a.service == service || a.peer.as_ref() == Some(service))
        || incident
            .subgraph
            .iter()
            .any(|(caller, callee)| caller == service || callee == service)
}

fn check_required_evidence(
    profile: &CauseProfile,
    service: &ServiceId,
    incident: &Incident,
    context: &DiagnosisContext,
) -> Result<(), HypothesisRejection> {
    let observer = DiagnosticSignEvaluator::new(service, incident, context);
    let cause = profile.cause;
    for group in profile.key {
        let seen: Vec<_> = group.iter().map(|sign| observer.observe(*sign)).collect();
        if !seen.iter().any(|s| s.present == Some(true)) {
            let missing: Vec<_> = seen.into_iter().map(|s| s.text).collect();
            return Err(HypothesisRejection::Contradicted(format!(
                "{cause} needs evidence that is missing: {}",
                missing.join("; ")
            )));
        }
    }
    Ok(())
}

/// Checks that the cause could have harmed a service with a symptom: the service
/// itself or one that calls it.
fn check_call_path(
    profile: &CauseProfile,
    service: &ServiceId,
    incident: &Incident,
    context: &DiagnosisContext,
) -> Result<(), HypothesisRejection> {
    let callers = callers_of(service, incident, context);
    let callees = if profile.spreads_to_callees {
        callees_of(service, incident, context)
    } else {
        BTreeSet::new()
    };
    let reached = |s: &ServiceId| s == service || callers.contains(s) || callees.contains(s);
    if incident
        .anomalies
        .iter()
        .any(|a| !is_independent_of_request_metrics(a.symptom) && reached(&a.service))
    {
        return Ok(());
    }
    Err(HypothesisRejection::Contradicted(format!(
        "no service that shows a symptom calls {service}, directly or not"
    )))
}

fn check_onset_order(
    service: &ServiceId,
    incident: &Incident,
    context: &DiagnosisContext,
) -> Result<(), HypothesisRejection> {
    let Some(began) = incident
        .anomalies
        .iter()
        .filter(|a| &a.service == service || a.peer.as_ref() == Some(service))
        .map(|a| a.onset)
        .min()
    else {
        return Ok(());
    };
    let callers = callers_of(service, incident, context);
    // Compare with the caller that was harmed last, because earlier ones may have
    // had problems of their own. A caller that was slow before it failed counts from its failure.
    let harmed = |caller: &ServiceId| {
        incident
            .anomalies
            .iter()
            .filter(|a| &a.service == caller && picket_core::severity::has_impact(a.symptom))
            .min_by_key(|a| (a.added_delay_ms().is_some(), a.onset))
            .map(|a| a.onset)
    };
    let Some((latest, caller)) = callers
        .iter()
        .filter_map(|c| harmed(c).map(|onset| (onset, c)))
        .max_by_key(|(onset, _)| *onset)
    else {
        return Ok(());
    };
    let late = began.since_ms(latest);
    if late > window_for_reports_ms(CAUSE_LAG_MAX_MS, 2, service, context) {
        return Err(HypothesisRejection::Contradicted(format!(
            "{service} degraded {} s after its caller {caller}, too late to be the cause",
            late / 1000
        )));
    }
    Ok(())
}

/// Returns true if a passage is about this cause and lists the action as a remedy.
pub(crate) fn passage_supports_remedy(
    passage: &Passage,
    cause: Cause,
    action: Option<&Action>,
) -> bool {
    let is_listed = |action: &Action| {
        let kind = action.kind();
        passage.remedies.contains(&kind) || passage.remedies.contains(&kind.ruled_as())
    };
    passage.cause == Some(cause) && action.is_none_or(is_listed)
}

fn supporting_documents(
    cause: Cause,
    action: Option<&Action>,
    passages: &[Passage],
) -> Result<Vec<DocumentId>, HypothesisRejection> {
    let mut documents: Vec<DocumentId> = Vec::new();
    for passage in passages {
        if passage_supports_remedy(passage, cause, action) && !documents.contains(&passage.document)
        {
            documents.push(passage.document.clone());
        }
    }
    match action {
        Some(action) if documents.is_empty() => Err(HypothesisRejection::Contradicted(format!(
            "no runbook that was found supports {} for {cause}",
            action.kind()
        ))),
        _ => Ok(documents),
    }
}
