//! Sample records in the format of the ledger and the bus.

use crate::{MetricSummary, RecordBatch, StoredDecision, ValueSummary};
use picket_core::access::{Access, AccessScope, CallerKind, Grant, Role};
use picket_core::coordination::LedgerEntry;
use picket_core::ids::ServiceId;
use picket_core::incident_record::IncidentRecord;
use picket_core::time::Timestamp;
use serde_json::{Value, json};
use std::ops::Range;

/// Time of the first record.
pub const FIRST_RECORD_MS: i64 = 1_767_600_000_000;

/// Returns a ledger entry for a proposal made in minute `n` by an agent in observe-only mode.
pub fn sample_entry(n: i64) -> LedgerEntry {
    let journaled: Value = serde_json::from_str(include_str!(
        "../../../../tests/fixtures/stored/journal.json"
    ))
    .unwrap();
    let mut proposal = journaled["proposal"].clone();
    proposal["incident"] = json!(format!("inc-{n}"));
    let at = FIRST_RECORD_MS + n * 60_000;
    let entry = json!({
        "id": format!("act-0001-{n:08}"), "state": "shadowed", "work": journaled["work"],
        "digest": journaled["claim"]["digest"], "proposal": proposal, "severity": 3,
        "cost_pods": 1, "violations": [], "tokens": {}, "paging": false,
        "history": [[at, "shadowed"]],
    });
    serde_json::from_value(entry).unwrap()
}

pub fn decision_batch(numbers: Range<i64>) -> RecordBatch {
    RecordBatch::from_entries(&numbers.map(sample_entry).collect::<Vec<_>>())
}

/// Returns the incident that led to entry `n`.
pub fn sample_incident(n: i64) -> IncidentRecord {
    let mut record: IncidentRecord = serde_json::from_str(include_str!(
        "../../../../tests/fixtures/stored/incident.json"
    ))
    .unwrap();
    record.incident.id = format!("inc-{n}").into();
    record.incident.opened_at.0 = FIRST_RECORD_MS + n * 60_000 - 5_000;
    record.incident.updated_at.0 = FIRST_RECORD_MS + n * 60_000 + 600_000;
    record.entry = Some(sample_entry(n).id);
    record
}

pub fn sample_stored_decision(n: i64) -> StoredDecision {
    StoredDecision {
        decision: decision_batch(n..n + 1).decisions.remove(0),
        diagnosis: None,
        incident: None,
        is_correct: None,
    }
}

/// Returns a viewer of these clusters and namespaces. An empty list means all.
pub fn viewer_of(clusters: &[&str], namespaces: &[&str]) -> Access {
    let scope = AccessScope {
        clusters: clusters.iter().map(|name| (*name).into()).collect(),
        namespaces: namespaces.iter().map(|name| (*name).to_owned()).collect(),
        ..AccessScope::default()
    };
    let role = Role::Viewer;
    Access {
        who: "user:kim".to_owned(),
        kind: CallerKind::Person,
        grants: vec![Grant { role, scope }],
    }
}

pub fn cart_service() -> ServiceId {
    ServiceId::new("east", "shop", "cart")
}

/// Returns the summary of a metric series for minute `n`.
pub fn sample_metric_summary(series: &str, n: i64, values: &[f64]) -> MetricSummary {
    MetricSummary {
        service: cart_service(),
        series: series.to_owned(),
        at: Timestamp(FIRST_RECORD_MS + n * 60_000),
        summary: ValueSummary::from_values(values.iter().copied()).unwrap(),
    }
}
