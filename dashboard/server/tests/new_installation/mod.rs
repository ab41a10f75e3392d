//! What the pages show before Picket is set up.

use super::fake::{self, RunningDashboard};
use super::pages::{get_as, publish, wait_for};
use super::roles::{add_teams, start_with_teams};
use picket_core::finding_record::CheckCoverage;
use picket_core::guard::Guard;
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::parts::{Part, PartHealth, PartState};
use picket_core::phase::Phase;
use picket_core::ports::Readings;
use picket_core::telemetry_coverage::TelemetryCoverage;
use picket_core::topics::{PublishedService, service_topic};
use picket_dashboard_api::findings::Findings;
use picket_dashboard_api::status::{Overview, SetupKind};
use serde_json::json;

async fn measure_treasury(running: &RunningDashboard) {
    let service = ServiceId::new("east", "treasury", "vault-ledger");
    let readings = Readings {
        request_rate: Some(1.0),
        cpu_p95_cores: Some(1.0),
        ..Readings::default()
    };
    let measured = std::iter::once((&service, readings));
    let report = TelemetryCoverage::new(&service.cluster, measured, fake::now());
    publish(running, &report.topic(), &report).await;
}

fn set_up(running: &RunningDashboard, notifier: PartHealth, has_actuator: bool, phase: Phase) {
    *running.mesh.parts.lock().unwrap() = vec![PartState {
        part: Part::Chat,
        standing: notifier,
        succeeded_at: None,
        failure: None,
        instance: String::new(),
        version: String::new(),
        blind_spots: Vec::new(),
    }];
    let status = &mut running.coordinator.lock().status;
    status
        .actuator_epochs
        .insert("east".into(), has_actuator.into());
    status.actuator_epochs.insert("west".into(), 0);
    for agent in status.phases.values_mut() {
        agent.state.phase = phase;
    }
}

fn steps_left(text: &str) -> Vec<SetupKind> {
    let steps = serde_json::from_str::<Overview>(text).unwrap().checklist;
    let left = steps.iter().filter(|step| !step.is_done);
    left.map(|step| step.kind).collect()
}

#[tokio::test]
async fn checklist_follows_what_each_caller_sees_until_it_is_done() {
    use SetupKind::{Assist, Metrics, Receiver, Writes};
    let running = add_teams(fake::start_dashboard_with_channel().await).await;
    let path = "/api/overview";
    set_up(&running, PartHealth::Unheard, false, Phase::Observe);
    wait_for(&running, "admin", path, "A receiver is configured").await;
    let text = wait_for(&running, "admin", path, "writes.enabled").await;
    assert_eq!(steps_left(&text), [Metrics, Receiver, Writes, Assist]);
    let text = wait_for(&running, "shopper", path, "Ask an admin").await;
    assert!(!text.contains("writes.enabled"), "{text}");

    set_up(&running, PartHealth::Working, true, Phase::Assist);
    measure_treasury(&running).await;
    wait_for(&running, "admin", path, r#""checklist":[]"#).await;
    for (user, path, left) in [
        ("shopper", path, vec![Metrics]),
        ("outsider", path, vec![]),
        ("admin", "/api/overview?cluster=west", vec![Metrics, Writes]),
    ] {
        let (_, text) = get_as(&running, user, path).await;
        assert_eq!(steps_left(&text), left, "{user}");
    }
    running.shut_down().await;
}

#[tokio::test]
async fn checklist_of_picket_up_needs_no_helm_and_links_to_its_guides() {
    let running = add_teams(fake::start_dashboard_of_picket_up().await).await;
    set_up(&running, PartHealth::Working, false, Phase::Observe);
    let text = wait_for(&running, "admin", "/api/overview", "channels_file").await;
    assert_eq!(steps_left(&text), [SetupKind::Metrics, SetupKind::Receiver]);
    for step in serde_json::from_str::<Overview>(&text).unwrap().checklist {
        assert!(!step.next.contains("Helm"), "{step:?}");
        let (status, guide) = get_as(&running, "admin", &step.guide).await;
        assert!(status == 200 && guide.starts_with("# "), "{step:?}");
    }
    let text = wait_for(&running, "admin", "/api/clusters", "read-only").await;
    assert!(!text.contains("helm upgrade"), "{text}");
    running.shut_down().await;
}

#[tokio::test]
async fn another_teams_usage_does_not_measure_savings() {
    let running = start_with_teams().await;
    wait_for(&running, "admin", "/api/overview", "heartbeatUrl").await;
    let path = "/api/agents/finops/savings?cluster=east";
    measure_treasury(&running).await;
    wait_for(&running, "admin", path, "some checks have no result").await;
    let checks = CheckCoverage {
        cluster: "east".into(),
        agent: AgentKind::FinOps,
        unknown: Default::default(),
        left_out: 0,
    };
    publish(&running, &checks.topic(), &checks).await;
    wait_for(&running, "admin", path, r#""not_measured":"""#).await;
    wait_for(&running, "shopper", path, "no metrics of memory").await;
    let of_shop = format!("{path}&namespace=shop");
    wait_for(&running, "admin", &of_shop, "no metrics of memory").await;
    running.shut_down().await;
}

#[tokio::test]
async fn lesser_findings_about_picket_come_last() {
    let running = fake::start_dashboard().await;
    let findings = [
        ("ops/Deployment/hub", "high"),
        ("tools/Deployment/web", "low"),
        ("Namespace/ops", "medium"),
        ("ops/ServiceAccount/keys", "medium"),
        ("tools/Deployment/observer", "medium"),
    ];
    let records = findings.map(|(subject, severity)| {
        json!({
            "id": subject, "agent": "secops", "check": "any", "controls": [], "summary": "",
            "subject": subject, "severity": severity,
            "cluster": "east", "first_seen": 0, "updated_at": 0,
        })
    });
    publish(&running, "finding.east.secops.0", &records).await;
    wait_for(&running, "", "/api/findings", "Namespace/ops").await;
    for (namespace, name, guard) in [
        ("tools", "web", Guard::Free),
        ("tools", "observer", Guard::Picket),
        ("ops", "hub", Guard::Picket),
    ] {
        let mut workload = PublishedService {
            service: ServiceId::new("east", namespace, name),
            facts: None,
            readings: Readings::default(),
        };
        workload.facts.get_or_insert_default().guard = guard;
        publish(&running, &service_topic(&workload.service), &workload).await;
    }
    let text = wait_for(&running, "", "/api/findings", r#""set_apart":3"#).await;
    let found: Findings = serde_json::from_str(&text).unwrap();
    let subjects = found.page.items.iter().map(|one| one.subject.as_str());
    assert_eq!(
        Vec::from_iter(subjects),
        findings.map(|(subject, _)| subject)
    );
    assert_eq!(found.checks[0].count, 2);
    running.shut_down().await;
}
