//! Lists and registers agents.

use crate::CoordinatorClient;
use crate::client::ApiCall;
use picket_core::coordination::{Answer, Command};
use picket_core::ids::RequestId;
use picket_core::manifest::AgentManifest;
use picket_core::ports::{Coordinator as _, PortResult};

impl CoordinatorClient {
    /// Returns the manifests of all agents, the built-in ones first.
    ///
    /// # Errors
    /// `Unavailable` or `Timeout` if no node answers.
    pub async fn agents(&self) -> PortResult<Vec<AgentManifest>> {
        self.call(&ApiCall::Read {
            path: "/v1/agents",
            query: &[("changes", true.to_string())],
            server_waits_ms: 0,
        })
        .await
    }

    /// Registers an agent, or replaces its manifest. Requires an admin. The answer is
    /// `Done` or `Refused`.
    ///
    /// # Errors
    /// `Refused` if the manifest's rules are invalid or a node is not upgraded yet. `Timeout` if
    /// the outcome is unknown; the same request can be sent again.
    pub async fn register_agent(
        &self,
        request_id: RequestId,
        manifest: AgentManifest,
    ) -> PortResult<Answer> {
        let manifest = Box::new(manifest);
        self.submit(request_id, Command::RegisterAgent { manifest })
            .await
    }
}
