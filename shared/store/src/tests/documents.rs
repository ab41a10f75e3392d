//! Conformance tests for the documents of the team, and tests of their confirmation.

use super::records::FIRST_RECORD_MS;
use super::{open_in, open_store};
use crate::{
    BatchJournal, NEWEST_SCHEMA_VERSION, RunbookConfirmation, RunbookMetadata, Store, StoreRequest,
    StoreResponse, StoreService, remedies_by_cause,
};
use picket_core::action::RemediationKind;
use picket_core::cause::Cause;
use picket_core::ids::{DocumentId, Principal};
use picket_core::time::Timestamp;
use picket_knowledge::team::{FoundPassage, QuantisedVector, TeamPassage};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

const QUEUE_RUNBOOK: &str =
    "# Queue\n\n## QueueStuck\nDrain the letters by hand.\n\n## Contacts\nCall Ann.\n";
const ORDERS_RUNBOOK: &str = "# OrdersCrashLooping\nRoll back with `kubectl rollout undo`.\n";

/// Returns an embedding of the size that pgvector indexes, with only one non-zero component.
fn unit_vector(number: usize) -> QuantisedVector {
    let mut vector = vec![0.01; 384];
    vector[number] = 1.0;
    QuantisedVector::quantise(&vector)
}

/// Returns one passage for each heading that has a text.
fn passages_of(text: &str) -> Vec<TeamPassage> {
    let sections = text.split('#').filter_map(|s| s.trim().split_once('\n'));
    let passage = |(heading, text): (&str, &str)| {
        let supports = match heading {
            "OrdersCrashLooping" => Some((Cause::CrashLoop, RemediationKind::Rollback)),
            "OrdersOOMKilled" => Some((Cause::MemoryLimitTooLow, RemediationKind::SetMemoryLimit)),
            _ => None,
        };
        TeamPassage {
            heading: heading.to_owned(),
            text: text.to_owned(),
            cause: supports.map(|(cause, _)| cause),
            remedies: supports.into_iter().map(|(_, remedy)| remedy).collect(),
            embedding: None,
        }
    };
    sections.map(passage).collect()
}

/// Returns a document and its passages, whose embeddings point along consecutive axes starting at
/// `axis_from`.
pub fn sample_document(
    id: &str,
    text: &str,
    axis_from: Option<usize>,
) -> (RunbookMetadata, Vec<TeamPassage>) {
    let mut passages = passages_of(text);
    if let Some(from) = axis_from {
        passages
            .iter_mut()
            .zip(from..)
            .for_each(|(passage, number)| passage.embedding = Some(unit_vector(number)));
    }
    let document = RunbookMetadata {
        id: id.into(),
        title: text.lines().next().unwrap().replace("# ", ""),
        source: format!("/{id}.md"),
        added_at: Timestamp(FIRST_RECORD_MS),
        supports: remedies_by_cause(&passages),
        confirmed_by: None,
        passages: passages.len() as u32,
        embedding_model: String::new(),
        embedded: None,
    };
    (document, passages)
}

fn headings(found: &[FoundPassage]) -> Vec<&str> {
    found
        .iter()
        .map(|found| found.passage.heading.as_str())
        .collect()
}

async fn search(store: &impl Store, words: &str, vector: &QuantisedVector) -> Vec<FoundPassage> {
    store.find_passages(words, Some(vector)).await.unwrap()
}

/// Writes documents, opens the store again and searches it.
pub async fn documents_are_found_after_a_restart(place: &str) {
    let (queue, of_queue) = sample_document("mail/queue", QUEUE_RUNBOOK, Some(0));
    let (orders, of_orders) = sample_document("shop/orders", ORDERS_RUNBOOK, None);
    let store = open_store(place);
    store.put_document(&queue, &of_queue).await.unwrap();
    store.put_document(&orders, &of_orders).await.unwrap();

    let store = open_store(place);
    assert_eq!(
        store.documents(&DocumentId::default(), 9).await.unwrap(),
        [queue.clone(), orders.clone()]
    );
    assert_eq!(
        store.documents(&queue.id, 9).await.unwrap(),
        std::slice::from_ref(&orders)
    );
    // Keyword search. The cause is omitted because the document is unconfirmed.
    let by_keywords = async |words: &str| store.find_passages(words, None).await.unwrap();
    let found = by_keywords("the order service is crash looping").await;
    assert_eq!(
        (headings(&found), found[0].passage.cause),
        (vec!["OrdersCrashLooping"], None)
    );
    let confirmed = RunbookMetadata {
        confirmed_by: Some("ann".into()),
        ..orders
    };
    store.update_document(&confirmed).await.unwrap();
    let found = by_keywords("OrdersCrashLooping").await;
    assert_eq!(
        (found[0].passage.cause, &found[0].passage.remedies),
        (of_orders[0].cause, &of_orders[0].remedies)
    );
    // Search by embedding only.
    let found = search(&store, "", &unit_vector(0)).await;
    assert_eq!(headings(&found), ["QueueStuck", "Contacts"]);
    assert_eq!(found[0].passage.embedding, Some(unit_vector(0)));

    // A new version replaces all of the old one.
    let (shorter, passages) = sample_document("mail/queue", "# Queue\nIt is gone.\n", Some(7));
    store.put_document(&shorter, &passages).await.unwrap();
    let found = search(&store, "letters", &unit_vector(0)).await;
    assert_eq!(headings(&found), ["Queue"]);
    assert!(store.remove_document(&queue.id).await.unwrap());
    assert!(!store.remove_document(&queue.id).await.unwrap());
    assert_eq!(search(&store, "queue", &unit_vector(7)).await, []);
    assert_eq!(store.status().await.unwrap().documents.records, 1);
}

/// Adds more passages than one search returns, and expects the most similar ones.
pub async fn search_returns_most_similar_passages(place: &str) {
    let store = open_store(place);
    for number in 0..60 {
        let (document, passages) = sample_document(
            &format!("many/{number:02}"),
            "# Note\nSomething.\n",
            Some(number * 5),
        );
        store.put_document(&document, &passages).await.unwrap();
    }
    let mut asked = vec![0.01; 384];
    (asked[100], asked[200]) = (1.0, 0.8);
    let asked = QuantisedVector::quantise(&asked);
    let found = search(&open_store(place), "", &asked).await;
    let near: Vec<_> = found
        .iter()
        .filter(|f| f.passage.embedding.as_ref().unwrap().cosine(&asked) > 0.5)
        .map(|f| f.document.as_str())
        .collect();
    assert_eq!(near, ["many/20", "many/40"]);
    assert!(found.len() <= 16);

    // A store that has cached embeddings must find a runbook that another process has replaced
    // since.
    store.find_passages("", Some(&asked)).await.unwrap();
    let (mut document, passages) = sample_document("many/59", "# New\nText.\n", Some(383));
    document.added_at = Timestamp(FIRST_RECORD_MS + 1);
    let other = open_store(place);
    other.put_document(&document, &passages).await.unwrap();
    let found = search(&store, "", &unit_vector(383)).await;
    assert!(headings(&found).contains(&"New"));
}

#[tokio::test]
async fn upgrades_schema_for_documents() {
    let folder = tempfile::tempdir().unwrap();
    let place = folder.path().join("store.db").display().to_string();
    let old = open_store(&place);
    old.write(&super::records::decision_batch(0..3))
        .await
        .unwrap();
    old.migrate(1).await.unwrap();
    let tables = rusqlite::Connection::open(&place).unwrap();
    let has_documents: bool = tables
        .query_row(
            "SELECT EXISTS (SELECT 1 FROM sqlite_master WHERE name = 'documents')",
            [],
            |row| row.get(0),
        )
        .unwrap();
    assert!(!has_documents);

    let store = open_store(&place);
    let (document, passages) = sample_document("mail/queue", QUEUE_RUNBOOK, None);
    store.put_document(&document, &passages).await.unwrap();
    let status = store.status().await.unwrap();
    assert_eq!(status.schema, NEWEST_SCHEMA_VERSION);
    assert_eq!((status.decisions.records, status.documents.records), (3, 1));
}

#[tokio::test]
async fn vectors_of_another_model_are_not_compared_until_they_are_rebuilt() {
    use crate::documents::{replace_embeddings, texts_to_embed};
    let folder = tempfile::tempdir().unwrap();
    let store = open_in(folder.path());
    let (mut queue, passages) = sample_document("mail/queue", QUEUE_RUNBOOK, Some(0));
    queue.confirmed_by = Some("ann".into());
    store.put_document(&queue, &passages).await.unwrap();
    let old = unit_vector(0);
    let new = old.clone().of_model("e5");
    assert_eq!(
        QuantisedVector::try_from(String::from(new.clone())),
        Ok(new.clone())
    );
    let vectors_found = async |words: &str, asked: &QuantisedVector| {
        let found = store.find_passages(words, Some(asked)).await.unwrap();
        Vec::from_iter(found.into_iter().map(|found| found.passage.embedding))
    };
    assert_eq!(vectors_found("", &new).await, []);
    assert_eq!(vectors_found("letters", &new).await, [None, None]);

    let texts = texts_to_embed(&store, &queue.id).await.unwrap();
    assert_eq!(texts[1], "Queue. Contacts. Call Ann.");
    let rebuilt = vec![new.clone(); texts.len()];
    let replace = |added_at, vectors| replace_embeddings(&store, &queue.id, added_at, vectors);
    replace(Timestamp(0), &rebuilt[..]).await.unwrap();
    assert!(replace(queue.added_at, &rebuilt[1..]).await.is_err());
    assert_eq!(vectors_found("", &old).await.len(), 2);
    replace(queue.added_at, &rebuilt[..]).await.unwrap();
    assert_eq!(vectors_found("", &old).await, []);
    assert_eq!(vectors_found("", &new).await, vec![Some(new.clone()); 2]);
    let stored = store.document(&queue.id).await.unwrap().unwrap();
    assert_eq!(stored.confirmed_by, queue.confirmed_by);
}

#[track_caller]
fn assert_refused(answer: StoreResponse, because: &str) {
    let is_refused = matches!(&answer, StoreResponse::Failed { why } if why.contains(because));
    assert!(is_refused, "{answer:?}");
}

#[tokio::test]
async fn runbook_stays_confirmed_until_its_remedies_change() {
    let folder = tempfile::tempdir().unwrap();
    let retention = super::uniform_retention(1);
    let journal = BatchJournal::new(folder.path().join("journal"), 1 << 20);
    let store = open_in(folder.path());
    let reads = AtomicI64::new(FIRST_RECORD_MS);
    let clock = move || Timestamp(reads.fetch_add(1, Ordering::Relaxed));
    // A fake signature is the signer's name followed by the statement.
    let verify_signature = |statement: &[u8], signature: &str| match signature.split_once(' ') {
        Some((name, signed)) if signed.as_bytes() == statement => Ok(if name == "ann" {
            Principal::Human(name.into())
        } else {
            Principal::Gateway
        }),
        _ => Err("the signature is not of this statement".to_owned()),
    };
    let owner = StoreService::new(
        store,
        "here".into(),
        retention,
        journal,
        Arc::new(clock),
        Arc::new(verify_signature),
    );
    let put = async |text: &str| {
        let (document, passages) = sample_document("shop/orders", text, None);
        // The store must ignore a `confirmed_by` that the client sets.
        let document = RunbookMetadata {
            confirmed_by: Some("mallory".into()),
            ..document
        };
        let request = StoreRequest::PutDocument { document, passages };
        match owner.answer(&request).await {
            StoreResponse::Document { document } => document,
            other => panic!("{other:?}"),
        }
    };
    // The statement is about one document, and the signature is that of a statement about `signed`.
    let confirm_with = async |document: &RunbookMetadata, signed: &RunbookMetadata, by: &str| {
        let statement = RunbookConfirmation::for_document(signed).bytes_to_sign();
        let request = StoreRequest::ConfirmDocument {
            confirmation: RunbookConfirmation::for_document(document),
            signature: format!("{by} {}", String::from_utf8(statement).unwrap()),
        };
        owner.answer(&request).await
    };
    let confirm =
        async |document: &RunbookMetadata, by: &str| confirm_with(document, document, by).await;

    let first = put(ORDERS_RUNBOOK).await;
    assert_eq!(first.confirmed_by, None);
    assert_eq!(first.added_at, Timestamp(FIRST_RECORD_MS));
    let unsigned = StoreRequest::ConfirmDocument {
        confirmation: RunbookConfirmation::for_document(&first),
        signature: String::new(),
    };
    assert_refused(owner.answer(&unsigned).await, "not of this statement");
    assert_refused(confirm(&first, "gateway").await, "is not a person");
    assert!(
        matches!(confirm(&first, "ann").await, StoreResponse::Document { document }
            if document.confirmed_by.as_deref() == Some("ann"))
    );
    let longer = put(&format!("{ORDERS_RUNBOOK}Then call Ann.\n")).await;
    assert_eq!(longer.confirmed_by.as_deref(), Some("ann"));

    let other = put("# OrdersOOMKilled\nIncrease the memory limit.\n").await;
    assert_eq!(other.confirmed_by, None);
    assert_refused(confirm(&first, "ann").await, "changed");
    let misplaced = confirm_with(&other, &first, "ann").await;
    assert_refused(misplaced, "not of this statement");
    // The signature of the first version does not confirm the same text when it is added again.
    assert_eq!(put(ORDERS_RUNBOOK).await.confirmed_by, None);
    assert_refused(confirm(&first, "ann").await, "changed");
    let notes = put("# Notes\nNothing.\n").await;
    assert_refused(confirm(&notes, "ann").await, "no action");
}
