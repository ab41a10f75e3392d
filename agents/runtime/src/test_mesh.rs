//! Runs agents for the tests of this crate. All tests share these port types, because each further
//! set would compile the whole agent again.

use crate::samples::{publish, published_facts, resource};
use crate::{AgentGroup, AgentPolicyCheck, AgentPorts, AgentProfile, AgentSettings};
use picket_adapters::in_memory::InMemoryBus;
use picket_built_in_agents::{built_in_catalogue, built_in_documents};
use picket_core::action::{Action, Digest};
use picket_core::coordination::{Answer, Command, Decision};
use picket_core::diagnosis::Diagnosis;
use picket_core::facts::{ClusterFacts, ServiceFacts};
use picket_core::ids::ServiceId;
use picket_core::incident::Incident;
use picket_core::incident_record::IncidentRecord;
use picket_core::limits::Violation;
use picket_core::ports::{
    Bus, DiagnosisContext, DiagnosticEngine, Notifier, PortResult, Readings, SafetyPolicyEngine,
};
use picket_core::proposal::Proposal;
use picket_core::signal::{MetricPoint, MetricValue, Signal, SignalKind};
use picket_core::time::Timestamp;
use picket_core::topics::{self, PublishedService};
use picket_detection::Acceptance;
use picket_diagnosis::{EngineSettings, EvidenceEngine, Retriever};
use picket_inventory::Kind;
use picket_inventory::published::{self, InventoryIndex, KindCoverage};
use picket_test_kit::ScriptedCoordinator;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock, Mutex};

static ENGINE: LazyLock<EvidenceEngine> = LazyLock::new(|| {
    let retriever = Arc::new(Retriever::new(built_in_documents(), None).unwrap());
    EvidenceEngine::new(built_in_catalogue(), retriever, EngineSettings::default())
});

/// How the agents diagnose, and how they check their proposals.
#[derive(Copy, Clone)]
pub enum Reasoning {
    /// The built-in causes, without any limit.
    BuiltIn,
    /// This function, with the default limits.
    Scripted(fn(&Incident) -> Diagnosis),
}

impl DiagnosticEngine for Reasoning {
    async fn diagnose(
        &self,
        incident: &Incident,
        context: &DiagnosisContext,
    ) -> PortResult<Diagnosis> {
        match self {
            Self::BuiltIn => ENGINE.diagnose(incident, context).await,
            Self::Scripted(diagnose) => Ok(diagnose(incident)),
        }
    }

    fn objections(
        &self,
        action: &Action,
        incident: &Incident,
        context: &DiagnosisContext,
    ) -> PortResult<Option<Vec<String>>> {
        match self {
            Self::BuiltIn => ENGINE.objections(action, incident, context),
            Self::Scripted(_) => Ok(None),
        }
    }
}

impl SafetyPolicyEngine for Reasoning {
    fn check(&self, proposal: &Proposal, facts: &ClusterFacts, now: Timestamp) -> Vec<Violation> {
        match self {
            Self::BuiltIn => Vec::new(),
            Self::Scripted(_) => AgentPolicyCheck::default().check(proposal, facts, now),
        }
    }
}

#[derive(Default)]
pub struct Pager(Mutex<Vec<String>>);

impl Pager {
    pub fn texts(&self) -> Vec<String> {
        self.0.lock().unwrap().clone()
    }
}

impl Notifier for Pager {
    async fn notify(&self, _: &str, text: &str) -> PortResult<()> {
        self.0.lock().unwrap().push(text.to_owned());
        Ok(())
    }
}

/// Returns a coordinator that decides every proposal alike, and panics on other commands.
pub fn always(decision: Decision) -> ScriptedCoordinator {
    ScriptedCoordinator::answering(move |_, (.., command)| {
        assert!(matches!(command, Command::Propose { .. }), "{command:?}");
        Ok(Answer::Decided {
            entry: "act-1".into(),
            decision: decision.clone(),
        })
    })
}

/// Returns an object of the namespace `shop`.
pub fn object(name: &str) -> Value {
    json!({"metadata": {"namespace": "shop", "name": name}})
}

/// The agents of the cluster `east`, and what its observer and its telemetry tell them.
pub struct Mesh {
    pub agents: AgentGroup<InMemoryBus, ScriptedCoordinator, Reasoning, Reasoning>,
    pub bus: InMemoryBus,
    pub coordinator: ScriptedCoordinator,
    pub pager: Pager,
    pub now: Timestamp,
    /// What [`Self::report_workload`] reports.
    pub facts: ServiceFacts,
    /// Each step publishes these. A kind has `None` while the observer may not read it.
    pub objects: BTreeMap<Kind, Option<Vec<Value>>>,
    /// Each step reports that the certificate of `shop/batch` has so many days left.
    pub days_left: Option<f64>,
    profiles: Vec<AgentProfile>,
    reasoning: Reasoning,
    restarts: u32,
}

impl Mesh {
    /// Starts at the coordinator's time.
    pub fn new(
        profiles: Vec<AgentProfile>,
        coordinator: &ScriptedCoordinator,
        reasoning: Reasoning,
    ) -> Self {
        let bus = InMemoryBus::default();
        let now = coordinator.lock().status.now;
        Self {
            agents: start_agents("first", &profiles, &bus, coordinator, reasoning),
            bus,
            coordinator: coordinator.clone(),
            pager: Pager::default(),
            now,
            facts: ServiceFacts::default(),
            objects: BTreeMap::new(),
            days_left: None,
            profiles,
            reasoning,
            restarts: 0,
        }
    }

    /// Starts a new process, which reads the telemetry from its beginning.
    pub fn restart(&mut self) {
        self.restarts += 1;
        let name = format!("restart{}", self.restarts);
        self.agents = start_agents(
            &name,
            &self.profiles,
            &self.bus,
            &self.coordinator,
            self.reasoning,
        );
    }

    /// Runs the agents five seconds later, and sends their pages.
    pub async fn step(&mut self) {
        self.now = self.now.plus_ms(5_000);
        if !self.objects.is_empty() {
            self.publish_objects().await;
        }
        if let Some(days_left) = self.days_left {
            self.report_certificate(self.now, days_left).await;
        }
        self.agents.step(self.now).await.unwrap();
        let status = self.coordinator.lock().status.clone();
        let mutes = Some((&status.steering, status.now));
        let mut sender = self.agents.page_sender();
        sender
            .send_all(&self.bus, &self.pager, mutes)
            .await
            .unwrap();
    }

    pub async fn report_workload(&self, service: ServiceId, readings: &Readings) {
        let workload = PublishedService {
            service,
            facts: Some(self.facts.clone()),
            readings: readings.clone(),
        };
        let topic = topics::SERVICE.of_service(&workload.service);
        topic.put(&self.bus, &workload).await.unwrap();
        self.report_cluster(Timestamp(0)).await;
    }

    /// `echo` is the coordinator's time, as the observer knows it.
    pub async fn report_cluster(&self, echo: Timestamp) {
        let facts = published_facts(self.now.0.unsigned_abs(), echo);
        let topic = topics::FACTS.of(&"east".into());
        topic.put(&self.bus, &facts).await.unwrap();
    }

    pub async fn report_certificate(&self, at: Timestamp, days_left: f64) {
        let value = days_left * 86_400.0;
        let point = MetricPoint {
            resource: resource("batch"),
            name: "tlscheck.time_left".into(),
            unit: String::new(),
            attributes: [("k8s.secret.name".into(), "tls".into())].into(),
            at,
            value: MetricValue::Gauge { value },
        };
        publish(&self.bus, SignalKind::Metrics, vec![Signal::Metric(point)]).await;
    }

    async fn publish_objects(&self) {
        let cluster = "east".into();
        let mut kinds = BTreeMap::new();
        for (&kind, objects) in &self.objects {
            let why = "forbidden".into();
            let mut coverage = KindCoverage::Unknown { why };
            if let Some(objects) = objects {
                let texts: Vec<_> = objects.iter().map(|json| json.to_string().into()).collect();
                let shard = published::encode_shard(&texts);
                let digest = published::digest_of_shards([&Digest::of(&shard)]);
                coverage = KindCoverage::Complete { shards: 1, digest };
                let topic = format!("{}0", published::shard_topic_prefix(&cluster, kind));
                self.bus.put(&topic, shard).await.unwrap();
            }
            kinds.insert(kind.as_str().to_owned(), coverage);
        }
        let index = InventoryIndex {
            at: self.now,
            kinds,
            has_all_namespaces: true,
        };
        let topic = published::index_topic(&cluster);
        let index = serde_json::to_vec(&index).unwrap();
        self.bus.put(&topic, index).await.unwrap();
    }

    /// Accepts an incident as the user `ann`.
    pub async fn accept(&self, incident: &Incident, why: &str) {
        let acceptance = Acceptance::new(incident, "ann".into(), why.into());
        let topic = Acceptance::topic_prefix(&"east".into()) + incident.id.as_str();
        let topic = Acceptance::TOPICS.named(topic);
        topic.put(&self.bus, &acceptance).await.unwrap();
    }

    /// Returns the incident on the bus. Panics if there are several.
    pub async fn record(&self) -> Option<IncidentRecord> {
        let records = self.bus.latest(IncidentRecord::TOPIC_PREFIX, 0).await;
        let records = records.unwrap();
        assert!(records.len() <= 1, "{} incidents", records.len());
        Some(serde_json::from_slice(&records.first()?.value).unwrap())
    }

    pub fn pages(&self) -> Vec<String> {
        self.pager.texts()
    }

    pub fn proposals(&self) -> Vec<Proposal> {
        self.coordinator.proposals()
    }
}

fn start_agents(
    name: &str,
    profiles: &[AgentProfile],
    bus: &InMemoryBus,
    coordinator: &ScriptedCoordinator,
    reasoning: Reasoning,
) -> AgentGroup<InMemoryBus, ScriptedCoordinator, Reasoning, Reasoning> {
    let ports = || AgentPorts {
        bus: bus.clone(),
        coordinator: coordinator.clone(),
        engine: reasoning,
        policy: reasoning,
    };
    let members = profiles.iter().map(|profile| (profile.clone(), ports()));
    let mut settings = AgentSettings::for_tests(&"east".into());
    settings.name = name.into();
    AgentGroup::new(members, settings, 0)
}
