//! Runs the commands of the tutorials. `tests/real_cluster/manual.py` runs those that need Helm.

use crate::run::{DemoRun, picket, run_successfully};
use crate::up_run::serve_simulated_cluster;
use picket_core::ledger::EntryState;
use picket_core::ports::Coordinator as _;
use std::time::Duration;

/// Returns the arguments of each indented `picket` command.
fn commands_of(page: &str) -> Vec<Vec<&str>> {
    fn arguments(line: &str) -> Vec<&str> {
        let (words, quoted) = line.split_once('"').unwrap_or((line, ""));
        let last = quoted.strip_suffix('"');
        words.split_whitespace().chain(last).collect()
    }
    let lines = page.lines().filter_map(|it| it.strip_prefix("    picket "));
    let commands: Vec<_> = lines.map(arguments).collect();
    assert!(commands.len() > 3, "{commands:?}");
    commands
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn look_at_a_cluster() {
    let (_cluster, access) = serve_simulated_cluster(Vec::new()).await;
    let home = tempfile::tempdir().unwrap();
    let kubeconfig = home.path().join("config");
    std::fs::write(&kubeconfig, access).unwrap();
    for command in commands_of(include_str!("../../docs/tutorials/look-at-a-cluster.md")) {
        // This one runs until it is interrupted, and has its own test.
        if command != ["up"] {
            let mut picket = picket();
            let arguments = command.iter().map(|word| word.replace("NAME", "lab"));
            picket.args(arguments).env("KUBECONFIG", &kubeconfig);
            let printed = run_successfully(picket.env("XDG_DATA_HOME", home.path()));
            assert!(!printed.is_empty(), "{command:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn try_the_demo() {
    let run = DemoRun::attended("quiet", 5);
    let operator = run.operator_client().await;
    let waiting = async || {
        let mut entries = operator.entries(100).await.ok()?.into_iter();
        entries.find(|entry| {
            entry.state == EntryState::AwaitingApproval
                && entry.work.action().service.name == "invoices"
        })
    };
    let within = Duration::from_secs(180);
    let entry = run.wait_until("a repair waits", within, waiting).await;
    let is_well = async || run.command(&["doctor"]).status.success().then_some(());
    run.wait_until("all parts are up", within, is_well).await;
    let incident = &entry.proposal.incident;
    for mut command in commands_of(include_str!("../../docs/tutorials/demo.md")) {
        for word in &mut command {
            *word = match *word {
                "INCIDENT" => incident.as_str(),
                "ID" => entry.id.as_str(),
                other => other,
            };
        }
        let out = run.command(&command);
        assert!(out.status.success(), "{command:?}: {out:?}");
    }
}
