//! Tests a rolling upgrade of the coordinator's nodes.

use crate::run::free_port;
use picket_coordinator::pki;
use picket_coordinator_client::CoordinatorClient;
use picket_coordinator_simulation::actors::fleet;
use picket_core::approval::ApprovalReason;
use picket_core::coordination::{Answer, Command as Ask, LedgerEntry};
use picket_core::facts::ClusterFacts;
use picket_core::ids::{AgentKind, EntryId, Principal};
use picket_core::membership::MemberChange;
use picket_core::phase::Phase;
use picket_core::ports::{Coordinator as _, PortResult};
use picket_core::scope::{FencingToken, Scope};
use picket_test_kit::eventually;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

/// Environment variable with the path of the program of 0.1.0, which is the commit `4e01707e`.
const OLD_BINARY_VARIABLE: &str = "PICKET_OLD_BINARY";
const NODE_IDS: [u64; 3] = [1, 2, 3];

/// Three coordinator nodes, and all requests that they have accepted.
struct NodeGroup {
    folder: tempfile::TempDir,
    addresses: BTreeMap<u64, String>,
    running: BTreeMap<u64, Child>,
    entries: BTreeSet<EntryId>,
    leases: BTreeMap<Scope, FencingToken>,
}

/// The data that all nodes must return identically.
#[derive(Debug, PartialEq)]
struct ReplicatedData {
    entries: BTreeMap<EntryId, LedgerEntry>,
    leases: BTreeMap<Scope, (String, FencingToken)>,
    phases: BTreeMap<AgentKind, Phase>,
    revision: u64,
}

impl NodeGroup {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let everybody: Vec<_> = NODE_IDS
            .map(Principal::Node)
            .into_iter()
            .chain([
                user_principal(),
                Principal::Agent(AgentKind::Sre),
                Principal::Observer(fleet::cluster_name()),
            ])
            .collect();
        pki::init_demo(
            &folder.path().join("pki"),
            &everybody,
            &["127.0.0.1".to_owned()],
        )
        .unwrap();
        let addresses: BTreeMap<_, _> = NODE_IDS
            .iter()
            .map(|id| (*id, format!("127.0.0.1:{}", free_port())))
            .collect();
        let list: Vec<_> = addresses
            .iter()
            .map(|(id, address)| format!("{id}: \"{address}\""))
            .collect();
        let at = |name: &str| folder.path().join(name).display().to_string();
        let mesh = format!(
            "mesh:\n  pki_dir: {}\n  data_dir: {}\n  coordinators: {{ {} }}\n",
            at("pki"),
            at("data"),
            list.join(", ")
        );
        std::fs::write(at("picket.yaml"), mesh + "timing: { warmup: 1s }\n").unwrap();
        Self {
            folder,
            addresses,
            running: BTreeMap::new(),
            entries: BTreeSet::new(),
            leases: BTreeMap::new(),
        }
    }

    fn log_path(&self, id: u64) -> PathBuf {
        self.folder.path().join(format!("node-{id}.log"))
    }

    /// Starts a node with this program on its existing data.
    fn start_node(&mut self, id: u64, program: &OsStr) {
        if let Some(mut before) = self.running.remove(&id) {
            let pid = nix::unistd::Pid::from_raw(i32::try_from(before.id()).unwrap());
            nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGTERM).unwrap();
            before.wait().unwrap();
        }
        let log = std::fs::OpenOptions::new()
            .create(true)
            .append(true)
            .open(self.log_path(id))
            .unwrap();
        let mut node = Command::new(program);
        node.arg("--config")
            .arg(self.folder.path().join("picket.yaml"))
            .args(["coordinator", "--id", &id.to_string()]);
        let node = node
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();
        self.running.insert(id, node);
    }

    /// Creates a client that connects only to these nodes.
    fn client(&self, principal: &Principal, nodes: &[u64]) -> CoordinatorClient {
        let addresses = nodes.iter().map(|id| self.addresses[id].clone()).collect();
        CoordinatorClient::from_pki_dir(&self.folder.path().join("pki"), principal, addresses)
            .unwrap()
    }

    /// Sends a request until it is answered. All attempts have the same id, so the request is
    /// applied only once.
    async fn submit(&self, principal: &Principal, id: &str, command: Ask) -> Answer {
        let client = self.client(principal, &NODE_IDS);
        eventually(id, async || {
            client.submit(id.into(), command.clone()).await.ok()
        })
        .await
    }

    async fn grant_autonomy(&self) {
        let grant = Ask::SetPhase {
            agent: AgentKind::Sre,
            phase: Phase::Autonomous,
            stop_epoch: 0,
            why: "a test".into(),
        };
        assert_eq!(
            self.submit(&user_principal(), "grant", grant).await,
            Answer::Done
        );
    }

    /// Sends the requests of an observer, an agent and a user to the current leader.
    async fn send_requests(&mut self, turn: usize) {
        let (observer, agent) = (
            Principal::Observer(fleet::cluster_name()),
            Principal::Agent(AgentKind::Sre),
        );
        let Answer::Epoch { epoch } = self
            .submit(&observer, &format!("register-{turn}"), Ask::Register)
            .await
        else {
            panic!("an epoch")
        };
        let echo = self
            .client(&observer, &NODE_IDS)
            .status()
            .await
            .unwrap()
            .now;
        let facts = ClusterFacts {
            observer_epoch: epoch,
            seq: 1,
            echo,
            ..fleet::build_cluster_facts(0, 2)
        };
        let posted = self
            .submit(
                &observer,
                &format!("facts-{turn}"),
                Ask::PostFacts {
                    facts: Box::new(facts.clone()),
                },
            )
            .await;
        assert_eq!(posted, Answer::Done);
        let changes = ClusterFacts {
            seq: 2,
            services: BTreeMap::new(),
            ..facts
        };
        let changes = Ask::PostChanges {
            facts: Box::new(changes),
            since: 1,
            gone: BTreeSet::new(),
        };
        let id = format!("changes-{turn}");
        assert_eq!(self.submit(&observer, &id, changes).await, Answer::Done);
        let proposal = Box::new(fleet::build_proposal(
            AgentKind::Sre,
            fleet::nth_service(turn),
            true,
            turn as u64,
            echo,
        ));
        match self
            .submit(
                &agent,
                &format!("propose-{turn}"),
                Ask::Propose { proposal },
            )
            .await
        {
            Answer::Decided { entry, .. } => assert!(self.entries.insert(entry)),
            other => panic!("{other:?}"),
        }
        let scope = Scope::External("repository".into(), turn.to_string());
        let lease = Ask::AcquireLease {
            scopes: vec![scope.clone()],
            ttl_ms: 3_600_000,
        };
        match self
            .submit(&user_principal(), &format!("lease-{turn}"), lease)
            .await
        {
            Answer::Leased { tokens, .. } => {
                assert!(
                    self.leases
                        .values()
                        .all(|earlier| *earlier < tokens[&scope]),
                    "I2"
                );
                self.leases.extend(tokens);
            }
            other => panic!("{other:?}"),
        }
    }

    /// Returns true if the group decides about a proposal with reasons for approval, which a node
    /// of 0.1.0 would ignore.
    async fn takes_offer(&self) -> bool {
        let (agent, service) = (AgentKind::Sre, fleet::nth_service(5));
        let client = self.client(&Principal::Agent(agent), &NODE_IDS);
        let now = eventually("a status", async || client.status().await.ok())
            .await
            .now;
        let mut proposal = Box::new(fleet::build_proposal(agent, service, true, 5, now));
        let why = "a test".into();
        proposal.approval_reasons = vec![ApprovalReason::Doubt { why }];
        let offer = Ask::Propose { proposal };
        let answer = self.submit(&Principal::Agent(agent), "offer", offer).await;
        matches!(answer, Answer::Decided { .. })
    }

    async fn read_replicated_data(&self, id: u64) -> PortResult<ReplicatedData> {
        let client = self.client(&user_principal(), &[id]);
        let (entries, status) = (client.entries(1000).await?, client.status().await?);
        Ok(ReplicatedData {
            entries: entries
                .into_iter()
                .map(|entry| (entry.id.clone(), entry))
                .collect(),
            leases: status
                .leases
                .into_iter()
                .map(|lease| (lease.scope, (lease.holder, lease.token)))
                .collect(),
            phases: status
                .phases
                .into_iter()
                .map(|(agent, phase)| (agent, phase.state.phase))
                .collect(),
            revision: status.revision,
        })
    }

    /// Waits until all nodes return the same data from their own state, and checks that nothing is
    /// lost.
    async fn wait_for_agreement(&self) {
        let answers = eventually("all nodes agree", async || {
            let all =
                futures::future::try_join_all(NODE_IDS.map(|id| self.read_replicated_data(id)))
                    .await
                    .ok()?;
            all.windows(2).all(|pair| pair[0] == pair[1]).then_some(all)
        });
        let answers = answers.await.remove(0);
        assert!(
            self.entries
                .iter()
                .all(|entry| answers.entries.contains_key(entry)),
            "{:?}",
            answers.entries.keys()
        );
        for (scope, token) in &self.leases {
            assert_eq!(
                answers.leases.get(scope).map(|(_, token)| token),
                Some(token),
                "{scope:?}"
            );
        }
        assert_eq!(answers.phases[&AgentKind::Sre], Phase::Autonomous);
    }

    async fn transfer_leadership(&self, id: u64) {
        let person = self.client(&user_principal(), &NODE_IDS);
        let mut attempt = 0;
        eventually("another node leads", async || {
            attempt += 1;
            if person.members().await.ok()?.leader == Some(id) {
                return Some(());
            }
            // The transfer is refused while the new leader is behind, so retry it.
            _ = person
                .change_members(
                    format!("lead-{id}-{attempt}-{}", rand::random::<u32>()).into(),
                    MemberChange::Transfer { to: Some(id) },
                )
                .await;
            None
        })
        .await;
    }
}

impl Drop for NodeGroup {
    fn drop(&mut self) {
        for node in self.running.values_mut() {
            // This fails only if the process has already ended.
            _ = node.kill();
            _ = node.wait();
        }
        if std::thread::panicking() {
            for id in NODE_IDS {
                eprintln!(
                    "node {id}:\n{}",
                    std::fs::read_to_string(self.log_path(id)).unwrap_or_default()
                );
            }
        }
    }
}

fn old_program() -> OsString {
    std::env::var_os(OLD_BINARY_VARIABLE)
        .unwrap_or_else(|| panic!("{OLD_BINARY_VARIABLE} names the program of an earlier release"))
}

fn user_principal() -> Principal {
    Principal::Human("operator".into())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs on request, with the program of an earlier release: PICKET_OLD_BINARY=FILE"]
async fn rolling_upgrade_loses_nothing() {
    picket_tls::install();
    let old = old_program();
    let new = OsStr::new(env!("CARGO_BIN_EXE_picket"));
    let mut group = NodeGroup::new();
    for id in NODE_IDS {
        group.start_node(id, &old);
    }
    group.grant_autonomy().await;
    group.send_requests(0).await;
    assert!(!group.takes_offer().await);
    group.wait_for_agreement().await;

    // While both versions run, each of them leads once.
    group.start_node(1, new);
    group.wait_for_agreement().await;
    group.transfer_leadership(1).await;
    group.send_requests(1).await;
    assert!(!group.takes_offer().await);
    group.wait_for_agreement().await;
    group.start_node(2, new);
    group.wait_for_agreement().await;
    group.transfer_leadership(3).await;
    group.send_requests(2).await;
    assert!(!group.takes_offer().await);
    group.wait_for_agreement().await;
    group.transfer_leadership(2).await;
    group.send_requests(3).await;
    assert!(!group.takes_offer().await);
    group.wait_for_agreement().await;

    group.start_node(3, new);
    eventually("the newer rules are in force", async || {
        group.takes_offer().await.then_some(())
    })
    .await;
    group.send_requests(4).await;
    group.wait_for_agreement().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs on request, with the program of an earlier release: PICKET_OLD_BINARY=FILE"]
async fn group_that_both_versions_found_keeps_the_older_rules() {
    picket_tls::install();
    let new = OsStr::new(env!("CARGO_BIN_EXE_picket"));
    let mut group = NodeGroup::new();
    group.start_node(1, new);
    group.start_node(2, new);
    group.start_node(3, &old_program());
    group.grant_autonomy().await;
    group.send_requests(0).await;
    assert!(!group.takes_offer().await);
    group.wait_for_agreement().await;
}
