//! Offers a cheap remedy for approval if its cause leads but is too uncertain to act on.

use super::{EvidenceEngine, KNOWN_CAUSE_PROBABILITY_MIN, assign_evidence_ids, is_protected};
use crate::calibration::Calibrator;
use crate::catalogue::CauseProfile;
use crate::circumstances::{may_stop_all_pods, reason_to_wait, warnings_for_approver};
use crate::experience::reject_repeated_failure;
use crate::intervals::window_for_reports_ms;
use crate::reason::ScoredCause;
use crate::remedy::choose_remedy;
use crate::self_healing::{has_recovered, self_healing_reason};
use crate::validate::{check_no_competing_cause, validate};
use crate::weights::MODERATE_WEIGHT;
use picket_core::action::RemediationKind;
use picket_core::diagnosis::{Abstention, Diagnosis};
use picket_core::incident::Incident;
use picket_core::ports::{DiagnosisContext, PortResult};

/// Requests must be slow or failing for this long, and for this many reports, before a person is
/// asked. By then a short disturbance is over, and metrics have shown any better cause.
const HARM_BEFORE_OFFER_MS: i64 = 60_000;
const HARM_BEFORE_OFFER_REPORTS: i64 = 3;
/// If the callees are unknown, one that hangs shows only in its CPU, which takes this long.
const HARM_BEFORE_BLIND_OFFER_MS: i64 = 135_000;

impl EvidenceEngine {
    /// Returns the offer, or an abstention while it is too early for it. Returns `None` if there is
    /// nothing to offer.
    pub(super) fn offer_cheap_remedy(
        &self,
        incident: &Incident,
        context: &DiagnosisContext,
        calibrator: &Calibrator,
        weighed: &[ScoredCause],
    ) -> PortResult<Option<Diagnosis>> {
        let is_worth_trying = |best: &&ScoredCause| {
            best.profile.has_cheap_remedy
                && !incident.is_mild()
                && calibrator.apply(best.probability) >= KNOWN_CAUSE_PROBABILITY_MIN
                && best.evidence.iter().all(|e| e.weight > -MODERATE_WEIGHT)
                && !is_protected(best, context)
        };
        let Some(mut best) = weighed.first().filter(is_worth_trying).cloned() else {
            return Ok(None);
        };
        let action = choose_remedy(&best, incident, context).filter(|action| {
            action.kind() != RemediationKind::SetReplicaBounds
                && !may_stop_all_pods(action, context)
                && reason_to_wait(action, context).is_none()
        });
        let readings = context.readings.get(&best.service);
        let Some((action, since)) = action.zip(readings.and_then(|r| r.harmed_since())) else {
            return Ok(None);
        };
        assign_evidence_ids(&mut best.evidence);
        let passages = self.search_passages(incident, &best, Some(&action))?;
        let checked = check_no_competing_cause(&best)
            .and_then(|()| reject_repeated_failure(&best, Some(&action), context))
            .and_then(|()| {
                let (hypothesis, evidence) = (best.to_hypothesis(), &best.evidence);
                let key = best.profile.key.get(..1).unwrap_or_default();
                validate(
                    &CauseProfile {
                        key,
                        ..*best.profile
                    },
                    &hypothesis,
                    Some(&action),
                    evidence,
                    &passages,
                    incident,
                    context,
                )
            });
        let Ok(documents) = checked else {
            return Ok(None);
        };
        let abstain = |why| self.abstain(incident, context, calibrator, weighed, why);
        let (service, harm_ms) = (&best.service, context.now.since_ms(since).max(0));
        let least_ms = match readings.and_then(|r| r.clues.as_ref()) {
            Some(clues) if clues.callees_unknown => HARM_BEFORE_BLIND_OFFER_MS,
            _ => HARM_BEFORE_OFFER_MS,
        };
        let needed_ms =
            window_for_reports_ms(least_ms, HARM_BEFORE_OFFER_REPORTS, service, context);
        let wait = (harm_ms < needed_ms)
            .then(|| {
                format!(
                    "{} has been degraded for only {} s",
                    service.name,
                    harm_ms / 1000
                )
            })
            .or_else(|| {
                has_recovered(service, context)
                    .then(|| format!("the latest requests to {} went well", service.name))
            })
            .or_else(|| self_healing_reason(incident, context, Some(best.profile), &self.settings));
        if let Some(why) = wait {
            return Ok(Some(abstain(Abstention::SelfHealing { why })));
        }
        let warnings = warnings_for_approver(&action, context);
        let cause = best.cause;
        let mut offer = abstain(Abstention::Offered {
            cause,
            action,
            by_model: false,
        });
        offer.sentence += &warnings;
        offer.documents = documents;
        Ok(Some(offer))
    }
}
