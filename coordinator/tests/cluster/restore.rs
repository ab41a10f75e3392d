//! Tests of restoring a lost group from a backup.

use crate::group::{TestCluster, acquire_lease};
use crate::load::WriteLoad;
use crate::watch::{post_facts_and_enable_autonomy, propose, register_for_epoch};
use picket_coordinator::backup::{self, Backup, BackupError, NewGroupOptions, RestoreGroupError};
use picket_coordinator::{pki, serve};
use picket_core::action::Digest;
use picket_core::claim::ClaimRequest;
use picket_core::coordination::{Answer, Command, Decision};
use picket_core::ids::{AgentKind, Principal};
use picket_core::limits::LimitRule;
use picket_core::membership::{MemberChange, MemberRole};
use picket_core::permit::Permit;
use picket_core::phase::Phase;
use picket_core::ports::{Coordinator as _, PortError};
use picket_core::scope::FencingToken;
use picket_core::time::Timestamp;
use picket_test_kit::eventually;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use tokio::net::TcpListener;

fn human_principal() -> Principal {
    Principal::Human("test".into())
}

/// Takes a backup as the CLI does: saves it, verifies it and reports it to the coordinator.
async fn take_backup(group: &TestCluster, file: &Path) -> Backup {
    let client = group.human_client(&[1, 2, 3]);
    let bytes = client.backup().await.unwrap();
    backup::save(file, &bytes).unwrap();
    let backup = backup::read(file).unwrap();
    let reported = client
        .submit(
            "backup".into(),
            Command::BackupTaken {
                revision: backup.head.revision,
            },
        )
        .await
        .unwrap();
    assert_eq!(reported, Answer::Done);
    backup
}

fn restore_options(group: &TestCluster, id: u64) -> NewGroupOptions {
    NewGroupOptions {
        id,
        address: group.addresses[&id].clone(),
        data_dir: group.data_dir(id),
        pki_dir: group.pki_dir(),
        settings: group.node_config(id).settings,
        by: human_principal(),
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

fn violated_rules(answer: Answer) -> Vec<LimitRule> {
    match answer {
        Answer::Refused { violations } => violations.into_iter().map(|v| v.rule).collect(),
        other => panic!("{other:?}"),
    }
}

fn claim_command(permit: &Permit, actuator_epoch: u64) -> Command {
    let claim = ClaimRequest {
        entry: permit.body.entry.clone(),
        digest: permit.body.digest.clone(),
        actuator_epoch,
        before_digest: Digest::of(b"before"),
        audit_hash: Digest::of(b"audit"),
    };
    Command::Claim { claim }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restores_from_a_backup_taken_under_load() {
    let mut group = TestCluster::start().await;
    let client = group.human_client(&[1, 2, 3]);
    let file = group.data_dir(0).with_extension("backup");
    acquire_lease(&client, "kept", "kept").await.unwrap();
    let actuator = group.client(&Principal::Actuator("east".into()), &[1, 2, 3]);
    let old_actuator = register_for_epoch(&actuator, "old actuator").await;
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
    let last = acquire_lease(&client, "last", "last").await.unwrap();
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
    assert_eq!(
        (
            status.restore_epoch,
            status.stop.set,
            status.stop.by.as_str()
        ),
        (1, true, "human:test")
    );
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
        let add = MemberChange::Add {
            id,
            address: group.addresses[&id].clone(),
        };
        client
            .change_members(format!("add-{id}").as_str().into(), add)
            .await
            .unwrap();
        let promote = || {
            client.change_members(
                format!("vote-{id}").as_str().into(),
                MemberChange::Promote { id },
            )
        };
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
    let actuator = group.client(&Principal::Actuator("east".into()), &[4, 5, 6]);
    let new_actuator = register_for_epoch(&actuator, "new actuator").await;
    assert!(
        new_actuator > last.0 && new_actuator > old_actuator,
        "the new actuator epoch should exceed all earlier epochs and fencing tokens"
    );
    for actuator_epoch in [old_actuator, new_actuator] {
        let answer = actuator
            .submit(
                format!("old-{actuator_epoch}").as_str().into(),
                claim_command(&old_permit, actuator_epoch),
            )
            .await
            .unwrap();
        assert!(!violated_rules(answer).is_empty());
    }

    // STOP stays set until the fence is raised, the journal is uploaded, the waiting time has
    // passed and an operator resumes.
    let stop_epoch = client.status().await.unwrap().stop.epoch;
    let resume =
        |request: &'static str| client.submit(request.into(), Command::Resume { stop_epoch });
    assert_eq!(
        violated_rules(resume("too soon").await.unwrap()),
        [LimitRule::Restoring]
    );
    let waits = client.status().await.unwrap().restore.unwrap();
    assert_eq!(
        (waits.fences_missing, waits.journals_missing),
        (vec!["east".into()], vec!["east".into()])
    );
    assert_eq!(
        violated_rules(
            client
                .submit("lease".into(), crate::group::acquire_lease_command("new"))
                .await
                .unwrap()
        ),
        [LimitRule::Restoring]
    );
    let fence = Command::FenceRaised {
        actuator_epoch: new_actuator,
        stop_epoch,
    };
    assert_eq!(
        actuator.submit("fence".into(), fence).await.unwrap(),
        Answer::Done
    );
    assert_eq!(
        violated_rules(resume("no journal").await.unwrap()),
        [LimitRule::Restoring]
    );
    let journal = Command::UploadJournal {
        actuator_epoch: new_actuator,
        acts: vec![],
        last: true,
    };
    assert_eq!(
        actuator.submit("journal".into(), journal).await.unwrap(),
        Answer::Done
    );
    assert_eq!(
        violated_rules(resume("no time").await.unwrap()),
        [LimitRule::Restoring]
    );
    group.clock.fetch_add(10 * 60_000, Ordering::Relaxed);
    eventually("the waiting time after the restore has passed", || async {
        let status = client.status().await.unwrap();
        status.restore.filter(|r| status.now >= r.ready_at)
    })
    .await;
    assert_eq!(resume("released").await.unwrap(), Answer::Done);
    assert!(!client.status().await.unwrap().stop.set);

    // New tokens are higher than all tokens from before the restore.
    for n in 0..3 {
        let token = acquire_lease(&client, &format!("new-{n}"), &format!("new-{n}"))
            .await
            .unwrap();
        assert!(
            token > last && token >= FencingToken::new(1, 0),
            "{token} after {last} (I2)"
        );
    }
    // The restored group survives the loss and restart of a node.
    group.stop(4).await;
    acquire_lease(&client, "without 4", "without 4")
        .await
        .unwrap();
    group.restart(4).await.unwrap();
    assert_eq!(
        group
            .human_client(&[4])
            .status()
            .await
            .unwrap()
            .restore_epoch,
        1
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_humans_can_waive_a_lost_journal() {
    let mut group = TestCluster::start().await;
    let actuator = group.client(&Principal::Actuator("east".into()), &[1, 2, 3]);
    register_for_epoch(&actuator, "actuator").await;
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
    let theirs = group.client(&Principal::Agent(AgentKind::Sre), &[4]);
    assert_eq!(
        violated_rules(theirs.submit("sly".into(), waive.clone()).await.unwrap()),
        [LimitRule::NotAllowed]
    );
    assert_eq!(
        client.submit("waive".into(), waive).await.unwrap(),
        Answer::Done
    );
    assert_eq!(missing().await, Some(vec![]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejects_invalid_restore_without_leaving_files() {
    let mut group = TestCluster::start().await;
    acquire_lease(&group.human_client(&[1, 2, 3]), "r", "a")
        .await
        .unwrap();
    for outsider in [
        Principal::Agent(AgentKind::Sre),
        Principal::Observer("east".into()),
        Principal::Node(1),
    ] {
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
    let refused = |order: &NewGroupOptions| match backup::restore(backup.clone(), order) {
        Err(RestoreGroupError::InvalidOptions(why)) => why,
        other => panic!("{other:?}"),
    };
    // The id of a former node is refused, because that node may come back with its old log.
    let before = restore_options(&group, 4);
    assert!(
        refused(&NewGroupOptions {
            id: 2,
            ..before.clone()
        })
        .contains("never used")
    );
    // Restoring under another CA needs explicit confirmation.
    let other = group.data_dir(0).with_extension("pki");
    pki::init_demo(&other, &[Principal::Node(1), human_principal()], &[]).unwrap();
    let elsewhere = NewGroupOptions {
        id: 1,
        pki_dir: other.clone(),
        ..before.clone()
    };
    assert!(refused(&elsewhere).contains("name the backup's cluster"));
    let real = group.data_dir(0).with_extension("real");
    pki::init(&real, &[Principal::Node(1)], &[]).unwrap();
    let from = Some(backup.head.cluster_id.clone());
    assert!(
        refused(&NewGroupOptions {
            pki_dir: real,
            from_cluster: from.clone(),
            ..elsewhere.clone()
        })
        .contains("for demonstrations")
    );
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
    assert!(
        refused(&NewGroupOptions {
            data_dir: group.data_dir(3),
            ..before.clone()
        })
        .contains("not empty")
    );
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
    assert!(refused(&before).contains("not empty"));
    let node = serve(group.node_config(4)).await.unwrap();
    group.nodes.insert(4, node);
    let status = eventually("the restored node answers", || async {
        group.human_client(&[4]).status().await.ok()
    })
    .await;
    assert_eq!(status.restore_epoch, 1);
}
