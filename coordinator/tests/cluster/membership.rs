//! Tests of membership changes under load.

use crate::group::{
    Commands as _, SRE, TestCluster, acquire_lease_command, east_actuator, test_timers,
};
use crate::load::WriteLoad;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::{EntryPayload, Membership};
use picket_coordinator::RaftTimers;
use picket_coordinator::membership::{LAG_ENTRIES_MAX, UNRESPONSIVE_AFTER_MS};
use picket_coordinator_client::CoordinatorClient;
use picket_core::coordination::Command;
use picket_core::ids::Principal;
use picket_core::membership::{MemberChange, MemberRole, MembersView};
use picket_core::ports::{Coordinator as _, PortError};
use picket_test_kit::eventually;
use std::collections::BTreeMap;
use std::time::Duration;

async fn change(client: &CoordinatorClient, change: MemberChange) -> MembersView {
    let request = format!("change-{change}");
    let done = client.change_members(request.into(), change.clone()).await;
    done.unwrap_or_else(|error| panic!("{change}: {error}"))
}

async fn expect_refusal(client: &CoordinatorClient, change: MemberChange, words: &str) {
    let request = format!("no-{change}");
    match client.change_members(request.into(), change.clone()).await {
        Err(PortError::Refused { why, .. }) => assert!(why.contains(words), "{change}: {why}"),
        other => panic!("{change}: {other:?}"),
    }
}

/// Adds the node as a learner and waits until it can be promoted.
async fn add_learner(group: &TestCluster, client: &CoordinatorClient, id: u64) {
    change(client, group.add_change(id)).await;
    eventually("the newcomer catches up", || async {
        let view = client.members().await.unwrap();
        view.member(id)
            .is_some_and(|m| {
                m.behind.is_some_and(|b| b <= LAG_ENTRIES_MAX) && m.answered_ms_ago.is_some()
            })
            .then_some(())
    })
    .await;
}

fn voter_ids(view: &MembersView) -> Vec<u64> {
    view.members
        .iter()
        .filter(|m| m.role == MemberRole::Voter)
        .map(|m| m.id)
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_are_added_promoted_removed_and_replaced_while_clients_write() {
    // The log is purged frequently, so that a new node needs a snapshot.
    let mut group = TestCluster::start_with(RaftTimers {
        snapshot_every: 200,
        entries_kept: 20,
        ..test_timers()
    })
    .await;
    for id in [4, 5] {
        group.start_unjoined_node(id).await;
    }
    let everywhere = [1, 2, 3, 4, 5];
    let client = group.human_client(&everywhere);
    group.wait_for_leader_of(&[1, 2, 3]).await;
    let load = WriteLoad::start(&group, &everywhere, 3);
    load.wait_for_cycles(200).await;

    add_learner(&group, &client, 4).await;
    load.wait_for_cycles(20).await;
    let view = change(&client, MemberChange::Promote { id: 4 }).await;
    assert_eq!(voter_ids(&view), [1, 2, 3, 4]);
    load.wait_for_cycles(20).await;

    // Removing the leader transfers leadership first, and writes continue.
    let leader = group.wait_for_leader_of(&[1, 2, 3, 4]).await;
    let view = change(&client, MemberChange::Remove { id: leader }).await;
    assert!(
        !voter_ids(&view).contains(&leader) && view.removed == [leader],
        "{view:?}"
    );
    load.wait_for_cycles(20).await;

    // A dead voter is replaced in a single change.
    let dead = voter_ids(&view).into_iter().find(|id| *id <= 3).unwrap();
    group.stop(dead).await;
    load.wait_for_cycles(20).await;
    add_learner(&group, &client, 5).await;
    let view = change(&client, MemberChange::Replace { old: dead, new: 5 }).await;
    let mut left: Vec<u64> = everywhere
        .into_iter()
        .filter(|id| ![leader, dead].contains(id))
        .collect();
    left.sort_unstable();
    assert_eq!(voter_ids(&view), left);
    assert!(!view.is_joint);
    load.wait_for_cycles(100).await;

    // Each change is recorded with the principal that requested it.
    assert!(
        view.changes.iter().all(|record| record.by == "human:test"),
        "{:?}",
        view.changes
    );
    assert!(
        view.changes
            .iter()
            .any(|record| record.change == MemberChange::Replace { old: dead, new: 5 })
    );
    assert!(load.stop_and_verify_leases(&client).await >= 380);

    // The remaining group survives the loss and restart of any one node.
    for id in left.clone() {
        group.stop(id).await;
        client.hold(&format!("without-{id}")).await;
        group.restart(id).await.unwrap();
        group.wait_for_leader_of(&left).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_transfer_interrupts_writes_only_briefly() {
    let group = TestCluster::start().await;
    let client = group.human_client(&[1, 2, 3]);
    group.wait_for_leader().await;
    let load = WriteLoad::start(&group, &[1, 2, 3], 3);
    load.wait_for_cycles(50).await;
    for _ in 0..4 {
        let before = group.wait_for_leader().await;
        load.take_longest_gap();
        let request = format!("away-from-{before}-{}", load.completed_cycles());
        let view = client
            .change_members(request.into(), MemberChange::Transfer { to: None })
            .await
            .unwrap();
        assert!(
            view.leader.is_some_and(|leader| leader != before),
            "{view:?}"
        );
        load.wait_for_cycles(20).await;
        let gap = load.take_longest_gap();
        println!(
            "leadership moved from {before} to {:?}: writes paused for {gap:?}",
            view.leader
        );
        assert!(
            !picket_test_kit::checks_speed() || gap < Duration::from_secs(5),
            "{gap:?}"
        );
    }
    let leader = group.wait_for_leader().await;
    let to = (1..=3).find(|id| *id != leader).unwrap();
    let view = change(&client, MemberChange::Transfer { to: Some(to) }).await;
    assert_eq!(view.leader, Some(to));
    load.stop_and_verify_leases(&client).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_that_completes_its_own_removal_leaves_the_next_change_to_another() {
    let mut group = TestCluster::start().await;
    let leader = group.wait_for_leader().await;
    group.start_unjoined_node(4).await;
    let client = group.human_client(&[1, 2, 3]);
    let raft = group.nodes[&leader].raft();
    // A node finds this membership if it is elected halfway through its own removal.
    let before = raft.metrics().borrow_watched().membership_config.clone();
    let others: Vec<u64> = (1..=3).filter(|id| *id != leader).collect();
    let voters = vec![(1..=3).collect(), others.iter().copied().collect()];
    let nodes: BTreeMap<_, _> = before.nodes().map(|(id, at)| (*id, at.clone())).collect();
    let halfway = Membership::new(voters, nodes).unwrap();
    eventually("the leader accepts a membership", || async {
        let appending = raft.append_membership(halfway.clone(), EntryPayload::Blank, []);
        appending.await.ok()
    })
    .await;

    add_learner(&group, &client, 4).await;

    assert_eq!(voter_ids(&client.members().await.unwrap()), others);
    assert_eq!(raft.with_raft_state(|_| ()).await, Ok(()), "Raft ended");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removed_node_reports_it_and_its_id_is_not_reused() {
    let mut group = TestCluster::start().await;
    let client = group.human_client(&[1, 2, 3]);
    let leader = group.wait_for_leader().await;
    let gone = (1..=3).find(|id| *id != leader).unwrap();
    let view = change(&client, MemberChange::Remove { id: gone }).await;
    assert_eq!(view.removed, [gone]);
    // Repeating the removal succeeds.
    change(&client, MemberChange::Remove { id: gone }).await;
    let again = group.add_change(gone);
    expect_refusal(&client, again.clone(), "never used twice").await;

    let alone = group.impatient_client(gone, 1_000);
    let reports_removal =
        |error: &PortError| error.to_string().contains("was removed from its group");
    eventually("the node detects its removal", || async {
        alone.status().await.err().filter(reports_removal)
    })
    .await;
    alone
        .submit("r".into(), acquire_lease_command("a"))
        .await
        .unwrap_err();
    // The node also detects its removal after a restart, and does not depose the leader.
    let led = group.wait_for_leader_of(&[leader]).await;
    group.stop(gone).await;
    group.restart(gone).await.unwrap();
    eventually("the restarted node detects its removal", || async {
        alone.status().await.err().filter(reports_removal)
    })
    .await;
    assert_eq!(group.wait_for_leader_of(&[leader]).await, led);
    // The removal is part of the replicated state, so it survives a restart of the leader.
    group.stop(leader).await;
    group.restart(leader).await.unwrap();
    group
        .wait_for_leader_of(&(1..=3).filter(|id| *id != gone).collect::<Vec<_>>())
        .await;
    expect_refusal(&client, again, "never used twice").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejects_unauthorised_and_unsafe_member_changes() {
    let mut group = TestCluster::start().await;
    let client = group.human_client(&[1, 2, 3]);
    let leader = group.wait_for_leader().await;
    for outsider in [SRE, east_actuator(), Principal::Node(1)] {
        let theirs = group.client(&outsider, &[1, 2, 3]);
        expect_refusal(&theirs, MemberChange::Remove { id: 2 }, "requires an admin").await;
        // Submitting the change as an ordinary command is refused too.
        let change = MemberChange::Remove { id: 2 };
        let command = Command::ChangeMembers { change };
        theirs.expect_refused("sly", command).await;
    }
    expect_refusal(&client, MemberChange::Promote { id: 9 }, "no member").await;
    let bad = MemberChange::Add {
        id: 9,
        address: "nowhere".into(),
    };
    expect_refusal(&client, bad, "host:port").await;
    // An unresponsive learner cannot be promoted.
    let silent = MemberChange::Add {
        id: 9,
        address: "127.0.0.1:1".into(),
    };
    change(&client, silent).await;
    expect_refusal(&client, MemberChange::Promote { id: 9 }, "does not answer").await;
    change(&client, MemberChange::Remove { id: 9 }).await;
    // With one voter down, the quorum needs both others.
    let (away, needed) = match leader {
        1 => (2, 3),
        2 => (1, 3),
        _ => (1, 2),
    };
    group.stop(away).await;
    eventually("the leader considers the node down", || async {
        let view = client.members().await.unwrap();
        view.member(away)
            .and_then(|m| m.answered_ms_ago)
            .filter(|ms| *ms > UNRESPONSIVE_AFTER_MS)
    })
    .await;
    expect_refusal(
        &client,
        MemberChange::Remove { id: needed },
        "do not answer",
    )
    .await;
    let removed = change(&client, MemberChange::Remove { id: away })
        .await
        .removed;
    assert_eq!(removed, [away, 9], "the stopped node can be removed");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn joining_node_does_not_create_a_group() {
    let mut group = TestCluster::start().await;
    group.start_unjoined_node(4).await;
    let alone = group.impatient_client(4, 2_000);
    assert!(alone.status().await.is_err());
    assert_eq!(group.nodes[&4].leader().await, None);
    // Restart the node, as after a crash before it was added.
    group.stop(4).await;
    group.restart(4).await.unwrap();
    let client = group.human_client(&[1, 2, 3, 4]);
    add_learner(&group, &client, 4).await;
    client.acquire("r", "a").await;
    let status = eventually("the newcomer answers reads", || async {
        alone.status().await.ok()
    })
    .await;
    assert_eq!(status.leases.len(), 1);
}
