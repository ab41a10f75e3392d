//! Runs all roles on virtual time against an API server without controllers. The test supplies the
//! objects and the telemetry.

use super::models::{Model, NoStore};
use ed25519_dalek::SigningKey;
use picket::roles::agent::tool_sources::BusSources;
use picket_actuator::{Actuator, ActuatorPorts};
use picket_adapters::in_memory::{InMemoryAuditLog, InMemoryBus, InMemoryOuterLock};
use picket_adapters::journal::FileJournal;
use picket_agent_runtime::{AgentGroup, AgentPolicyCheck, AgentPorts};
use picket_assembly::{AgentProcess, ClusterSource};
use picket_built_in_agents::{agent_profile, built_in_documents};
use picket_core::action::Digest;
use picket_core::config::{Config, Span};
use picket_core::coordination::{Answer, Command, LedgerEntry};
use picket_core::diagnosis::Diagnosis;
use picket_core::ids::{AgentKind, Principal};
use picket_core::incident_record::IncidentRecord;
use picket_core::ledger::EntryState;
use picket_core::pages::{Author, PageUrlSender};
use picket_core::phase::Phase;
use picket_core::ports::{Bus as _, Coordinator as _, Notifier, PortResult};
use picket_core::time::Timestamp;
use picket_diagnosis::{EvidenceEngine, Retriever};
use picket_investigation::Investigations;
use picket_kubernetes::{
    ApiObjects, KubernetesExecutor, KubernetesReader, WatchingReader, client_from_router,
};
use picket_lab::eval::change_feed::ChangeFeed;
use picket_loadtest::SimCluster;
use picket_loadtest::kubernetes_api::{ApiTokens, router};
use picket_loadtest::store::ObjectKey;
use picket_observer::Observer;
use picket_state_machine::{InMemoryCoordinator, InMemoryHandle};
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};
use tempfile::TempDir;

/// 2026-12-01T09:00:00Z, the time at which the recorded cases start.
const START: Timestamp = Timestamp(1_796_115_600_000);
const CLUSTER: &str = "east";
/// Timeout for an API call, in real time. It is long enough for a slow machine.
const CALL_TIMEOUT_MS: u64 = 60_000;

type Cluster = Arc<Mutex<SimCluster>>;
type Agents = AgentGroup<InMemoryBus, InMemoryHandle, EvidenceEngine, AgentPolicyCheck>;
type ClusterActuator =
    Actuator<InMemoryHandle, KubernetesExecutor, InMemoryAuditLog, FileJournal, InMemoryOuterLock>;

#[derive(Clone, Default)]
pub struct RecordingPager(Arc<Mutex<Vec<String>>>);

impl Notifier for RecordingPager {
    async fn notify(&self, _key: &str, text: &str) -> PortResult<()> {
        self.0.lock().unwrap().push(text.to_owned());
        Ok(())
    }
}

pub struct TestMesh {
    pub step_s: i64,
    /// How old telemetry is when it arrives.
    pub telemetry_lag_s: i64,
    /// Tests set a role to `None` to simulate its outage.
    pub agents: Option<Agents>,
    pub actuator: Option<ClusterActuator>,
    observer: Observer<InMemoryBus, InMemoryHandle, WatchingReader>,
    coordinator: InMemoryCoordinator,
    changes: ChangeFeed,
    cluster: Cluster,
    bus: InMemoryBus,
    now: Arc<Mutex<Timestamp>>,
    pager: RecordingPager,
    agents_pages: PageUrlSender,
    observers_pages: PageUrlSender,
    investigations: Option<Investigations<Model, InMemoryBus>>,
    _journal: TempDir,
}

impl TestMesh {
    /// Starts all roles on a healthy cluster and creates `objects` in one new namespace. An object
    /// must come after the object in its `ownerReferences`.
    pub async fn start(phase: Phase, objects: &[Value]) -> Self {
        let mut config = Config::default();
        config.timing.warmup = Span::from_s(0);
        let now = Arc::new(Mutex::new(START));
        let clock = now.clone();
        let coordinator = InMemoryCoordinator::new(
            picket::roles::coordinator::state_machine_settings(&config, true),
            signing_key(),
            Arc::new(move || *clock.lock().unwrap()),
        );
        let cluster = SimCluster::new(CLUSTER, 1, START, Default::default());
        let cluster = Arc::new(Mutex::new(cluster));
        let lists = KubernetesReader::new(CLUSTER.into(), api_client(&cluster, "read"));
        let (reader, changes) = WatchingReader::without_watches(lists);
        let (bus, pager) = (InMemoryBus::default(), RecordingPager::default());
        let journal = tempfile::tempdir().unwrap();
        let observer = coordinator.handle_for(Principal::Observer(CLUSTER.into()));
        let source = ClusterSource::watched(reader);
        let agents = build_agents(&config, &coordinator, &bus, false);
        let mesh = Self {
            step_s: 5,
            telemetry_lag_s: 0,
            agents_pages: agents.page_sender(),
            agents: Some(agents),
            actuator: Some(build_actuator(&config, &coordinator, &cluster, &journal)),
            observer: picket_assembly::observer(
                &config,
                CLUSTER.into(),
                "observer",
                bus.clone(),
                observer,
                source,
            ),
            coordinator,
            changes: ChangeFeed::new(changes),
            cluster,
            bus,
            now,
            pager,
            observers_pages: PageUrlSender::new(CLUSTER.into(), Author::Observer),
            investigations: None,
            _journal: journal,
        };
        let name = &objects[0]["metadata"]["namespace"];
        mesh.create_object(
            &json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}),
        );
        objects.iter().for_each(|object| mesh.create_object(object));
        mesh.set_phase(phase).await;
        mesh
    }

    /// Must come before the first step, in a test whose clock is paused.
    pub fn add_model(&mut self, model: Model) {
        let (config, now) = (Config::default(), self.now.clone());
        let agents = build_agents(&config, &self.coordinator, &self.bus, true);
        self.agents_pages = agents.page_sender();
        self.agents = Some(agents);
        let clock = Arc::new(move || *now.lock().unwrap());
        self.investigations = Some(picket_assembly::investigations(
            &config,
            &AgentKind::ALL,
            vec![model],
            self.bus.clone(),
            Arc::new(BusSources::with_store(self.bus.clone(), NoStore, clock)),
            Arc::new(Retriever::new(Vec::new(), None).unwrap()),
            None,
        ));
    }

    async fn set_phase(&self, phase: Phase) {
        for agent in AgentKind::ALL {
            self.submit(Command::SetPhase {
                agent,
                phase,
                stop_epoch: 0,
                why: "test".into(),
            })
            .await;
        }
    }

    /// Creates the object. Adjusts its owner reference and `observedGeneration` to the uids and
    /// generations that the server assigns.
    pub fn create_object(&self, object: &Value) {
        let store = &mut self.cluster.lock().unwrap().store;
        let mut object = object.clone();
        let namespace = ObjectKey::from_object(&object).unwrap().namespace;
        if let Some(owner) = object.pointer_mut("/metadata/ownerReferences/0") {
            let [kind, name] = ["kind", "name"].map(|field| owner[field].as_str().unwrap());
            let key = ObjectKey::new("apps/v1", kind, &namespace, name);
            owner["uid"] = store.get(&key).unwrap()["metadata"]["uid"].clone();
        }
        if let Some(generation) = object.pointer_mut("/status/observedGeneration") {
            *generation = json!(1);
        }
        let created = object["metadata"]["creationTimestamp"].as_str();
        store.set_now(created.and_then(Timestamp::parse).unwrap_or(START));
        store.create(object).unwrap();
    }

    /// Writes the object's original `spec` over whatever it has now, as its operator would.
    pub fn restore_spec(&self, object: &Value, manager: &str) {
        let key = ObjectKey::from_object(object).unwrap();
        let owned = json!([{"manager": manager, "fieldsV1": {"f:spec": {"f:template": {}}}}]);
        let store = &mut self.cluster.lock().unwrap().store;
        let restore = |stored: &mut Value| {
            stored["spec"] = object["spec"].clone();
            stored["metadata"]["managedFields"] = owned;
        };
        store.update(&key, restore).unwrap();
    }

    /// Gives an object the status that it has in `object`.
    pub fn set_status(&self, object: &Value) {
        let key = ObjectKey::from_object(object).unwrap();
        let store = &mut self.cluster.lock().unwrap().store;
        store
            .update_status(&key, |stored| stored["status"] = object["status"].clone())
            .unwrap();
    }

    /// Sends the observer's pages to the agents' pager, as the notifier does.
    pub async fn send_observers_pages(&mut self) {
        let sender = &mut self.observers_pages;
        sender.send_all(&self.bus, &self.pager, None).await.unwrap();
    }

    /// Returns the current state of an object.
    pub fn read_object(&self, object: &Value) -> Arc<Value> {
        let store = &self.cluster.lock().unwrap().store;
        store
            .get(&ObjectKey::from_object(object).unwrap())
            .unwrap()
            .clone()
    }

    pub fn executor(&self) -> KubernetesExecutor {
        KubernetesExecutor::new(api_client(&self.cluster, "write"))
    }

    pub fn now(&self) -> Timestamp {
        *self.now.lock().unwrap()
    }

    /// Sends an OTLP request stamped with the virtual time, and runs all roles for one step.
    pub async fn send_telemetry(&mut self, request: &Value) {
        let (now, mut request) = (self.now(), request.clone());
        let end = now.plus_ms(-self.telemetry_lag_s * 1000);
        set_times(&mut request, end.plus_ms(-self.step_s * 1000), end);
        let body = request.to_string();
        let (batches, rejected) =
            picket_otlp::normalise_json(body.as_bytes(), &CLUSTER.into(), now).unwrap();
        assert_eq!(rejected.count, 0, "{}", rejected.message());
        for (index, batch) in batches.into_iter().enumerate() {
            let digest = Digest::of(format!("{}-{index}", now.0).as_bytes());
            self.bus.publish_owned(batch, &digest).unwrap();
        }
        self.step().await;
    }

    pub async fn send_telemetry_for(&mut self, request: &Value, duration_s: i64) {
        for _ in 0..duration_s / self.step_s {
            self.send_telemetry(request).await;
        }
    }

    pub async fn advance_without_telemetry(&mut self, duration_s: i64) {
        for _ in 0..duration_s / self.step_s {
            self.step().await;
        }
    }

    async fn step(&mut self) {
        let now = self.now();
        self.coordinator.tick();
        self.changes
            .send_new_changes(&self.cluster.lock().unwrap().store);
        self.observer.step(now).await.unwrap();
        if let Some(agents) = &mut self.agents {
            agents.step(now).await.unwrap();
            let sent = self.agents_pages.send_all(&self.bus, &self.pager, None);
            sent.await.unwrap();
        }
        if let Some(actuator) = &mut self.actuator {
            actuator.step(&move || now, 0).await.unwrap();
        }
        if let Some(investigations) = &mut self.investigations {
            investigations.step(&[CLUSTER.into()], false).await.unwrap();
            tokio::time::sleep(std::time::Duration::from_secs(self.step_s.unsigned_abs())).await;
        }
        *self.now.lock().unwrap() = now.plus_ms(self.step_s * 1000);
    }

    fn operator_client(&self) -> InMemoryHandle {
        self.coordinator.handle_for(Principal::Human("kim".into()))
    }

    /// Submits a command as an operator and asserts that the coordinator accepts it.
    pub async fn submit(&self, command: Command) {
        let id = Digest::of(&serde_json::to_vec(&command).unwrap()).to_string();
        let answer = self
            .operator_client()
            .submit(id.into(), command)
            .await
            .unwrap();
        assert!(!matches!(answer, Answer::Refused { .. }), "{answer:?}");
    }

    /// Gives the agents these policies of their own.
    pub async fn set_agent_policies(&mut self, agents: Value) {
        let mut policy = self.coordinator.clone_state().policy();
        policy.version += 1;
        policy.agents = serde_json::from_value(agents).unwrap();
        self.agents.as_mut().unwrap().apply_policy(&policy);
        let policy = Box::new(policy);
        self.submit(Command::SetPolicy { policy }).await;
    }

    /// Approves the first ledger entry.
    pub async fn approve_first_entry(&self) {
        let entry = self.first_entry().await;
        assert_eq!(entry.state, EntryState::AwaitingApproval, "{entry:?}");
        self.submit(Command::Approve {
            entry: entry.id,
            digest: entry.digest,
            stop_epoch: 0,
        })
        .await;
    }

    pub async fn ledger(&self) -> Vec<LedgerEntry> {
        self.operator_client().entries(100).await.unwrap()
    }

    /// Returns the first ledger entry.
    pub async fn first_entry(&self) -> LedgerEntry {
        let entries = self.ledger().await.into_iter();
        match entries.min_by_key(|entry| entry.history[0].0) {
            Some(entry) => entry,
            None => panic!("nothing was proposed: {:?}", self.incidents().await),
        }
    }

    /// Returns the incidents of the agents.
    pub async fn incidents(&self) -> Vec<IncidentRecord> {
        let latest = self.bus.latest(IncidentRecord::TOPIC_PREFIX, 0).await;
        latest
            .unwrap()
            .iter()
            .map(|message| serde_json::from_slice(&message.value).unwrap())
            .filter(|record: &IncidentRecord| !record.is_from_api())
            .collect()
    }

    /// Returns the diagnosis of the only incident.
    pub async fn diagnosis(&self) -> Diagnosis {
        let mut incidents = self.incidents().await;
        assert_eq!(incidents.len(), 1, "{incidents:?}");
        incidents.remove(0).diagnosis.unwrap()
    }

    /// Returns the pages that were sent, each on new lines.
    pub fn pages(&self) -> String {
        self.pager.0.lock().unwrap().join("\n")
    }
}

#[track_caller]
pub fn assert_contains(text: &str, expected: &str) {
    assert!(text.contains(expected), "`{expected}` is not in: {text}");
}

fn set_times(value: &mut Value, start: Timestamp, end: Timestamp) {
    for (field, at) in [("startTimeUnixNano", start), ("timeUnixNano", end)] {
        if let Some(time) = value.get_mut(field) {
            *time = json!(format!("{}000000", at.0));
        }
    }
    let descend = |child| set_times(child, start, end);
    match value {
        Value::Array(items) => items.iter_mut().for_each(descend),
        Value::Object(fields) => fields.values_mut().for_each(descend),
        _ => {}
    }
}

pub fn signing_key() -> SigningKey {
    SigningKey::from_bytes(&[7; 32])
}

pub fn api_client(cluster: &Cluster, token: &str) -> ApiObjects {
    let tokens = ApiTokens {
        read: "read".into(),
        write: "write".into(),
    };
    let client = client_from_router(router(cluster.clone(), tokens), token);
    ApiObjects::new(client, CALL_TIMEOUT_MS)
}

pub fn build_actuator(
    config: &Config,
    coordinator: &InMemoryCoordinator,
    cluster: &Cluster,
    journal: &TempDir,
) -> ClusterActuator {
    let ports = ActuatorPorts {
        coordinator: coordinator.handle_for(Principal::Actuator(CLUSTER.into())),
        executor: KubernetesExecutor::new(api_client(cluster, "write")),
        audit: InMemoryAuditLog::default(),
        journal: FileJournal::open(journal.path().join(CLUSTER)).unwrap(),
    };
    let key = signing_key().verifying_key();
    picket_assembly::actuator(&config.timing, CLUSTER.into(), key, true, ports, None)
}

fn build_agents(
    config: &Config,
    coordinator: &InMemoryCoordinator,
    bus: &InMemoryBus,
    has_model: bool,
) -> Agents {
    let retriever = Arc::new(Retriever::new(built_in_documents(), None).unwrap());
    let members = AgentKind::ALL.map(|kind| {
        let rules = config.limit_rules();
        let ports = AgentPorts {
            bus: bus.clone(),
            coordinator: coordinator.handle_for(Principal::Agent(kind)),
            engine: picket_assembly::built_in_engine(config, retriever.clone()),
            policy: AgentPolicyCheck { rules },
        };
        (agent_profile(kind), ports)
    });
    let process = AgentProcess {
        name: "test".into(),
        nonce: 1,
        clusters: vec![CLUSTER.into()],
        replay: false,
        has_model,
        stopwatch: Arc::new(|| 0.0),
        check_acceptance: Arc::new(|_, _| None),
    };
    picket_assembly::agents(config, process, members)
}
