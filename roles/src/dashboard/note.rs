//! Adds to the audit what a user did without a command to the coordinator.

use picket_coordinator_client::CoordinatorClient;
use picket_core::access::UserNote;

/// The change has happened either way, so a failure is only logged.
pub async fn record(coordinator: &CoordinatorClient, note: UserNote) {
    let now = picket_adapters::clock::wall_clock();
    if let Err(error) = note.send(coordinator, now).await {
        tracing::warn!(%error, ?note, "the audit lacks this record");
    }
}
