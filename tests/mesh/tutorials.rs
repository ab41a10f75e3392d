//! Runs the commands of the tutorials. `tests/real_cluster/manual.py` runs those that need Helm.

use crate::demo::assert_doctor_passes;
use crate::run::DemoRun;
use crate::up_run::Workstation;
use picket_core::ledger::EntryState;
use picket_test_kit::Run as _;

/// Returns the arguments of each indented `picket` command.
fn commands_of(page: &str) -> Vec<&str> {
    let lines = page.lines().filter_map(|it| it.strip_prefix("    picket "));
    let commands: Vec<_> = lines.collect();
    assert!(commands.len() > 3, "{commands:?}");
    commands
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn look_at_a_cluster() {
    let machine = Workstation::with_objects(Vec::new()).await;
    for line in commands_of(include_str!("../../docs/tutorials/look-at-a-cluster.md")) {
        // This one runs until it is interrupted, and has its own test.
        if line.trim() != "up" {
            let printed = machine.on_cluster(&line.replace("NAME", "lab")).succeeds();
            assert!(!printed.is_empty(), "{line}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn try_the_demo() {
    let run = DemoRun::start("--attended --scenario quiet --seed 5 --clusters 1").await;
    let waiting = async || {
        let mut entries = run.entries().await.into_iter();
        entries.find(|entry| {
            entry.state == EntryState::AwaitingApproval
                && entry.work.action().service.name == "invoices"
        })
    };
    let entry = run.until("a repair waits", waiting).await;
    run.picket("doctor").eventually_succeeds();
    assert_doctor_passes(&run);
    for line in commands_of(include_str!("../../docs/tutorials/demo.md")) {
        let line = line.replace("INCIDENT", entry.proposal.incident.as_str());
        run.picket(&line.replace("ID", entry.id.as_str()))
            .succeeds();
    }
    run.assert_nothing_is_violated().await;
}
