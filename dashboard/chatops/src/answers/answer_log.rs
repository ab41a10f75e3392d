//! Records in a small file which diagnoses were sent in reply to alerts, so that they are not sent
//! again after a restart.

use picket_core::ports::{PortError, PortResult};
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

/// Maximum number of sent diagnoses in the log. The oldest are removed first, because their
/// incidents ended long ago.
const LOGGED_REPLIES_MAX: usize = 4096;
/// Maximum number of diagnoses that one receiver gets for one incident. This limits the number of
/// messages if the diagnosis keeps changing.
const REPLIES_PER_INCIDENT_MAX: usize = 3;

/// Records which diagnoses were sent in reply to alerts, and to which receivers.
#[derive(Debug)]
pub struct AlertReplyLog {
    path: PathBuf,
    answers: Mutex<VecDeque<AlertReplyKey>>,
}

/// Identifies a sent diagnosis as (receiver, incident id, verdict).
type AlertReplyKey = (String, String, String);

impl AlertReplyLog {
    /// Opens the file, or starts with an empty record if the file does not exist.
    ///
    /// # Errors
    /// `Unavailable` if the file cannot be read, `Damaged` if its content is invalid.
    pub fn open(path: PathBuf) -> PortResult<Self> {
        let answers = read_json_or_default(&path)?;
        Ok(Self {
            path,
            answers: Mutex::new(answers),
        })
    }

    /// Returns true if the receiver `to` already got this diagnosis (`verdict`), or has got the
    /// maximum number of diagnoses for the incident.
    #[must_use]
    pub fn should_skip(&self, to: &str, incident: &str, verdict: &str) -> bool {
        let answers = self.answers.lock().unwrap_or_else(PoisonError::into_inner);
        let mut same = answers
            .iter()
            .filter(|(a, b, _)| a == to && b == incident)
            .peekable();
        same.peek().is_some()
            && (same.clone().any(|(_, _, known)| known == verdict)
                || same.count() >= REPLIES_PER_INCIDENT_MAX)
    }

    /// Records that a diagnosis was sent to the receiver `to`. If the file cannot be written, the
    /// record remains in memory.
    ///
    /// # Errors
    /// `Unavailable` if the file cannot be written.
    pub fn record(&self, to: &str, incident: &str, verdict: &str) -> PortResult<()> {
        let mut answers = self.answers.lock().unwrap_or_else(PoisonError::into_inner);
        answers.push_back((to.to_owned(), incident.to_owned(), verdict.to_owned()));
        while answers.len() > LOGGED_REPLIES_MAX {
            answers.pop_front();
        }
        write_json(&self.path, &*answers)
    }
}

/// Reads a JSON file. Returns the default value if the file does not exist.
pub(super) fn read_json_or_default<T: serde::de::DeserializeOwned + Default>(
    path: &Path,
) -> PortResult<T> {
    match std::fs::read(path) {
        Ok(bytes) => serde_json::from_slice(&bytes).map_err(|e| PortError::Damaged {
            what: path.display().to_string(),
            why: format!("{e}; move it away to continue (alerts will be answered again)"),
        }),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(T::default()),
        Err(error) => Err(PortError::Unavailable {
            what: path.display().to_string(),
            why: error.to_string(),
        }),
    }
}

pub(super) fn write_json<T: serde::Serialize>(path: &Path, value: &T) -> PortResult<()> {
    let failed = |why: String| PortError::Unavailable {
        what: path.display().to_string(),
        why,
    };
    let bytes = serde_json::to_vec(value).map_err(|e| failed(e.to_string()))?;
    picket_files::write_atomically(path, &bytes, 0o666).map_err(|e| failed(e.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_answers_per_verdict_and_incident() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("answered.json");
        let answer_log = AlertReplyLog::open(path.clone()).unwrap();
        assert!(!answer_log.should_skip("grafana", "i1", "a"));
        answer_log.record("grafana", "i1", "a").unwrap();
        let answer_log = AlertReplyLog::open(path.clone()).unwrap();
        assert!(
            answer_log.should_skip("grafana", "i1", "a")
                && !answer_log.should_skip("thread", "i1", "a")
                && !answer_log.should_skip("grafana", "i2", "a")
        );
        for verdict in ["b", "c"] {
            assert!(!answer_log.should_skip("grafana", "i1", verdict));
            answer_log.record("grafana", "i1", verdict).unwrap();
        }
        assert!(answer_log.should_skip("grafana", "i1", "d"));
        std::fs::write(&path, "{").unwrap();
        assert!(matches!(
            AlertReplyLog::open(path),
            Err(PortError::Damaged { .. })
        ));
    }
}
