//! Reads the notes on incidents, and tries a request before a person sends it.

use crate::CoordinatorClient;
use crate::client::ApiCall;
use picket_core::ports::{PortError, PortResult};
use picket_core::requested::{ActionRequest, RequestCheck};
use picket_core::steering::Notes;

impl CoordinatorClient {
    /// Returns the notes that the caller may see.
    ///
    /// # Errors
    /// `Refused` if the caller has no role. `Unavailable` or `Timeout` if no node answers.
    pub async fn notes(&self) -> PortResult<Notes> {
        self.call(&ApiCall::Read {
            path: "/v1/notes",
            query: &[],
            server_waits_ms: 0,
        })
        .await
    }

    /// Returns what would become of the caller's request now, and changes nothing.
    ///
    /// # Errors
    /// The same as [`Self::notes`]. The reasons against the request are part of the answer.
    pub async fn check_request(&self, request: &ActionRequest) -> PortResult<RequestCheck> {
        self.check(request, false).await
    }

    /// The same for a suggestion.
    ///
    /// # Errors
    /// The same as [`Self::check_request`].
    pub async fn check_suggestion(&self, request: &ActionRequest) -> PortResult<RequestCheck> {
        self.check(request, true).await
    }

    async fn check(&self, request: &ActionRequest, is_suggested: bool) -> PortResult<RequestCheck> {
        let json = serde_json::to_string(request)
            .map_err(|error| PortError::refused("the request", error.to_string()))?;
        if !is_suggested && !request.action.remediation.steps().is_empty() {
            return self.call(&ApiCall::CheckRequest(json.into())).await;
        }
        let query = [("request", json), ("suggested", is_suggested.to_string())];
        self.call(&ApiCall::Read {
            path: "/v1/request-check",
            query: &query,
            server_waits_ms: 0,
        })
        .await
    }
}
