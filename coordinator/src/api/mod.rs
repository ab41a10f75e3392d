//! The API of a node: HTTP under `/v1` for clients, and persistent connections for the other nodes.

mod access_routes;
mod backup_route;
mod caller;
mod client_calls;
pub mod client_routes;
pub mod error;
mod json;
pub mod listen;
mod member_routes;
mod news_route;
mod node_calls;
mod openapi;
pub mod peer_calls;
mod policy_routes;
pub mod reads;
mod rules;
mod slots;
mod steering_routes;
mod submitted;
pub mod writes;

pub use caller::Caller;

use crate::raft::machine::ReplicatedStateMachine;
use crate::raft::{EncodedRequest, LogCommand, NodeEnvironment, TypeConfig};
use crate::tls::TlsIdentity;
use axum::Router;
use ed25519_dalek::SigningKey;
use error::Problem;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::type_config::TypeConfigExt as _;
use openraft::type_config::alias::InstantOf;
use picket_core::coordination::Proposer;
use picket_core::ids::Principal;
use picket_core::time::Clock;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::Semaphore;

/// Maximum size of a client's request body.
pub const CLIENT_BODY_MAX_BYTES: usize = picket_coordinator_transport::client::COMMAND_MAX_BYTES;
/// Maximum size of a snapshot.
pub const SNAPSHOT_MAX_BYTES: usize = 512 << 20;
/// Deadline for a command, counted from when this node received it.
pub const SUBMIT_TIMEOUT: Duration = Duration::from_secs(5);
/// Deadline for a read. It is short so that, without a leader, the caller soon tries another node.
pub const READ_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of calls in progress.
const CONCURRENT_CALLS_MAX: usize = 1024;
/// Maximum number of watches in progress. It is separate from `CONCURRENT_CALLS_MAX` because watches mostly
/// wait.
const CONCURRENT_WATCHES_MAX: usize = 512;

/// State shared by all routes of a node.
pub struct Node<C: NodeEnvironment = TypeConfig> {
    pub id: u64,
    pub raft: openraft::Raft<C, ReplicatedStateMachine<C>>,
    pub machine: ReplicatedStateMachine<C>,
    /// Connections to the other nodes.
    pub peers: C::Peers,
    /// The key that signs permits and claim confirmations once their ledger entries are committed.
    pub signing_key: SigningKey,
    /// Identifies the CA ([`crate::pki::cluster_id`]).
    pub cluster_id: String,
    /// The clock with which this node timestamps commands while it is the leader.
    pub clock: Clock,
    /// The user's Cedar rules.
    pub rules: rules::RuleCache,
    pub(crate) started_at: InstantOf<C>,
    /// Set once this node learns that it was removed from the group.
    pub removed: OnceLock<()>,
    /// On the node that founded the group: the ticket of each seat at that time.
    pub(crate) founders: OnceLock<BTreeMap<u64, u64>>,
    /// Allows one backup at a time, because each one copies the whole state.
    pub backing_up: Semaphore,
    /// Allows one membership change at a time.
    pub changing_members: Semaphore,
    /// The folder with the key that verifies Picket tokens. Without one, no token is accepted.
    pki_dir: Option<PathBuf>,
    /// Signs acceptances of findings. A simulated node has none.
    identity: Option<TlsIdentity>,
    calls: Semaphore,
    watches: Semaphore,
    news_waits: Semaphore,
}

impl<C: NodeEnvironment> Node<C> {
    /// Creates a node with no calls in progress.
    #[must_use]
    pub fn new(
        id: u64,
        raft: openraft::Raft<C, ReplicatedStateMachine<C>>,
        machine: ReplicatedStateMachine<C>,
        peers: C::Peers,
        signing_key: SigningKey,
        cluster_id: String,
        clock: Clock,
    ) -> Self {
        Self {
            id,
            raft,
            machine,
            peers,
            signing_key,
            cluster_id,
            clock,
            rules: rules::RuleCache::default(),
            started_at: C::now(),
            removed: OnceLock::new(),
            founders: OnceLock::new(),
            backing_up: Semaphore::new(1),
            changing_members: Semaphore::new(1),
            pki_dir: None,
            identity: None,
            calls: Semaphore::new(CONCURRENT_CALLS_MAX),
            watches: Semaphore::new(CONCURRENT_WATCHES_MAX),
            news_waits: Semaphore::new(CONCURRENT_WATCHES_MAX),
        }
    }

    /// Accepts the Picket tokens that the key in this folder verifies.
    #[must_use]
    pub fn with_token_key_in(mut self, pki_dir: PathBuf) -> Self {
        self.pki_dir = Some(pki_dir);
        self
    }

    pub(crate) fn with_identity(mut self, identity: TlsIdentity) -> Self {
        self.identity = Some(identity);
        self
    }

    /// Sends new calls to other nodes from now on, and waits for those in progress.
    pub(crate) async fn finish_calls(&self) {
        if let Ok(all) = self.calls.acquire_many(CONCURRENT_CALLS_MAX as u32).await {
            all.forget();
        }
    }

    /// Builds the error for a call that needs a leader when this node knows none.
    pub(crate) fn no_leader_error(&self, what: &str) -> Problem {
        match self.removed.get() {
            Some(()) => Problem::unavailable(
                what,
                format!(
                    "node {} was removed from its group: use another node and shut this one down",
                    self.id
                ),
            ),
            None => Problem::unavailable(what, "there is no leader at the moment"),
        }
    }

    /// Returns the current leader. `None` if there is none, or if this node was removed from the
    /// group.
    pub(crate) async fn leader(&self) -> Option<u64> {
        if self.removed.get().is_some() {
            None
        } else {
            self.raft.current_leader().await
        }
    }

    /// Returns true if this node leads a group that has no other member.
    pub(crate) fn leads_alone(&self) -> bool {
        let metrics = self.raft.metrics();
        let now = metrics.borrow_watched();
        now.state.is_leader() && now.membership_config.nodes().count() == 1
    }

    /// Wraps a command for the log, with this node's clock and current term.
    ///
    /// # Errors
    /// Returns an error if the command cannot be serialised.
    pub fn to_log_command(
        &self,
        principal: Principal,
        encoded: EncodedRequest,
    ) -> Result<LogCommand, crate::raft::codec::EncodeError> {
        let term = self.raft.metrics().borrow_watched().current_term;
        LogCommand::new(
            principal,
            encoded,
            Some(Proposer {
                node: self.id,
                term,
            }),
            (self.clock)(),
        )
    }
}

/// Builds the HTTP router for clients.
pub fn router(node: Arc<Node>) -> Router {
    client_routes::routes().with_state(node)
}
