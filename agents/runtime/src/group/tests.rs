mod suspects;

use super::*;
use crate::AgentPolicyCheck;
use picket_adapters::in_memory::InMemoryBus;
use picket_core::action::Digest;
use picket_core::diagnosis::Diagnosis;
use picket_core::ids::AgentKind;
use picket_core::incident::Incident;
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use picket_core::limits::LimitRules;
use picket_core::ports::DiagnosisContext;
use picket_core::signal::{MetricPoint, MetricValue, Resource, Signal, SignalBatch, SignalKind};
use picket_test_kit::ScriptedCoordinator;
use std::sync::atomic::{AtomicU32, Ordering};

/// Test ports for agents without incidents. Their ledger is empty. They count calls of `watch`, and
/// panic on any call about something else.
struct IdlePorts(ScriptedCoordinator);

impl Default for IdlePorts {
    fn default() -> Self {
        let idle = ScriptedCoordinator::answering(|_, sent| panic!("unexpected command {sent:?}"));
        Self(idle.before_status(|_| panic!("unexpected read of the status")))
    }
}

impl DiagnosticEngine for &IdlePorts {
    async fn diagnose(&self, _: &Incident, _: &DiagnosisContext) -> PortResult<Diagnosis> {
        panic!("unexpected diagnosis")
    }
}

type TestGroup<'a> = AgentGroup<InMemoryBus, ScriptedCoordinator, &'a IdlePorts, AgentPolicyCheck>;

/// Seconds between two reports of the certificate's remaining lifetime.
const REPORT_INTERVAL_S: usize = 5;
const DAYS_LEFT_BEFORE_RENEWAL: f64 = 1.0;
const DAYS_LEFT_AFTER_RENEWAL: f64 = 80.0;

/// Starts all agents. As after a restart, a new `name` reads the telemetry from its beginning.
fn start_agents<'a>(name: &str, idle: &'a IdlePorts, bus: &InMemoryBus) -> TestGroup<'a> {
    let members = AgentKind::ALL.map(|kind| {
        let profile = AgentProfile::new(kind, picket_core::manifest::PriorityClass::Repair);
        let ports = AgentPorts {
            bus: bus.clone(),
            coordinator: idle.0.clone(),
            engine: idle,
            policy: AgentPolicyCheck {
                rules: LimitRules::default(),
            },
        };
        (profile, ports)
    });
    let settings = AgentSettings {
        name: name.into(),
        ..AgentSettings::for_tests(&"east".into())
    };
    AgentGroup::new(members, settings, 0)
}

async fn report_certificate(bus: &InMemoryBus, second: i64, days_left: f64) {
    let point = MetricPoint {
        resource: Resource {
            service: ServiceId::new("east", "shop", "web"),
            ..Resource::default()
        },
        name: "tlscheck.time_left".into(),
        unit: String::new(),
        attributes: [("k8s.secret.name".into(), "web-tls".into())].into(),
        at: Timestamp(second * 1000),
        value: MetricValue::Gauge {
            value: days_left * 86_400.0,
        },
    };
    let batch = SignalBatch {
        cluster: "east".into(),
        namespace: "shop".into(),
        kind: SignalKind::Metrics,
        replay: false,
        signals: vec![Signal::Metric(point)],
    };
    let digest = Digest::of(&second.to_be_bytes());
    bus.publish(&batch, &digest).await.unwrap();
}

/// Reports the certificate during `seconds`. The agents read each report `delay_s` later.
async fn report_and_detect(
    agents: &mut TestGroup<'_>,
    seconds: std::ops::Range<i64>,
    days_left: f64,
    delay_s: i64,
) {
    let bus = agents.agents[0].ports.bus.clone();
    for second in seconds.step_by(REPORT_INTERVAL_S) {
        report_certificate(&bus, second, days_left).await;
        let now = Timestamp((second + delay_s) * 1000);
        agents
            .detect_incidents(&mut BTreeSet::new(), now)
            .await
            .unwrap();
    }
}

async fn published_statuses(bus: &InMemoryBus) -> Vec<IncidentStatus> {
    let messages = bus.latest(IncidentRecord::TOPIC_PREFIX, 0).await.unwrap();
    messages
        .iter()
        .map(|message| serde_json::from_slice::<IncidentRecord>(&message.value).unwrap())
        .map(|record| record.incident.status)
        .collect()
}

#[tokio::test]
async fn idle_agents_call_the_coordinator_once_per_step() {
    let (idle, bus) = (IdlePorts::default(), InMemoryBus::default());
    let mut agents = start_agents("first", &idle, &bus);
    for second in 0..10 {
        agents.step(Timestamp(second * 1000)).await.unwrap();
    }
    assert_eq!(idle.0.lock().watches, 10);
}

#[tokio::test]
async fn delayed_telemetry_resolves_an_incident_but_opens_none() {
    let (idle, bus) = (IdlePorts::default(), InMemoryBus::default());
    let mut agents = start_agents("first", &idle, &bus);
    report_and_detect(&mut agents, 0..30, DAYS_LEFT_BEFORE_RENEWAL, 0).await;
    assert_eq!(published_statuses(&bus).await, [IncidentStatus::Open]);
    report_and_detect(&mut agents, 30..150, DAYS_LEFT_AFTER_RENEWAL, 600).await;
    assert_eq!(published_statuses(&bus).await, [IncidentStatus::Resolved]);
    report_and_detect(&mut agents, 150..200, DAYS_LEFT_BEFORE_RENEWAL, 600).await;
    assert_eq!(published_statuses(&bus).await, [IncidentStatus::Resolved]);
}

#[tokio::test]
async fn telemetry_outage_after_a_restart_does_not_resolve_old_incidents() {
    let (idle, bus) = (IdlePorts::default(), InMemoryBus::default());
    let mut agents = start_agents("first", &idle, &bus);
    report_and_detect(&mut agents, 0..30, DAYS_LEFT_BEFORE_RENEWAL, 0).await;
    for second in (30..150).step_by(REPORT_INTERVAL_S) {
        report_certificate(&bus, second, DAYS_LEFT_AFTER_RENEWAL).await;
    }
    let mut restarted = start_agents("second", &idle, &bus);
    for second in (150..600).step_by(REPORT_INTERVAL_S) {
        let now = Timestamp(second * 1000);
        restarted
            .detect_incidents(&mut BTreeSet::new(), now)
            .await
            .unwrap();
    }
    report_and_detect(&mut restarted, 600..610, DAYS_LEFT_AFTER_RENEWAL, 0).await;
    assert_eq!(published_statuses(&bus).await, [IncidentStatus::Open]);
    report_and_detect(&mut restarted, 610..670, DAYS_LEFT_AFTER_RENEWAL, 0).await;
    assert_eq!(published_statuses(&bus).await, [IncidentStatus::Resolved]);
}

#[tokio::test]
async fn incident_that_outlasts_a_restart_keeps_its_id_until_it_is_accepted() {
    let (idle, bus) = (IdlePorts::default(), InMemoryBus::default());
    let mut agents = start_agents("first", &idle, &bus);
    report_and_detect(&mut agents, 0..30, DAYS_LEFT_BEFORE_RENEWAL, 0).await;
    let incident = agents.cases().next().unwrap().1.incident.clone();
    let mut restarted = start_agents("second", &idle, &bus);
    report_and_detect(&mut restarted, 30..200, DAYS_LEFT_BEFORE_RENEWAL, 0).await;
    assert_eq!(published_statuses(&bus).await, [IncidentStatus::Open]);
    let acceptance = Acceptance::new(&incident, "ann".into(), "it is being retired".into());
    let topic = format!(
        "{}{}",
        Acceptance::topic_prefix(&"east".into()),
        incident.id
    );
    let value = serde_json::to_vec(&acceptance).unwrap();
    bus.put(&topic, value).await.unwrap();
    restarted
        .detect_incidents(&mut BTreeSet::new(), Timestamp(196_000))
        .await
        .unwrap();
    assert_eq!(published_statuses(&bus).await, [IncidentStatus::Resolved]);
    let decision = restarted.cases().next().unwrap().1.record().decision;
    assert_eq!(
        decision.as_deref(),
        Some("accepted by ann: it is being retired")
    );
}

#[tokio::test]
async fn only_a_measured_recovery_of_a_running_workload_counts_as_one() {
    for (ready, is_accepted, expected) in [(1, false, true), (0, false, false), (1, true, false)] {
        let (idle, bus) = (IdlePorts::default(), InMemoryBus::default());
        let web = ServiceId::new("east", "shop", "web");
        let mut published = picket_core::topics::PublishedFacts {
            facts: Default::default(),
            readings: Default::default(),
            services_apart: false,
        };
        published
            .facts
            .services
            .entry(web.clone())
            .or_default()
            .ready = ready;
        picket_core::topics::FACTS
            .of(&web.cluster)
            .put(&bus, &published)
            .await
            .unwrap();
        let mut agents = start_agents("first", &idle, &bus);
        report_and_detect(&mut agents, 0..30, DAYS_LEFT_BEFORE_RENEWAL, 0).await;
        if is_accepted {
            let incident = &agents.cases().next().unwrap().1.incident;
            let acceptance = Acceptance::new(incident, "ann".into(), "retired".into());
            let topic = Acceptance::topic_prefix(&web.cluster) + incident.id.as_str();
            Acceptance::TOPICS
                .named(topic)
                .put(&bus, &acceptance)
                .await
                .unwrap();
            agents
                .apply_acceptances(&web.cluster, Timestamp(30_000))
                .await
                .unwrap();
        } else {
            report_and_detect(&mut agents, 30..150, DAYS_LEFT_AFTER_RENEWAL, 0).await;
        }
        let record = agents.cases().next().unwrap().1.record();
        assert_eq!(record.incident.status, IncidentStatus::Resolved);
        assert_eq!(record.has_recovered, expected, "{ready} {is_accepted}");
    }
}

#[tokio::test]
async fn a_cluster_is_watched_once_it_is_listed_although_another_fails() {
    let (idle, bus) = (IdlePorts::default(), InMemoryBus::default());
    let mut agents = start_agents("first", &idle, &bus);
    // The bus refuses a consumer whose name is in use with another filter.
    let taken = picket_core::ports::Subscription {
        durable: "agent-sre-finops-secops-first-broken".into(),
        filter: "replay.>".into(),
    };
    bus.pull(&taken, 1, 0).await.unwrap();
    agents.set_clusters(&["broken".into(), "east".into()]);
    agents.set_clusters(&["broken".into()]);
    agents.set_clusters(&["broken".into(), "east".into()]);
    for second in (0..30).step_by(REPORT_INTERVAL_S) {
        report_certificate(&bus, second, DAYS_LEFT_BEFORE_RENEWAL).await;
        let failed = agents
            .detect_incidents(&mut BTreeSet::new(), Timestamp(second * 1000))
            .await;
        let failed: Vec<_> = failed.unwrap_err().into_keys().collect();
        assert_eq!(failed, [ClusterName::from("broken")]);
    }
    assert_eq!(published_statuses(&bus).await, [IncidentStatus::Open]);
    agents.set_clusters(&[]);
    assert_eq!(agents.cases().count(), 0);
}

#[tokio::test]
async fn incidents_return_to_a_bus_that_lost_them() {
    let (idle, bus) = (IdlePorts::default(), InMemoryBus::default());
    let mut agents = start_agents("first", &idle, &bus);
    report_and_detect(&mut agents, 0..30, DAYS_LEFT_BEFORE_RENEWAL, 0).await;
    let new = InMemoryBus::default();
    for agent in &mut agents.agents {
        agent.ports.bus = new.clone();
    }
    agents.publish_again().await.unwrap();
    assert_eq!(published_statuses(&new).await, [IncidentStatus::Open]);
}

#[tokio::test]
async fn clusters_that_are_behind_take_turns() {
    let (idle, bus) = (IdlePorts::default(), InMemoryBus::default());
    let mut agents = start_agents("first", &idle, &bus);
    agents.set_clusters(&["a".into(), "b".into(), "c".into()]);
    // Each look at the stopwatch takes the whole time of a step.
    let looks = AtomicU32::new(0);
    agents.settings.stopwatch = std::sync::Arc::new(move || {
        f64::from(looks.fetch_add(1, Ordering::Relaxed)) * CATCHING_UP_MS
    });
    for (second, waiting) in [(0, 2), (1, 1), (2, 0)] {
        let now = Timestamp(second * 1000);
        agents.step(now).await.unwrap();
        let left_out = agents.clusters.values().filter(|v| v.read_at != Some(now));
        assert_eq!(left_out.count(), waiting);
    }
}

#[tokio::test]
async fn incident_from_a_clock_that_was_ahead_goes_on_and_resolves_at_the_right_time() {
    for ahead_s in [3_600, 365 * 86_400] {
        let (idle, bus) = (IdlePorts::default(), InMemoryBus::default());
        let mut agents = start_agents("first", &idle, &bus);
        report_and_detect(
            &mut agents,
            ahead_s..ahead_s + 30,
            DAYS_LEFT_BEFORE_RENEWAL,
            0,
        )
        .await;
        agents.start_over("second".into(), 1);
        report_and_detect(&mut agents, 30..200, DAYS_LEFT_BEFORE_RENEWAL, 0).await;
        assert_eq!(published_statuses(&bus).await, [IncidentStatus::Open]);
        let opened_at = agents.cases().next().unwrap().1.incident.opened_at;
        assert_eq!(opened_at, Timestamp(30_000));
        report_and_detect(&mut agents, 200..400, DAYS_LEFT_AFTER_RENEWAL, 0).await;
        assert_eq!(published_statuses(&bus).await, [IncidentStatus::Resolved]);
    }
}

#[tokio::test]
async fn alert_expires_only_if_the_coordinator_agrees_on_the_time() {
    let year_s = 365 * 86_400;
    for (echo_s, expected) in [
        (0, IncidentStatus::Open),
        (year_s, IncidentStatus::Resolved),
    ] {
        let (idle, bus) = (IdlePorts::default(), InMemoryBus::default());
        let mut published = picket_core::topics::PublishedFacts {
            facts: Default::default(),
            readings: Default::default(),
            services_apart: false,
        };
        published.facts.echo = Timestamp(echo_s * 1000);
        let topic = picket_core::topics::FACTS.of(&"east".into());
        topic.put(&bus, &published).await.unwrap();
        let alert = br#"{"alerts": [{"status": "firing", "labels": {"alertname": "Slow",
            "severity": "critical", "namespace": "shop", "deployment": "web"}}]}"#;
        let batches = picket_otlp::normalise_alerts(alert, &"east".into(), Timestamp(0)).unwrap();
        bus.publish(&batches[0], &Digest::of(alert)).await.unwrap();
        for (name, start_s) in [("first", 0), ("second", year_s)] {
            let mut agents = start_agents(name, &idle, &bus);
            for second in (start_s..start_s + 300).step_by(REPORT_INTERVAL_S) {
                let now = Timestamp(second * 1000);
                agents
                    .detect_incidents(&mut BTreeSet::new(), now)
                    .await
                    .unwrap();
            }
        }
        assert_eq!(published_statuses(&bus).await, [expected]);
    }
}
