//! The Raft log on disk.
//!
//! One thread writes, and acknowledges a record only after `fdatasync`. The vote, the purge mark
//! and the snapshot are replaced by rename. On open, a torn tail is cut off. Any other damage makes
//! the node refuse to start, with an error that names the file and the offset.

mod catalog;
pub mod disk;
pub mod durable;
mod memory;
pub mod record;
pub mod segment;
mod writer;

pub use disk::DiskLog;
pub use writer::SEGMENT_BYTES;

use std::path::PathBuf;

/// Why the log cannot be opened or written.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    #[error("{}: {error}", path.display())]
    Io {
        /// The file or directory that could not be accessed.
        path: PathBuf,
        error: std::io::Error,
    },
    /// Data that was durable is missing or unreadable.
    #[error(
        "{} is damaged at byte {offset}: {why}; this node cannot start. Restore the file, or empty the data folder. The node then joins again under a new id, which needs a majority of the nodes",
        path.display()
    )]
    Damaged {
        path: PathBuf,
        /// Start of the damaged record.
        offset: u64,
        why: String,
    },
    /// Another process uses the directory.
    #[error("{} is in use by another node; each node needs its own data folder", path.display())]
    InUse {
        /// The data directory.
        path: PathBuf,
    },
}

impl LogError {
    pub(crate) fn io(path: &std::path::Path) -> impl FnOnce(std::io::Error) -> Self + '_ {
        move |error| Self::Io {
            path: path.to_owned(),
            error,
        }
    }
}

impl From<LogError> for std::io::Error {
    fn from(error: LogError) -> Self {
        match error {
            LogError::Damaged { .. } => {
                Self::new(std::io::ErrorKind::InvalidData, error.to_string())
            }
            _ => Self::other(error.to_string()),
        }
    }
}

#[cfg(test)]
mod corruption_tests;
#[cfg(test)]
mod tests;
