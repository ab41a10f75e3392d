//! Runs the installed SRE agent on a clock that the data drives.

use super::report::{Outcome, Report, Said, name_of};
use picket_adapters::in_memory::InMemoryBus;
use picket_agent_runtime::{AgentGroup, AgentPolicyCheck, AgentPorts};
use picket_assembly::AgentProcess;
use picket_built_in_agents::{agent_profile, built_in_documents};
use picket_core::action::Digest;
use picket_core::blind_spot::BlindSpot;
use picket_core::config::Config;
use picket_core::coordination::{
    Answer, Command, CoordinatorStatus, Decision, LedgerEntry, WatchPage,
};
use picket_core::ids::{AgentKind, ClusterName, Principal, RequestId, ServiceId};
use picket_core::pages::PageUrlSender;
use picket_core::policy::Policy;
use picket_core::ports::{Coordinator, Notifier, PortResult};
use picket_core::proposal::Proposal;
use picket_core::signal::{Signal, SignalBatch, SignalKind};
use picket_core::time::Timestamp;
use picket_core::topics;
use picket_core::workload_names::WorkloadNames;
use picket_diagnosis::{EvidenceEngine, Retriever};
use picket_state_machine::{InMemoryCoordinator, InMemoryHandle};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// For this long, a new incident that has not paged also gets the steps between two reports.
const CLOSE_WATCH_MS: i64 = 10 * 60_000;
/// The detector forgets ended workloads and reached limits, so they are collected this often.
const CENSUS_INTERVAL_MS: i64 = 5 * 60_000;

enum Sent {
    Page { key: String, text: String },
    Proposal(Box<Proposal>),
}

/// Keeps what the agent sends during one step. Nothing leaves the process.
#[derive(Clone)]
struct Outbox {
    coordinator: InMemoryHandle,
    sent: Arc<Mutex<Vec<Sent>>>,
}

impl Outbox {
    fn sent(&self) -> MutexGuard<'_, Vec<Sent>> {
        self.sent.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Notifier for Outbox {
    async fn notify(&self, key: &str, text: &str) -> PortResult<()> {
        let (key, text) = (key.to_owned(), text.to_owned());
        self.sent().push(Sent::Page { key, text });
        Ok(())
    }
}

impl Coordinator for Outbox {
    /// Answers a proposal as in Observe. Without an observer, the coordinator would deny it for lack
    /// of facts, and the agent would hold its page back while it tried again.
    async fn submit(&self, request_id: RequestId, command: Command) -> PortResult<Answer> {
        match command {
            Command::Propose { proposal } => {
                self.sent().push(Sent::Proposal(proposal));
                Ok(Answer::Decided {
                    entry: request_id.as_str().into(),
                    decision: Decision::Shadowed,
                })
            }
            other => self.coordinator.submit(request_id, other).await,
        }
    }

    async fn status(&self) -> PortResult<CoordinatorStatus> {
        self.coordinator.status().await
    }

    async fn entries(&self, settled_max: usize) -> PortResult<Vec<LedgerEntry>> {
        self.coordinator.entries(settled_max).await
    }

    async fn watch(&self, revision: u64, wait_ms: u64) -> PortResult<WatchPage> {
        self.coordinator.watch(revision, wait_ms).await
    }
}

struct Installation {
    bus: InMemoryBus,
    outbox: Outbox,
    agents: AgentGroup<InMemoryBus, Outbox, EvidenceEngine, AgentPolicyCheck>,
    page_sender: PageUrlSender,
    pages: Vec<Said>,
    proposals: Vec<Said>,
}

impl Installation {
    fn new(config: &Config, cluster: &ClusterName) -> PortResult<Self> {
        // Its ledger stays empty, so it signs nothing and needs no time.
        let coordinator = InMemoryCoordinator::new(
            crate::roles::coordinator::state_machine_settings(config, false),
            ed25519_dalek::SigningKey::from_bytes(&rand::random()),
            Arc::new(Timestamp::default),
        );
        let outbox = Outbox {
            coordinator: coordinator.handle_for(Principal::Agent(AgentKind::Sre)),
            sent: Arc::default(),
        };
        let bus = InMemoryBus::default().with_retention(0);
        let retriever = Arc::new(Retriever::new(built_in_documents(), None)?);
        let ports = AgentPorts {
            bus: bus.clone(),
            coordinator: outbox.clone(),
            engine: picket_assembly::built_in_engine(config, retriever),
            policy: AgentPolicyCheck {
                rules: config.limit_rules(),
            },
        };
        let process = AgentProcess {
            name: "replay".to_owned(),
            nonce: 0,
            clusters: vec![cluster.clone()],
            // That mode runs beside a live mesh, and never pages.
            replay: false,
            // A slow machine must not make the agent put work off.
            has_model: false,
            stopwatch: Arc::new(|| 0.0),
            check_acceptance: Arc::new(|_, _| None),
        };
        let members = [(agent_profile(AgentKind::Sre), ports)];
        let agents = picket_assembly::agents(config, process, members);
        Ok(Self {
            bus,
            outbox,
            page_sender: agents.page_sender(),
            agents,
            pages: Vec::new(),
            proposals: Vec::new(),
        })
    }

    async fn step(&mut self, now: Timestamp) -> PortResult<()> {
        self.agents.step(now).await?;
        self.page_sender
            .send_all(&self.bus, &self.outbox, None)
            .await?;
        for sent in self.outbox.sent().drain(..) {
            match sent {
                Sent::Proposal(proposal) => self.proposals.push(Said {
                    at: now,
                    incident: proposal.incident.clone(),
                    service: name_of(&proposal.action.service),
                    text: proposal.action.sentence(),
                }),
                Sent::Page { key, text } => {
                    let mut cases = self.agents.cases();
                    let about = cases.find(|(id, _)| key.starts_with(&format!("{id}|")));
                    self.pages.extend(about.map(|(id, case)| Said {
                        at: now,
                        incident: id.clone(),
                        service: name_of(&case.incident.service),
                        text,
                    }));
                }
            }
        }
        Ok(())
    }

    fn watches_closely(&self, now: Timestamp) -> bool {
        self.agents.cases().any(|(_, case)| {
            case.is_open() && !case.paged && now.since_ms(case.incident.opened_at) < CLOSE_WATCH_MS
        })
    }

    async fn finish(self, end: Timestamp) -> PortResult<Outcome> {
        let records = topics::INCIDENT.all().read_new(&self.bus, &mut 0).await?;
        let records = Vec::from_iter(records);
        Ok(Outcome::new(&records, self.pages, self.proposals, end))
    }
}

/// Plays telemetry to an installation and, if there is a policy, to a second one without it.
pub struct Replay {
    pub cluster: ClusterName,
    /// The namespaces that the user has named, and where.
    pub named: BTreeSet<(String, &'static str)>,
    main: Installation,
    without_policy: Option<Installation>,
    look_ms: i64,
    /// The signals that the agent reads at `due`.
    waiting: Vec<Signal>,
    began_at: Option<Timestamp>,
    due: Timestamp,
    counted_at: Timestamp,
    /// Whether each workload has reported requests.
    workloads: BTreeMap<ServiceId, bool>,
    notes: Vec<BlindSpot>,
}

impl Replay {
    pub fn new(config: &Config, cluster: ClusterName, policy: Option<&Policy>) -> PortResult<Self> {
        let mut replay = Self {
            main: Installation::new(config, &cluster)?,
            cluster,
            named: BTreeSet::new(),
            without_policy: None,
            look_ms: config.mesh.look_interval.ms().max(1),
            waiting: Vec::new(),
            began_at: None,
            due: Timestamp(i64::MIN),
            counted_at: Timestamp(i64::MIN),
            workloads: BTreeMap::new(),
            notes: Vec::new(),
        };
        if let Some(policy) = policy {
            replay.main.agents.apply_policy(policy);
            replay.without_policy = Some(Installation::new(config, &replay.cluster)?);
            let mut applies = false;
            for one in &policy.settings_of(AgentKind::Sre).0 {
                let place = one.place();
                if place.reaches_cluster(&replay.cluster) {
                    applies = true;
                    let named = place
                        .namespaces
                        .into_iter()
                        .map(|name| (name, "the policy"));
                    replay.named.extend(named);
                }
            }
            if !applies {
                let what = format!(
                    "The policy sets no detection_sensitivity for the cluster {}, and a replay \
                     uses nothing else in it.",
                    replay.cluster
                );
                let fix = "Set it under agents.sre.settings, without a cluster.";
                replay.note(BlindSpot::new("replay_policy", what, fix));
            }
        }
        Ok(replay)
    }

    /// Adds a remark to the report, unless it has one of this kind.
    pub fn note(&mut self, spot: BlindSpot) {
        if self.notes.iter().all(|known| known.kind != spot.kind) {
            self.notes.push(spot);
        }
    }

    /// Says which pods a workload has, as an observer would.
    pub async fn register(&self, names: &WorkloadNames) -> PortResult<()> {
        for one in std::iter::once(&self.main).chain(&self.without_policy) {
            let topic = topics::NAMES.of_service(&names.workload);
            topic.put(&one.bus, names).await?;
        }
        Ok(())
    }

    /// Lets the time pass until `at`, when these batches arrive.
    pub async fn feed(&mut self, at: Timestamp, batches: Vec<SignalBatch>) -> PortResult<()> {
        if at > self.due {
            self.run_until(at).await?;
            self.began_at.get_or_insert(at);
            self.due = at.max(self.due.plus_ms(self.look_ms));
        }
        for mut batch in batches {
            self.waiting.append(&mut batch.signals);
        }
        Ok(())
    }

    async fn run_until(&mut self, next_report: Timestamp) -> PortResult<()> {
        if self.began_at.is_none() {
            return Ok(());
        }
        // The agent reads a limited number of batches in a step, and looks only at their signals.
        let room = Vec::with_capacity(self.waiting.len());
        let batch = Arc::new(SignalBatch {
            cluster: self.cluster.clone(),
            namespace: String::new(),
            kind: SignalKind::Metrics,
            replay: false,
            signals: std::mem::replace(&mut self.waiting, room),
        });
        let key = Digest(self.due.to_string());
        for one in std::iter::once(&mut self.main).chain(&mut self.without_policy) {
            one.bus.publish_shared(batch.clone(), &key)?;
            let mut now = self.due;
            one.step(now).await?;
            // A step just before a report would put off the look at that report.
            while next_report.since_ms(now) >= 2 * self.look_ms && one.watches_closely(now) {
                now = now.plus_ms(self.look_ms);
                one.step(now).await?;
            }
        }
        if self.due.since_ms(self.counted_at) >= CENSUS_INTERVAL_MS {
            self.take_census();
        }
        Ok(())
    }

    fn take_census(&mut self) {
        self.counted_at = self.due;
        // No telemetry is too old for the first moment.
        let began_at = self.began_at.unwrap_or_default();
        for (_, detector) in self.main.agents.live_detectors(began_at) {
            for service in detector.services().filter(|one| one.kind() != Some("Node")) {
                *self.workloads.entry(service.clone()).or_default() |=
                    detector.last_request_report(service).is_some();
            }
        }
        for spot in self.main.agents.blind_spots() {
            self.note(spot);
        }
    }

    pub async fn finish(mut self) -> PortResult<Report> {
        self.run_until(self.due).await?;
        self.take_census();
        for (name, source) in &self.named {
            if !self
                .workloads
                .keys()
                .any(|one| picket_core::pattern::matches(name, &one.namespace))
            {
                let what = format!("The replay saw no workload in the namespace {name}.");
                let fix = format!("Check that name in {source}.");
                self.notes
                    .push(BlindSpot::new("replay_namespace", what, fix));
            }
        }
        let lost = self.main.agents.unattributed_signals();
        let lost = Vec::from_iter(lost.map(|(_, signals)| signals.sender));
        if !lost.is_empty() {
            let senders = super::report::list(&lost);
            let what = format!("Some telemetry of {senders} belongs to no known workload.");
            let fix = "Check that it names its namespace and its pod.";
            self.note(BlindSpot::new("replay_unattributed", what, fix));
        }
        let without_policy = match self.without_policy {
            Some(other) => Some(other.finish(self.due).await?),
            None => None,
        };
        Ok(Report {
            period: (self.began_at.map(|at| at..self.due)).unwrap_or_default(),
            workloads: self.workloads,
            outcome: self.main.finish(self.due).await?,
            without_policy,
            alerts: None,
            notes: self.notes,
        })
    }
}
