//! Runs all roles on virtual time against an API server without controllers. The test supplies the
//! objects and the telemetry.

use super::models::{Model, NoStore};
use picket::roles::agent::tool_sources::BusSources;
use picket_adapters::in_memory::InMemoryBus;
use picket_core::action::Digest;
use picket_core::config::{Config, Span};
use picket_core::coordination::{Answer, Command, LedgerEntry};
use picket_core::diagnosis::Diagnosis;
use picket_core::ids::AgentKind;
use picket_core::incident_record::IncidentRecord;
use picket_core::ledger::EntryState;
use picket_core::pages::{Author, PageUrlSender};
use picket_core::phase::Phase;
use picket_core::ports::Coordinator as _;
use picket_core::time::Timestamp;
use picket_diagnosis::Retriever;
use picket_investigation::Investigations;
use picket_kubernetes::KubernetesExecutor;
use picket_lab::eval::mesh::{AgentSetup, Mesh, SentPage, SharedCluster};
use picket_loadtest::SimCluster;
use picket_loadtest::store::ObjectKey;
use serde_json::{Value, json};
use std::sync::Arc;

/// 2026-12-01T09:00:00Z, the time at which the recorded cases start.
const START: Timestamp = Timestamp(1_796_115_600_000);
const CLUSTER: &str = "east";

pub struct TestMesh {
    pub step_s: i64,
    /// How old telemetry is when it arrives.
    pub telemetry_lag_s: i64,
    /// Tests take a role away to simulate its outage.
    pub roles: Mesh,
    cluster: SharedCluster,
    pages: Vec<SentPage>,
    agents_pages: PageUrlSender,
    observers_pages: PageUrlSender,
    investigations: Option<Investigations<Model, InMemoryBus>>,
}

impl TestMesh {
    /// Starts all roles on a healthy cluster and creates `objects` in one new namespace. An object
    /// must come after the object in its `ownerReferences`.
    pub async fn start(phase: Phase, objects: &[Value]) -> Self {
        let mut config = Config::default();
        config.timing.warmup = Span::from_s(0);
        let mut roles = Mesh::new(config, START);
        let cluster = SharedCluster::new(SimCluster::new(CLUSTER, 1, START, Default::default()));
        roles.add_cluster(&cluster).unwrap();
        roles.grant(&AgentKind::ALL, phase).await.unwrap();
        let mesh = Self {
            step_s: 5,
            telemetry_lag_s: 0,
            agents_pages: roles.start_agents(AgentSetup::default()).unwrap(),
            roles,
            cluster,
            pages: Vec::new(),
            observers_pages: PageUrlSender::new(CLUSTER.into(), Author::Observer),
            investigations: None,
        };
        let name = &objects[0]["metadata"]["namespace"];
        mesh.create_object(
            &json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}),
        );
        objects.iter().for_each(|object| mesh.create_object(object));
        mesh
    }

    /// Must come before the first step, in a test whose clock is paused.
    pub fn add_model(&mut self, model: Model) {
        let setup = AgentSetup {
            has_model: true,
            ..AgentSetup::default()
        };
        self.agents_pages = self.roles.start_agents(setup).unwrap();
        let bus = &self.roles.bus.inner;
        let sources = BusSources::with_store(bus.clone(), NoStore, self.roles.clock());
        self.investigations = Some(picket_assembly::investigations(
            &Config::default(),
            &AgentKind::ALL,
            vec![model],
            bus.clone(),
            Arc::new(sources),
            Arc::new(Retriever::new(Vec::new(), None).unwrap()),
            None,
        ));
    }

    pub fn restart_agents(&mut self, name: &str) {
        let agents = self.roles.agents.as_mut().unwrap();
        agents.start_over(name.to_owned(), 7);
    }

    /// Creates the object. Adjusts its owner reference and `observedGeneration` to the uids and
    /// generations that the server assigns.
    pub fn create_object(&self, object: &Value) {
        let store = &mut self.cluster.lock().store;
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
        let store = &mut self.cluster.lock().store;
        let restore = |stored: &mut Value| {
            stored["spec"] = object["spec"].clone();
            stored["metadata"]["managedFields"] = owned;
        };
        store.update(&key, restore).unwrap();
    }

    /// Gives an object the status that it has in `object`.
    pub fn set_status(&self, object: &Value) {
        let key = ObjectKey::from_object(object).unwrap();
        let store = &mut self.cluster.lock().store;
        store
            .update_status(&key, |stored| stored["status"] = object["status"].clone())
            .unwrap();
    }

    /// Sends the observer's pages to the agents' pager, as the notifier does.
    pub async fn send_observers_pages(&mut self) {
        let sent = self.roles.bus.send_pages(&mut self.observers_pages).await;
        self.pages.extend(sent.unwrap());
    }

    /// Returns the current state of an object.
    pub fn read_object(&self, object: &Value) -> Arc<Value> {
        let store = &self.cluster.lock().store;
        store
            .get(&ObjectKey::from_object(object).unwrap())
            .unwrap()
            .clone()
    }

    pub fn executor(&self) -> KubernetesExecutor {
        KubernetesExecutor::new(self.cluster.actuator_api())
    }

    pub fn now(&self) -> Timestamp {
        self.roles.now()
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
        for batch in batches {
            self.roles.publish(batch).unwrap();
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
        self.roles.advance_to(now).unwrap();
        self.roles.send_changes();
        self.roles.step_observers(now).await.unwrap();
        if self.roles.agents.is_some() {
            self.roles.step_agents(now).await.unwrap();
            let sent = self.roles.bus.send_pages(&mut self.agents_pages).await;
            self.pages.extend(sent.unwrap());
        }
        self.roles.step_actuators().await.unwrap();
        if let Some(investigations) = &mut self.investigations {
            investigations.step(&[CLUSTER.into()], false).await.unwrap();
            tokio::time::sleep(std::time::Duration::from_secs(self.step_s.unsigned_abs())).await;
        }
        self.roles.set_time(now.plus_ms(self.step_s * 1000));
    }

    /// Submits a command as an operator and asserts that the coordinator accepts it.
    pub async fn submit(&self, command: Command) {
        let id = Digest::of(&serde_json::to_vec(&command).unwrap()).to_string();
        let operator = self.roles.operator();
        let answer = operator.submit(id.into(), command).await.unwrap();
        assert!(!matches!(answer, Answer::Refused { .. }), "{answer:?}");
    }

    /// Gives the agents these policies of their own.
    pub async fn set_agent_policies(&mut self, agents: Value) {
        let mut policy = self.roles.coordinator.clone_state().policy();
        policy.version += 1;
        policy.agents = serde_json::from_value(agents).unwrap();
        self.roles.agents.as_mut().unwrap().apply_policy(&policy);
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
        self.roles.operator().entries(100).await.unwrap()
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
        let mut incidents = self.roles.incidents().await.unwrap();
        incidents.retain(|record| !record.is_from_api());
        incidents
    }

    /// Returns the diagnosis of the only incident.
    pub async fn diagnosis(&self) -> Diagnosis {
        let mut incidents = self.incidents().await;
        assert_eq!(incidents.len(), 1, "{incidents:?}");
        incidents.remove(0).diagnosis.unwrap()
    }

    /// Returns the pages that were sent, each on new lines.
    pub fn pages(&self) -> String {
        let texts: Vec<_> = self.pages.iter().map(|page| page.text.as_str()).collect();
        texts.join("\n")
    }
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
