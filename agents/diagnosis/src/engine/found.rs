//! Writes the diagnosis for a cause that has passed validation.

use super::{EVIDENCE_MAX, RANKED_CANDIDATES_MAX, assign_evidence_ids};
use crate::circumstances::{
    may_stop_all_pods, reason_to_wait, unsupported_workload_kind_reason, warnings_for_approver,
};
use crate::experience::{describe_post_mortem, find_post_mortem};
use crate::reason::ScoredCause;
use crate::remedy::why_no_remedy;
use crate::sentence;
use picket_core::action::Action;
use picket_core::diagnosis::{Abstention, Diagnosis, Verdict};
use picket_core::evidence::{Evidence, EvidenceSource};
use picket_core::ids::DocumentId;
use picket_core::incident::Incident;
use picket_core::knowledge::Passage;
use picket_core::ports::DiagnosisContext;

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
    let takes_all = action
        .as_ref()
        .is_some_and(|action| may_stop_all_pods(action, context));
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
            takes_all,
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
    }
}

/// Turns the remedy of a diagnosis, if it has one, into an offer.
pub(super) fn for_approval(found: Diagnosis, because: &str) -> Diagnosis {
    let Some((cause, action)) = found.verdict.remedy() else {
        return found;
    };
    let why = Abstention::Offered {
        cause,
        action: action.clone(),
        by_model: false,
    };
    Diagnosis {
        verdict: Verdict::Abstained { why },
        sentence: format!(
            "{} A person must decide, because {because}.",
            found.sentence
        ),
        ..found
    }
}
