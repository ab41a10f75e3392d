//! Follows the comparisons that point to a cause by themselves, and explains a shared fault.

use super::{EvidenceEngine, assign_evidence_ids, build_diagnosis, for_approval, is_protected};
use crate::calibration::Calibrator;
use crate::catalogue::{CauseProfile, Lead};
use crate::circumstances::may_stop_all_pods;
use crate::experience::reject_repeated_failure;
use crate::mitigation::patience_for_guess_ms;
use crate::reason::ScoredCause;
use crate::remedy::{choose_remedy, remedy_for_lead};
use crate::self_healing::{has_recovered, self_healing_reason, symptoms_ended_reason};
use crate::signs::DiagnosticSignEvaluator;
use crate::validate::{check_no_competing_cause, validate};
use crate::weights::{DECISIVE_WEIGHT, MODERATE_WEIGHT};
use picket_core::action::RemediationKind;
use picket_core::anomaly::{Anomaly, SHARED_FAULT};
use picket_core::diagnosis::{Abstention, Diagnosis, Verdict};
use picket_core::evidence::{Evidence, EvidenceSource};
use picket_core::ids::ServiceId;
use picket_core::incident::Incident;
use picket_core::ports::{DiagnosisContext, PortResult};
use std::collections::BTreeSet;

/// Maximum number of services that are searched for leads.
const SERVICES_MAX: usize = 12;
/// Maximum number of victims that a sentence names.
const NAMED_VICTIMS_MAX: usize = 3;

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
    }
}

impl EvidenceEngine {
    /// Returns the diagnosis from the first lead that `accepts` lets pass, and puts its cause first
    /// in `weighed`.
    pub(super) fn follow_leads(
        &self,
        incident: &Incident,
        context: &DiagnosisContext,
        calibrator: &Calibrator,
        weighed: &mut Vec<ScoredCause>,
        accepts: fn(&Lead) -> bool,
    ) -> PortResult<Option<Diagnosis>> {
        let accused = incident.anomalies.iter().filter_map(|a| a.peer.as_ref());
        let services = [&incident.service]
            .into_iter()
            .chain(accused)
            .chain(&incident.services);
        let mut seen = BTreeSet::new();
        let mut profiles: Vec<_> = self
            .catalogue
            .profiles()
            .filter(|p| !p.leads.is_empty())
            .collect();
        profiles.sort_by_key(|profile| !profile.has_cheap_remedy);
        for service in services.filter(|one| seen.insert(*one)).take(SERVICES_MAX) {
            let signs = DiagnosticSignEvaluator::new(service, incident, context);
            for profile in &profiles {
                let lead = profile.leads.iter().find_map(|lead| lead(&signs));
                let Some(lead) = lead.filter(accepts) else {
                    continue;
                };
                let chosen = scored(profile, service, &lead, context);
                weighed.retain(|one| (one.cause, &one.service) != (chosen.cause, service));
                weighed.insert(0, chosen);
                return self
                    .diagnose_lead(&lead, incident, context, calibrator, weighed)
                    .map(Some);
            }
        }
        Ok(None)
    }

    /// Returns a lead with a doubt, if the most probable cause has a cheap remedy and little speaks
    /// against it. The built-in agents have mitigations instead.
    pub(super) fn lead_for_cheap_remedy(
        &self,
        best: &ScoredCause,
        incident: &Incident,
        context: &DiagnosisContext,
        calibrator: &Calibrator,
    ) -> Option<Lead> {
        let (profile, service) = (
            Some(best.profile).filter(|p| p.has_cheap_remedy)?,
            &best.service,
        );
        let action = choose_remedy(best, incident, context)?;
        let lenient = CauseProfile {
            key: profile.key.get(..1).unwrap_or_default(),
            ..*profile
        };
        let mut cited = best.clone();
        assign_evidence_ids(&mut cited.evidence);
        validate(
            &lenient,
            &cited.to_hypothesis(),
            None,
            &cited.evidence,
            &[],
            incident,
            context,
        )
        .ok()?;
        check_no_competing_cause(best).ok()?;
        let is_worth_trying = calibrator.apply(best.probability)
            >= super::KNOWN_CAUSE_PROBABILITY_MIN
            && best.evidence.iter().all(|e| e.weight > -MODERATE_WEIGHT)
            && action.kind() != RemediationKind::SetReplicaBounds
            && !(incident.is_mild()
                || may_stop_all_pods(&action, context)
                || has_recovered(service, context))
            && self_healing_reason(incident, context, Some(profile), &self.settings).is_none();
        let since = context.readings.get(service)?.harmed_since()?;
        is_worth_trying.then(|| Lead {
            clause: (profile.clause)(&service.name),
            evidence: Vec::new(),
            act_from: since.plus_ms(patience_for_guess_ms(service, context)),
            confidence: best.probability,
            doubt: Some("the cause is not certain"),
            advice: None,
        })
    }

    pub(super) fn diagnose_lead(
        &self,
        lead: &Lead,
        incident: &Incident,
        context: &DiagnosisContext,
        calibrator: &Calibrator,
        weighed: &[ScoredCause],
    ) -> PortResult<Diagnosis> {
        let chosen = &weighed[0];
        let abstain = |why| self.abstain(incident, context, calibrator, weighed, why);
        if context.now < lead.act_from {
            let why = format!("{}, but only for a short time so far", lead.clause);
            return Ok(abstain(Abstention::SelfHealing { why }));
        }
        let protected = is_protected(&chosen.service, context);
        let action = remedy_for_lead(chosen, incident, context).filter(|_| !protected);
        let passages = self.search_passages(incident, chosen, action.as_ref())?;
        // The lead replaces the evidence that the cause requires otherwise.
        let profile = CauseProfile {
            key: &[],
            standalone: true,
            ..*chosen.profile
        };
        let (hypothesis, remedy) = (chosen.to_hypothesis(), action.as_ref());
        let checked = reject_repeated_failure(chosen, remedy, context).and_then(|()| {
            validate(
                &profile,
                &hypothesis,
                remedy,
                &chosen.evidence,
                &passages,
                incident,
                context,
            )
        });
        let documents = match checked {
            Ok(documents) => documents,
            Err(crate::validate::HypothesisRejection::Contradicted(why)) => {
                return Ok(abstain(Abstention::Contradicted { why }));
            }
            Err(_) => return Ok(abstain(Abstention::UnknownCause)),
        };
        let mut found = build_diagnosis(
            incident, context, weighed, 0, action, protected, documents, &passages,
        );
        found.confidence = calibrator.apply(chosen.probability);
        let is_unsure = found.confidence < self.required_confidence(chosen.profile);
        if let Some(why) = lead
            .doubt
            .or(is_unsure.then_some("the cause is not certain"))
        {
            found = for_approval(found, why);
        }
        if let Some(advice) = &lead.advice {
            found.add_warning(advice);
        }
        Ok(found)
    }

    /// Says what the victims suffer from. Only the thing that they share may get a remedy, and only
    /// for symptoms of its own.
    pub(super) fn explain_shared_fault(
        &self,
        incident: &Incident,
        fault: &Anomaly,
        context: &DiagnosisContext,
    ) -> PortResult<Diagnosis> {
        let root = &incident.service;
        let part = |keeps: &dyn Fn(&Anomaly) -> bool| Incident {
            anomalies: (incident.anomalies.iter())
                .filter(|a| a.symptom != SHARED_FAULT && keeps(a))
                .cloned()
                .collect(),
            ..incident.clone()
        };
        let of_root = Incident {
            services: vec![root.clone()],
            subgraph: Vec::new(),
            ..part(&|a| a.service == *root)
        };
        let victims: Vec<_> = incident
            .services
            .iter()
            .filter(|one| *one != root)
            .collect();
        let named = victims.iter().take(NAMED_VICTIMS_MAX);
        let mut named: Vec<_> = named
            .map(|v| format!("{}/{}", v.namespace, v.name))
            .collect();
        if victims.len() > named.len() {
            named.push(format!("and {} more", victims.len() - named.len()));
        }
        let what = format!("{}. It affects {}.", fault.series, named.join(", "));
        let own = self.diagnose_sync(&of_root, context)?;
        let mut found = if own
            .verdict
            .remedy()
            .is_some_and(|(_, action)| action.service == *root)
        {
            let sentence = format!("{what} {}", own.sentence);
            Diagnosis { sentence, ..own }
        } else {
            let all = part(&|_| true);
            let ended = symptoms_ended_reason(&all, context, &self.settings);
            let why = ended.map_or(Abstention::LeftToPerson, |why| Abstention::SelfHealing {
                why,
            });
            Diagnosis {
                sentence: format!("{what} Picket proposes nothing for them."),
                ..self.abstain(&all, context, &Calibrator::default(), &[], why)
            }
        };
        if let Verdict::Cause { .. } = found.verdict {
            found = for_approval(found, "many workloads depend on it");
        }
        let evidence = Evidence {
            id: String::new(),
            source: EvidenceSource::Graph,
            text: fault.series.clone(),
            weight: 0.0,
            at: fault.last_seen,
        };
        found.evidence.insert(0, evidence);
        assign_evidence_ids(&mut found.evidence);
        Ok(found)
    }
}
