//! What models have contributed to a case.

use super::{IncidentCase, NextStep};
use picket_core::case_decision::CaseDecision;
use picket_core::diagnosis::Diagnosis;
use picket_core::investigation::Investigation;
use picket_core::mitigation::MITIGATION;

#[derive(Clone, Debug, Default)]
pub(crate) struct ModelWork {
    /// The investigation as it was last published.
    pub investigation: Option<Box<Investigation>>,
    /// Why their proposal was denied for good.
    pub(super) denial: Option<CaseDecision>,
}

impl ModelWork {
    /// Returns the step for a mitigation or a model's offer after one was denied.
    pub(super) fn step_after_denial(&self, diagnosis: &Diagnosis) -> Option<NextStep> {
        let why = self.denial.clone();
        why.filter(|_| is_stopgap(diagnosis)).map(NextStep::Abstain)
    }
}

impl IncidentCase {
    /// Returns the model that named the cause, unless the reasoner did.
    pub(crate) fn proposing_model(&self) -> Option<String> {
        let diagnosis = self
            .diagnosis
            .as_ref()
            .filter(|found| found.verdict.is_by_models());
        diagnosis.map(|one| one.reasoner.clone())
    }

    /// The denial of a mitigation or of a model's proposal does not end the case, because the
    /// reasoner may still find the cause.
    pub(crate) fn give_up_denied_proposal(&mut self) {
        if self.diagnosis.as_ref().is_some_and(is_stopgap) {
            self.models.denial.clone_from(&self.decision);
        } else {
            self.give_up();
        }
    }
}

fn is_stopgap(diagnosis: &Diagnosis) -> bool {
    diagnosis.verdict.is_by_models()
        || diagnosis
            .verdict
            .remedy()
            .is_some_and(|(cause, _)| cause == MITIGATION)
}
