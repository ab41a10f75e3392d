//! The actuator's journal on disk: one file per entry, and the highest fencing token seen per
//! scope.

use picket_core::ids::EntryId;
use picket_core::ports::{Journal, JournalEntry, PortError, PortResult};
use picket_core::scope::{FencingToken, Scope};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

/// A journal in a folder. Actuators must not share a folder.
#[derive(Debug)]
pub struct FileJournal {
    folder: PathBuf,
    marks: Mutex<BTreeMap<Scope, FencingToken>>,
}

const HIGH_WATER_MARKS_FILE: &str = "high-water-marks.json";

fn damaged_file_error(path: &Path, why: impl ToString) -> PortError {
    PortError::Damaged {
        what: path.display().to_string(),
        why: why.to_string(),
    }
}

fn unavailable_file_error(path: &Path, why: &std::io::Error) -> PortError {
    PortError::Unavailable {
        what: path.display().to_string(),
        why: why.to_string(),
    }
}

impl FileJournal {
    /// Opens or creates the folder.
    ///
    /// # Errors
    /// Returns an error if the folder cannot be created or its contents cannot be read.
    pub fn open(folder: impl Into<PathBuf>) -> PortResult<Self> {
        let folder = folder.into();
        fs::create_dir_all(&folder).map_err(|e| unavailable_file_error(&folder, &e))?;
        let path = folder.join(HIGH_WATER_MARKS_FILE);
        let marks = match fs::read(&path) {
            Ok(bytes) => {
                serde_json::from_slice(&bytes).map_err(|e| damaged_file_error(&path, e))?
            }
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => BTreeMap::new(),
            Err(error) => return Err(unavailable_file_error(&path, &error)),
        };
        Ok(Self {
            folder,
            marks: Mutex::new(marks),
        })
    }

    /// Replaces a file atomically, so that a crash leaves either the old or the new content.
    fn replace_file(&self, name: &str, bytes: &[u8]) -> PortResult<()> {
        let path = self.folder.join(name);
        picket_files::write_atomically(&path, bytes, 0o666)
            .map_err(|e| unavailable_file_error(&path, &e))
    }

    fn entry_file_name(entry: &EntryId) -> String {
        format!(
            "{}.entry.json",
            picket_core::signal::sanitize_subject_token(entry.as_str())
        )
    }
}

impl Journal for FileJournal {
    async fn write(&self, entry: &JournalEntry) -> PortResult<()> {
        let bytes = serde_json::to_vec(entry).map_err(|e| damaged_file_error(&self.folder, e))?;
        self.replace_file(&Self::entry_file_name(entry.entry()), &bytes)
    }

    async fn open_entries(&self) -> PortResult<Vec<JournalEntry>> {
        let listing =
            fs::read_dir(&self.folder).map_err(|e| unavailable_file_error(&self.folder, &e))?;
        let mut paths: Vec<_> = listing
            .filter_map(Result::ok)
            .map(|f| f.path())
            .filter(|p| p.to_string_lossy().ends_with(".entry.json"))
            .collect();
        paths.sort();
        paths
            .into_iter()
            .map(|path| {
                let bytes = fs::read(&path).map_err(|e| unavailable_file_error(&path, &e))?;
                serde_json::from_slice(&bytes).map_err(|e| damaged_file_error(&path, e))
            })
            .collect()
    }

    async fn forget(&self, entry: &EntryId) -> PortResult<()> {
        let path = self.folder.join(Self::entry_file_name(entry));
        match fs::remove_file(&path) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(unavailable_file_error(&path, &error))
            }
            _ => Ok(()),
        }
    }

    async fn raise(&self, scope: &Scope, token: FencingToken) -> PortResult<bool> {
        let mut marks = self
            .marks
            .lock()
            .unwrap_or_else(std::sync::PoisonError::into_inner);
        match marks.get(scope) {
            Some(seen) if *seen > token => return Ok(false),
            Some(seen) if *seen == token => return Ok(true),
            _ => {}
        }
        let mut raised = marks.clone();
        raised.insert(scope.clone(), token);
        let bytes = serde_json::to_vec(&raised).map_err(|e| damaged_file_error(&self.folder, e))?;
        self.replace_file(HIGH_WATER_MARKS_FILE, &bytes)?;
        *marks = raised;
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::action::{Action, Digest, Remediation};
    use picket_core::cause::Cause;
    use picket_core::claim::ClaimRequest;
    use picket_core::ids::{AgentKind, ServiceId};
    use picket_core::outcome::ObjectRef;
    use picket_core::ports::TargetSnapshot;
    use picket_core::proposal::{Proposal, Work};
    use picket_core::severity::Severity;
    use picket_core::time::Timestamp;

    fn sample_proposal(action: Action) -> Proposal {
        Proposal {
            id: "p".into(),
            agent: AgentKind::Sre,
            incident: "i".into(),
            cause: Cause::StuckProcess,
            severity: Severity::Three,
            confidence: 0.95,
            services_degraded: 1,
            symptoms: Vec::new(),
            action,
            evidence_echo: Timestamp(0),
            replay: false,
            monthly_saving_usd: None,
            sentence: String::new(),
            model: None,
            approval_reasons: Vec::new(),
            awaits_model: false,
        }
    }

    #[tokio::test]
    async fn fencing_tokens_and_entries_survive_restart() {
        let folder = tempfile::tempdir().unwrap();
        let scope = Scope::Namespace("east".into(), "shop".into());
        let service = ServiceId::new("east", "shop", "cart");
        let before = TargetSnapshot {
            object: ObjectRef::default(),
            resource_version: "7".into(),
            token: None,
            content: serde_json::Value::Null,
        };
        let work = Work::Do {
            action: Action {
                service,
                remediation: Remediation::RolloutRestart,
            },
        };
        let entry = JournalEntry {
            claim: ClaimRequest {
                entry: "act-1".into(),
                digest: work.digest(),
                actuator_epoch: 2,
                before_digest: before.digest(),
                audit_hash: Digest::of(b"audit"),
            },
            proposal: Box::new(sample_proposal(work.action().clone())),
            work,
            cost_pods: 1,
            token: FencingToken(3),
            before,
            report: None,
            at: Timestamp(5),
        };
        let journal = FileJournal::open(folder.path()).unwrap();
        assert!(journal.raise(&scope, FencingToken(3)).await.unwrap());
        journal.write(&entry).await.unwrap();
        let again = FileJournal::open(folder.path()).unwrap();
        assert!(
            !again.raise(&scope, FencingToken(2)).await.unwrap(),
            "a lower fencing token should still be refused after a restart"
        );
        assert!(again.raise(&scope, FencingToken(3)).await.unwrap());
        assert_eq!(
            again.open_entries().await.unwrap(),
            std::slice::from_ref(&entry)
        );
        again.forget(entry.entry()).await.unwrap();
        again.forget(entry.entry()).await.unwrap();
        assert_eq!(again.open_entries().await.unwrap(), []);
    }
}
