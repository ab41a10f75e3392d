//! Tests the dashboard in a real browser, against a running mesh.
//!
//! Set `PICKET_PICTURES` to a folder to keep the screenshots.

use crate::oidc::Provider;
use crate::run::{DemoRun, run_successfully};
use crate::signed_in_run::{HUB, SignedInRun, signed_in_config};
use picket_core::access::Role;
use picket_core::config::Span;
use picket_core::phase::Phase;
use picket_core::ports::Coordinator as _;
use std::path::Path;
use std::process::Command;

fn script(name: &str) -> Command {
    crate::cached_packages::BROWSER.install().unwrap();
    let mut node = Command::new("node");
    node.arg(
        Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("tests/browser")
            .join(name),
    );
    node
}

fn assert_passes(script: &mut Command, logs: impl FnOnce() -> String) {
    let output = script.output().expect("node is installed");
    assert!(
        output.status.success(),
        "{}\n{}\n{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr),
        logs()
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, chromium, node, --thorough"]
async fn shows_incident_and_applies_stop() {
    let run = DemoRun::start("one-oom", 31);
    let operator = run.operator_client().await;
    let folder = tempfile::tempdir().unwrap();
    let out = std::env::var_os("PICKET_PICTURES")
        .map_or_else(|| folder.path().to_path_buf(), Into::into)
        .join("mesh.png");
    let read_link = async || std::fs::read_to_string(run.dir().join("data/dashboard/link")).ok();
    let link = run
        .wait_until("the link", std::time::Duration::from_secs(60), read_link)
        .await;
    let url = link.trim();
    assert_passes(script("watch.mjs").arg(url).arg(&out), || run.output_text());
    assert!(
        out.metadata().is_ok_and(|m| m.len() > 10_000),
        "no picture at {}",
        out.display()
    );
    let status = operator.status().await.unwrap();
    assert!(status.stop.set, "STOP was pressed on the page");
    assert!(
        status
            .phases
            .values()
            .all(|p| p.state.phase == Phase::Observe),
        "{:?}",
        status.phases
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, chromium, node"]
async fn a_signed_in_user_oversees_a_repair_under_their_own_name() {
    let mut config = signed_in_config();
    // The other tests have the dashboard at the root.
    let origin = config.sign_in.dashboard_url.clone();
    config.sign_in.dashboard_url += "/tools/picket";
    let provider = Provider::start(&config.sign_in.dashboard_url);
    config.sign_in.provider = provider.settings();
    let mut run = SignedInRun::start(config).await;
    run.grant("group:oncall", Role::Operator).await;
    run.start_oom_fault(120.0).await;
    let entry = run.wait_for_approval_request().await.id.to_string();

    let arguments = [run.url.as_str(), "kim", entry.as_str()];
    assert_passes(script("journey.mjs").args(arguments), || run.output_text());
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

    // Only an admin with a session sees every page.
    run.url = origin;
    let cookie = run.add_local_user("ada", Role::Admin).await;
    let mut pages = script("pages.mjs");
    pages
        .args([run.url.as_str(), "mesh"])
        .env("PICKET_COOKIE", cookie);
    assert_passes(&mut pages, || run.output_text());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, chromium, node"]
async fn a_providers_session_expires_and_its_user_returns_to_their_draft() {
    let mut config = signed_in_config();
    config.sign_in.session_lifetime = Span::from_s(60);
    let provider = Provider::start(&config.sign_in.dashboard_url);
    config.sign_in.provider = provider.settings();
    let run = SignedInRun::start(config).await;
    run.grant("group:admins", Role::Admin).await;
    // Once removed, this user must not count as a second admin.
    run.add_local_user("lee", Role::Admin).await;
    run_successfully(&mut run.command(HUB, &["user", "rm", "lee"]));
    let bindings = run.operator.roles().await.unwrap().bindings.all;
    let subjects = Vec::from_iter(bindings.iter().map(|one| one.subject.to_string()));
    assert_eq!(subjects, ["group:admins"]);

    assert_passes(script("sessions.mjs").arg(&run.url), || run.output_text());
}
