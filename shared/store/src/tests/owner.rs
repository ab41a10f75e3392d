//! Tests the copying of records into the store, with a fake ledger, a fake bus, and a database that
//! stops and restarts.

use super::records::{FIRST_RECORD_MS, sample_entry, sample_incident};
use super::server::PostgresServer;
use super::{DAY_MS, new_store_service, open_store};
use crate::{LedgerAndBusReader, SqliteStore, Store, StoreRequest, StoreResponse, StoreService};
use picket_core::action::Digest;
use picket_core::coordination::{
    Answer as Decided, Command, CoordinatorStatus, LedgerChange, LedgerEntry, WatchPage,
};
use picket_core::ids::RequestId;
use picket_core::incident_record::IncidentRecord;
use picket_core::ports::{
    Bus, Coordinator, Delivery, PortError, PortResult, Subscription, TopicValue,
};
use picket_core::signal::SignalBatch;
use picket_core::time::Timestamp;
use std::sync::Arc;

/// A ledger that has compacted its changes before revision `changes_from`.
pub struct FakeLedger {
    pub entries: Vec<LedgerEntry>,
    pub changes_from: u64,
}

impl Coordinator for FakeLedger {
    async fn submit(&self, _: RequestId, _: Command) -> PortResult<Decided> {
        Err(PortError::refused(
            "the ledger",
            "the store changes nothing",
        ))
    }

    async fn status(&self) -> PortResult<CoordinatorStatus> {
        Err(PortError::refused(
            "the ledger",
            "the store does not ask for it",
        ))
    }

    async fn entries(&self, _: usize) -> PortResult<Vec<LedgerEntry>> {
        Ok(self.entries.clone())
    }

    async fn watch(&self, revision: u64, _: u64) -> PortResult<WatchPage> {
        let newest = self.entries.len() as u64;
        let compacted = revision < self.changes_from || revision > newest;
        let numbered = self
            .entries
            .iter()
            .cloned()
            .zip(1..)
            .filter(|(_, number)| !compacted && *number > revision);
        let changes = numbered
            .map(|(entry, revision)| LedgerChange {
                revision,
                entry,
                permit: None,
            })
            .collect();
        Ok(WatchPage {
            now: None,
            changes,
            revision: newest,
            compacted,
        })
    }
}

/// A bus that holds the latest message of each topic.
struct FakeBus(Vec<IncidentRecord>);

impl Bus for FakeBus {
    async fn publish(&self, _: &SignalBatch, _: &Digest) -> PortResult<()> {
        Ok(())
    }

    async fn pull(&self, _: &Subscription, _: usize, _: u64) -> PortResult<Vec<Delivery>> {
        Ok(Vec::new())
    }

    async fn acknowledge(&self, _: &Subscription, _: u64) -> PortResult<()> {
        Ok(())
    }

    async fn put(&self, _: &str, _: Vec<u8>) -> PortResult<()> {
        Ok(())
    }

    async fn latest(&self, _: &str, since: u64) -> PortResult<Vec<TopicValue>> {
        let words = self
            .0
            .iter()
            .zip(1..)
            .filter(|(_, revision)| *revision > since);
        let value = |record: &IncidentRecord| serde_json::to_vec(record).unwrap();
        let topic = |record: &IncidentRecord| IncidentRecord::topic(&record.incident.id);
        Ok(words
            .map(|(record, revision)| TopicValue {
                topic: topic(record),
                value: value(record),
                revision,
            })
            .collect())
    }
}

async fn describe_shadowed_actions<S: Store>(owner: &StoreService<S>) -> Vec<String> {
    match owner
        .answer(&StoreRequest::ShadowedActs {
            since_ms: 2 * DAY_MS,
            agent: None,
            after: None,
        })
        .await
    {
        StoreResponse::ShadowedActs { acts, next: None } => acts
            .iter()
            .map(|act| format!("{} {}", act.id, act.instead))
            .collect(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn keeps_decisions_after_ledger_compaction() {
    let folder = tempfile::tempdir().unwrap();
    let store = SqliteStore::new(
        folder.path().join("store.db"),
        Arc::new(|| Timestamp(FIRST_RECORD_MS)),
    );
    let owner = new_store_service(store, &folder.path().join("journal"));
    let mut follower = LedgerAndBusReader::default();
    let mut ledger = FakeLedger {
        entries: vec![sample_entry(1), sample_entry(2)],
        changes_from: 0,
    };
    follower
        .step(&ledger, &FakeBus(vec![sample_incident(2)]), &owner)
        .await
        .unwrap();
    // The ledger no longer has all changes since the last step.
    ledger = FakeLedger {
        entries: vec![sample_entry(3), sample_entry(4), sample_entry(5)],
        changes_from: 3,
    };
    follower
        .step(
            &ledger,
            &FakeBus(vec![sample_incident(2), sample_incident(3)]),
            &owner,
        )
        .await
        .unwrap();
    let expected = [
        "act-0001-00000005 not known",
        "act-0001-00000004 not known",
        "act-0001-00000003 it ended after 10 min, reason unknown",
        "act-0001-00000002 it ended after 10 min, reason unknown",
        "act-0001-00000001 not known",
    ];
    assert_eq!(describe_shadowed_actions(&owner).await, expected);
}

#[tokio::test]
async fn buffers_records_during_database_outage() {
    let mut server = PostgresServer::start();
    let folder = tempfile::tempdir().unwrap();
    let address = server.create_database("history");
    let mut owner = new_store_service(open_store(&address), &folder.path().join("journal"));
    let mut follower = LedgerAndBusReader::default();
    let words = FakeBus(vec![sample_incident(2)]);
    follower
        .step(
            &FakeLedger {
                entries: vec![sample_entry(1)],
                changes_from: 0,
            },
            &FakeBus(Vec::new()),
            &owner,
        )
        .await
        .unwrap();
    server.kill();
    // The first step writes the records to the journal. The second step returns an error, because
    // the store does not accept them.
    let ledger = FakeLedger {
        entries: vec![sample_entry(1), sample_entry(2)],
        changes_from: 0,
    };
    follower.step(&ledger, &words, &owner).await.unwrap();
    follower.step(&ledger, &words, &owner).await.unwrap_err();
    let StoreResponse::Status { status } = owner.answer(&StoreRequest::Status).await else {
        panic!("expected a status response")
    };
    assert!(
        status.waiting_bytes > 0 && status.store.is_none() && status.trouble.is_some(),
        "{status:?}"
    );
    // Simulates a restart of the writing process. The ledger is empty afterwards, so the records
    // can come only from the journal.
    drop(owner);
    server.restart();
    owner = new_store_service(open_store(&address), &folder.path().join("journal"));
    LedgerAndBusReader::default()
        .step(
            &FakeLedger {
                entries: Vec::new(),
                changes_from: 0,
            },
            &FakeBus(Vec::new()),
            &owner,
        )
        .await
        .unwrap();
    assert_eq!(
        describe_shadowed_actions(&owner).await,
        [
            "act-0001-00000002 it ended after 10 min, reason unknown",
            "act-0001-00000001 not known"
        ]
    );
    let StoreResponse::Status { status } = owner.answer(&StoreRequest::Status).await else {
        panic!("expected a status response")
    };
    assert_eq!((status.waiting_bytes, status.trouble), (0, None));
}

#[tokio::test]
async fn pruned_records_do_not_come_back() {
    let folder = tempfile::tempdir().unwrap();
    let store = SqliteStore::new(
        folder.path().join("store.db"),
        Arc::new(|| Timestamp(FIRST_RECORD_MS)),
    );
    let owner = new_store_service(store, &folder.path().join("journal"));
    let mut old = sample_entry(1);
    old.history[0].0 = Timestamp(FIRST_RECORD_MS - 40 * DAY_MS);
    LedgerAndBusReader::default()
        .step(
            &FakeLedger {
                entries: vec![old, sample_entry(2)],
                changes_from: 0,
            },
            &FakeBus(Vec::new()),
            &owner,
        )
        .await
        .unwrap();
    let StoreResponse::Status { status } = owner.answer(&StoreRequest::Status).await else {
        panic!("expected a status response")
    };
    assert_eq!(status.store.unwrap().decisions.records, 1);
}
