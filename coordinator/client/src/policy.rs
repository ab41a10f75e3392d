//! Reads the policy, its history, and what its selectors can match.

use crate::CoordinatorClient;
use crate::client::ApiCall;
use picket_core::ids::ServiceId;
use picket_core::policy::{Policy, PolicyVersion, PolicyView};
use picket_core::ports::PortResult;
use serde::de::DeserializeOwned;

impl CoordinatorClient {
    /// Fetches the current policy: action limits, approval requirements and limits on the agents'
    /// autonomy phases.
    ///
    /// # Errors
    /// `Unavailable` or `Timeout` if no node answers.
    pub async fn policy(&self) -> PortResult<Policy> {
        self.read_with_selectors("/v1/policy").await
    }

    /// Returns the versions of the policy that the coordinator keeps, oldest first. The last one is
    /// in force.
    ///
    /// # Errors
    /// `Refused` if the caller may not read the policy. `Unavailable` or `Timeout` if no node
    /// answers.
    pub async fn policy_versions(&self) -> PortResult<Vec<PolicyVersion>> {
        self.read_with_selectors("/v1/policy/versions").await
    }

    /// Returns the policy and the teams' freezes and caps, as far as they concern the caller.
    ///
    /// # Errors
    /// `Refused` if the caller has no role. `Unavailable` or `Timeout` if no node answers.
    pub async fn policy_view(&self) -> PortResult<PolicyView> {
        self.read_with_selectors("/v1/policy/view").await
    }

    /// Returns the known workloads that the caller may see.
    ///
    /// # Errors
    /// The same as [`Self::policy_view`].
    pub async fn workloads(&self) -> PortResult<Vec<ServiceId>> {
        self.read_with_selectors("/v1/workloads").await
    }

    /// Without the parameter, a node of 0.1.0 refuses or strips a policy that has selectors.
    async fn read_with_selectors<T: DeserializeOwned>(&self, path: &str) -> PortResult<T> {
        let query = [("selectors", "true".to_owned())];
        self.call(&ApiCall::Read {
            path,
            query: &query,
            server_waits_ms: 0,
        })
        .await
    }
}
