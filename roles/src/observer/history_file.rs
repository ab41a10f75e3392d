//! Keeps the observer's history of changes in a file, so that it survives a restart.

use picket_inventory::History;
use picket_kubernetes::SharedHistory;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufReader, BufWriter};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A crash loses little, because the next lists reveal what differs from the saved objects.
const SAVE_INTERVAL: Duration = Duration::from_secs(60);

/// Returns the saved history, or an empty one if there is none that can be read.
pub fn load(path: &Path, config_map_namespaces: BTreeSet<String>) -> History {
    let restore = |file| History::restore(BufReader::new(file), config_map_namespaces.clone());
    let restored = File::open(path).and_then(restore);
    restored.unwrap_or_else(|error| {
        if error.kind() != io::ErrorKind::NotFound {
            let path = path.display();
            tracing::warn!(%error, %path, "cannot read the history of changes; starting a new one");
        }
        History::new(rand::random(), config_map_namespaces)
    })
}

#[derive(Clone)]
pub struct HistoryFile {
    pub path: PathBuf,
    pub history: SharedHistory,
}

impl HistoryFile {
    pub async fn save_regularly(self) {
        loop {
            tokio::time::sleep(SAVE_INTERVAL).await;
            self.clone().save().await;
        }
    }

    /// Logs a failure, because the observer works without the file.
    pub async fn save(self) {
        let path = self.path.display().to_string();
        let written = tokio::task::spawn_blocking(move || self.write()).await;
        if let Err(error) = written.unwrap_or_else(|error| Err(error.into())) {
            tracing::warn!(%error, path, "cannot save the history of changes");
        }
    }

    fn write(&self) -> io::Result<()> {
        if let Some(folder) = self.path.parent() {
            std::fs::create_dir_all(folder)?;
        }
        picket_files::write_atomically_with(&self.path, 0o600, |file| {
            self.history.save(BufWriter::new(file))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn saved(history: &History) -> Vec<u8> {
        let mut bytes = Vec::new();
        history.save(&mut bytes).unwrap();
        bytes
    }

    #[test]
    fn damaged_file_gives_a_new_history_with_a_new_key() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("history.jsonl");
        let whole = saved(&load(&path, [].into()));
        let cut = [&whole[..], b"{\"change\":{"].concat();
        for (content, is_kept) in [
            (&whole[..], true),
            (&cut[..], false),
            (&b""[..], false),
            (&b"\xff\0"[..], false),
        ] {
            std::fs::write(&path, content).unwrap();
            assert_eq!(saved(&load(&path, [].into())) == whole, is_kept);
        }
    }
}
