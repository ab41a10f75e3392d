//! Waits until the coordinator has something new to read.

use crate::CoordinatorClient;
use crate::client::ApiCall;
use picket_core::ports::PortResult;

/// How long a node may hold one request open.
const WAIT_MS: u64 = 25_000;

impl CoordinatorClient {
    /// Completes at the next change of the ledger, STOP or other command, except ticks, facts and
    /// commands about leases. What happens before the node has the request is missed, so keep
    /// reading for some seconds after the call. Decide nothing by it: it only tells when to read.
    ///
    /// # Errors
    /// Returns the first error without a retry, because news may be missed from then on: the node
    /// is lost or hears no leader.
    pub async fn wait_for_news(&self) -> PortResult<()> {
        let seen = self.read_news(&[], 0).await?;
        let query = [("seen", seen.to_string()), ("wait_ms", WAIT_MS.to_string())];
        while self.read_news(&query, WAIT_MS).await? == seen {}
        Ok(())
    }

    async fn read_news(&self, query: &[(&str, String)], server_waits_ms: u64) -> PortResult<u64> {
        let call = ApiCall::Read {
            path: "/v1/news",
            query,
            server_waits_ms,
        };
        self.call_without_retry(&call, server_waits_ms).await
    }
}
