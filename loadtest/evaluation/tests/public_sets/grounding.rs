//! Tests compression and the semantic cache on public runbooks and alerts, if they are there
//! (`PICKET_DATA` names the folder; the default is `shared/data` beside the workspace).

use crate::data;
use picket_diagnosis::Retriever;
use picket_diagnosis::cache::CacheSettings;
use picket_diagnosis::compress::rough_tokens;
use picket_diagnosis::embed_hash::HashEmbedder;
use picket_evaluation::grounding::{alerts, reuse, shortening};
use picket_evaluation::retrieval::{documents, questions};

#[test]
#[cfg_attr(not(picket_data), ignore = "PICKET_DATA is not set")]
fn cache_hits_only_for_same_alert() {
    let folder = data("runbooks");
    for named in [true, false] {
        let report = reuse(
            &alerts(&folder.join("queries-dev.jsonl"), named).unwrap(),
            &HashEmbedder,
            CacheSettings::default(),
        )
        .unwrap();
        println!("named {named}: {}", serde_json::to_string(&report).unwrap());
        assert_eq!(report.false_hits, 0);
        assert!(report.hits * 100 >= report.askings * 95, "{report:?}");
        assert!(
            report.false_hits_without_key * 1000 <= report.pairs,
            "{report:?}"
        );
    }
}

#[test]
#[cfg_attr(not(picket_data), ignore = "PICKET_DATA is not set")]
fn compression_preserves_best_passage() {
    let folder = data("runbooks");
    let retriever =
        Retriever::new(documents(&folder.join("documents.jsonl.xz")).unwrap(), None).unwrap();
    for named in [true, false] {
        let questions = questions(&folder.join("queries-dev.jsonl"), !named).unwrap();
        for target in [800, 400, 200] {
            let report = shortening(&retriever, &questions, target, &rough_tokens).unwrap();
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
