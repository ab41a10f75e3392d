//! Tests that the store records what agents would have done in Observe, and that its commands show
//! these records.

use crate::run::DemoRun;
use picket_core::ids::AgentKind;
use picket_core::phase::Phase;
use picket_core::ports::Coordinator as _;
use serde_json::Value;
use std::time::Duration;

fn json(run: &DemoRun, args: &[&str]) -> Option<Value> {
    let printed = run.command(args);
    printed
        .status
        .success()
        .then(|| serde_json::from_slice(&printed.stdout).unwrap())
}

fn acts(run: &DemoRun) -> Option<Vec<Value>> {
    let report = json(run, &["shadow", "report", "--since", "30d", "--json"])?;
    report["acts"]
        .as_array()
        .filter(|acts| !acts.is_empty())
        .cloned()
}

#[tokio::test(flavor = "multi_thread")]
async fn stores_and_reports_shadowed_actions() {
    let run = DemoRun::start("one-oom", 31);
    let operator = run.operator().await;
    let phase = async || {
        Some(
            operator
                .status()
                .await
                .ok()?
                .phases
                .get(&AgentKind::Sre)?
                .state
                .phase,
        )
    };
    run.until(
        "the demo has granted a phase",
        Duration::from_secs(120),
        async || phase().await.filter(|phase| *phase != Phase::Observe),
    )
    .await;
    let demoted = run.command(&["phase", "demote", "sre", "--why", "to see what it would do"]);
    assert!(
        demoted.status.success(),
        "{}",
        String::from_utf8_lossy(&demoted.stderr)
    );

    let acts_before = run
        .until(
            "the store has an action",
            Duration::from_secs(200),
            async || acts(&run),
        )
        .await;
    let act = &acts_before[0];
    assert_eq!(
        (&act["agent"], act["action"].as_str().map(str::is_empty)),
        (&Value::from("sre"), Some(false)),
        "{act:#}"
    );
    let incident = act["incident"].as_str().unwrap();
    // The record that contains the evidence arrives later, over the bus.
    let has_evidence = |acts: &Vec<Value>| {
        acts.iter().any(|act| {
            act["evidence"]
                .as_array()
                .is_some_and(|evidence| !evidence.is_empty())
        })
    };
    run.until(
        "the evidence is there",
        Duration::from_secs(30),
        async || acts(&run).filter(has_evidence),
    )
    .await;
    let incidents = json(&run, &["incident", "ls", "--since", "1d", "--json"]).unwrap();
    assert!(
        incidents
            .as_array()
            .unwrap()
            .iter()
            .any(|record| record["incident"]["id"] == incident),
        "{incidents:#}"
    );

    run.kill_nine("dashboard");
    let kept = run
        .until(
            "the dashboard is back",
            Duration::from_secs(60),
            async || acts(&run),
        )
        .await;
    assert!(
        acts_before
            .iter()
            .all(|act| kept.iter().any(|kept| kept["id"] == act["id"])),
        "{kept:#?}"
    );
    let csv = run.command(&["shadow", "report", "--csv"]).stdout;
    assert_eq!(
        String::from_utf8(csv).unwrap().lines().count(),
        acts(&run).unwrap().len() + 1
    );
    let status = json(&run, &["db", "status", "--json"]).unwrap();
    assert!(
        status["place"].as_str().unwrap().starts_with("SQLite") && status["trouble"].is_null(),
        "{status:#}"
    );

    let folder = tempfile::tempdir().unwrap();
    let runbook = folder.path().join("team/oom.md");
    std::fs::create_dir(folder.path().join("team")).unwrap();
    std::fs::write(
        &runbook,
        "# Ask Ann first\nIf a container was OOMKilled, ask Ann, then increase the memory limit.\n",
    )
    .unwrap();
    let added = run.until(
        "the store takes a runbook",
        Duration::from_secs(60),
        async || {
            let added = run.command(&["kb", "add", runbook.to_str().unwrap()]);
            added.status.success().then_some(added.stdout)
        },
    );
    assert!(
        String::from_utf8(added.await)
            .unwrap()
            .contains("added 1 documents")
    );
    let confirmed = run.command(&["kb", "confirm", "team/oom"]);
    assert!(
        confirmed.status.success(),
        "{}",
        String::from_utf8_lossy(&confirmed.stderr)
    );
    let documents = json(&run, &["kb", "ls", "--json"]).unwrap();
    let document = documents
        .as_array()
        .unwrap()
        .iter()
        .find(|document| document["id"] == "team/oom")
        .unwrap();
    assert_eq!(document["confirmed_by"], "operator", "{document:#}");
    let found = json(
        &run,
        &[
            "kb",
            "search",
            "--json",
            "ask Ann about a container that was OOMKilled",
        ],
    )
    .unwrap();
    assert!(
        found
            .as_array()
            .unwrap()
            .iter()
            .any(|passage| passage["document"] == "team/oom"),
        "{found:#}"
    );
}
