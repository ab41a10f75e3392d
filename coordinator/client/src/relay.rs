//! Lets the dashboard pass on the reads of a user's command line.

use crate::CoordinatorClient;
use crate::client::{ApiCall, RESPONSE_MAX_BYTES};
use picket_core::ports::{PortError, PortResult};

/// The longest time for which a node holds a watch open.
const WAIT_MAX_MS: u64 = 30_000;

impl CoordinatorClient {
    /// Reads `/v1/NAME` and returns the JSON as it is. The coordinator decides what the caller may
    /// see.
    ///
    /// # Errors
    /// `NotFound` if there is no such read; otherwise the same as [`Self::policy`].
    pub async fn read_json(&self, name: &str, query: &[(&str, String)]) -> PortResult<Vec<u8>> {
        let path = format!("/v1/{name}");
        if !name
            .bytes()
            .all(|b| b.is_ascii_lowercase() || matches!(b, b'/' | b'-'))
        {
            return Err(PortError::NotFound { what: path });
        }
        let wait = query.iter().find(|(key, _)| *key == "wait_ms");
        let wait_ms = wait.and_then(|(_, value)| value.parse::<u64>().ok());
        let call = ApiCall::Read {
            path: &path,
            query,
            server_waits_ms: wait_ms.unwrap_or(0).min(WAIT_MAX_MS),
        };
        self.call_for_bytes(&call, RESPONSE_MAX_BYTES).await
    }
}
