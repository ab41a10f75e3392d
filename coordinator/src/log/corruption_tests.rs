//! Damages random bytes of the log's files. Afterwards the node must either return every committed
//! entry or refuse to start and name the damaged place.

use super::{DiskLog, LogError};
use crate::disk::RealDisk;
use crate::raft::{Entry, LogId, TypeConfig, Vote};
use openraft::RaftLogReader as _;
use openraft::entry::RaftEntry as _;
use openraft::storage::{RaftLogStorage as _, RaftLogStorageExt as _};
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use std::fs;
use std::path::{Path, PathBuf};

/// Small, so that the log has several files.
const SEGMENT_BYTES: u64 = 900;
const ENTRIES_PER_LOG: u64 = 40;
const LOG_COUNT: u64 = 8;
const CORRUPTIONS_PER_LOG: u32 = 60;

/// What a reopened log must return.
struct ExpectedLog {
    vote: Vote,
    purged: u64,
    committed: u64,
}

fn log_id_at(index: u64) -> LogId {
    openraft::testing::log_id::<TypeConfig>(1, 1, index)
}

async fn open_log(dir: &Path) -> Result<DiskLog, LogError> {
    DiskLog::open_on(RealDisk, dir, SEGMENT_BYTES).await
}

/// Writes batches of different lengths, one truncation after a conflict, one purge, and some
/// uncommitted entries.
async fn write_random_log(dir: &Path, rng: &mut SmallRng) -> ExpectedLog {
    let mut log = open_log(dir).await.unwrap();
    let vote = Vote::new(7, 2);
    log.save_vote(&vote).await.unwrap();
    let mut next = 0;
    let mut conflict = true;
    while next < ENTRIES_PER_LOG {
        let until = (next + rng.random_range(1..5)).min(ENTRIES_PER_LOG);
        log.blocking_append((next..until).map(|index| Entry::new_blank(log_id_at(index))))
            .await
            .unwrap();
        next = until;
        if conflict && next > ENTRIES_PER_LOG / 2 {
            conflict = false;
            next -= 3;
            log.truncate_after(Some(log_id_at(next - 1))).await.unwrap();
        }
    }
    let purged = rng.random_range(0..ENTRIES_PER_LOG / 2);
    let committed = ENTRIES_PER_LOG - 1 - rng.random_range(0..4);
    log.save_committed(Some(log_id_at(committed)))
        .await
        .unwrap();
    log.purge(log_id_at(purged)).await.unwrap();
    log.close();
    ExpectedLog {
        vote,
        purged,
        committed,
    }
}

fn list_files(dir: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<_> = fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    paths.retain(|path| !path.ends_with("lock") && path.metadata().unwrap().len() > 0);
    paths.sort();
    paths
}

fn corrupt_randomly(bytes: &mut Vec<u8>, rng: &mut SmallRng) -> (usize, String) {
    let at = rng.random_range(0..bytes.len());
    match rng.random_range(0..4) {
        0 | 1 => {
            let bit = rng.random_range(0..8);
            bytes[at] ^= 1 << bit;
            (at, format!("bit {bit} of byte {at}"))
        }
        2 => {
            let end = (at + rng.random_range(1..600)).min(bytes.len());
            bytes[at..end].fill(if rng.random_bool(0.5) { 0 } else { 0xff });
            (at, format!("bytes {at}..{end}"))
        }
        _ => {
            bytes.truncate(at);
            (at, format!("everything from byte {at}"))
        }
    }
}

#[tokio::test]
async fn damage_never_loses_committed_entries_silently() {
    let (mut refused, mut opened) = (0, 0);
    for seed in 0..LOG_COUNT {
        let mut rng = SmallRng::seed_from_u64(seed);
        let whole = tempfile::tempdir().unwrap();
        let expected = write_random_log(whole.path(), &mut rng).await;
        for _ in 0..CORRUPTIONS_PER_LOG {
            let dir = tempfile::tempdir().unwrap();
            let paths = list_files(whole.path());
            for path in &paths {
                fs::copy(path, dir.path().join(path.file_name().unwrap())).unwrap();
            }
            let path = dir
                .path()
                .join(paths[rng.random_range(0..paths.len())].file_name().unwrap());
            let mut bytes = fs::read(&path).unwrap();
            let (at, what) = corrupt_randomly(&mut bytes, &mut rng);
            let what = format!("seed {seed}, {what} of {}", path.display());
            fs::write(&path, &bytes).unwrap();
            match open_log(dir.path()).await {
                Ok(mut log) => {
                    opened += 1;
                    let read = log
                        .try_get_log_entries(expected.purged + 1..expected.committed + 1)
                        .await
                        .unwrap();
                    let indexes: Vec<u64> = read.iter().map(|entry| entry.log_id.index).collect();
                    assert_eq!(
                        indexes,
                        (expected.purged + 1..=expected.committed).collect::<Vec<_>>(),
                        "{what}"
                    );
                    assert!(
                        read.iter()
                            .all(|entry| entry.log_id == log_id_at(entry.log_id.index)),
                        "{what}"
                    );
                    assert_eq!(
                        log.read_vote().await.unwrap(),
                        Some(expected.vote),
                        "{what}"
                    );
                    log.close();
                }
                Err(error @ LogError::Damaged { .. }) => {
                    refused += 1;
                    let LogError::Damaged {
                        path: named,
                        offset,
                        ..
                    } = &error
                    else {
                        continue;
                    };
                    assert_eq!(named.parent(), Some(dir.path()), "{what}: {error}");
                    // The offset is that of the unreadable record, so in the damaged file it must
                    // not lie after the damage.
                    assert!(
                        *named != path || *offset <= at as u64 + 65,
                        "{what}: {error}"
                    );
                }
                Err(error) => panic!("{what}: {error}"),
            }
        }
    }
    println!("{refused} refused, {opened} opened without loss");
    assert!(
        refused > 100 && opened > 50,
        "{refused} damaged logs were refused and {opened} opened: too few to cover both cases"
    );
}
