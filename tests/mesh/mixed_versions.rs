//! Tests a rolling upgrade of the coordinator's nodes.

use crate::nodes::Nodes;
use picket_coordinator::pki;
use picket_coordinator_client::CoordinatorClient;
use picket_coordinator_simulation::actors::fleet;
use picket_core::coordination::{Answer, Command as Ask, LedgerEntry};
use picket_core::facts::ClusterFacts;
use picket_core::ids::{AgentKind, EntryId, Principal};
use picket_core::membership::MemberChange;
use picket_core::outcome::Adjudication;
use picket_core::phase::Phase;
use picket_core::ports::{Coordinator as _, PortResult};
use picket_core::scope::{FencingToken, Scope};
use picket_core::time::Timestamp;
use picket_test_kit::{eventually, program_path};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// Environment variable with the path of the previous release's program, which is commit `c208dfe2`.
const OLD_BINARY_VARIABLE: &str = "PICKET_OLD_BINARY";
const NODE_IDS: [u64; 3] = [1, 2, 3];
const AGENT: Principal = Principal::Agent(AgentKind::Sre);

/// Three coordinator nodes, and all requests that they have accepted.
struct NodeGroup {
    nodes: Nodes,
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
        picket_tls::install();
        let mut nodes = Nodes::without_certificates();
        let mut everybody = vec![user_principal(), AGENT, observer()];
        everybody.extend(NODE_IDS.map(Principal::Node));
        pki::init_demo(&nodes.path("pki"), &everybody, &[]).unwrap();
        nodes.configure(&NODE_IDS);
        let config = nodes.read(&nodes.config) + "timing: { warmup: 1s }\n";
        nodes.write(&nodes.config, config);
        Self {
            nodes,
            entries: BTreeSet::new(),
            leases: BTreeMap::new(),
        }
    }

    /// Starts a node with this program on its existing data.
    fn start_node(&self, id: u64, program: &Path) {
        let name = format!("node-{id}");
        if self.nodes.is_started(&name) {
            self.nodes.stop(&name);
        }
        let options = format!("coordinator --id {id} --config");
        let mut node = self.nodes.command(program, &options);
        self.nodes.start(&name, node.arg(&self.nodes.config));
    }

    /// Creates a client that connects only to these nodes.
    fn client(&self, principal: &Principal, ids: &[u64]) -> CoordinatorClient {
        let addresses = ids.iter().map(|id| self.nodes.addresses[id].clone());
        CoordinatorClient::from_pki_dir(&self.nodes.path("pki"), principal, addresses.collect())
            .unwrap()
    }

    /// Sends a request until it is answered. All attempts have the same id, so the request is
    /// applied only once.
    async fn submit(&self, principal: &Principal, command: Ask) -> Answer {
        let client = self.client(principal, &NODE_IDS);
        let id = format!("request-{}", rand::random::<u64>());
        let submit = async || client.submit(id.as_str().into(), command.clone()).await;
        eventually("an answer", submit).await
    }

    async fn grant_autonomy(&self) {
        let grant = Ask::SetPhase {
            agent: AgentKind::Sre,
            phase: Phase::Autonomous,
            stop_epoch: 0,
            why: "a test".into(),
        };
        assert_eq!(self.submit(&user_principal(), grant).await, Answer::Done);
    }

    /// Sends the requests of an observer, an agent and a user to the current leader.
    async fn send_requests(&mut self, turn: usize) {
        let Answer::Epoch { epoch } = self.submit(&observer(), Ask::Register).await else {
            panic!("the observer gets no epoch")
        };
        let status = self.client(&observer(), &NODE_IDS).status().await;
        let echo = status.unwrap().now;
        let mut facts = Box::new(ClusterFacts {
            observer_epoch: epoch,
            seq: 1,
            echo,
            ..fleet::build_cluster_facts(0, 2)
        });
        let all = Ask::PostFacts {
            facts: facts.clone(),
        };
        facts.seq = 2;
        facts.services.clear();
        let changes = Ask::PostChanges {
            facts,
            since: 1,
            gone: BTreeSet::new(),
        };
        for post in [all, changes] {
            assert_eq!(self.submit(&observer(), post).await, Answer::Done);
        }

        let service = fleet::nth_service(turn);
        let proposal = fleet::build_proposal(AgentKind::Sre, service, true, turn as u64, echo);
        let proposal = Box::new(proposal);
        match self.submit(&AGENT, Ask::Propose { proposal }).await {
            Answer::Decided { entry, .. } => assert!(self.entries.insert(entry)),
            other => panic!("{other:?}"),
        }

        let scope = Scope::External("repository".into(), turn.to_string());
        let lease = Ask::AcquireLease {
            scopes: vec![scope.clone()],
            ttl_ms: 3_600_000,
        };
        let answer = self.submit(&user_principal(), lease).await;
        let Answer::Leased { tokens, .. } = answer else {
            panic!("{answer:?}")
        };
        assert!(self.leases.values().max() < Some(&tokens[&scope]), "I2");
        self.leases.extend(tokens);
    }

    /// Returns true if the group refuses a second, contrary verdict on an incident. A node of the
    /// previous release would accept it.
    async fn has_newer_rules(&self) -> bool {
        let incident = format!("inc-{}", rand::random::<u64>());
        let verdict = |correct| Ask::Adjudicate {
            adjudication: Adjudication {
                incident: incident.as_str().into(),
                opened_at: None,
                agent: AgentKind::FinOps,
                episode: format!("{incident}|requests_too_low"),
                correct,
                diagnosed: true,
                stated: None,
                by: String::new(),
                at: Timestamp(0),
            },
        };
        let user = user_principal();
        assert_eq!(self.submit(&user, verdict(true)).await, Answer::Done);
        self.submit(&user, verdict(false)).await != Answer::Done
    }

    /// Checks that the group works by the older rules, and that all nodes agree.
    async fn assert_works_as_before(&mut self, turn: usize) {
        self.send_requests(turn).await;
        assert!(!self.has_newer_rules().await, "turn {turn}");
        self.wait_for_agreement().await;
    }

    async fn read_replicated_data(&self, id: u64) -> PortResult<ReplicatedData> {
        let client = self.client(&user_principal(), &[id]);
        let (entries, status) = (client.entries(1000).await?, client.status().await?);
        let (leases, phases) = (status.leases.into_iter(), status.phases.into_iter());
        Ok(ReplicatedData {
            entries: entries.into_iter().map(|e| (e.id.clone(), e)).collect(),
            leases: leases.map(|l| (l.scope, (l.holder, l.token))).collect(),
            phases: phases.map(|(agent, p)| (agent, p.state.phase)).collect(),
            revision: status.revision,
        })
    }

    /// Waits until all nodes return the same data from their own state, and checks that nothing is
    /// lost.
    async fn wait_for_agreement(&self) {
        let answers = eventually("all nodes agree", async || {
            let reads = NODE_IDS.map(|id| self.read_replicated_data(id));
            let all = futures::future::try_join_all(reads).await.ok()?;
            all.windows(2).all(|pair| pair[0] == pair[1]).then_some(all)
        });
        let answers = answers.await.remove(0);
        for entry in &self.entries {
            assert!(answers.entries.contains_key(entry), "{entry} is lost");
        }
        for (scope, token) in &self.leases {
            assert_eq!(answers.leases[scope].1, *token, "{scope:?}");
        }
        assert_eq!(answers.phases[&AgentKind::Sre], Phase::Autonomous);
    }

    async fn transfer_leadership(&self, id: u64) {
        let person = self.client(&user_principal(), &NODE_IDS);
        eventually("another node leads", async || {
            if person
                .members()
                .await
                .is_ok_and(|view| view.leader == Some(id))
            {
                return true;
            }
            // The transfer is refused while the new leader is behind, so retry it.
            let request = format!("lead-{}", rand::random::<u64>());
            let transfer = MemberChange::Transfer { to: Some(id) };
            _ = person.change_members(request.into(), transfer).await;
            false
        })
        .await;
    }
}

fn old_program() -> PathBuf {
    let program = std::env::var_os(OLD_BINARY_VARIABLE);
    std::fs::canonicalize(program.expect(OLD_BINARY_VARIABLE)).unwrap()
}

fn observer() -> Principal {
    Principal::Observer(fleet::cluster_name())
}

fn user_principal() -> Principal {
    Principal::Human("operator".into())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs on request, with the program of an earlier release: PICKET_OLD_BINARY=FILE"]
async fn rolling_upgrade_loses_nothing() {
    let (old, new) = (old_program(), program_path("picket"));
    let mut group = NodeGroup::new();
    for id in NODE_IDS {
        group.start_node(id, &old);
    }
    group.grant_autonomy().await;
    group.assert_works_as_before(0).await;

    // While both versions run, each of them leads once.
    group.start_node(1, &new);
    group.wait_for_agreement().await;
    group.transfer_leadership(1).await;
    group.assert_works_as_before(1).await;
    group.start_node(2, &new);
    group.wait_for_agreement().await;
    group.transfer_leadership(3).await;
    group.assert_works_as_before(2).await;
    group.transfer_leadership(2).await;
    group.assert_works_as_before(3).await;

    group.start_node(3, &new);
    eventually("the newer rules", async || group.has_newer_rules().await).await;
    group.send_requests(4).await;
    group.wait_for_agreement().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs on request, with the program of an earlier release: PICKET_OLD_BINARY=FILE"]
async fn group_that_both_versions_found_keeps_the_older_rules() {
    let mut group = NodeGroup::new();
    group.start_node(1, &program_path("picket"));
    group.start_node(2, &program_path("picket"));
    group.start_node(3, &old_program());
    group.grant_autonomy().await;
    group.assert_works_as_before(0).await;
}
