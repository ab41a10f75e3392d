//! Kills single processes with `kill -9` during an action. The mesh must recover, the action must
//! take effect exactly once, and the audit chain must be valid.

use crate::demo::assert_doctor_passes;
use crate::run::DemoRun;
use crate::scripted::http;
use picket_core::action::Remediation;
use picket_core::coordination::LedgerEntry;
use picket_core::ledger::EntryState;
use picket_core::outcome::Report;
use picket_core::ports::Coordinator as _;
use picket_test_kit::{Run as _, eventually_within};
use serde_json::Value;
use std::time::Duration;

/// Maximum number of runs until the test fails. If the object changes between the claim and the
/// write, the write may have no effect. Such a run does not test the killed process.
const ATTEMPTS_MAX: u64 = 3;

/// Runs the `one-oom` scenario until its action has ended. `victim` names the process to kill once
/// the action is permitted, with `CLUSTER` for the action's cluster and `LEADER` for the leader's id.
/// The mesh keeps running afterwards.
async fn run_with_crash(seed: u64, victim: &str) -> (DemoRun, LedgerEntry) {
    for seed in (0..ATTEMPTS_MAX).map(|draw| seed + 100 * draw) {
        let run = DemoRun::start(&format!("--unattended --scenario one-oom --seed {seed}")).await;
        let permitted = wait_for_action(&run, "an action is permitted", |entry| {
            let mut states = entry.history.iter().map(|(_, state)| *state);
            states.any(|state| state == EntryState::Permitted)
        });
        let permitted = permitted.await;
        let leader = run.operator.status().await.unwrap().leader.unwrap();
        let victim = victim.replace("CLUSTER", permitted.work.action().service.cluster.as_str());
        run.kill(&victim.replace("LEADER", &leader.to_string()));
        let has_ended = |entry: &LedgerEntry| entry.state.is_terminal() || entry.paging;
        let ended = wait_for_action(&run, "the action ends", has_ended).await;
        assert_eq!(ended.id, permitted.id, "there should be no second action");
        if let (EntryState::Failed, Some(Report::NoEffect { why })) = (ended.state, &ended.report) {
            println!("seed {seed}: {why}");
            continue;
        }
        assert_applied_once(&run, &ended).await;
        run.assert_nothing_is_violated().await;
        return (run, ended);
    }
    panic!("{ATTEMPTS_MAX} writes in a row were rejected");
}

/// Waits until the only action in the ledger is as wanted. It asks often, to catch a short state.
async fn wait_for_action(
    run: &DemoRun,
    what: &str,
    is_wanted: fn(&LedgerEntry) -> bool,
) -> LedgerEntry {
    let find = async || {
        let mut entries = run.entries().await.into_iter();
        let action = entries.find(|entry| entry.parent.is_none() && !entry.history.is_empty());
        action.filter(is_wanted)
    };
    eventually_within(Duration::from_secs(120), what, find).await
}

/// Reads an object of the entry's cluster. It uses the actuator's credentials, because the
/// observer's only allow lists.
async fn read_object(run: &DemoRun, entry: &LedgerEntry, path: &str) -> Value {
    let cluster = entry.work.action().service.cluster.as_str();
    let cluster = run.wiring.cluster_config(cluster).unwrap();
    let request = http().get(format!("{}{path}", cluster.api_url));
    let request = request.bearer_auth(run.read(&cluster.write_token_file).trim());
    request.send().await.unwrap().json().await.unwrap()
}

async fn assert_applied_once(run: &DemoRun, ended: &LedgerEntry) {
    assert_eq!(ended.state, EntryState::Settled, "{ended:#?}");
    let mut applied = run.entries().await;
    applied.retain(|entry| matches!(entry.report, Some(Report::Applied { .. })));
    assert_eq!(applied.len(), 1, "{applied:#?}");
    let action = ended.work.action();
    let Remediation::SetMemoryLimit { limit_bytes, .. } = action.remediation else {
        panic!("{action:?}")
    };
    let (namespace, name) = (&action.service.namespace, &action.service.name);
    let path = format!("/apis/apps/v1/namespaces/{namespace}/deployments/{name}");
    let deployment = read_object(run, ended, &path).await;
    let metadata = &deployment["metadata"];
    let annotated = &metadata["annotations"]["picket.dev/action-id"];
    assert_eq!(annotated, ended.id.as_str());
    assert_eq!(metadata["generation"], 2, "not one change: {deployment:#}");
    let container = &deployment["spec"]["template"]["spec"]["containers"][0];
    let limit = container["resources"]["limits"]["memory"].to_string();
    assert!(
        limit.contains(&limit_bytes.to_string())
            || limit.contains(&format!("{}Mi", limit_bytes >> 20)),
        "{limit} is not {limit_bytes}"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, --thorough"]
async fn survives_agent_crash() {
    run_with_crash(21, "agents").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, --thorough"]
async fn survives_observer_crash() {
    run_with_crash(22, "observer-CLUSTER").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, --thorough"]
async fn survives_actuator_crash() {
    let (run, entry) = run_with_crash(23, "actuator-CLUSTER").await;

    // The status may become "stopped" only after the restarted actuator has raised the fencing tokens.
    run.kill(&format!("actuator-{}", entry.work.action().service.cluster));
    let stopped = run.picket("stop").exits(0, "");
    assert!(stopped.stdout.ends_with("stopped\n"), "{stopped}");
    assert_eq!(stopped.stderr, "", "no actuator should skip a namespace");
    let stop = run.operator.status().await.unwrap().stop;
    assert!(stop.set && !stop.stopping, "{stop:?}");
    let fences = (stop.fences_missing.len(), stop.fences_confirmed.len());
    assert_eq!(fences, (0, 2), "{stop:?}");
    let path = "/api/v1/namespaces/picket/serviceaccounts/actuator-fence";
    let fence = read_object(&run, &entry, path).await;
    let token = &fence["metadata"]["annotations"]["picket.dev/fencing-token"];
    assert_eq!(*token, stop.fence_token.to_string(), "{fence:#}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, --thorough"]
async fn survives_gateway_crash() {
    assert_doctor_passes(&run_with_crash(24, "gateway").await.0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, --thorough"]
async fn survives_leader_crash() {
    run_with_crash(25, "coordinator-LEADER").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, --thorough"]
async fn survives_bus_crash() {
    run_with_crash(26, "nats-server").await;
}
