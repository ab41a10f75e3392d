//! Tests the compression of passages on public runbooks and alerts.
//!
//! The test is ignored without `PICKET_DATA`, and fails if it is set and the data is missing.

use crate::dataset_path;
use picket_diagnosis::Retriever;
use picket_diagnosis::compress::estimate_token_count;
use picket_evaluation::grounding::evaluate_compression;
use picket_evaluation::retrieval::{read_documents, read_queries};

#[test]
#[ignore = "needs PICKET_DATA"]
fn compression_preserves_best_passage() {
    let folder = dataset_path("runbooks");
    let retriever = Retriever::new(
        read_documents(&folder.join("documents.jsonl.xz")).unwrap(),
        None,
    )
    .unwrap();
    for named in [true, false] {
        let questions = read_queries(&folder.join("queries-dev.jsonl"), !named).unwrap();
        for target in [800, 400, 200] {
            let report =
                evaluate_compression(&retriever, &questions, target, &estimate_token_count, None)
                    .unwrap();
            println!("named {named}: {}", serde_json::to_string(&report).unwrap());
            assert!(
                report.tokens_max <= target && report.questions > 90,
                "{report:?}"
            );
            assert!(
                report.right_after >= report.right_before - 0.05,
                "{report:?}"
            );
        }
    }
}
