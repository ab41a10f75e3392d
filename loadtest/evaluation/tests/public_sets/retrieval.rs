//! Checks that the search without an embedding model reaches minimum scores on the public runbooks,
//! if they are there. The search with the model is tested in `shared/embedding/src/tests.rs`.

use crate::data;
use picket_diagnosis::Retriever;
use picket_evaluation::retrieval::{
    RetrievalReport, documents, evaluate, questions, strip_alert_name,
};
use std::time::Instant;

/// Evaluates the data set in `PICKET_DATA` or in `shared/data` beside the repository. Returns
/// `None` if it is missing.
fn report(hard: bool) -> RetrievalReport {
    let set = data("runbooks");
    let asked = questions(&set.join("queries-dev.jsonl"), hard).unwrap();
    let mut runbooks = documents(&set.join("documents.jsonl.xz")).unwrap();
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
#[cfg_attr(not(picket_data), ignore = "PICKET_DATA is not set")]
fn keyword_search_meets_recall_with_names() {
    let report = report(false);
    assert_eq!(report.queries_without_document, 0);
    assert!(
        report.recall_at_1 >= 0.89 && report.recall_at_5 >= 0.98,
        "{report:?}"
    );
}

#[test]
#[cfg_attr(not(picket_data), ignore = "PICKET_DATA is not set")]
fn keyword_search_meets_recall_without_names() {
    let report = report(true);
    assert!(
        report.recall_at_1 >= 0.70 && report.recall_at_5 >= 0.92,
        "{report:?}"
    );
}
