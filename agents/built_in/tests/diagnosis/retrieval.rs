//! Tests the embedding model on built-in and public runbooks.

use picket_built_in_agents::built_in_documents;
use picket_core::ports::Embedder as _;
use picket_diagnosis::Retriever;
use picket_embedding::BertEmbedder;
use picket_evaluation::retrieval::{evaluate, read_documents, read_queries, strip_alert_name};
use picket_knowledge::embed_hash::HashEmbedder;
use std::path::PathBuf;
use std::sync::Arc;

#[test]
#[ignore = "needs the model"]
fn passes_conformance_suite() {
    picket_knowledge::conformance::assert_embedder_conforms(
        &BertEmbedder::locate_and_load().unwrap(),
    );
}

#[test]
#[ignore = "needs the model"]
fn similar_meaning_outranks_shared_words() {
    let embedder = BertEmbedder::locate_and_load().unwrap();
    let texts = [
        "the process ran out of RAM and was terminated",
        "OOMKilled: memory limit exceeded",
        "the process was renamed and the plan terminated",
    ];
    let vectors = embedder.embed(&texts.map(String::from)).unwrap();
    let cosine = |a: usize, b: usize| {
        vectors[a]
            .iter()
            .zip(&vectors[b])
            .map(|(x, y)| x * y)
            .sum::<f32>()
    };
    assert_eq!(embedder.dimension(), 384);
    assert!(
        cosine(0, 1) > cosine(0, 2),
        "{} against {}",
        cosine(0, 1),
        cosine(0, 2)
    );
}

#[test]
#[ignore = "needs the model"]
fn runbooks_are_found_by_their_meaning() {
    let embedder = BertEmbedder::locate_and_load().unwrap();
    let retriever = Retriever::new(built_in_documents(), Some(Arc::new(embedder))).unwrap();
    let asked = [
        (
            "RAM ceiling reached, process terminated by the kernel again and again",
            "memory-limit-too-low",
        ),
        (
            "the new release throws exceptions, go back to the version before",
            "rollback-safely",
        ),
        ("storage almost exhausted", "disk-filling"),
        ("names of hosts cannot be resolved", "dns-failure"),
    ];
    for (query, expected) in asked {
        let found: Vec<_> = retriever
            .search(query, 5)
            .unwrap()
            .into_iter()
            .map(|p| p.document.0)
            .collect();
        assert!(
            found.iter().any(|d| d == expected),
            "{query}: {expected} is not among {found:?}"
        );
    }
}

#[test]
#[ignore = "needs PICKET_DATA, the model, --thorough"]
fn finds_runbooks_for_alerts_without_alert_names() {
    let set = PathBuf::from(std::env::var_os("PICKET_DATA").expect("PICKET_DATA is set"))
        .join("runbooks");
    let embedder = BertEmbedder::locate_and_load().unwrap();
    let corpus = read_documents(&set.join("documents.jsonl.xz"))
        .unwrap()
        .iter()
        .map(strip_alert_name)
        .collect();
    let asked = read_queries(&set.join("queries-dev.jsonl"), true).unwrap();
    let retriever = Retriever::new(corpus, Some(Arc::new(embedder))).unwrap();
    let report = evaluate(&retriever, &asked, || 0.0, |_, _| ()).unwrap();
    eprintln!(
        "recall@1 {:.3}, recall@5 {:.3}, MRR {:.3}",
        report.recall_at_1, report.recall_at_5, report.mrr
    );
    assert!(
        report.recall_at_1 >= 0.82 && report.recall_at_5 >= 0.96,
        "{report:?}"
    );
}

#[derive(Debug, Default)]
struct Explained {
    right: usize,
    wrong: Vec<&'static str>,
    missed: Vec<&'static str>,
    /// Harmless or unrelated lines that got a runbook.
    needless: Vec<&'static str>,
}

fn explain_messages(retriever: &Retriever, part: &str) -> Explained {
    let mut result = Explained::default();
    let lines = include_str!("../error_messages.tsv").lines();
    for line in lines.filter_map(|line| line.strip_prefix(part)) {
        let (label, message) = line.trim_start().split_once('\t').unwrap();
        match (label, retriever.explain_error(message).unwrap()) {
            ("none", None) => {}
            ("none", Some(_)) => result.needless.push(message),
            (_, None) => result.missed.push(message),
            (_, Some(found)) if found.id.0 == format!("error-{label}") => result.right += 1,
            (_, Some(_)) => result.wrong.push(message),
        }
    }
    let counts = [&result.wrong, &result.missed, &result.needless].map(Vec::len);
    eprintln!(
        "{part}: {} right; wrong, missed, needless: {counts:?}",
        result.right
    );
    result
}

fn assert_explains_common_errors(retriever: &Retriever) {
    let common = explain_messages(retriever, "always");
    let mistakes = [common.wrong, common.missed, common.needless].concat();
    assert!(common.right > 0 && mistakes.is_empty(), "{mistakes:#?}");
}

#[test]
fn explains_common_errors_without_a_model() {
    assert_explains_common_errors(
        &Retriever::new(Vec::new(), Some(Arc::new(HashEmbedder))).unwrap(),
    );
}

#[test]
fn explains_errors_of_other_programs_by_keywords() {
    let report = explain_messages(&Retriever::new(Vec::new(), None).unwrap(), "report");
    assert!(
        report.right >= 34 && report.wrong.len() <= 6 && report.needless.is_empty(),
        "{report:#?}"
    );
}

#[test]
#[ignore = "needs the model"]
fn explains_errors_of_other_programs_by_meaning() {
    let embedder = BertEmbedder::locate_and_load().unwrap();
    let retriever = Retriever::new(Vec::new(), Some(Arc::new(embedder))).unwrap();
    assert_explains_common_errors(&retriever);
    let tune = explain_messages(&retriever, "tune");
    assert!(
        tune.right >= 51 && tune.wrong.len() + tune.needless.len() <= 3,
        "{tune:#?}"
    );
    let report = explain_messages(&retriever, "report");
    assert!(
        report.right >= 43 && report.wrong.len() + report.needless.len() <= 13,
        "{report:#?}"
    );
}
