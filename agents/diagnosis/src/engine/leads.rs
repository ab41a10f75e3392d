//! Follows the comparisons that point to a cause by themselves.

use super::Inquiry;
use super::causes::KNOWN_CAUSE_PROBABILITY_MIN;
use super::choice::{Candidate, Source};
use super::report::assign_evidence_ids;
use crate::catalogue::{CauseProfile, Lead};
use crate::circumstances::may_stop_all_pods;
use crate::mitigation::{Force, patience_for_guess_ms};
use crate::reason::{ScoredCause, suspected_services};
use crate::remedy::{choose_remedy, remedy_for_lead};
use crate::self_healing::{has_recovered, self_healing_reason};
use crate::signs::DiagnosticSignEvaluator;
use crate::validate::{HypothesisRejection, check_no_competing_cause, validate};
use crate::weights::{DECISIVE_WEIGHT, MODERATE_WEIGHT};
use picket_core::action::RemediationKind;
use picket_core::approval::NOT_CERTAIN;
use picket_core::diagnosis::Abstention;
use picket_core::evidence::{Evidence, EvidenceSource};
use picket_core::ids::ServiceId;
use picket_core::ports::{DiagnosisContext, PortResult};
use std::collections::BTreeSet;

/// Maximum number of services that are searched for leads.
const SERVICES_MAX: usize = 12;

fn scored(
    profile: &'static CauseProfile,
    service: &ServiceId,
    lead: &Lead,
    now: &DiagnosisContext,
) -> ScoredCause {
    let evidence = lead.evidence.iter().map(|text| Evidence {
        id: String::new(),
        source: EvidenceSource::Facts,
        text: text.clone(),
        weight: DECISIVE_WEIGHT / lead.evidence.len() as f64,
        at: now.now,
    });
    let mut evidence = evidence.collect();
    assign_evidence_ids(&mut evidence);
    ScoredCause {
        cause: profile.cause,
        profile,
        service: service.clone(),
        score: DECISIVE_WEIGHT,
        probability: lead.confidence,
        rival: None,
        evidence,
        clause: Some(lead.clause.clone()),
        main_reason: lead.evidence.first().cloned(),
        key: BTreeSet::new(),
        is_confirmed: true,
        is_conclusive: true,
    }
}

impl Inquiry<'_> {
    /// Returns the first lead that `accepts` lets pass, and puts its cause first in `weighed`.
    pub(super) fn find_lead(&mut self, accepts: fn(&Lead) -> bool) -> Option<Lead> {
        let (incident, context) = (self.incident, self.context);
        let mut profiles: Vec<_> = self.engine.catalogue.profiles().collect();
        profiles.retain(|profile| !profile.leads.is_empty());
        profiles.sort_by_key(|profile| !profile.has_cheap_remedy);
        for service in suspected_services(incident).take(SERVICES_MAX) {
            let signs = DiagnosticSignEvaluator::new(service, incident, context);
            for profile in &profiles {
                let lead = profile.leads.iter().find_map(|lead| lead(&signs));
                if let Some(lead) = lead.filter(accepts) {
                    self.weighed
                        .retain(|other| (other.cause, &other.service) != (profile.cause, service));
                    self.weighed
                        .insert(0, scored(profile, service, &lead, context));
                    return Some(lead);
                }
            }
        }
        None
    }

    /// Returns a lead with a doubt, if the most probable cause has a cheap remedy and little speaks
    /// against it. The built-in agents have mitigations instead.
    pub(super) fn lead_for_cheap_remedy(&self) -> Option<Lead> {
        let (incident, context) = (self.incident, self.context);
        let mut best = self
            .weighed
            .first()
            .filter(|best| best.profile.has_cheap_remedy)?
            .clone();
        assign_evidence_ids(&mut best.evidence);
        let (profile, service) = (best.profile, &best.service);
        let action = choose_remedy(&best, incident, context)?;
        let lenient = CauseProfile {
            key: profile.key.get(..1).unwrap_or_default(),
            ..*profile
        };
        let hypothesis = best.to_hypothesis();
        validate(
            &lenient,
            &hypothesis,
            None,
            &best.evidence,
            &[],
            incident,
            context,
        )
        .ok()?;
        check_no_competing_cause(&best).ok()?;
        let is_worth_trying = self.confidence(&best) >= KNOWN_CAUSE_PROBABILITY_MIN
            && best.evidence.iter().all(|e| e.weight > -MODERATE_WEIGHT)
            && action.kind() != RemediationKind::SetReplicaBounds
            && !(incident.is_mild()
                || may_stop_all_pods(&action, context)
                || has_recovered(service, context))
            && self_healing_reason(incident, context, Some(profile), &self.engine.settings)
                .is_none();
        let since = context.readings.get(service)?.harmed_since()?;
        is_worth_trying.then(|| Lead {
            clause: (profile.clause)(&service.name),
            evidence: Vec::new(),
            act_from: since.plus_ms(patience_for_guess_ms(service, context)),
            confidence: best.probability,
            doubt: Some(NOT_CERTAIN),
            advice: None,
        })
    }

    /// The lead is about the first cause in `weighed`.
    pub(super) fn follow_lead(&self, lead: Lead) -> PortResult<Candidate> {
        if self.context.now < lead.act_from {
            let why = format!("{}, but only for a short time so far", lead.clause);
            return Ok(Candidate::wait("lead_is_young", why));
        }
        let cause = &self.weighed[0];
        // The lead replaces the evidence that the cause requires otherwise.
        let profile = CauseProfile {
            key: &[],
            standalone: true,
            ..*cause.profile
        };
        let action = remedy_for_lead(cause, self.incident, self.context);
        Ok(match self.validate_cause(cause, &profile, action)? {
            Ok(mut candidate) => {
                let doubt = lead.doubt.or((!self.is_sure(cause)).then_some(NOT_CERTAIN));
                candidate
                    .objections
                    .extend(doubt.map(|why| Force::Doubt.raise("lead_is_unproven", why)));
                if let Source::Cause(finding) = &mut candidate.source {
                    finding.advice = lead.advice;
                }
                candidate
            }
            Err(HypothesisRejection::Contradicted(why)) => {
                Candidate::no_cause(Abstention::Contradicted { why })
            }
            Err(_) => Candidate::no_cause(Abstention::UnknownCause),
        })
    }
}
