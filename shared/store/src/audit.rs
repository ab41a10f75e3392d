//! Stores copies of the actuators' audit records. An actuator must still write to its own audit log
//! before it claims a permit.

use crate::backend::SqlBackend;
use crate::redacted::redact_texts;
use crate::sql::{Cell, Statement, json_cell, parse_records, text_cell};
use crate::tables::AUDIT;
use picket_core::action::Digest;
use picket_core::audit::AuditRecord;
use picket_core::ids::ClusterName;
use picket_core::ports::PortResult;
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;

const NOT_COPIED: &str = "not copied";

/// An audit record with its secrets removed. It keeps the original's hashes, which therefore may
/// not match its contents.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RedactedAuditRecord {
    pub cluster: ClusterName,
    pub record: AuditRecord,
}

impl RedactedAuditRecord {
    #[must_use]
    pub fn from_record(cluster: ClusterName, mut record: AuditRecord) -> Self {
        remove_object_contents(&mut record.entry.detail);
        redact_texts(&mut record.entry.detail);
        Self { cluster, record }
    }
}

/// Removes the field values of Kubernetes objects from an audit entry. They are recognized by their
/// keys, which are JSON pointers. The hashes of hidden values go too.
fn remove_object_contents(detail: &mut Value) {
    match detail {
        Value::Array(items) => items.iter_mut().for_each(remove_object_contents),
        Value::Object(fields) => {
            for (key, value) in fields {
                if key.starts_with('/') || key == "redacted" {
                    *value = NOT_COPIED.into();
                } else {
                    remove_object_contents(value);
                }
            }
        }
        _ => {}
    }
}

/// Returns true if something was removed from the details of a record.
pub fn shows_redaction(detail: &Value) -> bool {
    let text = detail.to_string();
    text.contains(NOT_COPIED) || text.contains("[redacted")
}

pub async fn put_records(
    store: &impl SqlBackend,
    copies: &[RedactedAuditRecord],
) -> PortResult<()> {
    let row = |copy: &RedactedAuditRecord| {
        let RedactedAuditRecord { cluster, record } = copy;
        vec![
            Cell::Number(record.entry.at.0),
            text_cell(&record.hash),
            text_cell(cluster),
            Cell::Number(record.seq as i64),
            json_cell(copy),
        ]
    };
    store
        .put(vec![(&AUDIT, copies.iter().map(row).collect())])
        .await
}

/// Returns one page of audit records, oldest first. `at` and `hash` identify the last record on the
/// previous page.
pub async fn list_records(
    store: &impl SqlBackend,
    (at, hash): &(Timestamp, Digest),
    max: u32,
) -> PortResult<Vec<RedactedAuditRecord>> {
    let sql = "SELECT body FROM audit WHERE (at, hash) > ($1, $2) ORDER BY at, hash LIMIT $3";
    let cells = [
        Cell::Number(at.0),
        text_cell(hash),
        Cell::Number(max.into()),
    ];
    parse_records(&store.rows(Statement::new(sql, cells)).await?)
}
