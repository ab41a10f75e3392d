//! Segment files. A file is named after its first index and is read completely on open.

use super::LogError;
use super::durable;
use super::record::{self, Record};
use crate::disk::{Disk, OpenFile as _, OpenMode, SyncMode};
use crate::planted::{Fault, is_planted};
use std::path::{Path, PathBuf};

/// The location of one record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordLocation {
    pub index: u64,
    /// Offset of its first byte in the file.
    pub offset: u64,
}

/// One segment file.
#[derive(Debug)]
pub struct Segment {
    pub path: PathBuf,
    /// Its records, in order.
    pub locations: Vec<RecordLocation>,
    /// Total size of the file's records, all of which are synced to disk.
    pub len_bytes: u64,
    /// Bytes of a torn write that were cut off on open.
    pub torn_bytes: u64,
}

/// Returns the path of the file whose first record is `index`.
#[must_use]
pub fn path_for_index(dir: &Path, index: u64) -> PathBuf {
    dir.join(format!("{index:020}.log"))
}

/// Lists the segment files of a directory, in order.
pub fn list_files(disk: &impl Disk, dir: &Path) -> Result<Vec<PathBuf>, LogError> {
    let mut paths = disk.list(dir).map_err(LogError::io(dir))?;
    paths.retain(|path| path.extension().is_some_and(|e| e == "log"));
    paths.sort();
    Ok(paths)
}

/// Reads a file and passes each record to `take`. If this is the `last` file, cuts off a torn tail.
///
/// # Errors
/// `Damaged` if a durable record cannot be read or `take` rejects it.
pub async fn open(
    disk: &impl Disk,
    path: &Path,
    last: bool,
    mut take: impl FnMut(&Record<'_>) -> Result<(), String>,
) -> Result<Segment, LogError> {
    let bytes = disk.read(path).map_err(LogError::io(path))?;
    let damaged = |offset: usize, why: &str| LogError::Damaged {
        path: path.to_owned(),
        offset: offset as u64,
        why: why.to_owned(),
    };
    let mut locations = Vec::new();
    let mut at = 0;
    while at < bytes.len() {
        match record::decode(&bytes[at..]) {
            Ok(found) => {
                take(&found).map_err(|why| damaged(at, &why))?;
                locations.push(RecordLocation {
                    index: found.index,
                    offset: at as u64,
                });
                at += found.len_bytes();
            }
            // The file is extended with zeros ahead of the records, so that a sync does not have to
            // update its length. If a record is missing here, the index of the next record reveals
            // it.
            Err(_) if is_preallocated(&bytes[at..]) => break,
            Err(why) if !last || record::later_record_shows_offset_was_synced(&bytes, at) => {
                return Err(damaged(at, why));
            }
            Err(_) => break,
        }
    }
    let torn_bytes = if is_preallocated(&bytes[at..]) {
        0
    } else {
        (bytes.len() - at) as u64
    };
    if torn_bytes > 0 {
        tracing::warn!(file = %path.display(), offset = at, torn_bytes, "truncated a torn write after a crash");
    }
    if last && is_planted(Fault::LastFileTrusted) {
        disk.open(path, OpenMode::Existing)
            .and_then(|mut file| file.set_len(at as u64))
            .map_err(LogError::io(path))?;
    } else if last {
        rewrite_file(disk, path, &bytes[..at]).await?;
    }
    Ok(Segment {
        path: path.to_owned(),
        locations,
        len_bytes: at as u64,
        torn_bytes,
    })
}

/// Returns true if `tail` is preallocated space that holds no record yet.
fn is_preallocated(tail: &[u8]) -> bool {
    tail.iter().all(|byte| *byte == 0)
}

/// Rewrites the last file. What was read may exist only in the page cache: the process was killed
/// before the sync, or the sync failed and the kernel marked the pages clean anyway. Another sync
/// would not detect that, but rewriting the data puts it on disk.
async fn rewrite_file(disk: &impl Disk, path: &Path, bytes: &[u8]) -> Result<(), LogError> {
    let temporary = path.with_extension("tmp");
    let mut file = disk
        .open(&temporary, OpenMode::Empty)
        .map_err(LogError::io(&temporary))?;
    file.append(bytes).map_err(LogError::io(&temporary))?;
    file.sync(SyncMode::All)
        .await
        .map_err(LogError::io(&temporary))?;
    drop(file);
    disk.rename(&temporary, path).map_err(LogError::io(path))?;
    durable::sync_dir(disk, path.parent().unwrap_or_else(|| Path::new("."))).await
}
