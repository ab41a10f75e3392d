//! Converts a choice to a diagnosis, as the bus and the store hold it.

use super::causes::Finding;
use super::choice::{Choice, Decision, Source};
use super::{Inquiry, shared_fault};
use crate::circumstances::{details_for_approver, is_protected, warnings_for_approver};
use crate::experience::{describe_post_mortem, find_post_mortem};
use crate::mitigation::{assess, objections_as_advice};
use crate::playbook::describe_playbook;
use crate::reason::ScoredCause;
use crate::sentence;
use crate::signs::{anomaly_description, describe_measured_and_usual};
use picket_core::action::{Action, RemediationKind};
use picket_core::approval::ApprovalReason;
use picket_core::cause::Cause;
use picket_core::change::WayBack;
use picket_core::details::{Details, Obstacle};
use picket_core::diagnosis::{Abstention, Diagnosis, Verdict};
use picket_core::evidence::{Evidence, EvidenceSource};
use picket_core::ids::ServiceId;
use picket_core::incident::Incident;
use picket_core::mitigation::{Assessment, MITIGATION};
use picket_core::playbook::PLAYBOOK;
use picket_core::ports::{DiagnosisContext, PortResult};
use picket_core::revert::BAD_CHANGE;
use picket_core::time::Timestamp;
use std::collections::BTreeSet;

/// Maximum number of causes listed in a diagnosis.
const RANKED_CAUSES_MAX: usize = 5;
/// Maximum number of pieces of evidence in a diagnosis.
const EVIDENCE_MAX: usize = 24;
/// Maximum number of passages cited in a diagnosis.
const CITED_PASSAGES_MAX: usize = 3;

impl Inquiry<'_> {
    /// `whole` is the incident with the victims of a shared fault.
    pub(super) fn report(
        &self,
        choice: &Choice,
        reasons: Vec<ApprovalReason>,
        whole: &Incident,
    ) -> PortResult<Diagnosis> {
        let (source, action) = (&choice.candidate.source, choice.candidate.action.as_ref());
        let shared = whole.shared_fault();
        let victims = shared
            .filter(|_| action.is_none())
            .map(|_| shared_fault::without_shared_fault(whole));
        let abstain = |why| self.abstention(why, victims.as_ref());
        let mut diagnosis = match (&choice.decision, source, action) {
            (Decision::Wait(why), ..) => abstain(Abstention::SelfHealing { why: why.clone() }),
            (_, Source::NoCause(why), _) => abstain(why.clone()),
            (_, Source::Cause(finding), _) => self.named_cause(finding, action, reasons),
            (_, Source::Mitigation(..), Some(action)) => self.offer(MITIGATION, action, reasons),
            (_, Source::Playbook(_), Some(action)) => self.offer(PLAYBOOK, action, reasons),
            _ => abstain(Abstention::UnknownCause),
        };
        diagnosis.details.decided.clone_from(&choice.decided);
        diagnosis.details.assessment = self.assessment(choice)?.map(Box::new);
        if let (Source::Playbook(playbook), Decision::Offer(_), Some(action)) =
            (source, &choice.decision, action)
        {
            let advice = self
                .facts
                .as_ref()
                .map(|facts| objections_as_advice(action, facts));
            describe_playbook(
                &mut diagnosis,
                playbook,
                action,
                advice.unwrap_or_default(),
                self.context,
            );
        }
        match (source, &choice.decision, shared) {
            (Source::Playbook(_), Decision::Wait(why), _) => {
                diagnosis.sentence = format!("Picket waits: {why}.")
            }
            (Source::Playbook(_), ..) | (.., None) => {}
            (.., Some(fault)) => {
                let own =
                    action.map_or("Picket proposes nothing for them.", |_| &diagnosis.sentence);
                diagnosis.sentence = format!("{} {own}", shared_fault::describe(fault, whole));
                let evidence = unweighed(
                    EvidenceSource::Graph,
                    &fault.service,
                    fault.series.clone(),
                    fault.last_seen,
                );
                diagnosis.evidence.insert(0, evidence);
            }
        }
        if let Source::Cause(finding) = source
            && let Some(advice) = &finding.advice
            && !matches!(choice.decision, Decision::Wait(_))
        {
            diagnosis.add_warning(advice);
        }
        assign_evidence_ids(&mut diagnosis.evidence);
        Ok(diagnosis)
    }

    /// Returns what the facts show besides the cause, if a reader needs that.
    fn assessment(&self, choice: &Choice) -> PortResult<Option<Assessment>> {
        let (source, action) = (&choice.candidate.source, choice.candidate.action.as_ref());
        let is_wait = matches!(choice.decision, Decision::Wait(_));
        let Some(mut found) = self.facts.as_ref().map(assess) else {
            return Ok(None);
        };
        // A cause that only says where requests wait tells less than an error does.
        let is_told_by_error = |finding: &Finding| {
            let is_vague = matches!(
                finding.cause.profile.remedies,
                [] | [RemediationKind::RolloutRestart]
            );
            is_vague && found.meaning.is_some() && choice.rejected.is_some()
        };
        match (source, action) {
            _ if is_wait && choice.rejected.is_none() => return Ok(None),
            (Source::Cause(finding), _) if !is_told_by_error(finding) => {
                let facts = action.map(|action| self.facts_at(&action.service));
                return Ok(facts.transpose()?.flatten().as_ref().map(assess));
            }
            (Source::NoCause(_), _) if choice.rejected.is_none() => return Ok(None),
            (Source::Mitigation(step), Some(action))
                if let Decision::Offer(doubts) = &choice.decision =>
            {
                found.observations.retain(|seen| !step.why.contains(seen));
                found.observed.retain(|(seen, _)| !step.why.contains(seen));
                if !doubts.is_empty() {
                    found.unchecked = vec![format!("It may not help: {}", doubts.join("; "))];
                }
                found.place = action.service.clone();
                found.why = Some(step.why.clone());
            }
            _ => {}
        }
        found.rejected = choice.rejected.clone().unwrap_or_default();
        Ok(Some(found))
    }

    fn diagnosis(&self, verdict: Verdict, sentence: String, details: Details) -> Diagnosis {
        Diagnosis {
            incident: self.incident.id.clone(),
            at: self.context.now,
            verdict,
            sentence,
            details,
            confidence: 0.0,
            evidence: Vec::new(),
            ranking: Vec::new(),
            documents: Vec::new(),
            reasoner: "evidence".to_owned(),
            latency_ms: 0.0,
            cost_usd: 0.0,
            opinions: Vec::new(),
        }
    }

    /// No cause was weighed for the `victims` of a shared fault.
    fn abstention(&self, why: Abstention, victims: Option<&Incident>) -> Diagnosis {
        let incident = victims.unwrap_or(self.incident);
        let weighed = victims.map_or(&self.weighed[..], |_| &[]);
        let best = weighed.first();
        let sentence = sentence::describe_abstention(&self.engine.catalogue, incident, &why, best);
        let diagnosis = self.diagnosis(Verdict::Abstained { why }, sentence, Details::filled());
        Diagnosis {
            confidence: best.map_or(0.0, |best| self.confidence(best)),
            ..with_symptoms(diagnosis, incident, weighed)
        }
    }

    /// A mitigation or a playbook claims no cause, so it has no confidence.
    fn offer(&self, cause: Cause, action: &Action, reasons: Vec<ApprovalReason>) -> Diagnosis {
        let verdict = Verdict::Offer {
            cause,
            action: action.clone(),
            reasons,
        };
        let sentence = sentence::describe_offer(self.incident, action);
        let details = details_for_approver(action, self.context);
        let diagnosis = self.diagnosis(verdict, sentence, details);
        with_symptoms(diagnosis, self.incident, &self.weighed)
    }

    fn named_cause(
        &self,
        finding: &Finding,
        action: Option<&Action>,
        reasons: Vec<ApprovalReason>,
    ) -> Diagnosis {
        let (chosen, context) = (&finding.cause, self.context);
        let protected = is_protected(&chosen.service, context);
        let mut details = action.map_or_else(Details::filled, |action| {
            details_for_approver(action, context)
        });
        let clause = || (chosen.profile.clause)(&chosen.service.name);
        details.clause = Some(chosen.clause.clone().unwrap_or_else(clause));
        let has_no_remedy = chosen.profile.remedies.is_empty();
        details.obstacle = action.is_none().then(|| match &finding.obstacle {
            _ if protected => Obstacle::Protected,
            _ if needs_only_command(chosen, context) => Obstacle::NeedsCommand,
            // Its reason says only where the fault is.
            _ if chosen.cause.is_built_in() && has_no_remedy => Obstacle::NoRemedy,
            Some(why) => Obstacle::Other(why.clone()),
            None if has_no_remedy => Obstacle::NoRemedy,
            None => Obstacle::MissingReadings,
        });

        let cite = |text, at| unweighed(EvidenceSource::Knowledge, &chosen.service, text, at);
        let earlier = find_post_mortem(chosen, action, context);
        let earlier = earlier.map(|found| cite(describe_post_mortem(found), found.at));
        let passages = finding
            .passages
            .iter()
            .filter(|passage| finding.documents.contains(&passage.document));
        let passages = passages
            .take(CITED_PASSAGES_MAX)
            .map(|passage| cite(crate::team::citation_text(passage), context.now));
        let observed = chosen
            .evidence
            .iter()
            .take(EVIDENCE_MAX - CITED_PASSAGES_MAX - 1)
            .cloned();

        let others = self
            .weighed
            .iter()
            .filter(|other| (other.cause, &other.service) != (chosen.cause, &chosen.service));
        let ranking = [chosen].into_iter().chain(others).take(RANKED_CAUSES_MAX);
        let obstacle = finding.obstacle.as_deref();
        let mut sentence = sentence::describe_cause(
            self.incident,
            chosen,
            action,
            protected,
            obstacle,
            details.stops_all_pods,
        );
        sentence += &warnings_for_approver(&reasons, &details);
        let verdict = match action {
            Some(action) if !reasons.is_empty() => Verdict::Offer {
                cause: chosen.cause,
                action: action.clone(),
                reasons,
            },
            _ => Verdict::Cause {
                cause: chosen.cause,
                service: chosen.service.clone(),
                action: action.cloned(),
            },
        };
        Diagnosis {
            confidence: self.confidence(chosen),
            evidence: observed.chain(earlier).chain(passages).collect(),
            ranking: ranking.map(ScoredCause::to_candidate).collect(),
            documents: finding.documents.clone(),
            ..self.diagnosis(verdict, sentence, details)
        }
    }
}

/// Adds the evidence of a diagnosis without a cause: that of the best candidate, and the symptoms.
fn with_symptoms(diagnosis: Diagnosis, incident: &Incident, weighed: &[ScoredCause]) -> Diagnosis {
    let of_best = weighed
        .iter()
        .take(1)
        .flat_map(|best| &best.evidence)
        .take(EVIDENCE_MAX / 2)
        .cloned();
    let of_anomalies = incident.anomalies.iter().map(|a| {
        let (symptom, figures) = (anomaly_description(a), describe_measured_and_usual(a));
        let text = format!("{}: {symptom} ({figures})", a.service.name);
        unweighed(EvidenceSource::Anomaly, &a.service, text, a.last_seen)
    });
    Diagnosis {
        evidence: of_best.chain(of_anomalies).take(EVIDENCE_MAX).collect(),
        ranking: weighed
            .iter()
            .take(RANKED_CAUSES_MAX)
            .map(ScoredCause::to_candidate)
            .collect(),
        ..diagnosis
    }
}

fn unweighed(source: EvidenceSource, about: &ServiceId, text: String, at: Timestamp) -> Evidence {
    Evidence {
        id: String::new(),
        source,
        text,
        weight: 0.0,
        at,
        about: Some(about.clone()),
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
        best.repeated_by.is_none()
            && matches!(
                best.way_back,
                WayBack::Command(_) | WayBack::ThroughOwner { .. }
            )
    })
}

/// Numbers the evidence, and removes texts that it already contains.
pub(super) fn assign_evidence_ids(evidence: &mut Vec<Evidence>) {
    let mut texts = BTreeSet::new();
    evidence.retain(|piece| texts.insert(piece.text.clone()));
    for (index, piece) in evidence.iter_mut().enumerate() {
        piece.id = format!("e{}", index + 1);
    }
}
