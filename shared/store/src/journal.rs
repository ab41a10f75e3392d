//! A file that holds batches while the database is unavailable.

use crate::decision::RecordBatch;
use crate::sqlite::create_private_parent_folder;
use picket_core::ports::{PortError, PortResult};
use std::fs::{File, OpenOptions};
use std::io::{BufRead as _, BufReader, ErrorKind, Seek as _, SeekFrom, Write as _};
use std::path::PathBuf;

/// Holds one batch per line, in order. Only one process can use a journal at a time.
#[derive(Debug)]
pub struct BatchJournal {
    path: PathBuf,
    bytes_max: u64,
    open: Option<OpenFile>,
}

#[derive(Debug)]
struct OpenFile {
    file: File,
    /// Size of all complete lines, in bytes.
    written: u64,
    /// Size of the lines that the database has already stored, in bytes.
    consumed: u64,
}

impl BatchJournal {
    /// Creates a journal at `path`. The file is created at first use, and never exceeds `bytes_max`
    /// bytes.
    #[must_use]
    pub fn new(path: impl Into<PathBuf>, bytes_max: u64) -> Self {
        Self {
            path: path.into(),
            bytes_max,
            open: None,
        }
    }

    pub const fn bytes_max(&self) -> u64 {
        self.bytes_max
    }

    /// Returns the size of the batches that are not yet in the database, in bytes. Returns 0 before
    /// the file is first opened.
    #[must_use]
    pub fn pending_bytes(&self) -> u64 {
        self.open
            .as_ref()
            .map_or(0, |open| open.written - open.consumed)
    }

    /// Appends a batch. `Ok` means that the batch is durable.
    ///
    /// # Errors
    /// Returns `Full` if the journal has no room left, and `Unavailable` if the write fails. In
    /// both cases the journal does not contain the batch.
    pub fn append(&mut self, batch: &RecordBatch) -> PortResult<()> {
        let what = self.description();
        let mut line = serde_json::to_vec(batch).expect("serialization cannot fail");
        line.push(b'\n');
        let bytes_max = self.bytes_max;
        let open = self.ensure_open()?;
        if open.written + line.len() as u64 > bytes_max {
            return Err(PortError::Full {
                what,
                retry_after_ms: 5_000,
            });
        }
        let added = open
            .file
            .seek(SeekFrom::Start(open.written))
            .and_then(|_| open.file.write_all(&line))
            .and_then(|()| open.file.sync_data());
        if let Err(error) = added {
            // Removes the incomplete line, so that the next batch starts on a new line. If this
            // fails too, the next batch overwrites it.
            _ = open.file.set_len(open.written);
            return Err(PortError::Unavailable {
                what,
                why: error.to_string(),
            });
        }
        open.written += line.len() as u64;
        Ok(())
    }

    /// Returns the oldest waiting batch and its size in bytes. Pass the size to [`Self::remove_oldest`]
    /// after the database has stored the batch. Moves damaged lines to a file beside the journal.
    ///
    /// # Errors
    /// Returns `Unavailable` if a file cannot be read or written.
    pub fn peek_oldest(&mut self) -> PortResult<Option<(RecordBatch, u64)>> {
        loop {
            let what = self.description();
            let open = self.ensure_open()?;
            if open.consumed == open.written {
                return Ok(None);
            }
            let mut line = Vec::new();
            let read = open
                .file
                .seek(SeekFrom::Start(open.consumed))
                .and_then(|_| BufReader::new(&open.file).read_until(b'\n', &mut line));
            read.map_err(|error| PortError::Unavailable {
                what: what.clone(),
                why: error.to_string(),
            })?;
            match serde_json::from_slice(&line) {
                Ok(batch) => return Ok(Some((batch, line.len() as u64))),
                Err(error) => {
                    let aside = self.path.with_extension("damaged");
                    let to = aside.display();
                    tracing::error!(%error, %to, "moved a damaged journal line to another file");
                    let moved = OpenOptions::new()
                        .create(true)
                        .append(true)
                        .open(aside)
                        .and_then(|mut file| file.write_all(&line));
                    moved.map_err(|error| PortError::Unavailable {
                        what,
                        why: error.to_string(),
                    })?;
                    self.remove_oldest(line.len() as u64)?;
                }
            }
        }
    }

    /// Removes the oldest batch, whose size is `bytes`. After a crash, the journal returns some
    /// batches again. Writing them again does not change the store.
    ///
    /// # Errors
    /// Returns `Unavailable` if the file cannot be changed.
    pub fn remove_oldest(&mut self, bytes: u64) -> PortResult<()> {
        let what = self.description();
        let open = self.ensure_open()?;
        open.consumed += bytes;
        if open.consumed == open.written {
            open.file
                .set_len(0)
                .map_err(|error| PortError::Unavailable {
                    what,
                    why: error.to_string(),
                })?;
            (open.written, open.consumed) = (0, 0);
        }
        Ok(())
    }

    fn description(&self) -> String {
        format!("the store's journal {}", self.path.display())
    }

    fn ensure_open(&mut self) -> PortResult<&mut OpenFile> {
        let open = match self.open.take() {
            Some(open) => open,
            None => self.open_file().map_err(|error| PortError::Unavailable {
                what: self.description(),
                why: error.to_string(),
            })?,
        };
        Ok(self.open.insert(open))
    }

    fn open_file(&self) -> std::io::Result<OpenFile> {
        create_private_parent_folder(&self.path)?;
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(&self.path)?;
        file.try_lock()
            .map_err(|_| std::io::Error::new(ErrorKind::ResourceBusy, "another process uses it"))?;
        let mut reader = BufReader::new(&file);
        let (mut written, mut line) = (0, Vec::new());
        while reader.read_until(b'\n', &mut line)? > 0 {
            // Skips an incomplete line. The process died while it wrote the line, so the batch was
            // never accepted.
            if line.last() == Some(&b'\n') {
                written += line.len() as u64;
            }
            line.clear();
        }
        file.set_len(written)?;
        Ok(OpenFile {
            file,
            written,
            consumed: 0,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::records::decision_batch;

    #[test]
    fn survives_crash_during_append() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("new/journal");
        let mut journal = BatchJournal::new(&path, 1 << 20);
        journal.append(&decision_batch(0..2)).unwrap();
        journal.append(&decision_batch(2..3)).unwrap();
        drop(journal);
        OpenOptions::new()
            .append(true)
            .open(&path)
            .unwrap()
            .write_all(b"{\"decisions\":[")
            .unwrap();

        let mut journal = BatchJournal::new(&path, 1 << 20);
        let (first, bytes) = journal.peek_oldest().unwrap().unwrap();
        assert_eq!(first, decision_batch(0..2));
        journal.remove_oldest(bytes).unwrap();
        journal.append(&decision_batch(3..4)).unwrap();
        for expected in [decision_batch(2..3), decision_batch(3..4)] {
            let (batch, bytes) = journal.peek_oldest().unwrap().unwrap();
            assert_eq!(batch, expected);
            journal.remove_oldest(bytes).unwrap();
        }
        assert_eq!(journal.peek_oldest().unwrap(), None);
        assert_eq!(journal.pending_bytes(), 0);
        assert_eq!(std::fs::metadata(&path).unwrap().len(), 0);
    }

    #[test]
    fn full_journal_rejects_new_batches() {
        let folder = tempfile::tempdir().unwrap();
        let size = serde_json::to_vec(&decision_batch(0..1)).unwrap().len() as u64 + 1;
        let mut journal = BatchJournal::new(folder.path().join("journal"), size + 10);
        journal.append(&decision_batch(0..1)).unwrap();
        assert!(matches!(
            journal.append(&decision_batch(1..2)),
            Err(PortError::Full { .. })
        ));
        assert_eq!(
            journal.peek_oldest().unwrap().unwrap().0,
            decision_batch(0..1)
        );
    }

    #[test]
    fn skips_damaged_line() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("journal");
        std::fs::write(&path, "rubbish\n").unwrap();
        let mut journal = BatchJournal::new(&path, 1 << 20);
        journal.append(&decision_batch(0..1)).unwrap();
        assert_eq!(
            journal.peek_oldest().unwrap().unwrap().0,
            decision_batch(0..1)
        );
        assert_eq!(
            std::fs::read_to_string(folder.path().join("journal.damaged")).unwrap(),
            "rubbish\n"
        );
    }

    #[test]
    fn rejects_second_process() {
        let folder = tempfile::tempdir().unwrap();
        let mut first = BatchJournal::new(folder.path().join("journal"), 1 << 20);
        first.append(&decision_batch(0..1)).unwrap();
        let mut second = BatchJournal::new(folder.path().join("journal"), 1 << 20);
        let error = second.append(&decision_batch(1..2)).unwrap_err();
        assert!(error.to_string().contains("another process uses it"));
    }
}
