//! Reads the history of the policy.

use crate::CoordinatorClient;
use crate::client::ApiCall;
use picket_core::policy::PolicyVersion;
use picket_core::ports::PortResult;

impl CoordinatorClient {
    /// Returns the versions of the policy that the coordinator keeps, oldest first. The last one is
    /// in force.
    ///
    /// # Errors
    /// `Refused` if the caller may not read the policy. `Unavailable` or `Timeout` if no node
    /// answers.
    pub async fn policy_versions(&self) -> PortResult<Vec<PolicyVersion>> {
        self.call(&ApiCall::Read {
            path: "/v1/policy/versions",
            query: &[],
            server_waits_ms: 0,
        })
        .await
    }
}
