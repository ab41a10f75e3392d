//! Writes the diagnosis for a cause that has passed validation.

use super::{EVIDENCE_MAX, RANKED_CANDIDATES_MAX, assign_evidence_ids};
use crate::circumstances::{
    details_for_approver, reason_to_wait, unsupported_workload_kind_reason, warnings_for_approver,
};
use crate::experience::{describe_post_mortem, find_post_mortem};
use crate::reason::ScoredCause;
use crate::remedy::why_no_remedy;
use crate::sentence;
use picket_core::action::Action;
use picket_core::change::WayBack;
use picket_core::details::{Details, Obstacle};
use picket_core::diagnosis::{Abstention, Diagnosis, Verdict};
use picket_core::evidence::{Evidence, EvidenceSource};
use picket_core::ids::DocumentId;
use picket_core::incident::Incident;
use picket_core::knowledge::Passage;
use picket_core::ports::DiagnosisContext;
use picket_core::revert::BAD_CHANGE;

/// Maximum number of passages cited in a diagnosis.
const CITED_PASSAGES_MAX: usize = 3;

#[allow(
    clippy::too_many_arguments,
    reason = "each argument supplies a part of the diagnosis"
)]
pub(super) fn build_diagnosis(
    incident: &Incident,
    context: &DiagnosisContext,
    weighed: &[ScoredCause],
    index: usize,
    action: Option<Action>,
    protected: bool,
    documents: Vec<DocumentId>,
    passages: &[Passage],
) -> Diagnosis {
    let chosen = &weighed[index];
    let why_not = why_no_remedy(chosen, incident, context);
    let wait = action
        .as_ref()
        .and_then(|action| reason_to_wait(action, context));
    let action = action.filter(|_| wait.is_none());
    let why_not = unsupported_workload_kind_reason(&chosen.service)
        .or(why_not)
        .or(wait);
    let warnings = action
        .as_ref()
        .map(|action| warnings_for_approver(action, context))
        .unwrap_or_default();
    let mut details = action.as_ref().map_or_else(Details::filled, |action| {
        details_for_approver(action, context)
    });
    details.clause = Some(
        chosen
            .clause
            .clone()
            .unwrap_or_else(|| (chosen.profile.clause)(&chosen.service.name)),
    );
    details.obstacle = action.is_none().then(|| match &why_not {
        _ if protected => Obstacle::Protected,
        _ if needs_only_command(chosen, context) => Obstacle::NeedsCommand,
        // Its reason says only where the fault is.
        _ if chosen.cause.is_built_in() && chosen.profile.remedies.is_empty() => Obstacle::NoRemedy,
        Some(why) => Obstacle::Other(why.clone()),
        None if chosen.profile.remedies.is_empty() => Obstacle::NoRemedy,
        None => Obstacle::MissingReadings,
    });
    let mut evidence: Vec<_> = chosen
        .evidence
        .iter()
        .take(EVIDENCE_MAX - CITED_PASSAGES_MAX - 1)
        .cloned()
        .collect();
    let supporting = passages
        .iter()
        .filter(|p| documents.contains(&p.document))
        .take(CITED_PASSAGES_MAX);
    evidence.extend(
        find_post_mortem(chosen, action.as_ref(), context).map(|post_mortem| Evidence {
            id: String::new(),
            source: EvidenceSource::Knowledge,
            text: describe_post_mortem(post_mortem),
            weight: 0.0,
            at: post_mortem.at,
        }),
    );
    for passage in supporting {
        evidence.push(Evidence {
            id: String::new(),
            source: EvidenceSource::Knowledge,
            text: crate::team::citation_text(passage),
            weight: 0.0,
            at: context.now,
        });
    }
    assign_evidence_ids(&mut evidence);
    let mut ranking = vec![chosen.to_candidate()];
    ranking.extend(
        weighed
            .iter()
            .enumerate()
            .filter(|(i, _)| *i != index)
            .map(|(_, w)| w.to_candidate())
            .take(RANKED_CANDIDATES_MAX - 1),
    );
    Diagnosis {
        incident: incident.id.clone(),
        at: context.now,
        sentence: sentence::describe_cause(
            incident,
            chosen,
            action.as_ref(),
            protected,
            why_not.as_deref(),
            details.stops_all_pods,
        ) + &warnings,
        verdict: Verdict::Cause {
            cause: chosen.cause,
            service: chosen.service.clone(),
            action,
        },
        confidence: chosen.probability,
        evidence,
        ranking,
        documents,
        reasoner: "evidence".to_owned(),
        latency_ms: 0.0,
        cost_usd: 0.0,
        opinions: Vec::new(),
        details,
    }
}

fn needs_only_command(chosen: &ScoredCause, context: &DiagnosisContext) -> bool {
    let failure = context
        .readings
        .get(&chosen.service)
        .and_then(|known| known.failure.as_deref());
    let failure = failure.filter(|failure| chosen.cause == BAD_CHANGE && failure.rival().is_none());
    let best = failure.and_then(|failure| failure.suspects.first());
    best.is_some_and(|best| {
        best.repeated_by.is_none() && matches!(best.way_back, WayBack::Command(_))
    })
}

/// Turns the remedy of a diagnosis, if it has one, into an offer.
pub(super) fn for_approval(mut found: Diagnosis, because: &str) -> Diagnosis {
    let Some((cause, action)) = found.verdict.remedy() else {
        return found;
    };
    let why = Abstention::Offered {
        cause,
        action: action.clone(),
        by_model: false,
    };
    found.verdict = Verdict::Abstained { why };
    found.add_approval_reason(because);
    found
}
