//! Three real nodes on real sockets and disks, in one process.

use openraft::RaftMetrics;
use openraft::async_runtime::watch::WatchReceiver as _;
use picket_coordinator::raft::TypeConfig;
use picket_coordinator::tls::TlsIdentity;
use picket_coordinator::{NodeConfig, NodeError, NodeHandle, RaftTimers, pki, serve, serve_on};
use picket_coordinator_client::{ClientConfig, CoordinatorClient};
use picket_core::coordination::{Answer, Command, CoordinatorStatus};
use picket_core::ids::{AgentKind, Principal};
use picket_core::limits::LimitRule;
use picket_core::membership::MemberChange;
use picket_core::ports::Coordinator as _;
use picket_core::scope::{FencingToken, Scope};
use picket_core::time::Timestamp;
use picket_state_machine::Settings;
use picket_test_kit::eventually;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;
use tokio::net::TcpListener;

/// The initial members have the ids from 1 to this number.
pub const INITIAL_NODE_COUNT: u64 = 3;
pub const TEST_TIMEOUT: Duration = Duration::from_secs(40);

pub struct TestCluster {
    dir: tempfile::TempDir,
    pub addresses: BTreeMap<u64, String>,
    pub nodes: BTreeMap<u64, NodeHandle>,
    pub timers: RaftTimers,
    pub clock: Arc<AtomicI64>,
}

pub const SRE: Principal = Principal::Agent(AgentKind::Sre);

pub fn human() -> Principal {
    Principal::Human("test".into())
}

pub fn east_actuator() -> Principal {
    Principal::Actuator("east".into())
}

pub fn test_principals() -> Vec<Principal> {
    vec![
        Principal::Node(1),
        Principal::Node(2),
        Principal::Node(3),
        Principal::Human("test".into()),
        Principal::Agent(AgentKind::Sre),
        Principal::Actuator("east".into()),
        Principal::Actuator("west".into()),
        Principal::Observer("east".into()),
    ]
}

pub fn test_timers() -> RaftTimers {
    RaftTimers {
        heartbeat_ms: 100,
        election_min_ms: 600,
        election_max_ms: 1200,
        ..RaftTimers::default()
    }
}

impl TestCluster {
    pub async fn start() -> Self {
        Self::start_with(test_timers()).await
    }

    pub async fn start_with(timers: RaftTimers) -> Self {
        let group = Self::found(timers).await;
        // Each node takes a snapshot once the group has raised its rule level.
        eventually("the group has raised its rule level", async || {
            let has_snapshot = |id| group.data_dir(id).join("snapshot").exists();
            (1..=INITIAL_NODE_COUNT).any(has_snapshot).then_some(())
        })
        .await;
        group
    }

    /// Starts the nodes, and waits only until they answer each other.
    pub async fn found(timers: RaftTimers) -> Self {
        let dir = tempfile::tempdir().unwrap();
        pki::init_demo(&dir.path().join("pki"), &test_principals(), &[]).unwrap();
        let mut listeners = BTreeMap::new();
        let mut addresses = BTreeMap::new();
        for id in 1..=INITIAL_NODE_COUNT {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            addresses.insert(id, listener.local_addr().unwrap().to_string());
            listeners.insert(id, listener);
        }
        let clock = Arc::new(AtomicI64::new(1_000_000));
        let mut group = Self {
            dir,
            addresses,
            nodes: BTreeMap::new(),
            timers,
            clock,
        };
        for (id, listener) in listeners {
            let node = serve_on(listener, group.node_config(id)).await.unwrap();
            group.nodes.insert(id, node);
        }
        let everybody = group.human_client(&(1..=INITIAL_NODE_COUNT).collect::<Vec<_>>());
        eventually("every node answers the leader", || async {
            let members = everybody.members().await.ok()?.members;
            let answering = members.iter().filter(|member| {
                member.answered_ms_ago.is_some() && member.behind.is_some_and(|entries| entries < 5)
            });
            // A node that has not heard of its group yet lists no members.
            (answering.count() as u64 == INITIAL_NODE_COUNT).then_some(())
        })
        .await;
        group
    }

    pub fn pki_dir(&self) -> PathBuf {
        self.dir.path().join("pki")
    }

    pub fn data_dir(&self, id: u64) -> PathBuf {
        self.dir.path().join(format!("node-{id}"))
    }

    pub fn node_config(&self, id: u64) -> NodeConfig {
        let clock = self.clock.clone();
        NodeConfig {
            id,
            listen: self.addresses[&id].clone(),
            // The initial members have each other's addresses configured. Those of later nodes come
            // only from the membership.
            peers: self
                .addresses
                .iter()
                .filter(|(peer, _)| **peer == id || id.max(**peer) <= INITIAL_NODE_COUNT)
                .map(|(p, a)| (*p, a.clone()))
                .collect(),
            data_dir: self.data_dir(id),
            pki_dir: self.pki_dir(),
            settings: Settings {
                demonstration: true,
                ..Settings::default()
            },
            clock: Arc::new(move || Timestamp(clock.load(Ordering::Relaxed))),
            bootstrap: id == 1,
            timers: self.timers.clone(),
        }
    }

    pub async fn stop(&mut self, id: u64) {
        self.nodes.remove(&id).unwrap().shutdown().await;
    }

    pub async fn restart(&mut self, id: u64) -> Result<(), NodeError> {
        let node = serve(self.node_config(id)).await?;
        self.nodes.insert(id, node);
        Ok(())
    }

    /// Issues a certificate for a new node and starts it without adding it to the group.
    pub async fn start_unjoined_node(&mut self, id: u64) {
        pki::issue_certificates(&self.pki_dir(), &[Principal::Node(id)], &[]).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        self.addresses
            .insert(id, listener.local_addr().unwrap().to_string());
        let node = serve_on(listener, self.node_config(id)).await.unwrap();
        self.nodes.insert(id, node);
    }

    /// Waits until all running nodes agree on a leader, and returns its id.
    pub async fn wait_for_leader(&self) -> u64 {
        self.wait_for_leader_of(&self.nodes.keys().copied().collect::<Vec<_>>())
            .await
    }

    /// Waits until these nodes agree on a leader, and returns its id.
    pub async fn wait_for_leader_of(&self, nodes: &[u64]) -> u64 {
        eventually("the nodes agree on a running leader", || async {
            let mut leaders = Vec::new();
            for id in nodes {
                leaders.push(self.nodes[id].leader().await);
            }
            let first = leaders[0].filter(|l| self.nodes.contains_key(l))?;
            leaders.iter().all(|l| *l == Some(first)).then_some(first)
        })
        .await
    }

    pub fn client(&self, principal: &Principal, nodes: &[u64]) -> CoordinatorClient {
        self.client_with(&self.pki_dir(), principal, nodes, 30_000)
    }

    pub fn client_with(
        &self,
        identity: &Path,
        principal: &Principal,
        nodes: &[u64],
        request_timeout_ms: u64,
    ) -> CoordinatorClient {
        let read = |dir: &Path, name: &str| std::fs::read_to_string(dir.join(name)).unwrap();
        let stem = principal.file_stem();
        CoordinatorClient::connect(ClientConfig {
            endpoints: nodes.iter().map(|id| self.addresses[id].clone()).collect(),
            ca_pem: read(&self.pki_dir(), "ca.pem"),
            cert_pem: read(identity, &format!("{stem}.pem")),
            key_pem: read(identity, &format!("{stem}.key")),
            request_timeout_ms,
        })
        .unwrap()
    }

    pub fn human_client(&self, nodes: &[u64]) -> CoordinatorClient {
        self.client(&human(), nodes)
    }

    /// Returns a client of one node that gives up early.
    pub fn impatient_client(&self, node: u64, timeout_ms: u64) -> CoordinatorClient {
        self.client_with(&self.pki_dir(), &human(), &[node], timeout_ms)
    }

    /// Reads the status from one node.
    pub async fn status_on(&self, node: u64) -> CoordinatorStatus {
        self.human_client(&[node]).status().await.unwrap()
    }

    pub fn metrics_of(&self, node: u64) -> RaftMetrics<TypeConfig> {
        self.nodes[&node].raft().metrics().borrow_watched().clone()
    }

    pub fn url(&self, node: u64, path: &str) -> String {
        format!("https://{}{path}", self.addresses[&node])
    }

    pub fn add_change(&self, id: u64) -> MemberChange {
        let address = self.addresses[&id].clone();
        MemberChange::Add { id, address }
    }
}

/// Creates a plain HTTP client with the principal's certificate.
pub fn http_client(pki: &Path, principal: &Principal) -> reqwest::Client {
    let tls = TlsIdentity::read(pki, principal)
        .unwrap()
        .client_config()
        .unwrap();
    reqwest::Client::builder()
        .use_preconfigured_tls(tls)
        .no_proxy()
        .build()
        .unwrap()
}

pub fn scope(name: &str) -> Scope {
    Scope::External("test".into(), name.into())
}

pub fn acquire_lease_command(name: &str) -> Command {
    Command::AcquireLease {
        scopes: vec![scope(name)],
        ttl_ms: 60_000,
    }
}

/// Returns the token of the lease with this name, if it is held.
pub fn token_of(status: &CoordinatorStatus, name: &str) -> Option<FencingToken> {
    let lease = status.leases.iter().find(|l| l.scope == scope(name))?;
    Some(lease.token)
}

/// Commands that the group must answer.
pub trait Commands {
    async fn answer(&self, request: &str, command: Command) -> Answer;

    async fn expect_done(&self, request: &str, command: Command) {
        assert_eq!(
            self.answer(request, command).await,
            Answer::Done,
            "{request}"
        );
    }

    /// Returns the rules that refuse the command.
    async fn expect_refused(&self, request: &str, command: Command) -> Vec<LimitRule> {
        match self.answer(request, command).await {
            Answer::Refused { violations } => violations.iter().map(|why| why.rule).collect(),
            other => panic!("{request}: {other:?}"),
        }
    }

    /// Registers an observer or an actuator, and returns its epoch.
    async fn register(&self, request: &str) -> u64 {
        match self.answer(request, Command::Register).await {
            Answer::Epoch { epoch } => epoch,
            other => panic!("{request}: {other:?}"),
        }
    }

    /// Acquires a lease and returns its token.
    async fn acquire(&self, request: &str, name: &str) -> FencingToken {
        match self.answer(request, acquire_lease_command(name)).await {
            Answer::Leased { tokens, .. } => tokens[&scope(name)],
            other => panic!("{request}: {other:?}"),
        }
    }

    /// Acquires a lease that is asked for only once, so that its name can be the request id.
    async fn hold(&self, name: &str) -> FencingToken {
        self.acquire(name, name).await
    }

    async fn release(&self, request: &str, name: &str, token: FencingToken) {
        let scope = scope(name);
        let release = Command::ReleaseLease { scope, token };
        self.expect_done(request, release).await;
    }
}

impl Commands for CoordinatorClient {
    async fn answer(&self, request: &str, command: Command) -> Answer {
        let answer = self.submit(request.into(), command).await;
        answer.unwrap_or_else(|error| panic!("{request}: {error}"))
    }
}
