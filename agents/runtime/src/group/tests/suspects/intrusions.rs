//! Runs the SecOps agent on one event of Falco, after which the sensor is silent.

use super::*;
use crate::Planner;
use picket_core::pages::{ProblemPage, Quiet, Tuning};
use picket_core::quarantine::LABEL;
use picket_core::signal::SecurityEvent;
use picket_core::steering::{IncidentRef, PageSetting, SettingChange};
use picket_inventory::Kind;
use picket_inventory::published::{self, InventoryIndex, KindCoverage};
use serde_json::{Value, json};

struct Cluster<'a> {
    mesh: Mesh<'a, EvidenceEngine>,
    /// `None` if the observer cannot read them.
    pods: Option<Vec<Value>>,
}

fn pod(name: &str) -> Value {
    json!({"metadata": {"namespace": "shop", "name": name}})
}

impl<'a> Cluster<'a> {
    fn new(recorder: &'a Recorder) -> Self {
        let mut profiles = built_in_profiles().into_iter();
        let secops = profiles.find(|profile| profile.kind == AgentKind::SecOps);
        let mut mesh = Mesh::new(recorder);
        mesh.agents.agents[0].profile = AgentProfile {
            causes: secops.unwrap().causes,
            planner: Some(Planner {
                kinds: &[Kind::Pod],
                run: |_| None,
            }),
            ..AgentProfile::new(AgentKind::SecOps, PriorityClass::Containment)
        };
        mesh.agents.start_over("first".into(), 0);
        let pods = Some(vec![pod("api-0"), pod("api-1")]);
        Self { mesh, pods }
    }

    fn now(&self) -> Timestamp {
        CHANGED_AT.plus_ms(self.mesh.second * 1000)
    }

    async fn report(&self, pod: &str) {
        self.report_rule(pod, "Drop and execute new binary in container", "Error")
            .await;
    }

    async fn report_rule(&self, pod: &str, rule: &str, priority: &str) {
        let event = SecurityEvent {
            resource: Resource {
                service: api(),
                pod: Some(pod.into()),
                ..Resource::default()
            },
            at: self.now(),
            rule: rule.into(),
            priority: priority.into(),
            output: String::new(),
            fields: BTreeMap::new(),
        };
        let batch = SignalBatch {
            cluster: "east".into(),
            namespace: "shop".into(),
            kind: SignalKind::Events,
            replay: false,
            signals: vec![Signal::Event(event)],
        };
        let digest = Digest::of(format!("{pod} {}", self.mesh.second).as_bytes());
        self.mesh.bus.publish(&batch, &digest).await.unwrap();
    }

    async fn publish_pods(&self) {
        let (cluster, bus) = ("east".into(), &self.mesh.bus);
        let mut coverage = KindCoverage::Unknown {
            why: "forbidden".into(),
        };
        if let Some(pods) = &self.pods {
            let pods: Vec<_> = pods.iter().map(|pod| pod.to_string().into()).collect();
            let shard = published::encode_shard(&pods);
            let digest = published::digest_of_shards([&Digest::of(&shard)]);
            coverage = KindCoverage::Complete { shards: 1, digest };
            let topic = format!("{}0", published::shard_topic_prefix(&cluster, Kind::Pod));
            bus.put(&topic, shard).await.unwrap();
        }
        let index = InventoryIndex {
            at: self.now(),
            kinds: [(Kind::Pod.as_str().to_owned(), coverage)].into(),
            has_all_namespaces: true,
        };
        let (topic, index) = (published::index_topic(&cluster), serde_json::to_vec(&index));
        bus.put(&topic, index.unwrap()).await.unwrap();
    }

    /// Returns the only incident after this many seconds.
    async fn run_for(&mut self, seconds: i64) -> IncidentRecord {
        let mut record = None;
        for _ in 0..seconds / 5 {
            self.publish_pods().await;
            let second = self.mesh.second + 5;
            record = self.mesh.run_until(second, &Readings::default()).await;
        }
        record.unwrap()
    }

    async fn accept(&self, incident: &Incident) {
        let acceptance = Acceptance::new(incident, "ann".into(), "a drill".into());
        let topic = Acceptance::topic_prefix(&"east".into()) + incident.id.as_str();
        let topic = Acceptance::TOPICS.named(topic);
        topic.put(&self.mesh.bus, &acceptance).await.unwrap();
    }

    async fn page(&self) -> ProblemPage {
        let pages = topics::INCIDENT_PAGE.all().read(&self.mesh.bus).await;
        pages.unwrap().next().unwrap()
    }

    async fn is_open_after(&mut self, seconds: i64) -> bool {
        let is_open = self.run_for(seconds).await.incident.status == IncidentStatus::Open;
        assert_eq!(self.page().await.over_at.is_none(), is_open);
        is_open
    }

    /// Starts a new process. Unless `keeps_events`, the bus no longer has the sensor's events.
    async fn restart(&mut self, keeps_events: bool) {
        if !keeps_events {
            let bus = InMemoryBus::default();
            self.mesh.agents.agents[0].ports.bus = bus.clone();
            self.mesh.agents.publish_again().await.unwrap();
            for told in self.mesh.bus.latest(topics::TOLD.prefix, 0).await.unwrap() {
                bus.put(&told.topic, told.value).await.unwrap();
            }
            self.mesh.bus = bus;
        }
        let name = format!("after{}", self.mesh.second);
        self.mesh.agents.start_over(name, 1);
    }
}

/// Has no containment under way, because the coordinator only records each proposal.
fn observing() -> Recorder {
    let coordinator = ScriptedCoordinator::answering(|_, _| {
        let (entry, decision) = ("act-1".into(), Decision::Shadowed);
        Ok(Answer::Decided { entry, decision })
    });
    coordinator.lock().status.now = CHANGED_AT;
    Recorder {
        coordinator,
        pages: Mutex::default(),
    }
}

#[tokio::test]
async fn intrusion_pages_once_as_severity_2_and_outlasts_restarts_while_proposals_keep_theirs() {
    let recorder = observing();
    let mut cluster = Cluster::new(&recorder);
    cluster.report("api-0").await;
    let first = cluster.run_for(30).await.incident;
    assert_eq!(recorder.pages.lock().unwrap().len(), 1);
    for keeps_events in [true, false] {
        assert!(cluster.is_open_after(900).await);
        cluster.restart(keeps_events).await;
    }
    let last = cluster.run_for(900).await.incident;
    assert_eq!((last.id, last.status), (first.id, IncidentStatus::Open));
    assert_eq!(last.severity, Severity::Two);
    let pages = recorder.pages.lock().unwrap().clone();
    assert!(
        pages.len() == 1 && pages[0].starts_with("Sev-2"),
        "{pages:?}"
    );
    assert!(pages[0].contains("picket incident accept"), "{pages:?}");
    let proposals = recorder.coordinator.proposals();
    let severities: Vec<_> = proposals.iter().map(|own| own.severity).collect();
    assert_eq!(severities, [Severity::Four; 3]);
    cluster.pods = Some(vec![pod("api-1")]);
    assert!(!cluster.is_open_after(60).await);
}

#[tokio::test]
async fn intrusion_ends_only_when_each_of_its_pods_is_gone_or_quarantined() {
    let with = |field: &str, value: Value| {
        let mut pod = pod("api-0");
        pod["metadata"][field] = value;
        Some(vec![pod])
    };
    let later = json!(CHANGED_AT.plus_ms(100_000).to_rfc3339());
    for (pods, lasts) in [
        (Some(vec![]), false),
        (with("labels", json!({LABEL: "api"})), false),
        (with("creationTimestamp", later.clone()), false),
        (with("deletionTimestamp", later), true),
        (Some(vec![pod("api-0")]), true),
        (Some(vec![pod("api-1")]), true),
        (None, true),
    ] {
        let recorder = observing();
        let mut cluster = Cluster::new(&recorder);
        cluster.report("api-0").await;
        cluster.report("api-1").await;
        assert!(cluster.is_open_after(100).await);
        cluster.pods.clone_from(&pods);
        assert_eq!(cluster.is_open_after(60).await, lasts, "{pods:?}");
    }
}

#[tokio::test]
async fn open_intrusion_pages_again_only_for_another_rule() {
    let recorder = observing();
    let mut cluster = Cluster::new(&recorder);
    cluster.report("api-0").await;
    cluster.run_for(300).await;
    cluster.report("api-1").await;
    cluster.run_for(300).await;
    assert_eq!(recorder.pages.lock().unwrap().len(), 1);
    cluster
        .report_rule("api-0", "Detect crypto miners", "Critical")
        .await;
    cluster.run_for(300).await;
    assert_eq!(recorder.pages.lock().unwrap().len(), 2);
}

#[tokio::test]
async fn warning_after_an_ended_intrusion_has_its_own_severity() {
    let recorder = observing();
    let mut cluster = Cluster::new(&recorder);
    cluster.report("api-0").await;
    cluster.run_for(100).await;
    cluster.pods = Some(vec![pod("api-1")]);
    assert!(!cluster.is_open_after(60).await);
    cluster
        .report_rule("api-1", "Read sensitive file untrusted", "Warning")
        .await;
    let incident = cluster.run_for(20).await.incident;
    assert_eq!(
        (incident.status, incident.severity),
        (IncidentStatus::Open, Severity::Three)
    );
}

#[tokio::test]
async fn intrusion_pages_although_no_agent_ran_and_its_pod_is_gone() {
    let recorder = observing();
    let mut cluster = Cluster::new(&recorder);
    cluster.report("api-9").await;
    cluster.mesh.second += 600;
    assert!(!cluster.is_open_after(120).await);
    assert_eq!(recorder.pages.lock().unwrap().len(), 1);
}

#[tokio::test]
async fn accepted_intrusion_stays_ended_until_the_next_event() {
    let recorder = observing();
    let mut cluster = Cluster::new(&recorder);
    cluster.report("api-0").await;
    let incident = cluster.run_for(25).await.incident;
    cluster.accept(&incident).await;
    assert!(!cluster.is_open_after(30).await);
    cluster.report("api-0").await;
    assert!(cluster.is_open_after(30).await);
    assert_eq!(recorder.pages.lock().unwrap().len(), 2);

    let incident = cluster.run_for(60).await.incident;
    cluster.accept(&incident).await;
    for _ in 0..2 {
        cluster.restart(true).await;
        let record = cluster.run_for(200).await;
        assert_eq!(record.incident.status, IncidentStatus::Resolved);
    }
}

#[tokio::test]
async fn page_that_a_team_does_not_need_is_published_for_the_security_team() {
    let (first, second) = (observing(), observing());
    let mut cluster = Cluster::new(&first);
    cluster.report("api-0").await;
    let paged = cluster.run_for(60).await;
    let change = Tuning::propose(&paged, false, &[], &[]).unwrap().change;
    let Some(SettingChange::Save(rule)) = change else {
        panic!("{change:?} for {:?}", paged.trouble);
    };
    let expires_at = CHANGED_AT.plus_ms(300_000);
    let saved_at = expires_at.plus_ms(-30 * 86_400_000);
    let setting = PageSetting::new(&IncidentRef::from(&paged.incident), &rule, "", "", saved_at);
    second.coordinator.lock().status.steering.page_settings = vec![setting];

    let mut cluster = Cluster::new(&second);
    cluster.report("api-0").await;
    let held = cluster.run_for(290).await;
    assert!(matches!(held.quiet, Some(Quiet::Tuned { .. })), "{held:?}");
    assert!(cluster.page().await.context.is_only_for_security);
    assert_eq!(second.pages.lock().unwrap().len(), 0);
    cluster.run_for(20).await;
    assert_eq!(second.pages.lock().unwrap().len(), 1);
}
