//! The whole group stops and starts again.

use crate::group::{Commands as _, TestCluster, acquire_lease_command, test_timers, token_of};
use picket_core::coordination::Command;
use picket_core::ids::AgentKind;
use picket_core::phase::Phase;
use picket_core::ports::Coordinator as _;
use picket_test_kit::eventually;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_group_takes_a_recent_command_first_and_every_node_keeps_a_snapshot() {
    let group = TestCluster::found(test_timers()).await;
    let status = group.human_client(&[1, 2, 3]).status().await.unwrap();
    assert!(status.now.0 > 0, "the clock has not started");
    let change = Command::ChangePhase {
        agent: AgentKind::Sre,
        from: Phase::Observe,
        phase: Phase::Assist,
        stop_epoch: 0,
        why: "a test".into(),
    };
    let client = group.human_client(&[1, 2, 3]);
    client.expect_done("first", change).await;
    for id in 1..=3 {
        let file = group.data_dir(id).join("snapshot");
        eventually("a snapshot", async || file.exists().then_some(())).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn state_tokens_and_answers_survive_a_full_restart() {
    let mut group = TestCluster::start().await;
    let client = group.human_client(&[1, 2, 3]);
    let first = client.answer("r1", acquire_lease_command("a")).await;
    let token = client.acquire("r1", "a").await;
    let held = client.acquire("r2", "b").await;
    for round in 0..2 {
        for id in 1..=3 {
            group.stop(id).await;
        }
        for id in 1..=3 {
            group.restart(id).await.unwrap();
        }
        // The client reconnects by itself after the restart.
        let again = client.answer("r1", acquire_lease_command("a")).await;
        assert_eq!(again, first, "round {round}");
        let status = client.status().await.unwrap();
        assert_eq!(token_of(&status, "b"), Some(held));
    }
    client.release("r3", "a", token).await;
    assert!(
        client.acquire("r4", "a").await > token,
        "fencing tokens should keep increasing after a full restart (I2)"
    );
}
