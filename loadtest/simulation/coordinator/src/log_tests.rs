//! Tests of the log on a failing disk.

use crate::disk::{DiskBehavior, MachineDisk};
use crate::executor;
use crate::host::{DiskLog, SimConfig};
use openraft::RaftLogReader as _;
use openraft::entry::RaftEntry as _;
use openraft::storage::{RaftLogStorage as _, RaftLogStorageExt as _};
use picket_coordinator::log::LogError;
use picket_coordinator::raft::{Entry, LogId};
use std::future::Future;
use std::ops::Range;
use std::path::Path;

fn simulate(work: impl Future<Output = ()> + Send + 'static) {
    executor::run(1, 1_000_000, work).unwrap();
}

async fn open_log(machine_disk: &MachineDisk) -> Result<DiskLog, LogError> {
    DiskLog::open_on(machine_disk.mount(), Path::new("/data"), 64 << 10).await
}

fn log_id_at(index: u64) -> LogId {
    openraft::testing::log_id::<SimConfig>(1, 1, index)
}

fn log_entries(range: Range<u64>) -> Vec<Entry> {
    range.map(|i| Entry::new_blank(log_id_at(i))).collect()
}

/// Starts an append that is still waiting for its sync when the process dies within 5 ms.
fn append_slowly(machine_disk: &MachineDisk, log: &DiskLog, range: Range<u64>, sync_fails: bool) {
    machine_disk.set_behavior(DiskBehavior {
        fail_next_sync: sync_fails,
        sync_us_min: 5_000,
        sync_us_max: 5_000,
        ..DiskBehavior::HEALTHY
    });
    let mut dying = log.clone();
    executor::spawn_on_node(executor::NO_HOST_NODE, async move {
        drop(dying.blocking_append(log_entries(range)).await)
    });
}

async fn stored_indexes(log: &mut DiskLog) -> Vec<u64> {
    log.try_get_log_entries(..)
        .await
        .unwrap()
        .iter()
        .map(|e| e.log_id.index)
        .collect()
}

/// A killed process can leave entries in the page cache that never reached the disk: it died before
/// the sync, or the sync failed and marked them clean. Once the next process has read these
/// entries, they must be durable.
#[test]
fn entries_read_after_a_restart_survive_a_power_failure() {
    for sync_fails in [false, true] {
        simulate(async move {
            let machine_disk = MachineDisk::new(1, 3);
            let mut log = open_log(&machine_disk).await.unwrap();
            log.blocking_append(log_entries(0..3)).await.unwrap();
            let appended = executor::elapsed_ms();
            append_slowly(&machine_disk, &log, 3..5, sync_fails);
            // If the sync does not fail, the process must die before it completes.
            executor::sleep_ms(if sync_fails { 20 } else { 2 }).await;
            assert!(executor::elapsed_ms() > appended);
            machine_disk.crash(false);
            machine_disk.set_behavior(DiskBehavior::HEALTHY);

            let mut log = open_log(&machine_disk).await.unwrap();
            let read = stored_indexes(&mut log).await;
            assert_eq!(
                read,
                [0, 1, 2, 3, 4],
                "unsynced entries should be read from the page cache"
            );
            log.blocking_append(log_entries(5..6)).await.unwrap();
            machine_disk.crash(true);
            let mut log = open_log(&machine_disk).await.unwrap();
            assert_eq!(
                stored_indexes(&mut log).await,
                [0, 1, 2, 3, 4, 5],
                "sync failed: {sync_fails}"
            );
        });
    }
}

#[test]
fn log_reopens_after_commit_of_entries_that_failed_to_sync() {
    simulate(async {
        let machine_disk = MachineDisk::new(1, 5);
        let mut log = open_log(&machine_disk).await.unwrap();
        log.blocking_append(log_entries(0..3)).await.unwrap();
        machine_disk.set_behavior(DiskBehavior {
            fail_next_sync: true,
            ..DiskBehavior::HEALTHY
        });
        assert!(log.blocking_append(log_entries(3..5)).await.is_err());
        // The other nodes have the entries, so they are committed anyway.
        log.save_committed(Some(log_id_at(4))).await.unwrap();
        executor::sleep_ms(10).await;
        machine_disk.crash(true);
        let mut log = open_log(&machine_disk).await.unwrap();
        assert!(stored_indexes(&mut log).await.starts_with(&[0, 1, 2]));
    });
}

/// After any power failure, the log opens, contains all acknowledged entries and has no gaps.
#[test]
fn acknowledged_entries_survive_torn_writes() {
    for seed in 0..200 {
        simulate(async move {
            let machine_disk = MachineDisk::new(1, seed);
            let mut log = open_log(&machine_disk).await.unwrap();
            let mut acknowledged = 0;
            for round in 0..4 {
                log.blocking_append(log_entries(acknowledged..acknowledged + 7))
                    .await
                    .unwrap();
                acknowledged += 7;
                append_slowly(&machine_disk, &log, acknowledged..acknowledged + 9, false);
                executor::sleep_ms(1).await;
                machine_disk.crash(true);
                machine_disk.set_behavior(DiskBehavior::HEALTHY);
                log = open_log(&machine_disk)
                    .await
                    .unwrap_or_else(|e| panic!("seed {seed}, round {round}: {e}"));
                let read = stored_indexes(&mut log).await;
                assert!(
                    read.len() as u64 >= acknowledged,
                    "seed {seed}, round {round}: {read:?}"
                );
                assert_eq!(read, (0..read.len() as u64).collect::<Vec<_>>());
                acknowledged = read.len() as u64;
            }
        });
    }
}
