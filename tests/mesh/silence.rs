//! Tests that the dashboard and `picket doctor` report hung processes, and that the dashboard does
//! not show a healthy status meanwhile.

use crate::json::{find, item, items, text};
use crate::run::DemoRun;
use crate::scripted::http;
use nix::sys::signal::Signal;
use picket::setup::wiring::Wiring;
use picket_test_kit::{Run as _, eventually_within};
use serde_json::Value;
use std::path::Path;
use std::time::Duration;

/// A process that stops reporting is detected after 30 s. The rest of the timeout allows for a slow
/// machine.
const DETECTION_TIMEOUT: Duration = Duration::from_secs(90);

/// Returns all that the dashboard of a local mesh shows.
pub async fn dashboard_snapshot(wiring: &Wiring) -> Option<Value> {
    let mesh = &wiring.config.mesh;
    let token = std::fs::read_to_string(Path::new(&mesh.data_dir).join("dashboard/token")).ok()?;
    let request = http()
        .get(format!("http://{}/api/snapshot", mesh.dashboard_listen))
        .bearer_auth(token.trim())
        .timeout(Duration::from_secs(5));
    request.send().await.ok()?.json().await.ok()
}

/// Returns the status of the doctor's checks with these names.
fn doctor_check_statuses(run: &DemoRun, names: &[&str]) -> Vec<String> {
    let report = run.picket("doctor --json").run().json();
    let status = |name: &&str| {
        let check = find(&report["checks"], "/name", name);
        check.map_or("missing", |c| text(&c["status"])).to_owned()
    };
    names.iter().map(status).collect()
}

const ROLES: [&str; 9] = [
    "gateway",
    "observer of east",
    "observer of west",
    "SRE agent",
    "FinOps agent",
    "SecOps agent",
    "actuator of east",
    "actuator of west",
    "dashboard",
];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, --thorough"]
async fn reports_hung_components_until_they_resume() {
    let run = DemoRun::start("--unattended --scenario quiet --seed 41 --separate-agents").await;
    let is_whole = async || {
        let page = dashboard_snapshot(&run.wiring).await;
        page.is_some_and(|page| page["safety"]["outage"] == "")
    };
    run.until("the page knows everything", &is_whole).await;
    let all_are_well = async || doctor_check_statuses(&run, &ROLES) == ["ok"; 9];
    run.until("every role has reported", all_are_well).await;

    for part in ["agent-sre", "gateway"] {
        run.signal(part, Signal::SIGSTOP);
    }
    let says = "2 Picket components are not working: gateway, SRE agent.";
    let names_them = async || {
        let page = dashboard_snapshot(&run.wiring).await?;
        let is_named = page["headline"]["text"].as_str()?.starts_with(says);
        is_named.then_some(page)
    };
    let seen = eventually_within(DETECTION_TIMEOUT, says, names_them).await;
    let clusters = items(&seen["freshness"]["clusters"]);
    assert!(
        clusters.len() == 2 && clusters.iter().all(|cluster| cluster["unknown"] == true),
        "{clusters:?}"
    );
    let silent = item(&seen["safety"]["parts"], "/id", "agent-sre");
    assert_eq!(silent["standing"], "silent");
    assert!(silent["since_ms"].is_i64(), "{silent}");
    assert_eq!(
        doctor_check_statuses(&run, &["SRE agent", "gateway", "FinOps agent"]),
        ["failed", "failed", "ok"]
    );

    for part in ["agent-sre", "gateway"] {
        run.signal(part, Signal::SIGCONT);
    }
    eventually_within(DETECTION_TIMEOUT, "the page is whole again", is_whole).await;
}
