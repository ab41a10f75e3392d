//! Runs the demo like a user.
//!
//! Every run must satisfy all invariants, and leave harmless events alone. The targets for
//! detection, diagnosis and repair also depend on the seed and on the machine's load, so only
//! `--thorough` checks them. If one run misses them, a second run must meet them.

use crate::json::item;
use crate::run::DemoRun;
use picket_core::ledger::EntryState;
use picket_test_kit::{Launcher, Run as _, free_address};

/// Maximum number of runs until the test fails.
const ATTEMPTS_MAX: usize = 2;
/// The target for the p95 of the time to recovery. The p95 of one run is its slowest fault, which
/// may be among the slowest 5 % of all. `loadtest/lab/tests/scenarios/targets.rs` checks the p95.
const RECOVERY_TIME_TARGET_S: f64 = 120.0;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, --thorough"]
async fn repairs_a_fault_through_real_processes() {
    // The demo's usual speed leaves the facts of a cluster valid for only three real seconds, and
    // lets the simulated engineer repair the fault before a busy machine has started the agents.
    let run = DemoRun::start("--unattended --scenario one-oom --seed 24 --clusters 1 --speed 1.5");
    let run = run.await;
    let is_settled = async || {
        let mut entries = run.entries().await.into_iter();
        entries.any(|entry| entry.state == EntryState::Settled)
    };
    run.until("a repair ends", is_settled).await;
    run.assert_nothing_is_violated().await;
    assert_doctor_passes(&run);
}

/// Checks that `picket doctor` reports every part of the configuration as healthy.
pub fn assert_doctor_passes(run: &DemoRun) {
    let report = run.picket("doctor --json").json();
    assert_eq!(report["ok"], true, "{report:#}");
    for name in [
        "coordinator 1",
        "coordinator 3",
        "bus",
        "east: reading",
        "east: rights",
        "east: fencing",
        "invariants",
    ] {
        let check = item(&report["checks"], "/name", name);
        assert_eq!(check["status"], "ok", "{check:#}");
    }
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
    let folder = Launcher::default();
    let mut demo = folder.bare_picket("demo --seconds 180 --json out.json --listen");
    demo.arg(free_address())
        .arg("--dir")
        .arg(folder.path("run"));
    let printed = demo.exits(0, "").to_string();
    let report: serde_json::Value = serde_json::from_str(&folder.read("out.json")).unwrap();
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
