//! The record of a node's id. It lies beside the log, so that both are lost together.

use crate::disk::RealDisk;
use crate::log::{LogError, durable};
use crate::node::{NodeError, random_number};
use picket_core::membership::successor_id;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

const RECORD_FILE: &str = "seat";
/// A restored state waits in this subfolder until the node may found its group.
const RESTORED_FOLDER: &str = "restored";

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct SeatRecord {
    pub ticket: u64,
    /// `None` until the node has joined or founded a group. It runs no Raft before that.
    pub id: Option<u64>,
    /// The restore epoch of that group.
    pub restore_epoch: u64,
    /// On the founder: the ticket of each seat at that time.
    pub founders: BTreeMap<u64, u64>,
}

/// Reads the record, or creates it. Moves data from before `restore_epoch` to another folder.
pub(super) async fn open(
    dir: &Path,
    seat: u64,
    restore_epoch: u64,
) -> Result<SeatRecord, NodeError> {
    match read(dir, seat)? {
        Some(record) if record.id.is_none() || record.restore_epoch >= restore_epoch => {
            return Ok(record);
        }
        Some(_) => {
            let kept = dir.with_extension(format!("before-restore-{restore_epoch}"));
            fs::rename(dir, &kept).map_err(LogError::io(&kept))?;
            tracing::warn!(to = %kept.display(), "a restore was ordered; moved the old data away");
        }
        None => {}
    }
    let record = SeatRecord {
        ticket: successor_id(seat, random_number(seat)?),
        ..SeatRecord::default()
    };
    fs::create_dir_all(dir).map_err(LogError::io(dir))?;
    write(dir, &record).await?;
    Ok(record)
}

fn read(dir: &Path, seat: u64) -> Result<Option<SeatRecord>, LogError> {
    let path = dir.join(RECORD_FILE);
    let Some(bytes) = durable::read_verified(&RealDisk, &path)? else {
        // Earlier releases and `picket restore` write no record.
        let has_data = dir.join("vote").exists() || dir.join("snapshot").exists();
        return Ok(has_data.then(|| SeatRecord {
            id: Some(seat),
            ..SeatRecord::default()
        }));
    };
    let record = serde_json::from_slice(&bytes).map_err(|error| LogError::Damaged {
        path,
        offset: 0,
        why: error.to_string(),
    });
    record.map(Some)
}

pub(super) async fn write(dir: &Path, record: &SeatRecord) -> Result<(), LogError> {
    let path = dir.join(RECORD_FILE);
    let json = serde_json::to_vec(record).map_err(|error| LogError::io(&path)(error.into()))?;
    durable::replace_file(&RealDisk, &path, &[&json]).await
}

/// Stores the settings of the group, which take the place of the configured ones.
pub(super) async fn write_settings(dir: &Path, json: &str) -> Result<(), LogError> {
    durable::replace_file(&RealDisk, &dir.join("settings"), &[json.as_bytes()]).await
}

/// Deletes what an earlier attempt restored, and returns the folder for the next.
pub(super) fn clear_restored(dir: &Path) -> Result<PathBuf, LogError> {
    let restored = dir.join(RESTORED_FOLDER);
    match fs::remove_dir_all(&restored) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(LogError::io(&restored)(error))
        }
        _ => Ok(restored),
    }
}

/// Moves the restored files into place. The next [`write`] syncs the folder.
pub(super) fn adopt_restored(dir: &Path) -> Result<(), LogError> {
    let restored = dir.join(RESTORED_FOLDER);
    let adopt = || -> io::Result<()> {
        for file in fs::read_dir(&restored)? {
            let file = file?;
            fs::rename(file.path(), dir.join(file.file_name()))?;
        }
        fs::remove_dir(&restored)
    };
    adopt().map_err(LogError::io(&restored))
}
