//! Checks that data written by the first release can be read and is written back byte for byte,
//! because digests are computed from the text. The coordinator's log has its own tests
//! (`picket-state-machine`, `recorded`).

use picket_core::audit::{self, AuditRecord};
use picket_core::facts::ClusterFacts;
use picket_core::graph::GraphSnapshot;
use picket_core::incident_record::{Freshness, IncidentRecord};
use picket_core::ports::JournalEntry;
use picket_core::post_mortem::PostMortem;
use picket_core::topics::PublishedFacts;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::path::Path;

fn read_fixture(name: &str) -> String {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/stored");
    std::fs::read_to_string(folder.join(name)).unwrap()
}

fn assert_round_trips<T: Serialize + DeserializeOwned>(name: &str) -> T {
    let text = read_fixture(name);
    let read: T = serde_json::from_str(&text).unwrap_or_else(|e| panic!("{name}: {e}"));
    assert_eq!(serde_json::to_string(&read).unwrap(), text, "{name}");
    read
}

#[test]
fn stored_topics_and_journal_round_trip_unchanged() {
    assert_round_trips::<Freshness>("freshness.json");
    assert_round_trips::<PostMortem>("post_mortem.json");
    assert_round_trips::<GraphSnapshot>("graph.json");
    assert_round_trips::<JournalEntry>("journal.json");
    let published: PublishedFacts = assert_round_trips("facts.json");
    let ClusterFacts { services, .. } = published.facts;
    assert_eq!(services.len(), 24);
}

#[test]
fn stored_incident_gains_its_details_and_is_otherwise_unchanged() {
    let text = read_fixture("incident.json");
    let mut read: IncidentRecord = serde_json::from_str(&text).unwrap();
    let gained = std::mem::take(&mut read.diagnosis.as_mut().unwrap().details);
    assert!(gained.is_filled && gained.clause.is_some(), "{gained:?}");
    assert_eq!(serde_json::to_string(&read).unwrap(), text);
}

#[test]
fn the_audit_chain_verifies() {
    let records: Vec<AuditRecord> = assert_round_trips("audit.json");
    assert_eq!(audit::verify(&records).unwrap().0, 4);
}
