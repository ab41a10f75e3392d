//! Checks that the search without an embedding model reaches minimum scores on the public runbooks.
//! The search with the model is tested in `shared/embedding/src/tests.rs`.
//!
//! The tests are ignored without `PICKET_DATA`, and fail if it is set and the data is missing.

use crate::dataset_path;
use picket_diagnosis::Retriever;
use picket_evaluation::retrieval::{
    RetrievalReport, evaluate, read_documents, read_queries, strip_alert_name,
};
use std::time::Instant;

/// Evaluates the search without an embedding model on the runbooks in `PICKET_DATA`. With `hard`,
/// alert names are removed from queries and documents.
fn evaluate_keyword_search(hard: bool) -> RetrievalReport {
    let set = dataset_path("runbooks");
    let asked = read_queries(&set.join("queries-dev.jsonl"), hard).unwrap();
    let mut runbooks = read_documents(&set.join("documents.jsonl.xz")).unwrap();
    if hard {
        runbooks = runbooks.iter().map(strip_alert_name).collect();
    }
    let retriever = Retriever::new(runbooks, None).unwrap();
    let started = Instant::now();
    let report = evaluate(
        &retriever,
        &asked,
        || started.elapsed().as_secs_f64() * 1000.0,
        |_, _| (),
    )
    .unwrap();
    eprintln!(
        "hard {hard}: recall@1 {:.3}, recall@5 {:.3}, MRR {:.3}",
        report.recall_at_1, report.recall_at_5, report.mrr
    );
    report
}

#[test]
#[ignore = "needs PICKET_DATA"]
fn keyword_search_meets_recall_with_names() {
    let report = evaluate_keyword_search(false);
    assert_eq!(report.queries_without_document, 0);
    assert!(
        report.recall_at_1 >= 0.89 && report.recall_at_5 >= 0.98,
        "{report:?}"
    );
}

#[test]
#[ignore = "needs PICKET_DATA"]
fn keyword_search_meets_recall_without_names() {
    let report = evaluate_keyword_search(true);
    assert!(
        report.recall_at_1 >= 0.70 && report.recall_at_5 >= 0.92,
        "{report:?}"
    );
}
