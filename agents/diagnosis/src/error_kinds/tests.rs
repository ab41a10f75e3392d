use super::runbooks::RUNBOOKS;
use super::*;
use crate::Retriever;
use crate::embed_hash::HashEmbedder;
use picket_core::error_runbook::{End, Step};
use picket_core::ports::Embedding;
use std::sync::atomic::{AtomicUsize, Ordering};

const LOCKED: &str = "Lock wait timeout exceeded; try restarting transaction";

#[test]
fn every_runbook_is_listed_and_found_by_its_examples() {
    let files = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/runbooks")).unwrap();
    assert_eq!(files.count(), RUNBOOKS.len() + 1);
    let kinds = ErrorKinds::new(None);
    for &(id, text) in RUNBOOKS {
        let runbook = runbooks::parse(id, text).unwrap();
        assert!(runbook.meaning.len() < 200, "{id}");
        assert!(runbooks::examples(text).count() >= 5, "{id}");
        for example in runbooks::examples(text) {
            let found = kinds.explain(example).unwrap();
            assert_eq!(found.as_deref(), Some(&runbook), "{example}");
        }
    }
    assert_eq!(lock(&kinds.answers).len(), ANSWERS_MAX);
}

#[test]
fn a_retriever_explains_errors_unless_its_runbooks_are_removed() {
    let retriever = Retriever::new(Vec::new(), None).unwrap();
    let found = retriever.explain_error(LOCKED).unwrap().unwrap();
    assert_eq!((found.end, found.is_vague), (End::OtherClient, false));
    assert_eq!(
        found.helps,
        [(Step::Restart, End::OtherClient), (Step::Restart, End::Own)]
    );
    assert_eq!(retriever.explain_error("").unwrap(), None);
    let without = retriever.without_error_runbooks();
    assert_eq!(without.explain_error(LOCKED).unwrap(), None);
}

#[test]
fn a_likeness_alone_shows_no_poison_message() {
    for error in [
        "putting the job back on the queue",
        "failed to process message",
    ] {
        let found = ErrorKinds::new(None).explain(error).unwrap();
        let meaning = found.map(|runbook| runbook.meaning.clone());
        assert!(!meaning.unwrap_or_default().contains("poison"), "{error}");
    }
}

struct CountingEmbedder(AtomicUsize);

impl Embedder for CountingEmbedder {
    fn embed_tokens(&self, texts: &[String]) -> PortResult<Vec<Embedding>> {
        self.0.fetch_add(texts.len(), Ordering::Relaxed);
        HashEmbedder.embed_tokens(texts)
    }

    fn dimension(&self) -> usize {
        HashEmbedder::DIMENSION
    }
}

#[test]
fn embeds_only_the_shortlist_and_nothing_twice() {
    let embedder = Arc::new(CountingEmbedder(AtomicUsize::new(0)));
    let kinds = ErrorKinds::new(Some(embedder.clone()));
    let embedded_for = |text: &str| {
        assert!(kinds.explain(text).unwrap().is_some());
        embedder.0.swap(0, Ordering::Relaxed)
    };
    assert!(embedded_for(LOCKED) <= SHORTLIST_MAX + 1);
    assert_eq!(embedded_for(LOCKED), 0);
    assert_eq!(embedded_for(&format!("{LOCKED}!")), 1);
}
