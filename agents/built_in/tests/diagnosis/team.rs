use super::causes::low_memory_limit_scene;
use super::{IncidentScene, built_in_catalogue, built_in_documents, parse_team_runbook};
use picket_core::anomaly::Symptom;
use picket_core::cause::Cause;
use picket_core::diagnosis::Diagnosis;
use picket_core::knowledge::Document;
use picket_diagnosis::team::{FoundPassage, QuantisedVector, TeamLibrary};
use picket_diagnosis::{EngineSettings, EvidenceEngine, Retriever};
use std::sync::Arc;

/// A library that returns the same runbook for every query. `is_confirmed` says whether an operator
/// has confirmed the runbook's cause and remedies.
struct SingleRunbookLibrary {
    is_confirmed: bool,
}

impl TeamLibrary for SingleRunbookLibrary {
    fn find(&self, _: &str, _: Option<&QuantisedVector>) -> Vec<FoundPassage> {
        let text = "# Container killed for memory\nIf a container was OOMKilled, ask Ann, then \
                    increase the memory limit.\n";
        let mut passage = parse_team_runbook("oom", text).unwrap().passages.remove(0);
        if !self.is_confirmed {
            (passage.cause, passage.remedies) = (None, Vec::new());
        }
        vec![FoundPassage {
            document: "team/oom".into(),
            title: "Ask Ann".into(),
            passage,
        }]
    }
}

fn diagnose(documents: Vec<Document>, scene: &IncidentScene, is_confirmed: bool) -> Diagnosis {
    let retriever = Retriever::new(documents, None)
        .unwrap()
        .with_team_library(Arc::new(SingleRunbookLibrary { is_confirmed }));
    EvidenceEngine::new(
        built_in_catalogue(),
        Arc::new(retriever),
        EngineSettings::default(),
    )
    .diagnose_sync(&scene.incident(), &scene.context)
    .unwrap()
}

fn is_cited(diagnosis: &Diagnosis) -> bool {
    diagnosis
        .evidence
        .iter()
        .any(|evidence| evidence.text.starts_with("Ask Ann, "))
}

#[test]
fn cites_team_runbook_alongside_built_in_runbooks() {
    let killed = diagnose(built_in_documents(), &low_memory_limit_scene(), false);
    assert!(is_cited(&killed), "{killed:?}");
    let filling = diagnose(
        built_in_documents(),
        &IncidentScene::new(600).with_symptom("cart", Symptom::DiskFilling, 540),
        false,
    );
    assert!(!is_cited(&filling), "{filling:?}");
}

#[test]
fn team_runbook_supports_action_once_confirmed() {
    let others: Vec<_> = built_in_documents()
        .into_iter()
        .filter(|document| document.cause != Some(Cause::MemoryLimitTooLow))
        .collect();
    let unconfirmed = diagnose(others.clone(), &low_memory_limit_scene(), false);
    assert!(
        is_cited(&unconfirmed) && unconfirmed.documents.is_empty(),
        "{unconfirmed:?}"
    );
    let confirmed = diagnose(others, &low_memory_limit_scene(), true);
    assert!(
        is_cited(&confirmed) && confirmed.documents == ["team/oom".into()],
        "{confirmed:?}"
    );
}
