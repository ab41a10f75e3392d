//! Copies an actuator's audit log to the store.

use super::client::{retry, split_into_messages};
use crate::actuator::audit_log_file_name;
use crate::hub::link::ClusterBus;
use crate::setup::wiring::Wiring;
use picket_core::ids::Principal;
use picket_core::ports::AuditLog as _;
use picket_sqlite::SqliteAuditLog;
use picket_store::RedactedAuditRecord;
use std::time::Duration;

const TASK_DESCRIPTION: &str = "copy audit records to the store";
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Kept small, because redacting the records blocks the actuator's main loop.
const RECORDS_PER_READ: usize = 50;

/// Copies the actuator's audit records to the store and never returns. It opens its own
/// connections, so that actions do not depend on the bus or the store.
pub async fn copy_audit_log(wiring: &Wiring, cluster: &str) {
    let role = Principal::Actuator(cluster.into());
    let open = || async {
        let file = wiring
            .ensure_data_dir("audit")?
            .join(audit_log_file_name(cluster));
        Ok((
            ClusterBus::connect(wiring, &role).await?,
            SqliteAuditLog::open(file).await?,
        ))
    };
    let (bus, log) = retry(TASK_DESCRIPTION, open).await;
    let mut next = 1;
    loop {
        let read = || async { Ok(log.read(next, RECORDS_PER_READ).await?) };
        let records = retry(TASK_DESCRIPTION, read).await;
        let Some(last) = records.last() else {
            tokio::time::sleep(POLL_INTERVAL).await;
            continue;
        };
        next = last.seq + 1;
        let copy = |record| RedactedAuditRecord::from_record(cluster.into(), record);
        let copies: Vec<_> = records.into_iter().map(copy).collect();
        for part in split_into_messages(TASK_DESCRIPTION, copies) {
            retry(TASK_DESCRIPTION, || bus.store_audit(&part)).await;
        }
    }
}
