use super::causes::low_memory_limit_scene;
use super::team_runbooks::{FixedResultLibrary, passages_of_runbook};
use super::*;
use picket_core::knowledge::Document;

/// Diagnoses with a library that returns the same runbook for every query. `is_confirmed` says
/// whether an operator has confirmed the runbook's cause and remedies.
fn diagnose(documents: Vec<Document>, scene: &IncidentScene, is_confirmed: bool) -> Diagnosis {
    let text = "# Container killed for memory\nIf a container was OOMKilled, ask Ann, then \
                increase the memory limit.\n";
    let mut found = passages_of_runbook("oom", text).remove(0);
    found.title = "Ask Ann".into();
    if !is_confirmed {
        (found.passage.cause, found.passage.remedies) = (None, Vec::new());
    }
    let library = Arc::new(FixedResultLibrary(vec![found]));
    let retriever = Retriever::new(documents, None).unwrap();
    scene.diagnose_by(&engine_with(Arc::new(retriever.with_team_library(library))))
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
