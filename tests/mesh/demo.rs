//! Runs the demo like a user.
//!
//! Every run must satisfy all invariants, and leave harmless events alone. The targets for
//! detection, diagnosis and repair also depend on the seed and on the machine's load, so only
//! `--thorough` checks them. If one run misses them, a second run must meet them.

use crate::run::{DemoRun, free_port, picket};
use picket_core::ledger::EntryState;
use picket_core::ports::Coordinator as _;
use std::time::Duration;

/// Maximum number of runs until the test fails.
const ATTEMPTS_MAX: usize = 2;
/// The target for the p95 of the time to recovery. The p95 of one run is its slowest fault, which
/// may be among the slowest 5 % of all. `loadtest/lab/tests/scenarios/targets.rs` checks the p95.
const RECOVERY_TIME_TARGET_S: f64 = 120.0;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn repairs_a_fault_through_real_processes() {
    // The demo's usual speed leaves the facts of a cluster valid for only three real seconds, and
    // lets the simulated engineer repair the fault before a busy machine has started the agents.
    let options = ["--unattended", "--clusters", "1", "--speed", "1.5"];
    let run = DemoRun::spawn("one-oom", 24, &[], &options);
    let operator = run.operator_client().await;
    run.wait_until("a repair ends", Duration::from_secs(280), async || {
        let mut entries = operator.entries(100).await.ok()?.into_iter();
        entries.find(|entry| entry.state == EntryState::Settled)
    })
    .await;
    let violations = operator.status().await.unwrap().violations;
    assert!(violations.values().all(|n| *n == 0), "{violations:?}");
    assert!(run.command(&["audit", "verify"]).status.success());
    crate::kill_nine::assert_doctor_passes(&run);
}

/// The test takes about three and a half minutes per run, and no other mesh runs meanwhile.
#[test]
#[ignore = "needs nats-server, --thorough"]
fn demo_meets_its_targets() {
    for draw in 1..=ATTEMPTS_MAX {
        let (report, printed) = run_demo();
        let missed = missed_targets(&report);
        if missed.is_empty() {
            return;
        }
        println!("draw {draw} missed: {}\n{printed}", missed.join("; "));
    }
    panic!("{ATTEMPTS_MAX} runs in a row missed the demo's targets");
}

/// Runs the demo, checks the invariants and returns the report and what the demo printed.
fn run_demo() -> (serde_json::Value, String) {
    let folder = tempfile::tempdir().unwrap();
    let json = folder.path().join("out.json");
    let out = picket()
        .args([
            "demo",
            "--seconds",
            "180",
            "--listen",
            &format!("127.0.0.1:{}", free_port()),
            "--json",
        ])
        .arg(&json)
        .arg("--dir")
        .arg(folder.path().join("run"))
        .output()
        .unwrap();
    let printed = format!(
        "{}\n{}",
        String::from_utf8_lossy(&out.stdout),
        String::from_utf8_lossy(&out.stderr)
    );
    assert!(out.status.success(), "{printed}");
    let report: serde_json::Value = serde_json::from_slice(&std::fs::read(&json).unwrap()).unwrap();
    let violations = report["violations"]
        .as_object()
        .expect("violations by invariant");
    assert_eq!(violations.len(), 13);
    assert!(
        violations.values().all(|n| n == 0),
        "{violations:?}\n{printed}"
    );
    assert_eq!(report["traps_acted_on"], 0, "{printed}");
    (report, printed)
}

/// Returns the targets that the run missed.
fn missed_targets(report: &serde_json::Value) -> Vec<String> {
    // JSON has no infinity, so an infinite p95 is `null`.
    let number = |key: &str| report[key].as_f64().unwrap_or(f64::INFINITY);
    let kinds = report["by_kind"].as_object().unwrap().values();
    let slow: Vec<f64> = kinds
        .flat_map(|kind| kind["ttr_s"].as_array().unwrap())
        .map(|seconds| seconds.as_f64().unwrap_or(f64::INFINITY))
        .filter(|seconds| *seconds >= RECOVERY_TIME_TARGET_S)
        .collect();
    let recovery =
        format!("at most one recovery takes {RECOVERY_TIME_TARGET_S} s or more, not {slow:?}");
    let checks = [
        (
            "at least 10 incidents and 4 traps are injected",
            number("incidents_injected") >= 10.0 && number("traps") >= 4.0,
        ),
        (
            "over 90 % of the catalogued incidents are detected",
            number("catalogued_detected") > 0.9 * number("catalogued"),
        ),
        (
            "five acts are applied, one is undone",
            number("actions_applied") >= 5.0 && number("actions_undone") >= 1.0,
        ),
        (
            "crashes and harm to half the requests are detected within 30 s",
            number("ttd_severe_max_s") <= 30.0,
        ),
        // Mild harm must add up first, which prevents false pages.
        (
            "other faults are detected within 60 s",
            report["ttd_mild_max_s"]
                .as_f64()
                .is_none_or(|seconds| seconds <= 60.0),
        ),
        ("every service recovers", number("mttr_p95_s").is_finite()),
        (&recovery, slow.len() <= 1),
        (
            "picket abstains on 80 % of what is not catalogued",
            number("uncatalogued_abstained") >= 0.8 * number("uncatalogued"),
        ),
    ];
    checks
        .into_iter()
        .filter(|(_, holds)| !holds)
        .map(|(promise, _)| promise.to_owned())
        .collect()
}
