//! Puts the remedy of a catalogued cause to the objections, and looks for a mitigation if no remedy
//! is left.

use super::{EvidenceEngine, for_approval};
use crate::calibration::Calibrator;
use crate::mitigation::{
    Candidate, Facts, Objection, Offer, assess, choose_offer, erases_data, objections_to,
};
use crate::reason::ScoredCause;
use crate::size::default_remedy_for;
use picket_core::action::{Action, RemediationKind};
use picket_core::anomaly::Symptom;
use picket_core::cause::Cause;
use picket_core::diagnosis::{Abstention, Diagnosis, Verdict};
use picket_core::incident::Incident;
use picket_core::mitigation::{Assessment, MITIGATION};
use picket_core::ports::{DiagnosisContext, PortResult};

impl EvidenceEngine {
    /// Returns the strongest objection to a remedy. It is judged with and without the texts of
    /// errors, so that no text can clear the way for it.
    pub(super) fn review(
        &self,
        (cause, action): (Cause, &Action),
        scene: (&Incident, &DiagnosisContext),
    ) -> PortResult<(Option<Objection>, Option<Assessment>)> {
        let (mut all, mut assessment) = (Vec::new(), None);
        let applies = !scene.1.mitigations.permitted.is_empty();
        for retriever in [Some(&*self.retriever), None] {
            if applies
                && let Some(facts) =
                    Facts::gather(&action.service, scene, &self.settings, retriever)?
            {
                all.extend(objections_to(&Candidate::for_cause(cause, action), &facts));
                assessment.get_or_insert_with(|| assess(&facts));
            }
        }
        // This holds without harm too, as for a forecast. Pods that crash have lost their data already.
        let has_crashed = scene
            .0
            .symptoms_of(&action.service)
            .iter()
            .any(|one| matches!(one, Symptom::OomKilled | Symptom::CrashLoop));
        if applies && erases_data(action, scene.1) && !has_crashed {
            all.push(Objection::Doubt("it erases data".to_owned()));
        }
        Ok((all.into_iter().min_by_key(Objection::rank), assessment))
    }

    pub(super) fn mitigate(
        &self,
        mut found: Diagnosis,
        scene: (&Incident, &DiagnosisContext),
        calibrator: &Calibrator,
        weighed: &[ScoredCause],
    ) -> PortResult<Diagnosis> {
        let (incident, context) = scene;
        if context.mitigations.permitted.is_empty() {
            return Ok(found);
        }
        let abstain = |why| self.abstain(incident, context, calibrator, weighed, why);
        if let Some((cause, action)) = found.verdict.remedy() {
            let was_tried = context
                .mitigations
                .has_tried(action.kind(), &action.service);
            let (objection, assessment) = self.review((cause, action), scene)?;
            found.details.assessment = assessment.map(Box::new);
            match objection {
                _ if was_tried => {}
                Some(Objection::Veto(why)) => found = abstain(Abstention::Contradicted { why }),
                Some(Objection::Wait(why)) => return Ok(abstain(Abstention::SelfHealing { why })),
                Some(Objection::Doubt(why)) if matches!(found.verdict, Verdict::Cause { .. }) => {
                    return Ok(for_approval(found, &why));
                }
                _ => return Ok(found),
            }
        } else if self.is_left_to_cause(&found, scene, calibrator, weighed)? {
            return Ok(found);
        }
        let retriever = Some(&*self.retriever);
        let Some(facts) = Facts::gather(&incident.service, scene, &self.settings, retriever)?
        else {
            return Ok(found);
        };
        let (offer, assessment) = choose_offer(&facts);
        match (offer, &found.verdict) {
            (Offer::Now(action), _) => {
                let (cause, by_model) = (MITIGATION, false);
                found = abstain(Abstention::Offered {
                    cause,
                    action,
                    by_model,
                });
                // The confidence is in a cause, and a mitigation claims none.
                found.confidence = 0.0;
            }
            (
                Offer::Later(why),
                Verdict::Abstained { .. }
                | Verdict::Cause {
                    action: Some(_), ..
                },
            ) => {
                found = abstain(Abstention::SelfHealing { why });
            }
            (_, Verdict::Cause { cause, .. })
                if assessment.meaning.is_none() || self.explains(*cause) =>
            {
                return Ok(found);
            }
            _ => {}
        }
        found.details.assessment = Some(Box::new(assessment));
        Ok(found)
    }

    /// A cause that only says where requests wait tells less than an error does.
    fn explains(&self, cause: Cause) -> bool {
        let remedies = self.catalogue.get(cause).map(|known| known.remedies);
        !matches!(remedies, Some([] | [RemediationKind::RolloutRestart]))
    }

    /// Returns true if a cause was detected directly, or if its remedy only waits for its time.
    fn is_left_to_cause(
        &self,
        found: &Diagnosis,
        scene: (&Incident, &DiagnosisContext),
        calibrator: &Calibrator,
        weighed: &[ScoredCause],
    ) -> PortResult<bool> {
        match &found.verdict {
            Verdict::Cause { cause, .. } => {
                return Ok(self
                    .catalogue
                    .get(*cause)
                    .is_some_and(|known| known.standalone));
            }
            Verdict::Abstained {
                why: Abstention::SelfHealing { .. },
            } => {}
            Verdict::Abstained { .. } => return Ok(false),
        }
        for one in weighed {
            let is_sure =
                calibrator.apply(one.probability) >= self.required_confidence(one.profile);
            if is_sure && one.profile.excludes_others {
                return Ok(true);
            }
            if is_sure && let Some(action) = default_remedy_for(one.profile, &one.service, scene.1)
                // Only a remedy that may run by itself is worth a longer wait than an offer.
                && self.review((one.cause, &action), scene)?.0.is_none()
            {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
