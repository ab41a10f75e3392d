//! Kills the actuator after each of its steps, one after the other, in a single run. Every action
//! must take effect at most once, and every ledger entry must reach a final state.

use crate::run::DemoRun;
use picket_core::coordination::LedgerEntry;
use picket_core::ledger::EntryState;
use picket_core::outcome::Report;
use picket_core::ports::Coordinator as _;
use picket_lab::failpoint::{FAILPOINT_STEPS, FAILPOINTS_ENV_VAR};
use std::collections::BTreeMap;
use std::path::Path;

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
    let failpoints = [(FAILPOINTS_ENV_VAR, folder.path().as_os_str())];
    let run = DemoRun::start_with("--unattended --seed 31", &failpoints).await;
    let all_have_fired = async || arm_next_failpoints(folder.path(), &mut left);
    run.until("a death at every step", all_have_fired).await;
    let deaths = run.logs(usize::MAX).matches("failpoint hit").count();
    assert_eq!(deaths, FAILPOINT_STEPS.len());

    let claims = |entry: &LedgerEntry| {
        let states = entry.history.iter().map(|(_, state)| *state);
        states.filter(|state| *state == EntryState::Claimed).count()
    };
    let is_settled =
        |e: &LedgerEntry| e.state.is_terminal() || e.state == EntryState::Observing || e.paging;
    let read_claimed = async || {
        let mut entries = run.operator.entries(1000).await.ok()?;
        entries.retain(|entry| claims(entry) > 0);
        entries.iter().all(is_settled).then_some(entries)
    };
    let claimed = run
        .until("each claim is over or watched", read_claimed)
        .await;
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
        assert_eq!(claims(entry), 1, "{entry:#?}");
    }
    run.assert_nothing_is_violated().await;
}
