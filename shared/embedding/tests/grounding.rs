//! Tests compression and the semantic cache with the real model and the public runbooks,
//! if both are there (`PICKET_DATA` names the runbooks' folder; the default is
//! `shared/data` beside the workspace).

use picket_diagnosis::Retriever;
use picket_diagnosis::cache::CacheSettings;
use picket_embedding::{MiniLm, TokenCounter, model};
use picket_evaluation::grounding::{alerts, reuse, shortening};
use picket_evaluation::retrieval::{documents, questions};
use std::path::PathBuf;

/// Returns the folders of the model and of the runbooks.
fn folders() -> (PathBuf, PathBuf) {
    let data = PathBuf::from(std::env::var_os("PICKET_DATA").expect("PICKET_DATA is set"));
    (model::locate().unwrap(), data.join("runbooks"))
}

#[test]
#[cfg_attr(not(picket_data), ignore = "PICKET_DATA is not set")]
fn the_cache_never_answers_for_another_alert_where_plain_similarity_would() {
    let (model, data) = folders();
    let embedder = MiniLm::load(&model).unwrap();
    for named in [true, false] {
        let report = reuse(
            &alerts(&data.join("queries-dev.jsonl"), named).unwrap(),
            &embedder,
            CacheSettings::default(),
        )
        .unwrap();
        println!("named {named}: {report:?}");
        assert_eq!(report.false_hits, 0);
        assert!(report.hits * 100 >= report.askings * 95, "{report:?}");
        assert!(
            report.alike > 0,
            "the set holds alerts that plain similarity takes for one another: {report:?}"
        );
    }
}

#[test]
#[cfg_attr(not(picket_data), ignore = "PICKET_DATA is not set")]
fn passages_are_shortened_to_the_budget_as_the_tokenizer_counts_it() {
    let (model, data) = folders();
    let counter = TokenCounter::load(&model).unwrap();
    let retriever =
        Retriever::new(documents(&data.join("documents.jsonl.xz")).unwrap(), None).unwrap();
    for named in [true, false] {
        let questions = questions(&data.join("queries-dev.jsonl"), !named).unwrap();
        for target in [800, 400, 200] {
            let report =
                shortening(&retriever, &questions, target, &|text| counter.count(text)).unwrap();
            println!("named {named}: {report:?}");
            assert!(
                report.tokens_max <= target && report.shortened > 0,
                "{report:?}"
            );
            assert!(
                report.right_after >= report.right_before - 0.05,
                "{report:?}"
            );
        }
    }
}
