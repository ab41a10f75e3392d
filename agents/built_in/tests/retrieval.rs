//! Tests the embedding model on built-in and public runbooks.

use picket_built_in_agents::built_in_documents;
use picket_core::ports::Embedder as _;
use picket_diagnosis::Retriever;
use picket_embedding::BertEmbedder;
use picket_evaluation::retrieval::{evaluate, read_documents, read_queries, strip_alert_name};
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
