//! Starts and stops a coordinator node.

use crate::api::{self, Node};
use crate::log::{DiskLog, LogError};
use crate::membership;
use crate::pki::{self, PkiError};
use crate::raft::Raft;
use crate::raft::addresses::AddressBook;
use crate::raft::machine::ReplicatedStateMachine;
use crate::raft::network::PeerConnections;
use crate::rule_level;
use crate::ticks;
use crate::timers::RaftTimers;
use crate::tls::{TlsError, TlsIdentity};
use futures::FutureExt as _;
use openraft::BasicNode;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::{InitializeError, RaftError};
use picket_core::ids::Principal;
use picket_core::membership::{MemberChange, MemberRole, seat_of};
use picket_core::time::Clock;
use picket_state_machine::{Settings, SettingsError};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// How often `wait_for_raft_failure` checks whether Raft still runs, and whether it needs its timer.
const RAFT_FAILURE_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long a stopping node waits for the next leader, and then for its clients' calls.
/// Both take milliseconds while the group has a quorum.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(1);

/// Configuration of a node.
#[derive(Clone)]
pub struct NodeConfig {
    /// The node's id. Its seat must match the common name `node:N` in its certificate.
    pub id: u64,
    pub listen: String,
    /// `host:port` of the seats, including this one. These take precedence over the addresses in
    /// the group's membership.
    pub peers: BTreeMap<u64, String>,
    /// Directory for the node's log, vote and snapshot. Not shared with other nodes.
    pub data_dir: PathBuf,
    /// Directory with the certificates and the permit-signing key.
    pub pki_dir: PathBuf,
    /// Settings of the state machine, the same on every node. They are stored on the first start;
    /// later starts use the stored ones, and apply the safeguards that have become stricter.
    pub settings: Settings,
    /// The clock with which this node timestamps commands while it is the leader.
    pub clock: Clock,
    /// True on one node of a new group: it creates the group if its log is empty. False on nodes
    /// that join an existing group.
    pub bootstrap: bool,
    pub timers: RaftTimers,
}

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Pki(#[from] PkiError),
    #[error("the coordinator's settings are inconsistent: {0}")]
    Settings(#[from] SettingsError),
    #[error("node {id}: {why}")]
    Config {
        id: u64,
        /// What is wrong with the node's configuration, and how to fix it.
        why: String,
    },
    #[error("cannot listen on {address}: {error}")]
    Listen {
        /// The configured address.
        address: String,
        error: std::io::Error,
    },
    #[error("Raft did not start: {0}")]
    Raft(String),
}

/// A running node. Dropping it without `shutdown` does not stop its Raft tasks.
pub struct NodeHandle {
    node: Arc<Node>,
    log: DiskLog,
    address: SocketAddr,
    stop: CancellationToken,
    tasks: JoinSet<()>,
}

/// Binds the listener and starts the node.
pub async fn serve(config: NodeConfig) -> Result<NodeHandle, NodeError> {
    let listener = TcpListener::bind(&config.listen)
        .await
        .map_err(|error| NodeError::Listen {
            address: config.listen.clone(),
            error,
        })?;
    serve_on(listener, config).await
}

/// Starts the node on an existing listener.
pub async fn serve_on(listener: TcpListener, config: NodeConfig) -> Result<NodeHandle, NodeError> {
    let bad = |why: String| NodeError::Config { id: config.id, why };
    config.settings.validate()?;
    let seat = seat_of(config.id);
    if !config.peers.contains_key(&seat) {
        return Err(bad("it is not among the peers; add its own address to \
                        them"
            .to_owned()));
    }
    let ca_path = config.pki_dir.join("ca.pem");
    let ca = picket_files::read_text(&ca_path).map_err(|error| PkiError::Io {
        path: ca_path,
        error,
    })?;
    if config.settings.demonstration != pki::is_demonstration_ca(&ca)? {
        let real = config.settings.demonstration;
        let (is, says) = if real {
            ("a real one", "demonstration")
        } else {
            ("for demonstrations", "production")
        };
        return Err(bad(format!(
            "its CA is {is} but its settings are for {says}; use the other CA or change \
             `demonstration`"
        )));
    }
    let identity = TlsIdentity::read(&config.pki_dir, &Principal::Node(seat))?;
    let signing_key = pki::read_signing_key(&config.pki_dir)?;
    let (dir, settings) = (config.data_dir.clone(), config.settings.clone());
    let opened = tokio::task::spawn_blocking(move || {
        Ok::<_, LogError>((
            DiskLog::open(&dir)?,
            <ReplicatedStateMachine>::open(&dir, settings)?,
        ))
    })
    .await;
    let (log, machine) = opened.map_err(|e| NodeError::Raft(e.to_string()))??;
    let addresses = AddressBook::new(&config.peers).map_err(&bad)?;
    let peers = PeerConnections::new(
        config.id,
        &identity,
        addresses.clone(),
        &machine.settings_digest(),
    )?;
    let address = listener.local_addr().map_err(|error| NodeError::Listen {
        address: config.listen.clone(),
        error,
    })?;

    let raft_config = config
        .timers
        .for_node(config.id)
        .raft_config()
        .map_err(|e| bad(e.to_string()))?;
    let raft = Raft::new(
        config.id,
        Arc::new(raft_config),
        peers.clone(),
        log.clone(),
        machine.clone(),
    )
    .await;
    let raft = raft.map_err(|e| NodeError::Raft(e.to_string()))?;

    let node = Node::new(
        config.id,
        raft.clone(),
        machine,
        peers,
        signing_key,
        pki::cluster_id(&ca)?,
        config.clock.clone(),
    );
    let node = node.with_token_key_in(config.pki_dir.clone());
    let node = Arc::new(node.with_identity(identity.clone()));
    let stop = CancellationToken::new();
    let mut tasks = JoinSet::new();
    tasks.spawn(api::listen::run(
        listener,
        Arc::new(identity.server_config()?),
        node.clone(),
        stop.clone(),
    ));
    let ticks = ticks::propose_ticks(
        node.clone(),
        config.timers.tick_ms,
        generate_boot_id(config.id)?,
    );
    let until = stop.clone();
    tasks.spawn(async move { _ = until.run_until_cancelled_owned(ticks).await });
    let until = stop.clone();
    let raising = rule_level::raise_when_supported(node.clone(), generate_boot_id(config.id)?);
    tasks.spawn(async move { _ = until.run_until_cancelled_owned(raising).await });
    let until = stop.clone();
    let safeguards = config.settings.safeguards();
    let reporting = crate::configured::report_while_leading(
        node.clone(),
        safeguards,
        generate_boot_id(config.id)?,
    );
    tasks.spawn(async move { _ = until.run_until_cancelled_owned(reporting).await });
    let until = stop.clone();
    let removal = membership::watch_for_removal(node.clone());
    tasks.spawn(async move { _ = until.run_until_cancelled_owned(removal).await });
    let until = stop.clone();
    let following = sync_addresses_with_membership(raft.clone(), addresses);
    tasks.spawn(async move { _ = until.run_until_cancelled_owned(following).await });
    let handle = NodeHandle {
        node,
        log,
        address,
        stop,
        tasks,
    };
    if config.bootstrap {
        let members: BTreeMap<u64, BasicNode> = config
            .peers
            .iter()
            .map(|(id, address)| (*id, BasicNode::new(address)))
            .collect();
        match raft.initialize(members).await {
            // The log or the vote is not empty: the group already exists.
            Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {}
            Err(error) => {
                let error = NodeError::Raft(error.to_string());
                handle.shutdown().await;
                return Err(error);
            }
        }
    }
    tracing::info!(node = config.id, %address, "coordinator node is up");
    Ok(handle)
}

/// Updates the nodes' addresses from the newest membership, committed or not, because replication
/// to a new node starts before the commit.
async fn sync_addresses_with_membership(raft: Raft, addresses: AddressBook) {
    let mut metrics = raft.server_metrics();
    loop {
        let membership = metrics.borrow_and_update().membership_config.clone();
        addresses.update_from_membership(membership.membership());
        if metrics.changed().await.is_err() {
            return;
        }
    }
}

/// Returns a random prefix for the request ids of this process, so that they never repeat those of
/// an earlier run.
fn generate_boot_id(node: u64) -> Result<String, NodeError> {
    Ok(format!("tick-{node}-{:016x}", random_number(node)?))
}

pub(crate) fn random_number(node: u64) -> Result<u64, NodeError> {
    let mut random = [0; 8];
    let filled = picket_tls::provider().secure_random.fill(&mut random);
    filled.map_err(|_| NodeError::Config {
        id: node,
        why: "the system's random number generator failed".to_owned(),
    })?;
    Ok(u64::from_le_bytes(random))
}

impl NodeHandle {
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    #[must_use]
    pub fn id(&self) -> u64 {
        self.node.id
    }

    pub(crate) fn node(&self) -> &Node {
        &self.node
    }

    /// Returns the leader as far as this node knows.
    pub async fn leader(&self) -> Option<u64> {
        self.node.raft.current_leader().await
    }

    /// Returns true if the node can answer a client now: a quorum confirms the leader, and this
    /// node has applied all committed entries.
    pub async fn is_serving(&self) -> bool {
        api::reads::wait_for_read_index(&self.node, "readiness check")
            .await
            .is_ok()
    }

    /// Returns true if the newest membership that this node knows gives it a vote.
    #[must_use]
    pub fn is_voter(&self) -> bool {
        let view = membership::members_view(self.node());
        let own = view.member(self.node.id);
        own.is_some_and(|member| member.role == MemberRole::Voter)
    }

    /// Raft handle, for metrics and tests.
    #[must_use]
    pub fn raft(&self) -> &Raft {
        &self.node.raft
    }

    /// Waits until Raft stops by itself, because of a disk failure or a bug, and returns the
    /// reason. The node serves no calls afterwards. Its process should exit so that its supervisor
    /// restarts it.
    pub async fn wait_for_raft_failure(&self) -> String {
        let mut metrics = self.node.raft.metrics();
        // Poll instead of waiting for changes: every command changes the metrics and would wake
        // this task.
        let mut poll = tokio::time::interval(RAFT_FAILURE_POLL_INTERVAL);
        loop {
            poll.tick().await;
            self.rest_while_alone();
            if let Err(why) = &metrics.borrow_watched().running_state {
                return why.to_string();
            }
            if let Some(Err(_)) = metrics.changed().now_or_never() {
                return "the Raft task has stopped".to_owned();
            }
        }
    }

    /// Raft wakes a hundred times a second for heartbeats and elections. A leader without peers needs
    /// neither.
    fn rest_while_alone(&self) {
        let is_alone = self.node.leads_alone();
        self.node.raft.runtime_config().tick(!is_alone);
    }

    /// Prepares a planned [`Self::shutdown`]: passes the leadership on, so that the group needs no
    /// election, and lets the calls in progress finish.
    pub async fn hand_over(&self) {
        let transfer = MemberChange::Transfer { to: None };
        let leaving = membership::change_unattended(self.node(), |_| Ok(Some(transfer)));
        if let Ok(Err(why)) = tokio::time::timeout(HAND_OVER_TIMEOUT, leaving).await {
            tracing::debug!(why, "this node passes no leadership on");
        }
        // The clients of unfinished calls repeat them on another node.
        _ = tokio::time::timeout(HAND_OVER_TIMEOUT, self.node.finish_calls()).await;
    }

    /// Stops the node and drops its connections. Everything acknowledged is on disk.
    pub async fn shutdown(mut self) {
        self.stop.cancel();
        while self.tasks.join_next().await.is_some() {}
        if let Err(error) = self.node.raft.shutdown().await {
            tracing::warn!(%error, "Raft did not shut down cleanly");
        }
        self.node.peers.close();
        let log = self.log;
        if let Err(error) = tokio::task::spawn_blocking(move || log.close()).await {
            tracing::warn!(%error, "the log did not close cleanly");
        }
    }
}
