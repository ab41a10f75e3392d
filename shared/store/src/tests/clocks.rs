//! Tests the store with clocks that are wrong. Its own shows one day after the first record.

use super::records::{FIRST_RECORD_MS, sample_incident};
use super::{DAY_MS, LocalStore};
use crate::backend::SqlBackend as _;
use crate::sql::{Cell, Statement};
use crate::{AnyStore, RecordBatch, Store as _};
use picket_core::incident::IncidentStatus;
use picket_core::time::Timestamp;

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

async fn statuses(store: &AnyStore) -> Vec<Cell> {
    let query = Statement::new("SELECT status FROM incidents".to_owned(), []);
    store.rows(query).await.unwrap().concat()
}

#[tokio::test]
async fn incident_from_the_future_is_replaced_by_its_end() {
    let local = LocalStore::new();
    for (status, day) in [(IncidentStatus::Open, 365), (IncidentStatus::Resolved, 1)] {
        local.owner.write(batch(status, day)).await.unwrap();
    }
    let stored = statuses(&local.open()).await;
    assert_eq!(stored, [Cell::Text("resolved".into())]);
}

#[tokio::test]
async fn clock_that_is_a_year_ahead_prunes_nothing_and_drops_nothing() {
    let local = LocalStore::new();
    let (store, owner) = (local.open(), &local.owner);
    let resolved = batch(IncidentStatus::Resolved, -366);
    store.write(&resolved).await.unwrap();
    owner.limit_expiry(Timestamp(FIRST_RECORD_MS - 365 * DAY_MS));
    let open = batch(IncidentStatus::Open, -365);
    owner.write(open).await.unwrap();
    assert_eq!(owner.prune().await.unwrap().incidents, 0);
    assert_eq!(statuses(&store).await.len(), 2);
    owner.limit_expiry(Timestamp(FIRST_RECORD_MS));
    assert_eq!(owner.prune().await.unwrap().incidents, 2);
}
