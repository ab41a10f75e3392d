//! Downloads backups of the coordinator's state.

use crate::CoordinatorClient;
use crate::client::ApiCall;
use picket_core::ports::PortResult;

/// Maximum size of a backup.
const BACKUP_MAX_BYTES: usize = 1 << 30;
/// Extra time for a backup, added to a call's own deadline, because the node copies, packs
/// and sends its whole state.
const BACKUP_EXTRA_TIMEOUT_MS: u64 = 60_000;

impl CoordinatorClient {
    /// Downloads the state at one committed revision, as a backup file. Requires an admin.
    /// The file is not verified here.
    ///
    /// # Errors
    /// `Refused` if the caller is not an admin, `Unavailable` or `Timeout` if no node
    /// sends a backup.
    pub async fn backup(&self) -> PortResult<Vec<u8>> {
        self.call_for_bytes(
            &ApiCall::Read {
                path: "/v1/backup",
                query: &[],
                server_waits_ms: BACKUP_EXTRA_TIMEOUT_MS,
            },
            BACKUP_MAX_BYTES,
        )
        .await
    }
}
