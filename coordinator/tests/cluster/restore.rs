//! Tests of restoring a lost group from a backup.

use crate::group::{Commands as _, SRE, TestCluster, acquire_lease_command, east_actuator, human};
use crate::load::WriteLoad;
use crate::watch::{claim_command, post_facts_and_enable_autonomy, propose};
use picket_coordinator::backup::{self, Backup, BackupError, NewGroupOptions, RestoreGroupError};
use picket_coordinator::pki;
use picket_core::coordination::{Command, Decision};
use picket_core::ids::Principal;
use picket_core::limits::LimitRule;
use picket_core::membership::{MemberChange, MemberRole};
use picket_core::phase::Phase;
use picket_core::ports::{Coordinator as _, PortError};
use picket_core::scope::FencingToken;
use picket_core::time::Timestamp;
use picket_test_kit::eventually;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use tokio::net::TcpListener;

/// Takes a backup as the CLI does: saves it, verifies it and reports it to the coordinator.
async fn take_backup(group: &TestCluster, file: &Path) -> Backup {
    let client = group.human_client(&[1, 2, 3]);
    let bytes = client.backup().await.unwrap();
    backup::save(file, &bytes).unwrap();
    let backup = backup::read(file).unwrap();
    let revision = backup.head.revision;
    let taken = Command::BackupTaken { revision };
    client.expect_done("backup", taken).await;
    backup
}

fn restore_options(group: &TestCluster, id: u64) -> NewGroupOptions {
    NewGroupOptions {
        id,
        address: group.addresses[&id].clone(),
        data_dir: group.data_dir(id),
        pki_dir: group.pki_dir(),
        settings: group.node_config(id).settings,
        by: human(),
        restore_epoch: None,
        from_cluster: None,
        keeps_permit_key: false,
        at: Timestamp(group.clock.load(Ordering::Relaxed)),
    }
}

/// Creates a certificate and an address for a node that was not in the group that was backed up.
async fn provision_node(group: &mut TestCluster, id: u64) {
    pki::issue_certificates(&group.pki_dir(), &[Principal::Node(id)], &[]).unwrap();
    let free = TcpListener::bind("127.0.0.1:0")
        .await
        .unwrap()
        .local_addr()
        .unwrap();
    group.addresses.insert(id, free.to_string());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restores_from_a_backup_taken_under_load() {
    let mut group = TestCluster::start().await;
    let client = group.human_client(&[1, 2, 3]);
    let file = group.data_dir(0).with_extension("backup");
    client.hold("kept").await;
    let actuator = group.client(&east_actuator(), &[1, 2, 3]);
    let old_actuator = actuator.register("old actuator").await;
    let now = post_facts_and_enable_autonomy(&group).await;
    let Decision::Permitted { permit: old_permit } = propose(&group, now).await else {
        panic!()
    };

    let load = WriteLoad::start(&group, &[1, 2, 3], 2);
    load.wait_for_cycles(30).await;
    let backup = take_backup(&group, &file).await;
    assert!(client.status().await.unwrap().backup_revision >= backup.head.revision);
    load.wait_for_cycles(30).await;
    load.stop_and_verify_leases(&client).await;
    // This token is issued after the backup, so the restored state does not contain it.
    let last = client.hold("last").await;
    let old_key = pki::read_verifying_key(&group.pki_dir()).unwrap();
    for id in 1..=3 {
        group.stop(id).await;
    }

    for id in [4, 5, 6] {
        provision_node(&mut group, id).await;
    }
    let restored = backup::restore(backup, &restore_options(&group, 4)).unwrap();
    assert_eq!(
        (restored.restore_epoch, restored.is_permit_key_new),
        (1, true)
    );
    assert_eq!(restored.lost_nodes, [1, 2, 3]);
    group.restart(4).await.unwrap();
    let client = group.human_client(&[4, 5, 6]);
    let status = eventually("the restored node leads alone", || async {
        client.status().await.ok()
    })
    .await;
    assert_eq!((status.restore_epoch, status.stop.set), (1, true));
    assert_eq!(status.stop.by, "human:test");
    assert!(
        status
            .phases
            .values()
            .all(|p| p.state.phase == Phase::Observe),
        "every agent should be in Observe after a restore"
    );
    assert!(
        status.leases.iter().any(|l| l.holder == "human:test"),
        "leases are restored"
    );

    // The other nodes join the restored group as ordinary new members.
    for id in [5, 6] {
        group.restart(id).await.unwrap();
        let add = group.add_change(id);
        let request = format!("add-{id}").into();
        client.change_members(request, add).await.unwrap();
        let promote =
            || client.change_members(format!("vote-{id}").into(), MemberChange::Promote { id });
        eventually("it is promoted", || async { promote().await.ok() }).await;
    }
    let view = client.members().await.unwrap();
    assert_eq!(
        view.members
            .iter()
            .filter(|m| m.role == MemberRole::Voter)
            .count(),
        3
    );
    assert_eq!(view.removed, [1, 2, 3]);

    // An old permit fails verification and cannot be claimed with either actuator epoch.
    assert!(
        old_permit
            .verify(&pki::read_verifying_key(&group.pki_dir()).unwrap())
            .is_err()
            && old_permit.verify(&old_key).is_ok()
    );
    let actuator = group.client(&east_actuator(), &[4, 5, 6]);
    let new_actuator = actuator.register("new actuator").await;
    assert!(
        new_actuator > last.0 && new_actuator > old_actuator,
        "the new actuator epoch should exceed all earlier epochs and fencing tokens"
    );
    for actuator_epoch in [old_actuator, new_actuator] {
        let claim = claim_command(&old_permit, actuator_epoch);
        let request = format!("old-{actuator_epoch}");
        assert!(!actuator.expect_refused(&request, claim).await.is_empty());
    }

    // STOP stays set until the fence is raised, the journal is uploaded, the waiting time has
    // passed and an operator resumes.
    let stop_epoch = client.status().await.unwrap().stop.epoch;
    let resume = Command::Resume { stop_epoch };
    let expect_restoring = async |request: &str, command: &Command| {
        let rules = client.expect_refused(request, command.clone()).await;
        assert_eq!(rules, [LimitRule::Restoring], "{request}");
    };
    expect_restoring("too soon", &resume).await;
    let waits = client.status().await.unwrap().restore.unwrap();
    assert_eq!(
        (waits.fences_missing, waits.journals_missing),
        (vec!["east".into()], vec!["east".into()])
    );
    expect_restoring("lease", &acquire_lease_command("new")).await;
    let fence = Command::FenceRaised {
        actuator_epoch: new_actuator,
        stop_epoch,
    };
    actuator.expect_done("fence", fence).await;
    expect_restoring("no journal", &resume).await;
    let journal = Command::UploadJournal {
        actuator_epoch: new_actuator,
        acts: vec![],
        last: true,
    };
    actuator.expect_done("journal", journal).await;
    expect_restoring("no time", &resume).await;
    group.clock.fetch_add(10 * 60_000, Ordering::Relaxed);
    eventually("the waiting time after the restore has passed", || async {
        let status = client.status().await.unwrap();
        status.restore.filter(|r| status.now >= r.ready_at)
    })
    .await;
    client.expect_done("released", resume).await;
    assert!(!client.status().await.unwrap().stop.set);

    // New tokens are higher than all tokens from before the restore.
    for n in 0..3 {
        let token = client.hold(&format!("new-{n}")).await;
        assert!(
            token > last && token >= FencingToken::new(1, 0),
            "{token} after {last} (I2)"
        );
    }
    // The restored group survives the loss and restart of a node.
    group.stop(4).await;
    client.hold("without 4").await;
    group.restart(4).await.unwrap();
    assert_eq!(group.status_on(4).await.restore_epoch, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_humans_can_waive_a_lost_journal() {
    let mut group = TestCluster::start().await;
    let actuator = group.client(&east_actuator(), &[1, 2, 3]);
    actuator.register("actuator").await;
    let file = group.data_dir(0).with_extension("backup");
    let backup = take_backup(&group, &file).await;
    for id in 1..=3 {
        group.stop(id).await;
    }
    provision_node(&mut group, 4).await;
    backup::restore(backup, &restore_options(&group, 4)).unwrap();
    group.restart(4).await.unwrap();
    let client = group.human_client(&[4]);
    let missing = || async {
        client
            .status()
            .await
            .ok()
            .and_then(|s| s.restore)
            .map(|r| r.journals_missing)
    };
    assert_eq!(
        eventually("the status lists the missing journals", missing).await,
        ["east".into()]
    );
    let waive = Command::WaiveJournal {
        cluster: "east".into(),
        why: "its disk burnt".into(),
    };
    let theirs = group.client(&SRE, &[4]);
    let rules = theirs.expect_refused("sly", waive.clone()).await;
    assert_eq!(rules, [LimitRule::NotAllowed]);
    client.expect_done("waive", waive).await;
    assert_eq!(missing().await, Some(vec![]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejects_invalid_restore_without_leaving_files() {
    let mut group = TestCluster::start().await;
    group.human_client(&[1, 2, 3]).acquire("r", "a").await;
    for outsider in [SRE, Principal::Observer("east".into()), Principal::Node(1)] {
        let answer = group.client(&outsider, &[1, 2, 3]).backup().await;
        assert!(
            matches!(answer, Err(PortError::Refused { .. })),
            "{outsider}: {answer:?}"
        );
    }
    let file = group.data_dir(0).with_extension("backup");
    let backup = take_backup(&group, &file).await;
    let damaged = {
        let mut bytes = std::fs::read(&file).unwrap();
        let at = bytes.len() - 100;
        bytes[at] ^= 1;
        let path: PathBuf = file.with_extension("damaged");
        std::fs::write(&path, bytes).unwrap();
        path
    };
    let error = backup::read(&damaged).unwrap_err();
    assert!(
        matches!(&error, BackupError::Damaged { path, .. } if *path == damaged),
        "{error}"
    );

    provision_node(&mut group, 4).await;
    let assert_refused =
        |options: &NewGroupOptions, words: &str| match backup::restore(backup.clone(), options) {
            Err(RestoreGroupError::InvalidOptions(why)) => assert!(why.contains(words), "{why}"),
            other => panic!("{words}: {other:?}"),
        };
    // The id of a former node is refused, because that node may come back with its old log.
    let before = restore_options(&group, 4);
    let options = NewGroupOptions {
        id: 2,
        ..before.clone()
    };
    assert_refused(&options, "never used");
    // Restoring under another CA needs explicit confirmation.
    let other = group.data_dir(0).with_extension("pki");
    pki::init_demo(&other, &[Principal::Node(1), human()], &[]).unwrap();
    let elsewhere = NewGroupOptions {
        id: 1,
        pki_dir: other.clone(),
        ..before.clone()
    };
    assert_refused(&elsewhere, "name the backup's cluster");
    let real = group.data_dir(0).with_extension("real");
    pki::init(&real, &[Principal::Node(1)], &[]).unwrap();
    let from = Some(backup.head.cluster_id.clone());
    let options = NewGroupOptions {
        pki_dir: real,
        from_cluster: from.clone(),
        ..elsewhere.clone()
    };
    assert_refused(&options, "for demonstrations");
    // The restore epoch must increase, and a human principal must order the restore.
    for wrong in [
        NewGroupOptions {
            restore_epoch: Some(0),
            ..before.clone()
        },
        NewGroupOptions {
            by: Principal::Node(4),
            ..before.clone()
        },
    ] {
        assert!(
            matches!(
                backup::restore(backup.clone(), &wrong),
                Err(RestoreGroupError::Restore(_))
            ),
            "{wrong:?}"
        );
    }
    assert!(!group.data_dir(4).exists());
    // A node's data is never overwritten.
    let options = NewGroupOptions {
        data_dir: group.data_dir(3),
        ..before.clone()
    };
    assert_refused(&options, "not empty");
    // Under another CA, an old node id can be reused once the backup's cluster is named.
    let restored = backup::restore(
        backup.clone(),
        &NewGroupOptions {
            from_cluster: from,
            data_dir: group.data_dir(7),
            ..elsewhere
        },
    )
    .unwrap();
    assert!(
        !restored.is_permit_key_new,
        "the other CA already has a different permit key"
    );
    // An existing empty directory is accepted.
    std::fs::create_dir(group.data_dir(4)).unwrap();
    backup::restore(backup.clone(), &before).unwrap();
    assert_refused(&before, "not empty");
    group.restart(4).await.unwrap();
    let status = eventually("the restored node answers", || async {
        group.human_client(&[4]).status().await.ok()
    })
    .await;
    assert_eq!(status.restore_epoch, 1);
}
