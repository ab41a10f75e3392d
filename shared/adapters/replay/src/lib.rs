//! Reads recorded telemetry (the NAB and PetShop data sets, or stored OTLP), and turns it into the
//! signals that a gateway would publish.

mod nab;
mod open;
mod petshop;
mod recording;
mod stored;
#[cfg(test)]
mod tests;

pub use open::open_recordings;
pub use recording::{Moment, Point, Recording};
pub use stored::StoredRequest;

use std::path::{Path, PathBuf};

/// Why a recording cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    /// A file cannot be read.
    #[error("{path}: {error}")]
    Io {
        path: PathBuf,
        error: std::io::Error,
    },
    /// A line cannot be parsed.
    #[error("{path}, line {line}: {why}")]
    Malformed {
        path: PathBuf,
        /// Counted from 1.
        line: usize,
        why: String,
    },
    /// No file has a supported format.
    #[error(
        "{path} holds no recording: expected OTLP requests in JSON as the Collector's file \
         exporter writes them, tables with the columns `timestamp` and `value`, or PetShop's \
         `metrics.csv`, in a directory or packed as .tar.xz, .tar.gz or .tar"
    )]
    Unknown { path: PathBuf },
    #[error(
        "{path} cannot be unpacked by `tar`: {why} (Debian, Ubuntu: `apt-get install tar \
         xz-utils`)"
    )]
    Unpack {
        path: PathBuf,
        /// The error output of `tar`.
        why: String,
    },
}

/// What spreadsheets and data tools write for a missing measurement.
const GAPS: [&str; 6] = ["", "n/a", "#n/a", "na", "nan", "null"];

fn is_gap(cell: &str) -> bool {
    GAPS.iter().any(|gap| cell.trim().eq_ignore_ascii_case(gap))
}

fn read_text_file(path: &Path) -> Result<String, ReplayError> {
    picket_files::read_text_up_to(path, picket_files::table::TABLE_BYTES_MAX).map_err(|error| {
        ReplayError::Io {
            path: path.to_owned(),
            error,
        }
    })
}
