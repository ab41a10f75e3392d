//! Tests the copying of records into the store, with a scripted ledger and a database that stops
//! and restarts.

use super::records::{FIRST_RECORD_MS, sample_entry, sample_incident};
use super::server::PostgresServer;
use super::{DAY_MS, LocalStore, new_store_service, open_in, open_store};
use crate::{LedgerAndBusReader, Store, StoreRequest, StoreResponse, StoreService};
use picket_adapters::in_memory::InMemoryBus;
use picket_core::coordination::LedgerEntry;
use picket_core::incident_record::IncidentRecord;
use picket_core::ports::Bus as _;
use picket_core::time::Timestamp;
use picket_test_kit::ScriptedCoordinator;

/// Returns a ledger that panics on a command and on a read of its status.
pub fn ledger_with(entries: Vec<LedgerEntry>) -> ScriptedCoordinator {
    let ledger = ScriptedCoordinator::answering(|_, _| panic!("the store changes nothing"));
    entries.into_iter().for_each(|entry| ledger.put(entry));
    ledger.before_status(|_| panic!("the store does not ask for the status"))
}

async fn bus_with(records: Vec<IncidentRecord>) -> InMemoryBus {
    let bus = InMemoryBus::default();
    for record in records {
        let topic = IncidentRecord::topic(&record.incident.id);
        bus.put(&topic, serde_json::to_vec(&record).unwrap())
            .await
            .unwrap();
    }
    bus
}

/// Copies what is new in the ledger, and these incidents from the bus.
async fn follow<S: Store>(
    follower: &mut LedgerAndBusReader,
    ledger: &ScriptedCoordinator,
    incidents: &[i64],
    owner: &StoreService<S>,
) {
    let bus = bus_with(incidents.iter().copied().map(sample_incident).collect()).await;
    follower.step(ledger, &bus, owner).await.unwrap();
}

async fn describe_shadowed_actions<S: Store>(owner: &StoreService<S>) -> Vec<String> {
    let question = StoreRequest::ShadowedActs {
        since_ms: 2 * DAY_MS,
        agent: None,
        after: None,
    };
    match owner.answer(&question).await {
        StoreResponse::ShadowedActs { acts, next: None } => acts
            .iter()
            .map(|act| format!("{} {}", act.id, act.instead))
            .collect(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn keeps_decisions_after_ledger_compaction() {
    let LocalStore { owner, .. } = &LocalStore::new();
    let mut follower = LedgerAndBusReader::default();
    let mut ledger = ledger_with(vec![sample_entry(1), sample_entry(2)]);
    follow(&mut follower, &ledger, &[2], owner).await;
    // The ledger no longer has all changes since the last step.
    ledger = ledger_with(vec![sample_entry(3), sample_entry(4), sample_entry(5)]);
    ledger.lock().compact();
    follow(&mut follower, &ledger, &[2, 3], owner).await;
    let expected = [
        "act-0001-00000005 not known",
        "act-0001-00000004 not known",
        "act-0001-00000003 it ended after 10 min, reason unknown",
        "act-0001-00000002 it ended after 10 min, reason unknown",
        "act-0001-00000001 not known",
    ];
    assert_eq!(describe_shadowed_actions(owner).await, expected);
}

#[tokio::test]
#[ignore = "needs pgvector"]
async fn buffers_records_during_database_outage() {
    let mut server = PostgresServer::start();
    let folder = tempfile::tempdir().unwrap();
    let address = server.create_database("history");
    let mut owner = new_store_service(open_store(&address), &folder.path().join("journal"));
    let mut follower = LedgerAndBusReader::default();
    let words = bus_with(vec![sample_incident(2)]).await;
    let ledger = ledger_with(vec![sample_entry(1)]);
    follow(&mut follower, &ledger, &[], &owner).await;
    server.kill();
    // The first step writes the records to the journal. The second step returns an error, because
    // the store does not accept them.
    let ledger = ledger_with(vec![sample_entry(1), sample_entry(2)]);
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
    let empty = ledger_with(Vec::new());
    follow(&mut LedgerAndBusReader::default(), &empty, &[], &owner).await;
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
    let LocalStore { owner, .. } = &LocalStore::new();
    let mut old = sample_entry(1);
    old.history[0].0 = Timestamp(FIRST_RECORD_MS - 40 * DAY_MS);
    let ledger = ledger_with(vec![old, sample_entry(2)]);
    follow(&mut LedgerAndBusReader::default(), &ledger, &[], owner).await;
    let StoreResponse::Status { status } = owner.answer(&StoreRequest::Status).await else {
        panic!("expected a status response")
    };
    assert_eq!(status.store.unwrap().decisions.records, 1);
}

#[tokio::test]
async fn volume_that_takes_no_writes_is_a_blind_spot() {
    let folder = tempfile::tempdir().unwrap();
    // Nothing can be created below a file.
    let volume = folder.path().join("volume");
    std::fs::write(&volume, "").unwrap();
    let owner = new_store_service(open_in(&volume), &volume.join("journal"));
    let batch = || crate::RecordBatch::from_entries(&[sample_entry(1)]);
    assert!(owner.write(batch()).await.is_err());
    assert!(owner.blind_spot().is_some());
    std::fs::remove_file(&volume).unwrap();
    std::fs::create_dir(&volume).unwrap();
    owner.write(batch()).await.unwrap();
    assert_eq!(owner.blind_spot(), None);
}
