//! The format of a backup file: a header and the state in chunks. Each is stored as a log record
//! with a checksum, so that an error can name the damaged offset.

use crate::log::record;
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

const FORMAT_NAME: &str = "picket-backup";
/// Increase this when older versions would misread the file.
const FORMAT_VERSION: u32 = 1;
const CHUNK_BYTES: usize = 1 << 20;
/// Maximum size of a file to read.
const FILE_MAX_BYTES: u64 = 1 << 30;

/// The header of a backup file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupHeader {
    format: String,
    version: u32,
    /// Digest of the CA certificate of the cluster that was backed up.
    pub cluster_id: String,
    /// The public key that verified permits, in hex.
    pub permit_key: String,
    /// When the backup was taken, on the coordinator's replicated clock.
    pub taken_at: Timestamp,
    /// The operator who requested the backup.
    pub taken_by: String,
    /// Id of the node that wrote the backup.
    pub node: u64,
    /// Revision of the ledger. The backup contains everything up to it.
    pub revision: u64,
    /// The group's restore epoch at the time of the backup. Every restore increases the epoch.
    pub restore_epoch: u64,
    state_bytes: u64,
    state_sha256: String,
}

/// Header fields that [`Backup::new`] cannot derive from the state. See [`BackupHeader`].
#[derive(Clone, Debug)]
pub struct BackupMetadata {
    pub cluster_id: String,
    pub permit_key: String,
    pub taken_at: Timestamp,
    pub taken_by: String,
    pub node: u64,
    pub revision: u64,
    pub restore_epoch: u64,
}

/// A backup whose checksums were verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backup {
    pub head: BackupHeader,
    /// The state as JSON.
    pub state: Vec<u8>,
}

/// Why a backup file cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error("{}: {error}", path.display())]
    Io {
        /// The file or directory that could not be accessed.
        path: PathBuf,
        error: io::Error,
    },
    /// The file is a backup, but its content is damaged.
    #[error("{} is damaged at byte {offset}: {why}; use another backup", path.display())]
    Damaged {
        path: PathBuf,
        /// Start of the damaged record.
        offset: u64,
        why: String,
    },
    /// The file is not a backup, or has an unsupported format version.
    #[error("{} is not a backup that this version of picket can read: {why}", path.display())]
    Unsupported {
        path: PathBuf,
        /// What the file lacks or contains instead.
        why: String,
    },
}

impl BackupError {
    fn io(path: &Path) -> impl FnOnce(io::Error) -> Self + '_ {
        move |error| Self::Io {
            path: path.to_owned(),
            error,
        }
    }
}

impl Backup {
    #[must_use]
    pub fn new(metadata: BackupMetadata, state: Vec<u8>) -> Self {
        let BackupMetadata {
            cluster_id,
            permit_key,
            taken_at,
            taken_by,
            node,
            revision,
            restore_epoch,
        } = metadata;
        let (state_bytes, state_sha256) = (state.len() as u64, hex::encode(Sha256::digest(&state)));
        let head = BackupHeader {
            format: FORMAT_NAME.to_owned(),
            version: FORMAT_VERSION,
            cluster_id,
            permit_key,
            taken_at,
            taken_by,
            node,
            revision,
            restore_epoch,
            state_bytes,
            state_sha256,
        };
        Self { head, state }
    }

    /// Encodes the backup as a file.
    ///
    /// # Errors
    /// Returns an error if the header cannot be serialised.
    pub fn to_bytes(&self) -> Result<Vec<u8>, serde_json::Error> {
        let mut out = Vec::with_capacity(
            self.state.len() + self.state.len() / CHUNK_BYTES * record::HEADER_BYTES + 4096,
        );
        record::encode(&mut out, 0, 0, &serde_json::to_vec(&self.head)?);
        for (chunk, index) in self.state.chunks(CHUNK_BYTES).zip(1..) {
            record::encode(&mut out, 0, index, chunk);
        }
        Ok(out)
    }

    /// Decodes what [`Self::to_bytes`] wrote. `path` is used only in errors.
    ///
    /// # Errors
    /// `Damaged` with the offset, or `Unsupported` if this is not a backup file.
    pub fn from_bytes(path: &Path, bytes: &[u8]) -> Result<Self, BackupError> {
        let damaged = |offset: usize, why: &str| BackupError::Damaged {
            path: path.to_owned(),
            offset: offset as u64,
            why: why.to_owned(),
        };
        let unsupported = |why: String| BackupError::Unsupported {
            path: path.to_owned(),
            why,
        };
        if !record::starts_with_magic(bytes) {
            return Err(unsupported(
                "it does not start with the magic bytes of a backup".to_owned(),
            ));
        }
        let first = record::decode(bytes).map_err(|why| damaged(0, why))?;
        let value: serde_json::Value = serde_json::from_slice(first.payload)
            .map_err(|_| unsupported("it has no header".to_owned()))?;
        if value["format"] != FORMAT_NAME {
            return Err(unsupported("its header names another format".to_owned()));
        }
        if value["version"] != FORMAT_VERSION {
            return Err(unsupported(format!(
                "it has format version {}, expected {FORMAT_VERSION}: use the release of picket that \
                 wrote it",
                value["version"]
            )));
        }
        let head: BackupHeader =
            serde_json::from_value(value).map_err(|e| damaged(0, &e.to_string()))?;
        let mut at = first.len_bytes();
        let mut state = Vec::new();
        for index in 1.. {
            if state.len() as u64 >= head.state_bytes {
                break;
            }
            let chunk = record::decode(&bytes[at..]).map_err(|why| damaged(at, why))?;
            if chunk.index != index {
                return Err(damaged(
                    at,
                    &format!("found chunk {}, expected chunk {index}", chunk.index),
                ));
            }
            state.extend_from_slice(chunk.payload);
            at += chunk.len_bytes();
        }
        if at != bytes.len() {
            return Err(damaged(at, "unexpected data after the last chunk"));
        }
        if state.len() as u64 != head.state_bytes
            || hex::encode(Sha256::digest(&state)) != head.state_sha256
        {
            return Err(damaged(
                0,
                "the state does not match the digest in the header",
            ));
        }
        Ok(Self { head, state })
    }
}

/// Reads and verifies a backup file.
pub fn read(path: &Path) -> Result<Backup, BackupError> {
    let length = fs::metadata(path).map_err(BackupError::io(path))?.len();
    if length > FILE_MAX_BYTES {
        let why = format!("its size of {length} bytes exceeds the limit of {FILE_MAX_BYTES}");
        return Err(BackupError::Unsupported {
            path: path.to_owned(),
            why,
        });
    }
    Backup::from_bytes(path, &fs::read(path).map_err(BackupError::io(path))?)
}

/// Writes a backup file atomically: after a power failure, the path holds either the old file or
/// the whole new one.
pub fn save(path: &Path, bytes: &[u8]) -> Result<(), BackupError> {
    picket_files::write_atomically(path, bytes, 0o666).map_err(BackupError::io(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample_backup(state_bytes: usize) -> Backup {
        let metadata = BackupMetadata {
            cluster_id: "c".into(),
            permit_key: "k".into(),
            taken_at: Timestamp(7),
            taken_by: "human:kim".into(),
            node: 2,
            revision: 9,
            restore_epoch: 1,
        };
        Backup::new(
            metadata,
            (0..state_bytes).map(|i| (i % 251) as u8).collect(),
        )
    }

    fn parse_backup(bytes: &[u8]) -> Result<Backup, BackupError> {
        Backup::from_bytes(Path::new("b"), bytes)
    }

    #[test]
    fn round_trips_any_length() {
        for length in [
            0,
            1,
            CHUNK_BYTES - 1,
            CHUNK_BYTES,
            CHUNK_BYTES + 1,
            3 * CHUNK_BYTES,
        ] {
            let whole = sample_backup(length);
            assert_eq!(
                parse_backup(&whole.to_bytes().unwrap()).unwrap(),
                whole,
                "{length}"
            );
        }
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("backup");
        for length in [10, 20] {
            save(&path, &sample_backup(length).to_bytes().unwrap()).unwrap();
            assert_eq!(read(&path).unwrap(), sample_backup(length));
        }
        assert_eq!(
            fs::read_dir(dir.path()).unwrap().count(),
            1,
            "no temporary file is left"
        );
    }

    #[test]
    fn detects_and_locates_damage() {
        let bytes = sample_backup(2 * CHUNK_BYTES + 77).to_bytes().unwrap();
        let head_end = record::decode(&bytes).unwrap().len_bytes();
        let second = head_end + record::HEADER_BYTES + CHUNK_BYTES;
        for at in (4..bytes.len())
            .step_by(9_973)
            .chain([4, head_end, second, bytes.len() - 1])
        {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            let Err(BackupError::Damaged { offset, .. }) = parse_backup(&changed) else {
                panic!("byte {at}")
            };
            assert!(
                offset as usize <= at && at - offset as usize <= record::HEADER_BYTES + CHUNK_BYTES,
                "byte {at}: {offset}"
            );
        }
        for length in [4, 50, head_end, second - 1, second, bytes.len() - 1] {
            assert!(
                matches!(
                    parse_backup(&bytes[..length]),
                    Err(BackupError::Damaged { .. })
                ),
                "a backup truncated to {length} bytes should be reported as damaged"
            );
        }
        let mut longer = bytes.clone();
        longer.push(0);
        let Err(BackupError::Damaged { offset, .. }) = parse_backup(&longer) else {
            panic!()
        };
        assert_eq!(offset as usize, bytes.len());
        // Mix in chunks of another backup.
        let mut mixed = bytes[..second].to_vec();
        mixed.extend_from_slice(&sample_backup(2 * CHUNK_BYTES + 78).to_bytes().unwrap()[second..]);
        assert!(matches!(
            parse_backup(&mixed),
            Err(BackupError::Damaged { .. })
        ));
    }

    #[test]
    fn distinguishes_other_files_from_damaged_backups() {
        let unsupported =
            |bytes: &[u8]| matches!(parse_backup(bytes), Err(BackupError::Unsupported { .. }));
        assert!(unsupported(b"") && unsupported(b"PK") && unsupported(b"{\"some\":\"json\"}"));
        let record_of = |payload: &[u8]| {
            let mut out = Vec::new();
            record::encode(&mut out, 0, 0, payload);
            out
        };
        assert!(
            unsupported(&record_of(b"an entry of the log"))
                && unsupported(&record_of(br#"{"format":"other"}"#))
        );
        let later =
            parse_backup(&record_of(br#"{"format":"picket-backup","version":2}"#)).unwrap_err();
        assert!(later.to_string().contains("version 2"), "{later}");
    }
}
