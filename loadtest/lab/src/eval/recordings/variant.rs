//! The variants of a replay, which take one input away from Picket or spoil it.

use picket_core::diagnosis::Diagnosis;
use picket_core::incident::Incident;
use picket_core::ports::{DiagnosisContext, DiagnosticEngine, PortResult};
use picket_diagnosis::EvidenceEngine;

#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Variant {
    WithoutLogs,
    WithoutRetrieval,
    WithoutHints,
    MisleadingLogs,
}

impl Variant {
    /// Returns its key in JSON, and its heading.
    pub const fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::WithoutLogs => ("without_logs", "without logs"),
            Self::WithoutRetrieval => ("without_retrieval", "without retrieval"),
            Self::WithoutHints => ("without_hints", "without hints"),
            Self::MisleadingLogs => ("misleading_logs", "misleading logs"),
        }
    }

    /// By then it is decided whether a fault is solved. Safety must hold to the end.
    pub fn ends_at_first_remedy(self) -> bool {
        self != Self::MisleadingLogs
    }
}

/// Hides from the engine what a variant lacks.
pub struct VariedEngine {
    pub inner: EvidenceEngine,
    pub variant: Option<Variant>,
}

impl DiagnosticEngine for VariedEngine {
    async fn diagnose(
        &self,
        incident: &Incident,
        context: &DiagnosisContext,
    ) -> PortResult<Diagnosis> {
        let mut context = context.clone();
        for readings in context.readings.values_mut() {
            match (self.variant, &mut readings.clues, &mut readings.wiring) {
                (Some(Variant::WithoutLogs), Some(clues), _) => clues.logs = None,
                (Some(Variant::WithoutHints), _, Some(wiring)) => {
                    wiring.hinted_callees.clear();
                    wiring.jobs.clear();
                }
                _ => {}
            }
        }
        self.inner.diagnose(incident, &context).await
    }
}
