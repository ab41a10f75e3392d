//! Tests that each command is applied once while nodes fail and restart.

use crate::group::{
    Commands as _, TEST_TIMEOUT, TestCluster, acquire_lease_command, scope, test_timers, token_of,
};
use futures::FutureExt as _;
use picket_coordinator::RaftTimers;
use picket_core::coordination::Answer;
use picket_core::ports::{Coordinator as _, PortError};
use picket_test_kit::eventually;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_through_any_node_are_visible_on_all() {
    let group = TestCluster::start().await;
    let mut last = None;
    for id in [1, 2, 3, 1, 2, 3] {
        let client = group.human_client(&[id]);
        let request = format!("via-{id}-{last:?}");
        let token = client.acquire(&request, "a").await;
        assert!(Some(token) > last, "token {token} after {last:?} (I2)");
        last = Some(token);
        for reader in 1..=3 {
            let status = group.status_on(reader).await;
            let seen = status
                .leases
                .iter()
                .find(|l| l.scope == scope("a"))
                .map(|l| (l.token, l.holder.clone()));
            assert_eq!(
                seen,
                Some((token, "human:test".to_owned())),
                "a lease acquired through node {id} should be visible on node {reader}"
            );
            assert!(status.leader.is_some() && status.demonstration);
        }
        client
            .release(&format!("release-{request}"), "a", token)
            .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_leader_is_replaced_and_a_retry_gets_the_first_answer() {
    let mut group = TestCluster::start().await;
    let client = group.human_client(&[1, 2, 3]);
    let first = client.answer("r1", acquire_lease_command("a")).await;
    let dead = group.wait_for_leader().await;
    group.stop(dead).await;
    let again = client.answer("r1", acquire_lease_command("a")).await;
    assert_eq!(again, first);
    assert_ne!(group.wait_for_leader().await, dead);
    let Answer::Leased { tokens, .. } = &first else {
        panic!("{first:?}")
    };
    client.release("r2", "a", tokens[&scope("a")]).await;
    let next = client.acquire("r3", "a").await;
    assert!(next > tokens[&scope("a")]);
    // The old leader returns as a follower and catches up.
    group.restart(dead).await.unwrap();
    let status = group.status_on(dead).await;
    assert_eq!(token_of(&status, "a"), Some(next));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_are_applied_once_across_failovers() {
    let mut group = TestCluster::start().await;
    let client = group.human_client(&[1, 2, 3]);
    let work = tokio::spawn(async move {
        let mut tokens = Vec::new();
        for n in 0..30 {
            let token = client.acquire(&format!("take-{n}"), "a").await;
            // A retry gets the same answer, even from a new leader.
            assert_eq!(client.acquire(&format!("take-{n}"), "a").await, token);
            client.release(&format!("give-{n}"), "a", token).await;
            tokens.push(token);
        }
        tokens
    });
    for _ in 0..2 {
        let leader = group.wait_for_leader().await;
        group.stop(leader).await;
        group.wait_for_leader().await;
        group.restart(leader).await.unwrap();
    }
    let tokens = work.await.unwrap();
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?} (I2)");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_quorum_reads_and_commands_fail_in_time() {
    let mut group = TestCluster::start().await;
    let survivor = group.wait_for_leader().await;
    for id in (1..=3).filter(|id| *id != survivor) {
        group.stop(id).await;
    }
    let client = group.impatient_client(survivor, 3_000);
    let begun = Instant::now();
    assert!(matches!(
        client.status().await,
        Err(PortError::Unavailable { .. } | PortError::Timeout { .. })
    ));
    let submitted = client.submit("r".into(), acquire_lease_command("a")).await;
    assert!(
        matches!(
            submitted,
            Err(PortError::Unavailable { .. } | PortError::Timeout { .. })
        ),
        "{submitted:?}"
    );
    assert!(
        begun.elapsed() < Duration::from_secs(15),
        "{:?}",
        begun.elapsed()
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lagging_node_catches_up_from_a_snapshot() {
    let mut group = TestCluster::start_with(RaftTimers {
        snapshot_every: 20,
        entries_kept: 2,
        ..test_timers()
    })
    .await;
    let away = (1..=3).find(|id| *id != 1).unwrap();
    let client = group.human_client(&[1, 2, 3]);
    client.hold("before").await;
    group.stop(away).await;
    for n in 0..60 {
        client.hold(&format!("scope-{n}")).await;
    }
    let leader = group.wait_for_leader().await;
    eventually(
        "the leader has purged entries that the stopped node lacks",
        || async { group.metrics_of(leader).purged.filter(|p| p.index > 30) },
    )
    .await;
    group.restart(away).await.unwrap();
    let status = group.status_on(away).await;
    assert_eq!(status.leases.len(), 61);
    assert!(group.metrics_of(away).snapshot.is_some());
    // The node can restart from the snapshot that it received.
    group.stop(away).await;
    group.restart(away).await.unwrap();
    assert_eq!(group.status_on(away).await.leases.len(), 61);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ticks_advance_the_clock_and_expire_leases() {
    let group = TestCluster::start().await;
    let client = group.human_client(&[1, 2, 3]);
    client.acquire("r1", "a").await;
    // One long step would be a jump of the clock, which extends leases.
    for step_ms in [9_000, 9_000, 9_000, 9_000, 9_000, 9_000, 7_000] {
        let now = group.clock.fetch_add(step_ms, Ordering::Relaxed) + step_ms;
        eventually("a tick advances the clock", || async {
            (client.status().await.unwrap().now.0 == now).then_some(())
        })
        .await;
    }
    eventually("the lease expires without another command", || async {
        let status = client.status().await.unwrap();
        status.leases.is_empty().then_some(())
    })
    .await;
    assert_eq!(client.status().await.unwrap().now.0, 1_061_000);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reports_that_raft_has_stopped() {
    let group = TestCluster::start().await;
    group.wait_for_leader().await;
    group.nodes[&1].raft().shutdown().await.unwrap();
    let why = tokio::time::timeout(TEST_TIMEOUT, group.nodes[&1].wait_for_raft_failure())
        .await
        .unwrap();
    assert!(!why.is_empty());
    assert_eq!(group.nodes[&2].wait_for_raft_failure().now_or_never(), None);
}
