//! Runs the SecOps agent on one event of Falco, after which the sensor is silent.

use super::*;
use crate::Planner;
use crate::test_mesh::object as pod;
use picket_core::pages::{ProblemPage, Quiet};
use picket_core::quarantine::LABEL;
use picket_core::signal::SecurityEvent;
use picket_inventory::Kind;
use serde_json::{Value, json};

impl Mesh {
    /// Has no containment under way, because the coordinator only records each proposal.
    fn secops() -> Self {
        let profile = AgentProfile {
            causes: agent_profile(AgentKind::SecOps).causes,
            planner: Some(Planner {
                kinds: &[Kind::Pod],
                run: |_| None,
            }),
            ..AgentProfile::new(AgentKind::SecOps, PriorityClass::Containment)
        };
        let mut mesh = Self::of_agent(profile, &always(Decision::Shadowed));
        mesh.objects = [(Kind::Pod, Some(vec![pod("api-0"), pod("api-1")]))].into();
        mesh
    }

    async fn report(&self, pod: &str) {
        let rule = "Drop and execute new binary in container";
        self.report_rule(pod, rule, "Error").await;
    }

    async fn report_rule(&self, pod: &str, rule: &str, priority: &str) {
        let event = SecurityEvent {
            resource: Resource {
                pod: Some(pod.into()),
                ..resource("api")
            },
            at: self.now,
            rule: rule.into(),
            priority: priority.into(),
            output: String::new(),
            fields: BTreeMap::new(),
        };
        publish(&self.bus, SignalKind::Events, vec![Signal::Event(event)]).await;
    }

    /// Returns the only incident after this many seconds.
    async fn run_for(&mut self, seconds: i64) -> IncidentRecord {
        let until = self.now.since_ms(CHANGED_AT) / 1000 + seconds;
        self.run_until(until, &Readings::default()).await.unwrap()
    }

    async fn page(&self) -> ProblemPage {
        let pages = topics::INCIDENT_PAGE.all().read(&self.bus).await;
        pages.unwrap().next().unwrap()
    }

    async fn is_open_after(&mut self, seconds: i64) -> bool {
        let is_open = self.run_for(seconds).await.incident.status == Open;
        assert_eq!(self.page().await.over_at.is_none(), is_open);
        is_open
    }

    /// Unless `keeps_events`, the bus no longer has the sensor's events.
    async fn start_over(&mut self, keeps_events: bool) {
        if !keeps_events {
            let bus = InMemoryBus::default();
            self.agents.agents[0].ports.bus = bus.clone();
            self.agents.publish_again().await.unwrap();
            for told in self.bus.latest(topics::TOLD.prefix, 0).await.unwrap() {
                bus.put(&told.topic, told.value).await.unwrap();
            }
            self.bus = bus;
        }
        self.agents.start_over(format!("after{}", self.now.0), 1);
    }
}

#[tokio::test]
async fn intrusion_pages_once_as_severity_2_and_outlasts_restarts_while_proposals_keep_theirs() {
    let mut mesh = Mesh::secops();
    mesh.report("api-0").await;
    let first = mesh.run_for(30).await.incident;
    assert_eq!(mesh.pages().len(), 1);
    for keeps_events in [true, false] {
        assert!(mesh.is_open_after(900).await);
        mesh.start_over(keeps_events).await;
    }
    let last = mesh.run_for(900).await.incident;
    assert_eq!((last.id, last.status), (first.id, Open));
    assert_eq!(last.severity, Severity::Two);
    let pages = mesh.pages();
    assert!(
        pages.len() == 1 && pages[0].starts_with("Sev-2"),
        "{pages:?}"
    );
    assert!(pages[0].contains("picket incident accept"), "{pages:?}");
    let proposals = mesh.proposals();
    let severities: Vec<_> = proposals.iter().map(|own| own.severity).collect();
    assert_eq!(severities, [Severity::Four; 3]);
    mesh.objects.insert(Kind::Pod, Some(vec![pod("api-1")]));
    assert!(!mesh.is_open_after(60).await);
}

#[tokio::test]
async fn intrusion_ends_only_when_each_of_its_pods_is_gone_or_quarantined() {
    let with = |field: &str, value: Value| {
        let mut pod = pod("api-0");
        pod["metadata"][field] = value;
        Some(vec![pod])
    };
    let later = json!(at(100).to_rfc3339());
    for (pods, lasts) in [
        (Some(vec![]), false),
        (with("labels", json!({LABEL: "api"})), false),
        (with("creationTimestamp", later.clone()), false),
        (with("deletionTimestamp", later), true),
        (Some(vec![pod("api-0")]), true),
        (Some(vec![pod("api-1")]), true),
        (None, true),
    ] {
        let mut mesh = Mesh::secops();
        mesh.report("api-0").await;
        mesh.report("api-1").await;
        assert!(mesh.is_open_after(100).await);
        mesh.objects.insert(Kind::Pod, pods.clone());
        assert_eq!(mesh.is_open_after(60).await, lasts, "{pods:?}");
    }
}

#[tokio::test]
async fn open_intrusion_pages_again_only_for_another_rule() {
    let mut mesh = Mesh::secops();
    mesh.report("api-0").await;
    mesh.run_for(300).await;
    mesh.report("api-1").await;
    mesh.run_for(300).await;
    assert_eq!(mesh.pages().len(), 1);
    mesh.report_rule("api-0", "Detect crypto miners", "Critical")
        .await;
    mesh.run_for(300).await;
    assert_eq!(mesh.pages().len(), 2);
}

#[tokio::test]
async fn warning_after_an_ended_intrusion_has_its_own_severity() {
    let mut mesh = Mesh::secops();
    mesh.report("api-0").await;
    mesh.run_for(100).await;
    mesh.objects.insert(Kind::Pod, Some(vec![pod("api-1")]));
    assert!(!mesh.is_open_after(60).await);
    mesh.report_rule("api-1", "Read sensitive file untrusted", "Warning")
        .await;
    let incident = mesh.run_for(20).await.incident;
    assert_eq!(
        (incident.status, incident.severity),
        (Open, Severity::Three)
    );
}

#[tokio::test]
async fn intrusion_pages_although_no_agent_ran_and_its_pod_is_gone() {
    let mut mesh = Mesh::secops();
    mesh.report("api-9").await;
    mesh.now = at(600);
    assert!(!mesh.is_open_after(120).await);
    assert_eq!(mesh.pages().len(), 1);
}

#[tokio::test]
async fn accepted_intrusion_stays_ended_until_the_next_event() {
    let mut mesh = Mesh::secops();
    mesh.report("api-0").await;
    let incident = mesh.run_for(25).await.incident;
    mesh.accept(&incident, "a drill").await;
    assert!(!mesh.is_open_after(30).await);
    mesh.report("api-0").await;
    assert!(mesh.is_open_after(30).await);
    assert_eq!(mesh.pages().len(), 2);

    let incident = mesh.run_for(60).await.incident;
    mesh.accept(&incident, "a drill").await;
    for _ in 0..2 {
        mesh.start_over(true).await;
        let record = mesh.run_for(200).await;
        assert_eq!(record.incident.status, Resolved);
    }
}

#[tokio::test]
async fn page_that_a_team_does_not_need_is_published_for_the_security_team() {
    let mut mesh = Mesh::secops();
    mesh.report("api-0").await;
    let paged = mesh.run_for(60).await;

    let mut mesh = Mesh::secops();
    let expires_at = at(300);
    mesh.tune_out(&paged, expires_at.plus_ms(-30 * 86_400_000));
    mesh.report("api-0").await;
    let held = mesh.run_for(290).await;
    assert!(matches!(held.quiet, Some(Quiet::Tuned { .. })), "{held:?}");
    assert!(mesh.page().await.context.is_only_for_security);
    assert_eq!(mesh.pages().len(), 0);
    mesh.run_for(20).await;
    assert_eq!(mesh.pages().len(), 1);
}
