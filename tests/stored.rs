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

fn stored(name: &str) -> String {
    std::fs::read_to_string(
        Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("tests/fixtures/stored")
            .join(name),
    )
    .unwrap()
}

fn is_written_back<T: Serialize + DeserializeOwned>(name: &str) -> T {
    let text = stored(name);
    let read: T = serde_json::from_str(&text).unwrap_or_else(|e| panic!("{name}: {e}"));
    assert_eq!(serde_json::to_string(&read).unwrap(), text, "{name}");
    read
}

#[test]
fn topics_and_journal_keep_their_form() {
    is_written_back::<IncidentRecord>("incident.json");
    is_written_back::<Freshness>("freshness.json");
    is_written_back::<PostMortem>("post_mortem.json");
    is_written_back::<GraphSnapshot>("graph.json");
    is_written_back::<JournalEntry>("journal.json");
    let published: PublishedFacts = is_written_back("facts.json");
    let ClusterFacts { services, .. } = published.facts;
    assert_eq!(services.len(), 24);
}

#[test]
fn the_audit_chain_verifies() {
    let records: Vec<AuditRecord> = is_written_back("audit.json");
    assert_eq!(audit::verify(&records).unwrap().0, 4);
}
