//! Kills the actuator after each of its steps, one after the other, in a single run. Every action
//! must take effect at most once, and every ledger entry must reach a final state.

#[path = "../../../tests/mesh/run.rs"]
#[expect(dead_code, reason = "the tests of the product use the rest")]
mod run;

use picket_core::coordination::LedgerEntry;
use picket_core::ledger::EntryState;
use picket_core::outcome::Report;
use picket_core::ports::Coordinator as _;
use picket_lab::failpoint::{FAILPOINT_STEPS, FAILPOINTS_ENV_VAR};
use run::DemoRun;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

/// The failpoints alternate between the actuators of these two clusters, so that the actions in
/// both clusters can trigger them.
const CLUSTERS: [&str; 2] = ["east", "west"];

/// Arms the next failpoint of each actuator whose previous one has fired. Returns true when all
/// failpoints have fired.
fn arm_next_failpoints(folder: &Path, left: &mut BTreeMap<&str, Vec<&str>>) -> bool {
    let mut all = true;
    for (cluster, steps) in left {
        let file = folder.join(cluster);
        if !file.exists()
            && let Some(step) = steps.pop()
        {
            std::fs::write(&file, step).unwrap();
        }
        all &= steps.is_empty() && !file.exists();
    }
    all
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, --thorough"]
async fn actions_apply_at_most_once_across_crashes() {
    let folder = tempfile::tempdir().unwrap();
    let mut left: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (n, step) in FAILPOINT_STEPS.iter().enumerate() {
        left.entry(CLUSTERS[n % 2]).or_default().push(step);
    }
    arm_next_failpoints(folder.path(), &mut left);
    let run = DemoRun::start_with(
        "demo",
        31,
        &[(FAILPOINTS_ENV_VAR, folder.path().as_os_str())],
    );
    let operator = run.operator_client().await;
    run.wait_until(
        "the actuators have died at every step",
        Duration::from_secs(280),
        async || arm_next_failpoints(folder.path(), &mut left).then_some(()),
    )
    .await;
    let died = std::fs::read_dir(run.dir().join("logs"))
        .unwrap()
        .filter_map(Result::ok);
    let died: usize = died
        .map(|log| {
            std::fs::read_to_string(log.path())
                .unwrap_or_default()
                .matches("failpoint hit")
                .count()
        })
        .sum();
    assert_eq!(died, FAILPOINT_STEPS.len(), "{}", run.output_text());

    let touched = |e: &LedgerEntry| {
        e.history
            .iter()
            .any(|(_, state)| *state == EntryState::Claimed)
    };
    let entries = run
        .wait_until(
            "every claim is over or being watched",
            Duration::from_secs(90),
            async || {
                let entries = operator.entries(1000).await.ok()?;
                let settled = |e: &LedgerEntry| {
                    e.state.is_terminal() || e.state == EntryState::Observing || e.paging
                };
                entries
                    .iter()
                    .filter(|e| touched(e))
                    .all(settled)
                    .then_some(entries)
            },
        )
        .await;
    let claimed: Vec<_> = entries.iter().filter(|e| touched(e)).collect();
    assert!(claimed.len() >= FAILPOINT_STEPS.len() / 2, "{claimed:#?}");
    for entry in &claimed {
        // The actuator can always tell whether the write happened, because the write also annotates
        // the object with the action's id.
        assert!(
            matches!(
                entry.report,
                Some(Report::Applied { .. } | Report::NoEffect { .. })
            ),
            "{entry:#?}"
        );
        assert_eq!(
            entry
                .history
                .iter()
                .filter(|(_, state)| *state == EntryState::Claimed)
                .count(),
            1
        );
    }
    let verified = run.command(&["audit", "verify"]);
    assert!(
        verified.status.success(),
        "{}",
        String::from_utf8_lossy(&verified.stderr)
    );
    let status = operator.status().await.unwrap();
    assert!(
        status.violations.values().all(|n| *n == 0),
        "{:?}",
        status.violations
    );
}
