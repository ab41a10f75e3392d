//! Follows the comparisons that point to a cause by themselves.

use super::Inquiry;
use super::choice::{Candidate, Source};
use super::report::assign_evidence_ids;
use crate::catalogue::{CauseProfile, Lead};
use crate::mitigation::Force;
use crate::reason::{ScoredCause, suspected_services};
use crate::remedy::remedy_for_lead;
use crate::signs::DiagnosticSignEvaluator;
use crate::validate::HypothesisRejection;
use crate::weights::DECISIVE_WEIGHT;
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
        about: Some(service.clone()),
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
