//! What the pages show before Picket is set up.

use crate::client::Reply;
use crate::fake::teams::{add_teams, start_with_teams};
use crate::fake::{self, RunningDashboard, samples, scenes};
use picket_core::finding_record::CheckCoverage;
use picket_core::guard::Guard;
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::parts::{Part, PartHealth};
use picket_core::phase::Phase;
use picket_core::ports::Readings;
use picket_core::telemetry_coverage::TelemetryCoverage;
use picket_dashboard_api::findings::Findings;
use picket_dashboard_api::status::{Overview, SetupKind};
use picket_test_kit::assert_lacks;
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
    running.publish(&report.topic(), &report).await;
}

fn set_up(running: &RunningDashboard, notifier: PartHealth, has_actuator: bool, phase: Phase) {
    running.report_part(Part::Chat, notifier);
    let status = &mut running.coordinator.lock().status;
    status
        .actuator_epochs
        .insert("east".into(), has_actuator.into());
    status.actuator_epochs.insert("west".into(), 0);
    for agent in status.phases.values_mut() {
        agent.state.phase = phase;
    }
}

fn steps_left(overview: &Reply) -> Vec<SetupKind> {
    let steps = overview.json::<Overview>().checklist;
    let left = steps.iter().filter(|step| !step.is_done);
    left.map(|step| step.kind).collect()
}

#[tokio::test]
async fn checklist_follows_what_each_caller_sees_until_it_is_done() {
    use SetupKind::{Assist, Metrics, Receiver, Writes};
    let with_channel = fake::start_dashboard_with(|config| {
        fake::require_sign_in(config);
        config.receivers.has_channel = true;
        config.receivers.has_heartbeat_url = true;
    });
    let running = add_teams(with_channel.await).await;
    let admin = running.user("admin");
    let path = "/api/overview";
    set_up(&running, PartHealth::Unheard, false, Phase::Observe);
    admin.wait_for(path, "A receiver is configured").await;
    let reply = admin.wait_for(path, "writes.enabled").await;
    assert_eq!(steps_left(&reply), [Metrics, Receiver, Writes, Assist]);
    let reply = running.user("shopper").wait_for(path, "Ask an admin").await;
    assert_lacks(&reply.text, &["writes.enabled"]);

    set_up(&running, PartHealth::Working, true, Phase::Assist);
    measure_treasury(&running).await;
    admin.wait_for(path, r#""checklist":[]"#).await;
    for (user, path, left) in [
        ("shopper", path, vec![Metrics]),
        ("outsider", path, vec![]),
        ("admin", "/api/overview?cluster=west", vec![Metrics, Writes]),
    ] {
        let reply = running.user(user).get(path).await;
        assert_eq!(steps_left(&reply), left, "{user}");
    }
    running.shut_down().await;
}

#[tokio::test]
async fn checklist_of_picket_up_needs_no_helm_and_links_to_its_guides() {
    let of_up = fake::start_dashboard_with(|config| {
        fake::require_sign_in(config);
        config.is_from_up = true;
    });
    let running = add_teams(of_up.await).await;
    let admin = running.user("admin");
    set_up(&running, PartHealth::Working, false, Phase::Observe);
    let reply = admin.wait_for("/api/overview", "channels_file").await;
    assert_eq!(
        steps_left(&reply),
        [SetupKind::Metrics, SetupKind::Receiver]
    );
    for step in reply.json::<Overview>().checklist {
        assert!(!step.next.contains("Helm"), "{step:?}");
        let guide = admin.get(&step.guide).await;
        assert!(
            guide.status == 200 && guide.text.starts_with("# "),
            "{step:?}"
        );
    }
    let reply = admin.wait_for("/api/clusters", "read-only").await;
    assert_lacks(&reply.text, &["helm upgrade"]);
    running.shut_down().await;
}

#[tokio::test]
async fn another_teams_usage_does_not_measure_savings() {
    let running = start_with_teams().await;
    let admin = running.user("admin");
    admin.wait_for("/api/overview", "heartbeatUrl").await;
    let path = "/api/agents/finops/savings?cluster=east";
    measure_treasury(&running).await;
    admin.wait_for(path, "some checks have no result").await;
    let checks = CheckCoverage {
        cluster: "east".into(),
        agent: AgentKind::FinOps,
        unknown: Default::default(),
        left_out: 0,
    };
    running.publish(&checks.topic(), &checks).await;
    admin.wait_for(path, r#""not_measured":"""#).await;
    let shopper = running.user("shopper");
    shopper.wait_for(path, "no metrics of memory").await;
    let of_shop = format!("{path}&namespace=shop");
    admin.wait_for(&of_shop, "no metrics of memory").await;
    running.shut_down().await;
}

#[tokio::test]
async fn lesser_findings_about_picket_come_last() {
    let running = fake::start_dashboard().await;
    let kim = running.visitor();
    let findings = [
        ("ops/Deployment/hub", "high"),
        ("tools/Deployment/web", "low"),
        ("Namespace/ops", "medium"),
        ("ops/ServiceAccount/keys", "medium"),
        ("tools/Deployment/observer", "medium"),
    ];
    let records = findings.map(|(subject, severity)| {
        samples::finding(subject, "secops", subject, json!({ "severity": severity }))
    });
    running.publish("finding.east.secops.0", &records).await;
    kim.wait_for("/api/findings", "Namespace/ops").await;
    for (namespace, name, guard) in [
        ("tools", "web", Guard::Free),
        ("tools", "observer", Guard::Picket),
        ("ops", "hub", Guard::Picket),
    ] {
        let mut workload = samples::workload(ServiceId::new("east", namespace, name));
        workload.facts.get_or_insert_default().guard = guard;
        scenes::publish_workload(&running, &workload).await;
    }
    let reply = kim.wait_for("/api/findings", r#""set_apart":3"#).await;
    let found: Findings = reply.json();
    let subjects = found.page.items.iter().map(|one| one.subject.as_str());
    assert_eq!(
        Vec::from_iter(subjects),
        findings.map(|(subject, _)| subject)
    );
    assert_eq!(found.checks[0].count, 2);
    running.shut_down().await;
}
