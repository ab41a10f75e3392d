//! Tests with a small handwritten data set.

use super::{evaluate, read_documents, read_queries, strip_alert_name};
use crate::DatasetError;
use crate::sample_set::SampleSet;
use picket_core::ids::DocumentId;
use picket_core::ports::Embedder;
use picket_diagnosis::Retriever;
use picket_diagnosis::embed_hash::HashEmbedder;
use std::cell::Cell;
use std::process::Command;
use std::sync::Arc;

const DOCUMENTS: &str = r##"{"id": "a:DiskNearlyFull", "title": "DiskNearlyFull", "text": "# DiskNearlyFull\n\n## Meaning\n\nA volume has little space left; `DISKNEARLYFULL` fires.", "repo": "r"}
{"id": "a:CertificateEnds", "title": "CertificateEnds", "text": "# CertificateEnds\n\n## Meaning\n\nA certificate is about to expire.\n\n## Mitigation\n\nRenew it."}

{"id": "a:QueueGrows", "title": "QueueGrows", "text": "# QueueGrows\n\n## Meaning\n\nConsumers are slower than producers; a volume of messages waits."}
"##;
const QUERIES: &str = r#"{"query": "Disk Nearly Full. The volume is running out of space", "query_no_name": "The volume is running out of space", "rel": ["a:DiskNearlyFull"]}
{"query": "Certificate Ends", "query_no_name": "it is about to expire", "rel": ["b:CertificateEnds", "a:CertificateEnds"]}
{"query": "a volume of messages waits", "query_no_name": "x", "rel": ["a:DiskNearlyFull"]}
{"query": "consumers", "query_no_name": "x", "rel": ["c:Gone"]}
"#;

fn sample() -> SampleSet {
    SampleSet::of([("d", DOCUMENTS), ("q", QUERIES)])
}

#[test]
fn reports_ranks_and_latency() {
    let set = sample();
    let runbooks = read_documents(&set.path("d")).unwrap();
    let asked = read_queries(&set.path("q"), false).unwrap();
    for embedder in [None, Some(Arc::new(HashEmbedder) as Arc<dyn Embedder>)] {
        let retriever = Retriever::new(runbooks.clone(), embedder).unwrap();
        let (now, steps) = (Cell::new(0.0), Cell::new(0));
        let clock_ms = || now.replace(now.get() + 2.5);
        let report = evaluate(&retriever, &asked, clock_ms, |_, total| {
            steps.set(steps.get() + total)
        })
        .unwrap();
        // For the four queries, the relevant document ranks first, first, second and not at all.
        assert_eq!(
            (report.recall_at_1, report.recall_at_5, report.mrr),
            (0.5, 0.75, 0.625)
        );
        assert_eq!((report.queries, report.documents), (4, 3));
        assert_eq!((report.queries_without_document, steps.get()), (1, 16));
        assert_eq!([report.ms_per_query_p50, report.ms_per_query_p95], [2.5; 2]);
        let positions: Vec<_> = report.misses.iter().map(|miss| miss.position).collect();
        assert_eq!(positions, [Some(2), None]);
        for miss in report.misses {
            assert_eq!(miss.first, Some(DocumentId::from("a:QueueGrows")));
        }
    }
}

#[test]
fn hard_variant_removes_alert_names() {
    let set = sample();
    let runbooks = read_documents(&set.path("d")).unwrap();
    let disk = strip_alert_name(&runbooks[0]);
    assert_eq!(
        (disk.title.as_str(), &disk.id),
        ("", &DocumentId::from("a:DiskNearlyFull"))
    );
    assert_eq!(
        disk.text,
        "# \n\n## Meaning\n\nA volume has little space left; `` fires."
    );
    let asked = read_queries(&set.path("q"), true).unwrap();
    assert_eq!(asked[0].query, "The volume is running out of space");
    // The same alert with a title in words.
    let titled = picket_core::knowledge::Document {
        title: "Disk — nearly full".into(),
        ..runbooks[0].clone()
    };
    assert_eq!(strip_alert_name(&titled).text, disk.text);
}

#[test]
#[ignore = "needs xz"]
fn detects_compression_by_magic_bytes() {
    let set = sample();
    let plain = set.write("plain.xz", DOCUMENTS);
    for tool in ["xz", "gzip"] {
        let packed = set.path(&format!("set-{tool}"));
        let made = Command::new(tool)
            .args(["-c"])
            .stdin(std::fs::File::open(&plain).unwrap())
            .output()
            .unwrap();
        std::fs::write(&packed, made.stdout).unwrap();
        assert_eq!(
            read_documents(&packed).unwrap(),
            read_documents(&plain).unwrap()
        );
        let torn = std::fs::read(&packed).unwrap();
        std::fs::write(&packed, &torn[..torn.len() / 2]).unwrap();
        assert!(
            matches!(read_documents(&packed), Err(DatasetError::Unpack { .. })),
            "{tool}"
        );
    }
}

#[test]
fn errors_include_line_number() {
    let set = sample();
    let unrelated = r#"{"query": "a", "query_no_name": "b", "rel": []}"#;
    for (text, expected) in [
        (r#"{"query": 1}"#, "line 1: invalid query"),
        (
            "\n{\"query\": \"a\", \"rel\": [\"x\"]}",
            "line 2: missing `query_no_name`",
        ),
        (unrelated, "`rel` names no document"),
        (" \n", "contains no query"),
    ] {
        let error = read_queries(&set.write("q", text), true).unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
    assert!(matches!(
        read_documents(&set.path("absent")),
        Err(DatasetError::Io { .. })
    ));
    assert!(matches!(
        read_documents(&set.write("q", b"a\xff")),
        Err(DatasetError::Malformed { line: 0, .. })
    ));
}

#[test]
fn family_does_not_vote_for_its_own_pipeline() {
    // The reranker is best overall, but only because of the first family.
    let report = super::choice::cross_validate(&[[5, 4, 4, 0], [3, 1, 1, 2], [3, 1, 1, 2]], 20);
    assert_eq!(report.recall_at_1["reranker"], 0.8);
    assert_eq!(
        (report.chosen["embeddings"], report.chosen["reranker"]),
        (1, 2)
    );
    assert_eq!(report.cross_validated, 0.6);
}

#[test]
fn compares_pipelines_by_the_folders_of_the_runbooks() {
    struct Indifferent;
    impl picket_core::ports::PassageReranker for Indifferent {
        fn score(&self, _: &str, passages: &[&str]) -> picket_core::ports::PortResult<Vec<f32>> {
            Ok(vec![0.0; passages.len()])
        }
    }
    let set = sample();
    let text = DOCUMENTS.replace(r#""title""#, r#""path": "alerts/node/x.md", "title""#);
    let file = set.write("d", &text);
    let report = super::choose_pipeline(
        &read_documents(&file).unwrap(),
        &super::read_families(&file).unwrap(),
        &read_queries(&set.path("q"), false).unwrap(),
        &(Arc::new(HashEmbedder) as Arc<dyn Embedder>),
        Arc::new(Indifferent),
    )
    .unwrap();
    // The queries whose last document is missing form the second family.
    assert_eq!((report.families, report.chosen["keywords"]), (2, 2));
    assert!(report.recall_at_1.values().all(|recall| *recall == 0.5));
}
