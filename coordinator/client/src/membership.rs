//! Lists and changes the coordinator's own nodes.

use crate::CoordinatorClient;
use crate::client::ApiCall;
use picket_core::ids::RequestId;
use picket_core::membership::{MemberChange, MemberRequest, MembersView};
use picket_core::ports::PortResult;

impl CoordinatorClient {
    /// Returns the nodes as the leader sees them.
    ///
    /// # Errors
    /// `Unavailable` or `Timeout` if no node answers.
    pub async fn members(&self) -> PortResult<MembersView> {
        self.call(&ApiCall::Read {
            path: "/v1/members",
            query: &[],
            server_waits_ms: 0,
        })
        .await
    }

    /// Changes the members of the Raft group. Requires an admin. Each attempt goes to
    /// another node until it reaches the leader, so all nodes must be configured as endpoints.
    ///
    /// # Errors
    /// `Refused` with the reason, or `Timeout` if the outcome is unknown. The same
    /// request can be sent again.
    pub async fn change_members(
        &self,
        request_id: RequestId,
        change: MemberChange,
    ) -> PortResult<MembersView> {
        self.call(&ApiCall::ChangeMembers(&MemberRequest {
            request_id,
            change,
        }))
        .await
    }
}
