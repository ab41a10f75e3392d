//! Tests the dashboard in a real browser, against a running mesh.
//!
//! Set `PICKET_PICTURES` to a folder to keep the screenshots.

use crate::mesh_run::FIRST_FAULT_AFTER_S;
use crate::oidc::Provider;
use crate::run::DemoRun;
use crate::signed_in_run::{SignedInRun, signed_in_config};
use picket_core::access::Role;
use picket_core::config::Span;
use picket_core::phase::Phase;
use picket_core::ports::Coordinator as _;
use picket_test_kit::Run as _;
use std::process::Command;

fn script(name: &str) -> Command {
    crate::cached_packages::BROWSER.install().unwrap();
    let mut node = Command::new("node");
    node.arg(format!(
        "{}/tests/browser/{name}",
        env!("CARGO_MANIFEST_DIR")
    ));
    node
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, chromium, node, --thorough"]
async fn shows_incident_and_applies_stop() {
    let run = DemoRun::start("--unattended --scenario one-oom --seed 31").await;
    let pictures = std::env::var_os("PICKET_PICTURES").map_or_else(|| run.path(""), Into::into);
    let picture = pictures.join("mesh.png");
    let read_link = async || std::fs::read_to_string(run.path("run/data/dashboard/link"));
    let link = run.until("the link", read_link).await;
    script("watch.mjs")
        .arg(link.trim())
        .arg(&picture)
        .succeeds();
    assert!(picture.metadata().unwrap().len() > 10_000);
    let status = run.operator.status().await.unwrap();
    assert!(status.stop.set, "STOP was pressed on the page");
    for (agent, phase) in &status.phases {
        assert_eq!(phase.state.phase, Phase::Observe, "{agent}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, chromium, node"]
async fn a_signed_in_user_oversees_a_repair_under_their_own_name() {
    oversee_a_repair(FIRST_FAULT_AFTER_S).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, chromium, node, --thorough"]
async fn an_admin_sees_every_page_after_a_repair() {
    let (run, _provider) = oversee_a_repair(120.0).await;
    let cookie = run.add_local_user("ada", Role::Admin).await;
    script("pages.mjs")
        .args([run.url.as_str(), "mesh"])
        .env("PICKET_COOKIE", cookie)
        .succeeds();
}

/// Runs `journey.mjs` on a mesh whose fault begins after this time on its clock.
async fn oversee_a_repair(fault_after_s: f64) -> (SignedInRun, Provider) {
    let mut config = signed_in_config();
    // The other tests have the dashboard at the root.
    let origin = config.sign_in.dashboard_url.clone();
    config.sign_in.dashboard_url += "/tools/picket";
    let provider = Provider::start(&config.sign_in.dashboard_url);
    config.sign_in.provider = provider.settings();
    let mut run = SignedInRun::start(config).await;
    run.grant("group:oncall", Role::Operator).await;
    run.start_oom_fault(fault_after_s).await;
    let entry = run.wait_for_approval_request().await.id.to_string();

    let arguments = [run.url.as_str(), "kim", entry.as_str()];
    script("journey.mjs").args(arguments).succeeds();
    let activity = run.operator.activity(0).await.unwrap();
    let steps: Vec<(&str, &str)> = activity
        .iter()
        .filter(|step| step.by == "user:kim@example.com")
        .map(|step| (step.kind.as_str(), step.result.as_str()))
        .collect();
    let expected = [
        "approve",
        "undo",
        "adjudicate",
        "confirm_post_mortem",
        "set_policy",
        "stop",
    ];
    assert_eq!(steps, expected.map(|kind| (kind, "done")), "{activity:#?}");
    run.url = origin;
    (run, provider)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, chromium, node, --thorough"]
async fn a_providers_session_expires_and_its_user_returns_to_their_draft() {
    let mut config = signed_in_config();
    config.sign_in.session_lifetime = Span::from_s(60);
    let provider = Provider::start(&config.sign_in.dashboard_url);
    config.sign_in.provider = provider.settings();
    let run = SignedInRun::start(config).await;
    run.grant("group:admins", Role::Admin).await;
    // Once removed, this user must not count as a second admin.
    run.add_local_user("lee", Role::Admin).await;
    run.picket("user rm lee").succeeds();
    let bindings = run.operator.roles().await.unwrap().bindings.all;
    let subjects = Vec::from_iter(bindings.iter().map(|one| one.subject.to_string()));
    assert_eq!(subjects, ["group:admins"]);

    script("sessions.mjs").arg(&run.url).succeeds();
}
