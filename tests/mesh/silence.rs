//! Tests that the dashboard and `picket doctor` report hung processes, and that the dashboard does
//! not show a healthy status meanwhile.

use crate::run::DemoRun;
use nix::sys::signal::Signal;
use serde_json::Value;
use std::time::Duration;

/// A process that stops reporting is detected after 30 s. The rest of the timeout allows for a slow
/// machine.
const DETECTION_TIMEOUT: Duration = Duration::from_secs(90);

async fn dashboard_snapshot(run: &DemoRun) -> Option<Value> {
    let answer = reqwest::Client::new()
        .get(format!("http://{}/api/snapshot", run.dashboard))
        .bearer_auth(run.dashboard_token())
        .timeout(Duration::from_secs(5))
        .send();
    answer.await.ok()?.json().await.ok()
}

fn headline(page: &Value) -> &str {
    page["headline"]["text"].as_str().unwrap_or_default()
}

/// Returns the status of the doctor's checks with these names.
fn doctor_check_statuses(run: &DemoRun, names: &[&str]) -> Vec<String> {
    let printed = run.command(&["doctor", "--json"]);
    let report: Value = serde_json::from_slice(&printed.stdout).unwrap();
    let checks = report["checks"].as_array().unwrap();
    let status = |name: &&str| {
        checks
            .iter()
            .find(|check| check["name"] == **name)
            .map_or_else(|| "missing".into(), |c| c["status"].to_string())
    };
    names
        .iter()
        .map(|name| status(name).replace('"', ""))
        .collect()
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
    let run = DemoRun::start_with(
        "quiet",
        41,
        &[("PICKET_DEMO_SEPARATE_AGENTS", "true".as_ref())],
    );
    run.operator_client().await;
    let is_whole = |page: &Value| page["safety"]["outage"] == "";
    run.wait_until(
        "the page knows everything",
        Duration::from_secs(120),
        async || dashboard_snapshot(&run).await.filter(is_whole),
    )
    .await;
    run.wait_until("every role has reported", DETECTION_TIMEOUT, async || {
        (doctor_check_statuses(&run, &ROLES) == ["ok"; 9]).then_some(())
    })
    .await;

    for part in ["agent-sre", "gateway"] {
        run.send_signal(part, Signal::SIGSTOP);
    }
    let says = "2 Picket components are not working: gateway, SRE agent.";
    let seen = run
        .wait_until(
            "the page says who is silent",
            DETECTION_TIMEOUT,
            async || {
                dashboard_snapshot(&run)
                    .await
                    .filter(|page| headline(page).starts_with(says))
            },
        )
        .await;
    let clusters = seen["freshness"]["clusters"].as_array().unwrap();
    assert!(
        clusters.len() == 2 && clusters.iter().all(|cluster| cluster["unknown"] == true),
        "{clusters:?}"
    );
    let silent = seen["safety"]["parts"]
        .as_array()
        .unwrap()
        .iter()
        .find(|part| part["id"] == "agent-sre")
        .unwrap();
    assert!(
        silent["standing"] == "silent" && silent["since_ms"].is_i64(),
        "{silent}"
    );
    assert_eq!(
        doctor_check_statuses(&run, &["SRE agent", "gateway", "FinOps agent"]),
        ["failed", "failed", "ok"]
    );

    for part in ["agent-sre", "gateway"] {
        run.send_signal(part, Signal::SIGCONT);
    }
    run.wait_until(
        "the page knows everything again",
        DETECTION_TIMEOUT,
        async || dashboard_snapshot(&run).await.filter(is_whole),
    )
    .await;
}
