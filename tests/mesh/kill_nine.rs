//! Kills single processes with `kill -9` during an action. The mesh must recover, the action must
//! take effect exactly once, and the audit chain must be valid.

use crate::run::DemoRun;
use picket_core::action::Remediation;
use picket_core::ledger::EntryState;
use picket_core::outcome::Report;
use picket_core::ports::Coordinator as _;
use std::time::Duration;

/// Maximum number of runs until the test fails. If the object changes between the claim and the
/// write, the write may have no effect. Such a run does not test the killed process.
const ATTEMPTS_MAX: u64 = 3;

/// Runs the `one-oom` scenario until its action has ended. `victim` names the process to kill once
/// the action is permitted. The mesh keeps running afterwards.
async fn run_with_crash(seed: u64, victim: impl AsyncFn(&DemoRun) -> String) -> DemoRun {
    for draw in 0..ATTEMPTS_MAX {
        if let Some(run) = try_run_with_crash(seed + 100 * draw, &victim).await {
            return run;
        }
    }
    panic!("{ATTEMPTS_MAX} writes in a row were rejected");
}

/// Returns the run after its action has finished, or `None` if the action's write was rejected.
async fn try_run_with_crash(
    seed: u64,
    victim: &impl AsyncFn(&DemoRun) -> String,
) -> Option<DemoRun> {
    let run = DemoRun::start("one-oom", seed);
    let operator = run.operator_client().await;
    let permitted = run
        .wait_until(
            "an act is permitted",
            Duration::from_secs(120),
            async || {
                run.first_action_entry(&operator).await.filter(|e| {
                    e.history
                        .iter()
                        .any(|(_, state)| *state == EntryState::Permitted)
                })
            },
        )
        .await;
    let victim = victim(&run).await;
    run.sigkill(&victim);
    let ended = run
        .wait_until("the act ends", Duration::from_secs(120), async || {
            run.first_action_entry(&operator)
                .await
                .filter(|e| e.state.is_terminal() || e.paging)
        })
        .await;
    assert_eq!(
        ended.id,
        permitted.id,
        "killing {victim} should not cause a second action\n{}",
        run.output_text()
    );
    if let (EntryState::Failed, Some(Report::NoEffect { why })) = (ended.state, &ended.report) {
        println!("seed {seed}: {why}");
        return None;
    }
    assert_eq!(
        ended.state,
        EntryState::Settled,
        "{victim} was killed\n{}\n{ended:#?}",
        run.output_text()
    );

    let acts = operator.entries(100).await.unwrap();
    let applied = acts
        .iter()
        .filter(|e| matches!(e.report, Some(Report::Applied { .. })))
        .count();
    assert_eq!(applied, 1, "{victim} was killed: {acts:#?}");
    let action = ended.work.action();
    let Remediation::SetMemoryLimit { limit_bytes, .. } = action.remediation else {
        panic!("{action:?}")
    };
    let service = &action.service;
    let path = format!(
        "/apis/apps/v1/namespaces/{}/deployments/{}",
        service.namespace, service.name
    );
    let deployment = run
        .read_cluster_object(service.cluster.as_str(), &path)
        .await;
    assert_eq!(
        deployment["metadata"]["annotations"]["picket.dev/action-id"],
        ended.id.as_str()
    );
    assert_eq!(
        deployment["metadata"]["generation"], 2,
        "the Deployment should have been changed exactly once: {deployment:#}"
    );
    let limit =
        deployment["spec"]["template"]["spec"]["containers"][0]["resources"]["limits"]["memory"]
            .to_string();
    assert!(
        limit.contains(&limit_bytes.to_string())
            || limit.contains(&format!("{}Mi", limit_bytes >> 20)),
        "{limit} is not {limit_bytes}"
    );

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
    Some(run)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, --thorough"]
async fn survives_agent_crash() {
    run_with_crash(21, async |_| "agents".to_owned()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, --thorough"]
async fn survives_observer_crash() {
    run_with_crash(22, async |run| {
        format!("observer-{}", cluster_of_action(run).await)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, --thorough"]
async fn survives_actuator_crash() {
    let run = run_with_crash(23, async |run| {
        format!("actuator-{}", cluster_of_action(run).await)
    })
    .await;
    assert_stop_raises_fencing_tokens(&run).await;
}

/// Sets the emergency stop right after an actuator was killed. The status may become "stopped" only
/// after the restarted actuator has raised the fencing tokens on its targets.
async fn assert_stop_raises_fencing_tokens(run: &DemoRun) {
    let operator = run.operator_client().await;
    let service = run
        .first_action_entry(&operator)
        .await
        .expect("an act was permitted")
        .work
        .action()
        .service
        .clone();
    run.sigkill(&format!("actuator-{}", service.cluster));
    let stopped = run.command(&["stop"]);
    let printed = String::from_utf8_lossy(&stopped.stdout).into_owned();
    assert!(
        stopped.status.success() && printed.ends_with("stopped\n"),
        "{printed}\n{}",
        run.output_text()
    );
    let notes = String::from_utf8_lossy(&stopped.stderr);
    assert_eq!(notes, "", "no actuator should report a skipped namespace");
    let stop = operator.status().await.unwrap().stop;
    assert_eq!(
        (
            stop.set,
            stop.stopping,
            stop.fences_missing.len(),
            stop.fences_confirmed.len()
        ),
        (true, false, 0, 2),
        "{stop:?}"
    );
    let path = "/api/v1/namespaces/picket/serviceaccounts/actuator-fence";
    let fence = run
        .read_cluster_object(service.cluster.as_str(), path)
        .await;
    assert_eq!(
        fence["metadata"]["annotations"]["picket.dev/fencing-token"],
        stop.fence_token.to_string(),
        "{fence:#}"
    );
}

/// Checks that `picket doctor` reports every part of the configuration as healthy.
pub fn assert_doctor_passes(run: &DemoRun) {
    let looked = run.command(&["doctor", "--json"]);
    let report: serde_json::Value = serde_json::from_slice(&looked.stdout).unwrap();
    assert!(
        looked.status.success() && report["ok"] == true,
        "{report:#}"
    );
    let checks = report["checks"].as_array().unwrap();
    let well = |name: &str| {
        checks
            .iter()
            .any(|check| check["name"] == name && check["status"] == "ok")
    };
    for name in [
        "coordinator 1",
        "coordinator 3",
        "bus",
        "east: reading",
        "east: rights",
        "east: fencing",
        "invariants",
    ] {
        assert!(well(name), "{name}: {report:#}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, --thorough"]
async fn survives_gateway_crash() {
    let run = run_with_crash(24, async |_| "gateway".to_owned()).await;
    assert_doctor_passes(&run);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, --thorough"]
async fn survives_leader_crash() {
    run_with_crash(25, async |run| {
        let operator = run.operator_client().await;
        let leader = operator
            .status()
            .await
            .unwrap()
            .leader
            .expect("it just permitted an act");
        format!("coordinator-{leader}")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, --thorough"]
async fn survives_bus_crash() {
    run_with_crash(26, async |_| "nats-server".to_owned()).await;
}

async fn cluster_of_action(run: &DemoRun) -> String {
    let operator = run.operator_client().await;
    run.first_action_entry(&operator)
        .await
        .expect("an act was permitted")
        .work
        .action()
        .service
        .cluster
        .to_string()
}
