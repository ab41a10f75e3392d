//! Prints the figures of docs/store.md.

use super::open;
use super::records::{decisions, incident};
use super::server::PostgresServer;
use crate::{Batch, DecisionQuery, PostgresSettings, PostgresStore, Store, TeamDocument};
use picket_core::ledger::EntryState;
use picket_core::time::Timestamp;
use picket_diagnosis::team::{ShortVector, TeamPassage};
use std::sync::Arc;
use std::time::Instant;

const DECISIONS: i64 = 10_000;
const BATCH_SIZE: i64 = 100;
const QUERIES: usize = 51;

async fn measure(place: &str) {
    let store = open(place);
    let started = Instant::now();
    for first in (0..DECISIONS).step_by(BATCH_SIZE as usize) {
        store
            .write(&decisions(first..first + BATCH_SIZE))
            .await
            .unwrap();
    }
    let written_per_s = DECISIONS as f64 / started.elapsed().as_secs_f64();
    let bytes = store.status().await.unwrap().size_bytes as i64 / DECISIONS;
    let incidents: Vec<_> = (0..1_000).map(incident).collect();
    let before = store.status().await.unwrap().size_bytes;
    for some in incidents.chunks(50) {
        store.write(&Batch::from_incidents(some)).await.unwrap();
    }
    let incident_bytes = (store.status().await.unwrap().size_bytes - before) / 1_000;
    let query = DecisionQuery {
        since: Timestamp(0),
        state: Some(EntryState::Shadowed),
        agent: None,
        after: None,
        max: 200,
    };
    let mut times_ms = Vec::new();
    for _ in 0..QUERIES {
        let started = Instant::now();
        assert_eq!(store.decisions(&query).await.unwrap().len(), 200);
        times_ms.push(started.elapsed().as_secs_f64() * 1_000.0);
    }
    times_ms.sort_by(f64::total_cmp);
    println!(
        "{}: {written_per_s:.0} decisions/s, {bytes} bytes a decision, {incident_bytes} bytes an \
         incident, 200 decisions in {:.1} ms (p50)",
        place.split(':').next().unwrap_or_default(),
        times_ms[QUERIES / 2]
    );
}

/// Number of documents, each with ten passages.
const DOCUMENTS: u64 = 2_000;

/// Returns numbers that look random and are the same in each run.
fn numbers(seed: u64) -> impl Iterator<Item = u64> {
    std::iter::successors(Some(seed + 1), |n| {
        Some(
            n.wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407),
        )
    })
    .skip(3)
    .map(|n| n >> 33)
}

fn vector(seed: u64) -> ShortVector {
    ShortVector::of(
        &numbers(seed)
            .take(384)
            .map(|n| (n % 2_001) as f32 - 1_000.0)
            .collect::<Vec<_>>(),
    )
}

/// Returns sixty words. Few of them are frequent, as in a language.
fn words(seed: u64) -> String {
    numbers(seed)
        .take(60)
        .map(|n| format!("w{} ", 20_000 / (n % 20_000 + 1)))
        .collect()
}

async fn measure_documents(store: &impl Store, name: &str) {
    let before = store.status().await.unwrap().size_bytes;
    let started = Instant::now();
    for number in 0..DOCUMENTS {
        let passage = |seed| TeamPassage {
            heading: format!("Alert{seed}"),
            text: words(seed),
            cause: None,
            remedies: Vec::new(),
            embedding: Some(vector(seed)),
        };
        let passages: Vec<_> = (number * 10..number * 10 + 10).map(passage).collect();
        let document = TeamDocument {
            id: format!("figures/{number}").into(),
            title: format!("Runbook {number}"),
            source: String::new(),
            added_at: Timestamp(0),
            supports: Vec::new(),
            confirmed_by: None,
            passages: 10,
        };
        store.put_document(&document, &passages).await.unwrap();
    }
    let per_s = DOCUMENTS as f64 * 10.0 / started.elapsed().as_secs_f64();
    let bytes = (store.status().await.unwrap().size_bytes - before) / (DOCUMENTS * 10);
    let mut times_ms = Vec::new();
    for seed in (0..QUERIES as u64).map(|n| n * 97) {
        let started = Instant::now();
        let found = store
            .find_passages(&words(seed), Some(&vector(seed)))
            .await
            .unwrap();
        times_ms.push(started.elapsed().as_secs_f64() * 1_000.0);
        assert!(
            found
                .iter()
                .any(|found| found.passage.heading == format!("Alert{seed}"))
        );
    }
    times_ms.sort_by(f64::total_cmp);
    println!(
        "{name}, {} passages: {per_s:.0} passages/s, {bytes} bytes a passage, a search in {:.0} \
         ms (p50), {:.0} ms (slowest of {QUERIES})",
        DOCUMENTS * 10,
        times_ms[QUERIES / 2],
        times_ms[QUERIES - 1]
    );
}

#[tokio::test]
#[ignore = "a measurement"]
async fn figures_of_documents() {
    let folder = tempfile::tempdir().unwrap();
    measure_documents(
        &open(&folder.path().join("store.db").display().to_string()),
        "SQLite",
    )
    .await;
    let server = PostgresServer::start().await;
    let settings = PostgresSettings::new(&server.database("documents").await, None, None)
        .unwrap()
        .creating_pgvector();
    let store = PostgresStore::new(settings, Arc::new(Timestamp::default));
    let name = if store.status().await.unwrap().pgvector {
        "PostgreSQL with pgvector"
    } else {
        "PostgreSQL without pgvector"
    };
    measure_documents(&store, name).await;
}

#[tokio::test]
#[ignore = "a measurement"]
async fn figures() {
    let folder = tempfile::tempdir().unwrap();
    measure(&folder.path().join("store.db").display().to_string()).await;
    measure(&PostgresServer::start().await.database("figures").await).await;
}
