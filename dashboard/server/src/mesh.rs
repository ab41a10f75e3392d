//! What the dashboard needs from the coordinator, the bus and the store.

use futures::future::BoxFuture;
use picket_core::access::RolesView;
use picket_core::coordination::{Answer, Command, CoordinatorStatus, LedgerEntry};
use picket_core::finding_record::{FindingAcceptance, FindingRecord};
use picket_core::ids::RequestId;
use picket_core::manifest::AgentManifest;
use picket_core::policy::{PolicyVersion, PolicyView};
use picket_core::ports::{PortError, PortResult, TopicValue};
use picket_core::requested::{ActionRequest, RequestCheck};
use picket_core::secret::Secret;
use picket_core::steering::Notes;
use picket_store::{StoreRequest, StoreResponse};
use std::time::Duration;

pub type Call<'a, T> = BoxFuture<'a, PortResult<T>>;

/// The rest of Picket. Reads use the dashboard's own certificate and are not filtered.
pub trait Mesh: Send + Sync {
    fn status(&self) -> Call<'_, CoordinatorStatus>;
    /// Returns the open entries, and up to `ended_max` of those that ended last.
    fn entries(&self, ended_max: usize) -> Call<'_, Vec<LedgerEntry>>;
    fn roles(&self) -> Call<'_, RolesView>;
    fn policy_view(&self) -> Call<'_, PolicyView>;
    /// Returns the saved versions, oldest first.
    fn policy_versions(&self) -> Call<'_, Vec<PolicyVersion>>;
    fn agents(&self) -> Call<'_, Vec<AgentManifest>>;
    fn incident_notes(&self) -> Call<'_, Notes>;
    /// Sends a command as the user whose token this is. Without a token, it acts as the configured
    /// person, and MUST refuse if sign-in is on.
    fn submit(&self, token: Option<Secret>, id: RequestId, command: Command) -> Call<'_, Answer>;
    /// Returns what would become of the same user's request or suggestion now.
    fn check_request(
        &self,
        token: Option<Secret>,
        request: ActionRequest,
        is_suggested: bool,
    ) -> Call<'_, RequestCheck>;
    /// Has the coordinator check the role of the same user, and returns the value for the bus.
    fn sign_acceptance<'a>(
        &'a self,
        token: Option<Secret>,
        record: &'a FindingRecord,
        acceptance: &'a FindingAcceptance,
    ) -> Call<'a, Vec<u8>>;
    /// Adds to the audit what a user did, or was refused, without a command.
    fn note(&self, note: picket_core::access::UserNote) -> Call<'_, ()>;
    /// See [`picket_core::ports::Bus::latest`].
    fn latest<'a>(&'a self, prefix: &'a str, since: u64) -> Call<'a, Vec<TopicValue>>;
    /// See [`picket_core::ports::Bus::put`].
    fn put<'a>(&'a self, topic: &'a str, value: Vec<u8>) -> Call<'a, ()>;
    fn ask_store(&self, request: StoreRequest) -> Call<'_, StoreResponse>;
}

pub(crate) async fn with_timeout<T>(
    what: &str,
    limit: Duration,
    call: Call<'_, T>,
) -> PortResult<T> {
    tokio::time::timeout(limit, call).await.unwrap_or_else(|_| {
        Err(PortError::Timeout {
            what: what.to_owned(),
        })
    })
}
