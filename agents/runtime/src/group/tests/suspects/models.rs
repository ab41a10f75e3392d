//! What the agent does with an investigation, and with the offer that follows from it.

use super::*;
use picket_core::approval::ApprovalReason;
use picket_core::diagnosis::Verdict;
use picket_core::ids::IncidentId;
use picket_core::investigation::{Investigation, InvestigationStep};

/// Passes the reasoner's remedy off as a model's for two minutes. Its investigation takes a step
/// whenever the agent looks.
struct ModelsFirst(EvidenceEngine, AtomicU32);

impl DiagnosticEngine for ModelsFirst {
    async fn diagnose(
        &self,
        incident: &Incident,
        context: &DiagnosisContext,
    ) -> PortResult<Diagnosis> {
        let mut diagnosis = self.0.diagnose(incident, context).await?;
        if let Some((cause, action)) = diagnosis.verdict.remedy()
            && context.now < CHANGED_AT.plus_ms(120_000)
        {
            diagnosis.verdict = Verdict::Offer {
                cause,
                action: action.clone(),
                reasons: vec![ApprovalReason::NamedByModels],
            };
            diagnosis.reasoner = "qwen".into();
        }
        Ok(diagnosis)
    }

    fn investigation(&self, _: &IncidentId) -> Option<Investigation> {
        let steps = self.1.fetch_add(1, Ordering::Relaxed) as usize;
        Some(Investigation {
            steps: vec![InvestigationStep::default(); steps],
            ..Investigation::default()
        })
    }
}

#[tokio::test]
async fn marks_a_models_proposal_and_goes_on_after_its_refusal() {
    let recorder = Recorder::default();
    let mut mesh = Mesh::with_engine(&recorder, |inner| ModelsFirst(inner, AtomicU32::new(0)));
    let broken = failing(
        vec![edit_of("Service", &["spec", "targetPort"], true)],
        None,
    );
    let record = mesh.run_until(100, &broken).await.unwrap();
    assert!(record.decision.unwrap().contains("not in force"));
    let steps = record.investigation.unwrap().steps.len();
    let record = mesh.run_until(105, &broken).await.unwrap();
    assert_eq!(record.investigation.unwrap().steps.len(), steps + 1);

    mesh.run_until(200, &broken).await;
    let proposals = recorder.coordinator.proposals();
    let marks: Vec<_> = proposals
        .iter()
        .map(|p| (p.model.as_deref(), p.approval_reasons.len()))
        .collect();
    assert_eq!(marks, [(Some("qwen"), 1), (None, 0)]);
}
