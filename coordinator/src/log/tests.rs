//! Tests of the log's durability, including crashes.

use super::{DiskLog, LogError, record, segment};
use crate::disk::RealDisk;
use crate::raft::machine::ReplicatedStateMachine;
use crate::raft::{Entry, LogId, TypeConfig, Vote};
use openraft::entry::RaftEntry as _;
use openraft::storage::{RaftLogStorage as _, RaftLogStorageExt as _};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::{RaftLogReader as _, StorageError};
use picket_state_machine::Settings;
use std::fs;
use std::path::{Path, PathBuf};

struct TempDirStoreBuilder;

impl StoreBuilder<TypeConfig, DiskLog, ReplicatedStateMachine, tempfile::TempDir>
    for TempDirStoreBuilder
{
    async fn build(
        &self,
    ) -> Result<(tempfile::TempDir, DiskLog, ReplicatedStateMachine), StorageError<TypeConfig>>
    {
        let dir = tempfile::tempdir().unwrap();
        let log = DiskLog::open(dir.path()).unwrap();
        let machine = <ReplicatedStateMachine>::open(dir.path(), Settings::default()).unwrap();
        Ok((dir, log, machine))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn passes_openraft_storage_test_suite() {
    Suite::<TypeConfig, DiskLog, ReplicatedStateMachine, TempDirStoreBuilder, tempfile::TempDir>::test_all(
        TempDirStoreBuilder,
    )
    .await
    .unwrap();
}

fn log_id_at(index: u64) -> LogId {
    openraft::testing::log_id::<TypeConfig>(1, 1, index)
}

fn sample_entries(range: std::ops::Range<u64>) -> Vec<Entry> {
    range.map(|i| Entry::new_blank(log_id_at(i))).collect()
}

/// Writes ten entries with one sync each, and closes the log.
async fn write_ten_entries(dir: &Path) {
    let mut log = DiskLog::open(dir).unwrap();
    for entry in sample_entries(0..10) {
        log.blocking_append([entry]).await.unwrap();
    }
    log.close();
}

async fn read_entry_indexes(log: &mut DiskLog) -> Vec<u64> {
    log.try_get_log_entries(..)
        .await
        .unwrap()
        .iter()
        .map(|e| e.log_id.index)
        .collect()
}

fn only_segment_path(dir: &Path) -> PathBuf {
    let paths = segment::list_files(&RealDisk, dir).unwrap();
    assert_eq!(paths.len(), 1, "{paths:?}");
    paths[0].clone()
}

/// Returns the offset of each record in a file.
fn record_offsets(path: &Path) -> Vec<usize> {
    let bytes = fs::read(path).unwrap();
    let mut at = 0;
    let mut found = Vec::new();
    while record::starts_with_magic(&bytes[at..]) {
        found.push(at);
        at += record::decode(&bytes[at..]).unwrap().len_bytes();
    }
    found
}

#[tokio::test]
async fn entries_vote_truncation_and_purge_survive_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    write_ten_entries(dir.path()).await;
    let vote = Vote::new(7, 2);
    let mut log = DiskLog::open(dir.path()).unwrap();
    log.save_vote(&vote).await.unwrap();
    log.truncate_after(Some(log_id_at(7))).await.unwrap();
    log.purge(log_id_at(2)).await.unwrap();
    log.blocking_append(sample_entries(8..9)).await.unwrap();
    log.close();

    let mut log = DiskLog::open(dir.path()).unwrap();
    assert_eq!(read_entry_indexes(&mut log).await, [3, 4, 5, 6, 7, 8]);
    assert_eq!(log.read_vote().await.unwrap(), Some(vote));
    let state = log.get_log_state().await.unwrap();
    assert_eq!(
        (state.last_purged_log_id, state.last_log_id),
        (Some(log_id_at(2)), Some(log_id_at(8)))
    );
}

#[tokio::test]
async fn log_purged_beyond_its_end_continues_after_the_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    write_ten_entries(dir.path()).await;
    let mut log = DiskLog::open(dir.path()).unwrap();
    log.purge(log_id_at(50)).await.unwrap();
    log.blocking_append(sample_entries(51..53)).await.unwrap();
    log.close();
    let mut log = DiskLog::open(dir.path()).unwrap();
    assert_eq!(read_entry_indexes(&mut log).await, [51, 52]);
}

#[tokio::test]
async fn truncates_torn_tail_at_any_offset() {
    let dir = tempfile::tempdir().unwrap();
    write_ten_entries(dir.path()).await;
    let path = only_segment_path(dir.path());
    let whole = fs::read(&path).unwrap();
    let last = *record_offsets(&path).last().unwrap();
    for cut in last + 1..whole.len() {
        fs::write(&path, &whole[..cut]).unwrap();
        let mut log = DiskLog::open(dir.path()).unwrap();
        assert_eq!(
            read_entry_indexes(&mut log).await,
            (0..9).collect::<Vec<_>>(),
            "truncating the file at byte {cut} should lose only the last entry"
        );
        log.close();
        assert_eq!(fs::metadata(&path).unwrap().len(), last as u64);
    }
    // Preallocated pages that were never written.
    let mut zeros = whole.clone();
    zeros.extend([0; 5000]);
    fs::write(&path, &zeros).unwrap();
    let mut log = DiskLog::open(dir.path()).unwrap();
    assert_eq!(
        read_entry_indexes(&mut log).await,
        (0..10).collect::<Vec<_>>()
    );
    log.blocking_append(sample_entries(10..11)).await.unwrap();
    log.close();
    let mut log = DiskLog::open(dir.path()).unwrap();
    assert_eq!(
        read_entry_indexes(&mut log).await,
        (0..11).collect::<Vec<_>>()
    );
}

#[tokio::test]
async fn treats_reordered_batch_as_torn_tail() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = DiskLog::open(dir.path()).unwrap();
    log.blocking_append(sample_entries(0..2)).await.unwrap();
    log.blocking_append(sample_entries(2..6)).await.unwrap();
    log.close();
    let path = only_segment_path(dir.path());
    let third = record_offsets(&path)[3];
    let mut bytes = fs::read(&path).unwrap();
    bytes[third + record::HEADER_BYTES] ^= 1;
    fs::write(&path, &bytes).unwrap();
    // Entries 4 and 5 are valid, but they were never acknowledged, because entry 3 was not durable.
    let mut log = DiskLog::open(dir.path()).unwrap();
    assert_eq!(read_entry_indexes(&mut log).await, [0, 1, 2]);
}

#[tokio::test]
async fn reports_file_and_offset_of_damage() {
    let dir = tempfile::tempdir().unwrap();
    write_ten_entries(dir.path()).await;
    let path = only_segment_path(dir.path());
    let whole = fs::read(&path).unwrap();
    for (entry, start) in record_offsets(&path).into_iter().enumerate().take(9) {
        for at in [
            start,
            start + 5,
            start + 12,
            start + 30,
            start + record::HEADER_BYTES + 2,
        ] {
            let mut bytes = whole.clone();
            bytes[at] ^= 0x40;
            fs::write(&path, &bytes).unwrap();
            let error = DiskLog::open(dir.path())
                .err()
                .unwrap_or_else(|| panic!("entry {entry}, byte {at}: opened"));
            assert!(
                matches!(&error, LogError::Damaged { path: p, offset, .. } if *p == path && *offset == start as u64),
                "{error}"
            );
            assert!(
                error.to_string().contains(&path.display().to_string())
                    && error.to_string().contains(&format!("byte {start}")),
                "{error}"
            );
        }
    }
    fs::write(&path, &whole).unwrap();
    DiskLog::open(dir.path()).unwrap();
}

/// Copies the files while the log is open, as a killed process leaves them: with zeros after the
/// records.
#[tokio::test]
async fn distinguishes_preallocated_space_from_damage() {
    const SEGMENT_BYTES: u64 = 1 << 10;
    let dir = tempfile::tempdir().unwrap();
    let mut log = <DiskLog>::open_on(RealDisk, dir.path(), SEGMENT_BYTES)
        .await
        .unwrap();
    for n in 0..44 {
        log.blocking_append(sample_entries(n..n + 1)).await.unwrap();
    }
    let killed = tempfile::tempdir().unwrap();
    for file in fs::read_dir(dir.path())
        .unwrap()
        .map(|entry| entry.unwrap().path())
    {
        fs::copy(&file, killed.path().join(file.file_name().unwrap())).unwrap();
    }
    let paths = segment::list_files(&RealDisk, killed.path()).unwrap();
    assert!(
        paths.len() == 2 && fs::read(paths.last().unwrap()).unwrap().ends_with(&[0; 64]),
        "{paths:?}"
    );
    let mut log = <DiskLog>::open_on(RealDisk, killed.path(), SEGMENT_BYTES)
        .await
        .unwrap();
    assert_eq!(
        read_entry_indexes(&mut log).await,
        (0..44).collect::<Vec<_>>()
    );
    log.blocking_append(sample_entries(44..45)).await.unwrap();
    log.close();

    let mut bytes = fs::read(&paths[0]).unwrap();
    let last = *record_offsets(&paths[0]).last().unwrap();
    bytes[last..].fill(0);
    fs::write(&paths[0], &bytes).unwrap();
    let error = <DiskLog>::open_on(RealDisk, killed.path(), SEGMENT_BYTES)
        .await
        .err()
        .unwrap()
        .to_string();
    assert!(
        error.contains("entries are missing") && error.contains(&paths[1].display().to_string()),
        "{error}"
    );
}

#[tokio::test]
async fn rejects_log_that_lacks_committed_entries() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = DiskLog::open(dir.path()).unwrap();
    log.blocking_append(sample_entries(0..10)).await.unwrap();
    log.save_committed(Some(log_id_at(9))).await.unwrap();
    log.close();
    let path = only_segment_path(dir.path());
    let last = *record_offsets(&path).last().unwrap();
    let mut bytes = fs::read(&path).unwrap();
    bytes[last + record::HEADER_BYTES] ^= 1;
    fs::write(&path, &bytes).unwrap();
    let error = DiskLog::open(dir.path()).err().unwrap();
    assert!(
        matches!(&error, LogError::Damaged { offset, .. } if *offset == last as u64),
        "{error}"
    );
}

#[tokio::test]
async fn rejects_damaged_vote() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = DiskLog::open(dir.path()).unwrap();
    log.save_vote(&Vote::new(3, 1)).await.unwrap();
    log.close();
    let path = dir.path().join("vote");
    let mut bytes = fs::read(&path).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(&path, &bytes).unwrap();
    assert!(
        matches!(DiskLog::open(dir.path()), Err(LogError::Damaged { path: p, .. }) if p == path)
    );
}

#[tokio::test]
async fn locks_the_data_directory() {
    let dir = tempfile::tempdir().unwrap();
    let first = DiskLog::open(dir.path()).unwrap();
    assert!(matches!(
        DiskLog::open(dir.path()),
        Err(LogError::InUse { .. })
    ));
    first.close();
    DiskLog::open(dir.path()).unwrap();
}

#[tokio::test]
async fn rejects_append_that_leaves_a_gap() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = DiskLog::open(dir.path()).unwrap();
    log.blocking_append(sample_entries(0..2)).await.unwrap();
    assert!(log.blocking_append(sample_entries(3..4)).await.is_err());
}

/// Writes many more entries than fit in memory, spread over many files.
#[tokio::test]
async fn reads_evicted_entries_from_disk() {
    const SEGMENT_BYTES: u64 = 1 << 10;
    let dir = tempfile::tempdir().unwrap();
    let mut log = <DiskLog>::open_on(RealDisk, dir.path(), SEGMENT_BYTES)
        .await
        .unwrap();
    for round in 0..50 {
        log.blocking_append(sample_entries(round * 10..round * 10 + 10))
            .await
            .unwrap();
    }
    for restarted in [false, true] {
        if restarted {
            log.close();
            log = <DiskLog>::open_on(RealDisk, dir.path(), SEGMENT_BYTES)
                .await
                .unwrap();
        }
        assert_eq!(
            read_entry_indexes(&mut log).await,
            (0..500).collect::<Vec<_>>(),
            "restarted: {restarted}"
        );
        for (start, end) in [
            (0, 1),
            (3, 5),
            (0, 250),
            (249, 500),
            (499, 500),
            (499, 600),
            (500, 600),
        ] {
            let read = log.try_get_log_entries(start..end).await.unwrap();
            assert_eq!(
                read.iter().map(|e| e.log_id.index).collect::<Vec<_>>(),
                (start..end.min(500)).collect::<Vec<_>>()
            );
            let limited = log.limited_get_log_entries(start, end).await.unwrap();
            assert_eq!(
                limited.first().map(|e| e.log_id.index),
                (start < 500).then_some(start)
            );
        }
    }
    log.purge(log_id_at(120)).await.unwrap();
    log.truncate_after(Some(log_id_at(300))).await.unwrap();
    assert_eq!(
        read_entry_indexes(&mut log).await,
        (121..301).collect::<Vec<_>>()
    );
    log.blocking_append(sample_entries(301..303)).await.unwrap();
    assert_eq!(
        read_entry_indexes(&mut log).await,
        (121..303).collect::<Vec<_>>()
    );
}

#[tokio::test]
async fn detects_damage_when_reading_evicted_entries() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = <DiskLog>::open_on(RealDisk, dir.path(), 1 << 10)
        .await
        .unwrap();
    for n in 0..300 {
        log.blocking_append(sample_entries(n..n + 1)).await.unwrap();
    }
    let path = segment::list_files(&RealDisk, dir.path())
        .unwrap()
        .remove(0);
    let mut bytes = fs::read(&path).unwrap();
    bytes[record::HEADER_BYTES + 1] ^= 1;
    fs::write(&path, &bytes).unwrap();
    let error = log
        .try_get_log_entries(0..10)
        .await
        .unwrap_err()
        .to_string();
    assert!(
        error.contains(&path.display().to_string()) && error.contains("byte 0"),
        "{error}"
    );
    assert_eq!(log.try_get_log_entries(290..300).await.unwrap().len(), 10);
}
