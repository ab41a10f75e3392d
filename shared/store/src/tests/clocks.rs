//! Tests the store with clocks that are wrong. Its own shows one day after the first record.

use super::records::{FIRST_RECORD_MS, sample_incident};
use super::{DAY_MS, new_store_service};
use crate::backend::SqlBackend as _;
use crate::sql::{Cell, Statement};
use crate::{RecordBatch, SqliteStore, Store as _};
use picket_core::incident::IncidentStatus;
use picket_core::time::Timestamp;
use std::path::Path;
use std::sync::Arc;

fn open(folder: &Path) -> SqliteStore {
    let clock = Arc::new(|| Timestamp(FIRST_RECORD_MS));
    SqliteStore::new(folder.join("store.db"), clock)
}

fn batch(status: IncidentStatus, day: i64) -> RecordBatch {
    let mut record = sample_incident(1);
    let at = Timestamp(FIRST_RECORD_MS + day * DAY_MS);
    record.incident.status = status;
    record.incident.opened_at = at;
    record.incident.updated_at = at;
    RecordBatch {
        incidents: vec![record],
        ..RecordBatch::default()
    }
}

async fn statuses(store: &SqliteStore) -> Vec<Cell> {
    let query = Statement::new("SELECT status FROM incidents".to_owned(), []);
    store.rows(query).await.unwrap().concat()
}

#[tokio::test]
async fn incident_from_the_future_is_replaced_by_its_end() {
    let folder = tempfile::tempdir().unwrap();
    let owner = new_store_service(open(folder.path()), &folder.path().join("journal"));
    for (status, day) in [(IncidentStatus::Open, 365), (IncidentStatus::Resolved, 1)] {
        owner.write(batch(status, day)).await.unwrap();
    }
    let stored = statuses(&open(folder.path())).await;
    assert_eq!(stored, [Cell::Text("resolved".into())]);
}

#[tokio::test]
async fn clock_that_is_a_year_ahead_prunes_nothing_and_drops_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let store = open(folder.path());
    let owner = new_store_service(open(folder.path()), &folder.path().join("journal"));
    store
        .write(&batch(IncidentStatus::Resolved, -366))
        .await
        .unwrap();
    owner.limit_expiry(Timestamp(FIRST_RECORD_MS - 365 * DAY_MS));
    owner
        .write(batch(IncidentStatus::Open, -365))
        .await
        .unwrap();
    assert_eq!(owner.prune().await.unwrap().incidents, 0);
    assert_eq!(statuses(&store).await.len(), 2);
    owner.limit_expiry(Timestamp(FIRST_RECORD_MS));
    assert_eq!(owner.prune().await.unwrap().incidents, 2);
}
