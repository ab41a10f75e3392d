//! Checks that the search without an embedding model reaches minimum scores on the public runbooks,
//! if they are there. The search with the model is tested in `shared/embedding/src/tests.rs`.

use picket_diagnosis::Retriever;
use picket_evaluation::retrieval::{RetrievalReport, documents, evaluate, strip_alert_name, questions};
use std::path::PathBuf;
use std::time::Instant;

/// Evaluates the data set in `PICKET_DATA` or in `shared/data` beside the repository. Returns
/// `None` if it is missing.
fn report(hard: bool) -> Option<RetrievalReport> {
    let beside = || PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../../shared/data");
    let set = std::env::var_os("PICKET_DATA").map_or_else(beside, PathBuf::from).join("runbooks");
    if !set.exists() {
        eprintln!("skipped: no {} (set PICKET_DATA)", set.display());
        return None;
    }
    let asked = questions(&set.join("queries-dev.jsonl"), hard).unwrap();
    let mut runbooks = documents(&set.join("documents.jsonl.xz")).unwrap();
    if hard {
        runbooks = runbooks.iter().map(strip_alert_name).collect();
    }
    let retriever = Retriever::new(runbooks, None).unwrap();
    let started = Instant::now();
    let report = evaluate(&retriever, &asked, || started.elapsed().as_secs_f64() * 1000.0, |_, _| ()).unwrap();
    eprintln!("hard {hard}: recall@1 {:.3}, recall@5 {:.3}, MRR {:.3}", report.recall_at_1, report.recall_at_5, report.mrr);
    Some(report)
}

#[test]
fn keyword_search_meets_recall_with_names() {
    let Some(report) = report(false) else { return };
    assert_eq!(report.queries_without_document, 0);
    assert!(report.recall_at_1 >= 0.89 && report.recall_at_5 >= 0.98, "{report:?}");
}

#[test]
fn keyword_search_meets_recall_without_names() {
    let Some(report) = report(true) else { return };
    assert!(report.recall_at_1 >= 0.70 && report.recall_at_5 >= 0.92, "{report:?}");
}
