//! Atomic replacement of whole files: after a power failure, a reader finds the old or the new
//! content.

use super::LogError;
use crate::disk::{Disk, OpenFile as _, OpenMode, SyncMode};
use sha2::{Digest as _, Sha256};
use std::path::{Path, PathBuf};

/// Syncs a directory, so that the files created, renamed or removed in it survive a crash.
pub async fn sync_dir(disk: &impl Disk, dir: &Path) -> Result<(), LogError> {
    disk.sync_dir(dir).await.map_err(LogError::io(dir))
}

/// Replaces the file with a SHA-256 line followed by `parts`. Writes a temporary file, syncs it,
/// renames it and syncs the directory.
pub async fn replace_file(disk: &impl Disk, path: &Path, parts: &[&[u8]]) -> Result<(), LogError> {
    let dir = path.parent().unwrap_or_else(|| Path::new("."));
    let (temporary, mut file) = write_temporary(disk, path, parts)?;
    file.sync(SyncMode::All)
        .await
        .map_err(LogError::io(&temporary))?;
    drop(file);
    disk.rename(&temporary, path).map_err(LogError::io(path))?;
    sync_dir(disk, dir).await
}

/// Same as [`replace_file`], but without syncing. Only used for fault injection in tests.
pub(crate) fn replace_file_unsynced(
    disk: &impl Disk,
    path: &Path,
    parts: &[&[u8]],
) -> Result<(), LogError> {
    let (temporary, _) = write_temporary(disk, path, parts)?;
    disk.rename(&temporary, path).map_err(LogError::io(path))
}

fn write_temporary<D: Disk>(
    disk: &D,
    path: &Path,
    parts: &[&[u8]],
) -> Result<(PathBuf, D::File), LogError> {
    let temporary = path.with_extension("tmp");
    let mut file = disk
        .open(&temporary, OpenMode::Empty)
        .map_err(LogError::io(&temporary))?;
    let sum = parts
        .iter()
        .fold(Sha256::new(), |sum, part| sum.chain_update(part))
        .finalize();
    let header = format!("{}\n", hex::encode(sum));
    for bytes in std::iter::once(header.as_bytes()).chain(parts.iter().copied()) {
        file.append(bytes).map_err(LogError::io(&temporary))?;
    }
    Ok((temporary, file))
}

/// Reads a file written by [`replace_file`]. Returns `None` if it does not exist.
///
/// # Errors
/// `Damaged` if the checksum does not match.
pub fn read_verified(disk: &impl Disk, path: &Path) -> Result<Option<Vec<u8>>, LogError> {
    let mut bytes = match disk.read(path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => {
            return Err(LogError::Io {
                path: path.to_owned(),
                error,
            });
        }
    };
    let damaged = |offset, why: &str| LogError::Damaged {
        path: path.to_owned(),
        offset,
        why: why.to_owned(),
    };
    let end = bytes
        .iter()
        .position(|b| *b == b'\n')
        .ok_or_else(|| damaged(0, "its checksum line is missing"))?;
    let content = bytes.split_off(end + 1);
    if hex::encode(Sha256::digest(&content)).as_bytes() != &bytes[..end] {
        return Err(damaged(end as u64 + 1, "its checksum does not match"));
    }
    Ok(Some(content))
}
