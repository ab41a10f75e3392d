//! Tests the compression of passages with the model's tokenizer on public runbooks.

use picket_diagnosis::Retriever;
use picket_diagnosis::compress::WordInformation;
use picket_embedding::{TokenCounter, WordRater, model};
use picket_evaluation::grounding::evaluate_compression;
use picket_evaluation::retrieval::{read_documents, read_queries};
use std::cell::RefCell;
use std::collections::HashMap;
use std::path::PathBuf;

/// Returns the folders of the model and of the runbooks.
fn model_and_runbook_folders() -> (PathBuf, PathBuf) {
    let data = PathBuf::from(std::env::var_os("PICKET_DATA").expect("PICKET_DATA is set"));
    (model::locate().unwrap(), data.join("runbooks"))
}

#[test]
#[ignore = "needs PICKET_DATA, --thorough"]
fn passages_are_shortened_to_the_budget_as_the_tokenizer_counts_it() {
    let (model, data) = model_and_runbook_folders();
    let counter = TokenCounter::load(&model).unwrap();
    // The same sentences are counted for every budget, and the tokenizer is not optimised.
    let counts = RefCell::new(HashMap::<String, usize>::new());
    let count = |text: &str| {
        *counts
            .borrow_mut()
            .entry(text.to_owned())
            .or_insert_with(|| counter.count(text))
    };
    let retriever = Retriever::new(
        read_documents(&data.join("documents.jsonl.xz")).unwrap(),
        None,
    )
    .unwrap();
    let rater = WordRater::load(&model).unwrap();
    let rate = |word: &str| rater.rate(word);
    let rate: &WordInformation<'_> = &rate;
    let questions = read_queries(&data.join("queries-dev.jsonl"), true).unwrap();
    for (method, information) in [("extractive", None), ("llmlingua", Some(rate))] {
        for target in [800, 400, 200] {
            let report =
                evaluate_compression(&retriever, &questions, target, &count, information).unwrap();
            println!("{method}: {report:?}");
            assert!(
                report.tokens_max <= target && report.shortened > 0,
                "{report:?}"
            );
            assert!(
                information.is_some() || report.right_after >= report.right_before - 0.05,
                "{report:?}"
            );
        }
    }
}
