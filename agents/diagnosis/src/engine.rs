//! The evidence engine. It explains a shared fault first. Otherwise it follows the comparisons that
//! point to a cause, weighs the other possible causes, searches the knowledge base and validates
//! the best candidates. The result is a cause with a remedy, or an abstention with its reason.

mod found;
mod hypothesis;
mod leads;
mod mitigating;

pub(crate) use hypothesis::is_unexplained;

use crate::calibration::Calibrator;
use crate::catalogue::{Catalogue, CauseProfile, Lead};
use crate::circumstances::{details_for_approver, is_protected};
use crate::experience::reject_repeated_failure;
use crate::intervals::window_for_reports_ms;
use crate::mitigation::objections_to_request;
use crate::rank::rank_services;
use crate::reason::{ScoredCause, score_all_causes};
use crate::remedy::choose_remedy;
use crate::retrieve::Retriever;
use crate::self_healing::self_healing_reason;
use crate::sentence;
use crate::signs::{
    DiagnosticSignEvaluator, describe_idle_time, describe_measured_and_usual, symptom_description,
};
use crate::validate::{
    HypothesisRejection, check_no_competing_cause, passage_supports_remedy, validate_hypothesis,
};
use found::{build_diagnosis, for_approval};
use picket_core::action::{Action, Reversibility};
use picket_core::anomaly::Anomaly;
use picket_core::details::Details;
use picket_core::diagnosis::{Abstention, Diagnosis, Verdict};
use picket_core::evidence::{Evidence, EvidenceSource};
use picket_core::harm::WORK_UNDONE;
use picket_core::incident::Incident;
use picket_core::knowledge::Passage;
use picket_core::ports::{DiagnosisContext, DiagnosticEngine, PortResult};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Maximum number of candidates listed in a diagnosis.
const RANKED_CANDIDATES_MAX: usize = 5;
/// Maximum number of candidates that are validated.
const VALIDATED_CANDIDATES_MAX: usize = 3;
/// Maximum number of pieces of evidence in a diagnosis.
const EVIDENCE_MAX: usize = 24;
/// Maximum number of alerts whose text is included in a query to the knowledge base.
const QUERY_ALERTS_MAX: usize = 2;
/// If the best candidate is less probable than this, the cause counts as unknown.
const KNOWN_CAUSE_PROBABILITY_MIN: f64 = 0.5;
/// Two candidates are ambiguous if the second is at least this probable and both together
/// reach `AMBIGUOUS_PAIR_PROBABILITY_MIN`.
const AMBIGUOUS_RUNNER_UP_PROBABILITY_MIN: f64 = 0.2;
const AMBIGUOUS_PAIR_PROBABILITY_MIN: f64 = 0.75;

/// Thresholds for naming a cause.
#[derive(Clone, Debug, PartialEq)]
pub struct EngineSettings {
    /// Calibrated confidence needed to name a cause, 0 to 1.
    pub min_confidence: f64,
    /// Replaces `min_confidence` for a cause whose remedy cannot be undone.
    pub min_confidence_irreversible: f64,
    /// Maximum age of evidence, in ms. For a service that reports rarely, it is extended to three
    /// of its reporting intervals.
    pub evidence_ttl_ms: i64,
    /// An incident counts as self-healing once its measurements have shown no impact for this long.
    /// The default covers slightly more than two measurement windows.
    pub fading_ms: i64,
    /// A rollout is not named as the cause until it is at least this old.
    pub rollout_grace_ms: i64,
    /// Replaces `rollout_grace_ms` while the rollout is still replacing pods.
    pub rollout_settles_ms: i64,
    /// Number of passages to request from the knowledge base.
    pub top_k: usize,
}

impl Default for EngineSettings {
    fn default() -> Self {
        Self {
            min_confidence: 0.85,
            min_confidence_irreversible: 0.90,
            evidence_ttl_ms: 120_000,
            fading_ms: 12_000,
            rollout_grace_ms: 45_000,
            rollout_settles_ms: 45_000,
            top_k: 12,
        }
    }
}

/// The built-in [`DiagnosticEngine`]. It makes no external calls, costs nothing and gives the same
/// result for the same input.
///
/// It leaves [`Diagnosis::latency_ms`] at 0, because this crate has no clock; the
/// caller measures the time.
#[derive(Clone, Debug)]
pub struct EvidenceEngine {
    catalogue: Catalogue,
    retriever: Arc<Retriever>,
    settings: EngineSettings,
}

impl EvidenceEngine {
    #[must_use]
    pub const fn new(
        catalogue: Catalogue,
        retriever: Arc<Retriever>,
        settings: EngineSettings,
    ) -> Self {
        Self {
            catalogue,
            retriever,
            settings,
        }
    }

    #[must_use]
    pub const fn settings(&self) -> &EngineSettings {
        &self.settings
    }

    #[must_use]
    pub const fn catalogue(&self) -> &Catalogue {
        &self.catalogue
    }

    /// Diagnoses an incident.
    ///
    /// # Errors
    /// Returns an error if the retriever's embedder fails.
    pub fn diagnose_sync(
        &self,
        incident: &Incident,
        context: &DiagnosisContext,
    ) -> PortResult<Diagnosis> {
        self.analyse_incident(incident, context)
            .map(|analysis| analysis.diagnosis)
    }

    /// Same as [`Self::diagnose_sync`], but also returns all candidates.
    pub(crate) fn analyse_incident(
        &self,
        incident: &Incident,
        context: &DiagnosisContext,
    ) -> PortResult<IncidentAnalysis> {
        let fresh = self.without_stale_anomalies(incident, context);
        if fresh.anomalies.is_empty() {
            let diagnosis = self.abstain(
                incident,
                context,
                &Calibrator::default(),
                &[],
                Abstention::Stale,
            );
            return Ok(IncidentAnalysis {
                diagnosis,
                weighed: Vec::new(),
                fresh: incident.clone(),
            });
        }
        if let Some(fault) = incident.shared_fault() {
            return Ok(IncidentAnalysis {
                diagnosis: self.explain_shared_fault(&fresh, fault, context)?,
                weighed: Vec::new(),
                fresh,
            });
        }
        if let Some(idle) = fresh
            .anomalies
            .first()
            .filter(|_| !fresh.anomalies.iter().any(Anomaly::is_observed_long_enough))
        {
            let why = Abstention::TooEarly {
                why: describe_idle_time(idle),
            };
            let diagnosis = self.abstain(incident, context, &Calibrator::default(), &[], why);
            return Ok(IncidentAnalysis {
                diagnosis,
                weighed: Vec::new(),
                fresh,
            });
        }
        // The calibrator is fitted to earlier diagnoses that were graded. Without any, it does not
        // change the probabilities.
        let calibrator = Calibrator::fit(&context.reliability.to_samples());
        let ranked = rank_services(&fresh, context);
        let mut weighed = score_all_causes(&self.catalogue, &fresh, context, &ranked);
        let found = self.choose_cause_or_abstain(&fresh, context, &calibrator, &mut weighed)?;
        let mut diagnosis = self.mitigate(found, (&fresh, context), &calibrator, &weighed)?;
        crate::team::cite_team_runbooks(&self.retriever, &fresh, &mut diagnosis)?;
        Ok(IncidentAnalysis {
            diagnosis,
            weighed,
            fresh,
        })
    }

    fn choose_cause_or_abstain(
        &self,
        incident: &Incident,
        context: &DiagnosisContext,
        calibrator: &Calibrator,
        weighed: &mut Vec<ScoredCause>,
    ) -> PortResult<Diagnosis> {
        let confidence = |candidate: &ScoredCause| calibrator.apply(candidate.probability);
        // If faults overlap, several causes can be true. Prefer the causes that this agent handles,
        // then those on the service with the main symptom.
        let mut sure: Vec<_> = (0..weighed.len())
            .filter(|i| confidence(&weighed[*i]) >= self.required_confidence(weighed[*i].profile))
            .collect();
        sure.sort_by(|a, b| {
            let order = |w: &ScoredCause| {
                (
                    self.catalogue.agent_of(w.cause) != Some(incident.agent),
                    w.service != incident.service,
                )
            };
            order(&weighed[*a])
                .cmp(&order(&weighed[*b]))
                .then(weighed[*b].score.total_cmp(&weighed[*a].score))
        });
        let leading = sure.first().map(|i| weighed[*i].profile);
        // A lead with a doubt counts only where the weighed evidence offers no remedy.
        let accepts: fn(&Lead) -> bool = match leading {
            _ if weighed.iter().any(ScoredCause::excludes_others) => |_| false,
            Some(cause) if !cause.remedies.is_empty() => |lead| lead.doubt.is_none(),
            _ => |_| true,
        };
        if let Some(found) = self.follow_leads(incident, context, calibrator, weighed, accepts)? {
            return Ok(found);
        }
        if let Some(why) = self_healing_reason(incident, context, leading, &self.settings) {
            return Ok(self.abstain(
                incident,
                context,
                calibrator,
                weighed,
                Abstention::SelfHealing { why },
            ));
        }
        let mut against = None;
        for index in sure.into_iter().take(VALIDATED_CANDIDATES_MAX) {
            assign_evidence_ids(&mut weighed[index].evidence);
            let chosen = &weighed[index];
            let protected = is_protected(&chosen.service, context);
            let action = if protected {
                None
            } else {
                choose_remedy(chosen, incident, context)
            };
            let passages = self.search_passages(incident, chosen, action.as_ref())?;
            let checked = check_no_competing_cause(chosen)
                .and_then(|()| reject_repeated_failure(chosen, action.as_ref(), context))
                .and_then(|()| {
                    validate_hypothesis(
                        &self.catalogue,
                        &chosen.to_hypothesis(),
                        action.as_ref(),
                        &chosen.evidence,
                        &passages,
                        incident,
                        context,
                    )
                });
            match checked {
                Ok(documents) => {
                    let found = build_diagnosis(
                        incident, context, weighed, index, action, protected, documents, &passages,
                    );
                    let found = Diagnosis {
                        confidence: confidence(chosen),
                        ..found
                    };
                    let signs = DiagnosticSignEvaluator::new(&chosen.service, incident, context);
                    return Ok(match (chosen.profile.doubt)(&signs) {
                        Some(why) => for_approval(found, &why),
                        None => found,
                    });
                }
                Err(HypothesisRejection::Contradicted(why)) => {
                    against = against.or(Some(Abstention::Contradicted { why }))
                }
                Err(HypothesisRejection::Rivalled(rival)) => {
                    against = against.or(Some(Abstention::Ambiguous {
                        between: [chosen.cause, rival],
                    }))
                }
                // Skip this candidate without giving a reason.
                Err(HypothesisRejection::NoCause | HypothesisRejection::Uncited) => {}
            }
        }
        if let Some(best) = weighed.first_mut()
            && let Some(lead) = self.lead_for_cheap_remedy(best, incident, context, calibrator)
        {
            assign_evidence_ids(&mut best.evidence);
            return self.diagnose_lead(&lead, incident, context, calibrator, weighed);
        }
        let why = against.unwrap_or_else(|| self.abstention_reason(calibrator, weighed));
        Ok(self.abstain(incident, context, calibrator, weighed, why))
    }

    /// Searches the knowledge base for passages about a candidate and its remedy.
    pub(crate) fn search_passages(
        &self,
        incident: &Incident,
        chosen: &ScoredCause,
        action: Option<&Action>,
    ) -> PortResult<Vec<Passage>> {
        let mut found = self.retriever.search(
            &knowledge_base_query(incident, chosen, action),
            self.settings.top_k,
        )?;
        if !found
            .iter()
            .any(|passage| passage_supports_remedy(passage, chosen.cause, action))
        {
            // With many symptoms, their words can outweigh those of the cause, so search
            // for the cause alone too.
            found.extend(self.retriever.search(
                &search_terms_for_cause(chosen, action).join(". "),
                self.settings.top_k,
            )?);
        }
        Ok(found)
    }

    /// Removes anomalies that are too old to be evidence, and those that began after `context.now`,
    /// for which the data is incomplete. Alerts are kept until they are resolved.
    ///
    /// As long as the newest anomaly is fresh, the age of the others is measured from its
    /// timestamp. Anomalies that were seen together thus expire together, which keeps the diagnosis
    /// stable.
    fn without_stale_anomalies(&self, incident: &Incident, context: &DiagnosisContext) -> Incident {
        let mut fresh = incident.clone();
        let ttl_ms = |a: &Anomaly| {
            window_for_reports_ms(self.settings.evidence_ttl_ms, 3, &a.service, context)
        };
        let measured = incident
            .anomalies
            .iter()
            .filter(|a| a.alert_level().is_none() && a.onset <= context.now);
        let newest = measured
            .filter(|a| context.now.since_ms(a.last_seen) <= ttl_ms(a))
            .map(|a| a.last_seen.min(context.now))
            .max();
        let is_fresh = |a: &Anomaly| {
            a.onset <= context.now
                && newest.is_some_and(|newest| newest.since_ms(a.last_seen) <= ttl_ms(a))
        };
        fresh
            .anomalies
            .retain(|a| a.alert_level().is_some() || is_fresh(a));
        keep_what_explains_harm(&mut fresh.anomalies);
        fresh
    }

    /// Returns the confidence needed to name this cause, 0 to 1.
    pub(crate) fn required_confidence(&self, cause: &CauseProfile) -> f64 {
        match cause.remedies.first().map(|kind| kind.reversibility()) {
            Some(Reversibility::None) => self
                .settings
                .min_confidence
                .max(self.settings.min_confidence_irreversible),
            _ => self.settings.min_confidence,
        }
    }

    fn abstention_reason(&self, calibrator: &Calibrator, weighed: &[ScoredCause]) -> Abstention {
        let Some(best) = weighed.first() else {
            return Abstention::UnknownCause;
        };
        if let Some(second) = weighed.get(1) {
            let together = best.probability + second.probability;
            // The probabilities of compatible causes can add up to more than 1. In that case both
            // are reported as uncertain, not as ambiguous.
            if calibrator.apply(best.probability) < self.required_confidence(best.profile)
                && second.probability >= AMBIGUOUS_RUNNER_UP_PROBABILITY_MIN
                && (AMBIGUOUS_PAIR_PROBABILITY_MIN..=1.0).contains(&together)
            {
                return Abstention::Ambiguous {
                    between: [best.cause, second.cause],
                };
            }
        }
        if best.probability < KNOWN_CAUSE_PROBABILITY_MIN {
            return Abstention::UnknownCause;
        }
        Abstention::LowConfidence {
            percent: (calibrator.apply(best.probability) * 100.0).floor() as u8,
        }
    }

    fn abstain(
        &self,
        incident: &Incident,
        context: &DiagnosisContext,
        calibrator: &Calibrator,
        weighed: &[ScoredCause],
        why: Abstention,
    ) -> Diagnosis {
        let best = weighed.first();
        let mut evidence: Vec<Evidence> = best
            .map(|b| b.evidence.iter().take(EVIDENCE_MAX / 2).cloned().collect())
            .unwrap_or_default();
        evidence.extend(
            incident
                .anomalies
                .iter()
                .take(EVIDENCE_MAX - evidence.len())
                .map(|a| Evidence {
                    id: String::new(),
                    source: EvidenceSource::Anomaly,
                    text: format!(
                        "{}: {} ({})",
                        a.service.name,
                        symptom_description(a.symptom),
                        describe_measured_and_usual(a)
                    ),
                    weight: 0.0,
                    at: a.last_seen,
                }),
        );
        assign_evidence_ids(&mut evidence);
        let mut details = Details::filled();
        if let Abstention::Offered { action, .. } = &why {
            details = details_for_approver(action, context);
            details
                .approval_reasons
                .insert(0, "the cause is not certain".to_owned());
        }
        Diagnosis {
            incident: incident.id.clone(),
            at: context.now,
            sentence: sentence::describe_abstention(&self.catalogue, incident, &why, best),
            verdict: Verdict::Abstained { why },
            confidence: best.map_or(0.0, |b| calibrator.apply(b.probability)),
            evidence,
            ranking: weighed
                .iter()
                .take(RANKED_CANDIDATES_MAX)
                .map(ScoredCause::to_candidate)
                .collect(),
            documents: Vec::new(),
            reasoner: "evidence".to_owned(),
            latency_ms: 0.0,
            cost_usd: 0.0,
            opinions: Vec::new(),
            details,
        }
    }
}

/// A diagnosis with the data that it is based on.
#[derive(Clone, Debug)]
pub(crate) struct IncidentAnalysis {
    pub diagnosis: Diagnosis,
    /// All candidates, most probable first.
    pub weighed: Vec<ScoredCause>,
    /// The incident without outdated anomalies.
    pub fresh: Incident,
}

impl DiagnosticEngine for EvidenceEngine {
    fn objections(
        &self,
        action: &Action,
        incident: &Incident,
        context: &DiagnosisContext,
    ) -> PortResult<Option<Vec<String>>> {
        objections_to_request(action, (incident, context), &self.settings, &self.retriever)
    }

    async fn diagnose(
        &self,
        incident: &Incident,
        context: &DiagnosisContext,
    ) -> PortResult<Diagnosis> {
        self.diagnose_sync(incident, context)
    }
}

/// Numbers the evidence, and removes texts that it already contains.
fn assign_evidence_ids(evidence: &mut Vec<Evidence>) {
    let mut texts = BTreeSet::new();
    evidence.retain(|one| texts.insert(one.text.clone()));
    for (index, one) in evidence.iter_mut().enumerate() {
        one.id = format!("e{}", index + 1);
    }
}

/// Returns search terms for the cause and its remedy.
fn search_terms_for_cause(chosen: &ScoredCause, action: Option<&Action>) -> Vec<String> {
    let mut parts = vec![
        chosen.cause.as_str().replace('_', " "),
        chosen.profile.description.to_owned(),
    ];
    parts.extend(action.map(|a| a.kind().as_str().replace('_', " ")));
    parts
}

/// Work left undone and a burning budget follow from any other harm, and say nothing about its
/// cause. If they are the only harm, figures that have recovered must not earn a remedy.
fn keep_what_explains_harm(anomalies: &mut Vec<Anomaly>) {
    let follows = |a: &Anomaly| a.harm.is_some() && !a.symptom.is_built_in();
    let hurts = |a: &&Anomaly| a.is_noticeable() && !a.is_harmless_now();
    let harmful = anomalies.iter().filter(hurts);
    let has_harm = harmful.clone().next().is_some();
    let has_other = harmful.clone().any(|a| !follows(a));
    let is_undone = harmful.clone().any(|a| WORK_UNDONE.contains(&a.symptom));
    if has_other || !has_harm {
        anomalies.retain(|a| !follows(a));
    } else {
        // A slight deviation can burn a strict budget.
        anomalies.retain(|a| !a.is_harmless_now() || (a.is_harmless() && !is_undone));
    }
}

/// Returns the query for the knowledge base: the cause, its remedy and the symptoms.
pub(crate) fn knowledge_base_query(
    incident: &Incident,
    chosen: &ScoredCause,
    action: Option<&Action>,
) -> String {
    let mut parts = search_terms_for_cause(chosen, action);
    parts.extend(
        incident
            .symptoms_of(&chosen.service)
            .into_iter()
            .map(|s| symptom_description(s).into_owned()),
    );
    // The text of an alert contains the description of its rule and the name of its runbook.
    let alerts = incident
        .anomalies
        .iter()
        .filter(|a| a.service == chosen.service && a.alert_level().is_some());
    parts.extend(alerts.take(QUERY_ALERTS_MAX).map(|a| a.series.clone()));
    parts.join(". ")
}
