//! The thread that writes the log. It runs jobs in order and acknowledges each one only once it is
//! durable.

use super::catalog::{SegmentCatalog, TruncateStep};
use super::segment::{self, RecordLocation};
use super::{LogError, durable, record};
use crate::disk::{Disk, OpenFile as _, OpenMode, SyncMode};
use crate::planted::{Fault, is_planted};
use crate::raft::NodeEnvironment;
use openraft::storage::IOFlushed;
use std::io;
use std::path::{Path, PathBuf};
use tokio::sync::mpsc::Receiver;
use tokio::sync::oneshot;

/// A new segment file starts after this many bytes.
pub const SEGMENT_BYTES: u64 = 8 << 20;
/// A segment file is extended with zeros in this many equal steps. Syncing data within the existing
/// length is much faster than syncing a new length, which on ext4 needs a journal commit.
const PREALLOCATION_STEPS: u64 = 8;

/// A job for the writer thread.
pub(super) enum WriterJob<C: NodeEnvironment> {
    /// Appends records. `done` is called once they are durable.
    Append {
        records: Vec<(u64, Vec<u8>)>,
        done: IOFlushed<C>,
    },
    /// Replaces a whole file.
    Replace {
        path: PathBuf,
        bytes: Vec<u8>,
        done: oneshot::Sender<io::Result<()>>,
    },
    /// Stops the thread.
    Close,
    /// Overwrites the commit hint (the last committed log id) in place. Losing it only slows down a
    /// restart.
    Hint { bytes: Vec<u8> },
    /// Removes all records from this index on.
    Truncate {
        from: u64,
        done: oneshot::Sender<io::Result<()>>,
    },
    /// Writes `mark`, which records the last purged entry, then deletes the files that hold only
    /// records up to `upto`.
    Purge {
        upto: u64,
        mark: Vec<u8>,
        done: oneshot::Sender<io::Result<()>>,
    },
}

/// Queued appends that share one sync. Every commit also queues an update of the commit hint file;
/// these updates do not split the batch, and the newest one is written after the sync.
struct AppendBatch<C: NodeEnvironment> {
    records: Vec<(u64, Vec<u8>)>,
    waiting: Vec<IOFlushed<C>>,
    hint: Option<Vec<u8>>,
}

impl<C: NodeEnvironment> AppendBatch<C> {
    /// Moves queued appends and commit hints into the batch. Returns the first job of another kind.
    fn absorb_queued_appends(&mut self, jobs: &mut Receiver<WriterJob<C>>) -> Option<WriterJob<C>> {
        loop {
            match jobs.try_recv() {
                Ok(WriterJob::Append { records, done }) => {
                    self.records.extend(records);
                    self.waiting.push(done);
                }
                Ok(WriterJob::Hint { bytes }) => self.hint = Some(bytes),
                Ok(other) => return Some(other),
                Err(_) => return None,
            }
        }
    }
}

pub(super) struct LogWriter<D: Disk> {
    disk: D,
    dir: PathBuf,
    segments: SegmentCatalog,
    /// A new segment file starts after this many bytes.
    segment_bytes: u64,
    /// The last segment file if it is open, and its length including the preallocated zeros.
    file: Option<(D::File, u64)>,
    hint: D::File,
    purge_mark: PathBuf,
    /// Set after a failed write or sync. The state of the page cache is then unknown, so the writer
    /// rejects all further jobs.
    failed: Option<String>,
}

impl<D: Disk> LogWriter<D> {
    pub(super) fn new(
        disk: D,
        dir: &Path,
        segments: SegmentCatalog,
        segment_bytes: u64,
        hint: D::File,
        purge_mark: PathBuf,
    ) -> Self {
        Self {
            disk,
            dir: dir.to_owned(),
            segments,
            segment_bytes,
            file: None,
            hint,
            purge_mark,
            failed: None,
        }
    }

    /// Runs until it receives `Close` or all senders are dropped.
    pub(super) async fn run<C: NodeEnvironment>(mut self, mut jobs: Receiver<WriterJob<C>>) {
        let mut next = None;
        loop {
            let job = match next.take() {
                Some(job) => job,
                None => match jobs.recv().await {
                    Some(job) => job,
                    None => return,
                },
            };
            let mut batch = match job {
                WriterJob::Append { records, done } => AppendBatch {
                    records,
                    waiting: vec![done],
                    hint: None,
                },
                WriterJob::Close => return self.trim_preallocation(),
                other => {
                    self.run_job(other).await;
                    continue;
                }
            };
            next = batch.absorb_queued_appends(&mut jobs);
            self.write_batch(batch).await;
        }
    }

    async fn write_batch<C: NodeEnvironment>(&mut self, batch: AppendBatch<C>) {
        let AppendBatch {
            records,
            waiting,
            hint,
        } = batch;
        let result = match self.earlier_failure_error() {
            None => self
                .append(&records)
                .await
                .map_err(|e| self.record_failure(e)),
            Some(refused) => Err(refused),
        };
        for done in waiting {
            done.io_completed(
                result
                    .as_ref()
                    .copied()
                    .map_err(|e| io::Error::new(e.kind(), e.to_string())),
            );
        }
        if let Some(bytes) = hint {
            self.run_job(WriterJob::<C>::Hint { bytes }).await;
        }
    }

    async fn run_job<C: NodeEnvironment>(&mut self, job: WriterJob<C>) {
        let refused = self.earlier_failure_error();
        // The receiver may have been dropped. The job is done anyway.
        match (job, refused) {
            // After a write failure, skip the commit hint (the last committed log id). If it
            // referred to entries that were not written, the node would refuse to start.
            (WriterJob::Hint { .. }, Some(_)) if !is_planted(Fault::HintAfterFailure) => {}
            (WriterJob::Close, _) => {}
            (WriterJob::Append { done, .. }, Some(refused)) => done.io_completed(Err(refused)),
            (
                WriterJob::Replace { done, .. }
                | WriterJob::Truncate { done, .. }
                | WriterJob::Purge { done, .. },
                Some(refused),
            ) => drop(done.send(Err(refused))),
            (WriterJob::Append { records, done }, None) => done.io_completed(
                self.append(&records)
                    .await
                    .map_err(|e| self.record_failure(e)),
            ),
            (WriterJob::Replace { path, bytes, done }, None) => {
                let result = if is_planted(Fault::VoteNotSynced) {
                    durable::replace_file_unsynced(&self.disk, &path, &[&bytes])
                } else {
                    durable::replace_file(&self.disk, &path, &[&bytes]).await
                };
                drop(done.send(result.map_err(|e| self.record_failure(e))));
            }
            (WriterJob::Truncate { from, done }, None) => drop(
                done.send(
                    self.truncate(from)
                        .await
                        .map_err(|e| self.record_failure(e)),
                ),
            ),
            (WriterJob::Purge { upto, mark, done }, None) => drop(
                done.send(
                    self.purge(upto, &mark)
                        .await
                        .map_err(|e| self.record_failure(e)),
                ),
            ),
            (WriterJob::Hint { bytes }, _) => {
                if let Err(error) = self.hint.write_at(&bytes, 0) {
                    tracing::warn!(
                        %error,
                        "failed to save the last committed log id; a restart will take longer"
                    );
                }
            }
        }
    }

    /// Removes the preallocated zeros. If that fails they stay, which does no harm.
    fn trim_preallocation(&mut self) {
        if let (Some((file, _)), Some((path, len_bytes))) =
            (&mut self.file, self.segments.last_file())
            && let Err(error) = file.set_len(len_bytes)
        {
            tracing::warn!(file = %path.display(), %error, "failed to release preallocated space");
        }
    }

    fn earlier_failure_error(&self) -> Option<io::Error> {
        let why = self.failed.as_ref()?;
        Some(io::Error::other(format!(
            "the log is closed after an earlier failure: {why}; restart the node"
        )))
    }

    fn record_failure(&mut self, error: LogError) -> io::Error {
        tracing::error!(%error, "the log failed; this node stops writing");
        self.failed = Some(error.to_string());
        error.into()
    }

    async fn append(&mut self, records: &[(u64, Vec<u8>)]) -> Result<(), LogError> {
        let Some((first, _)) = records.first() else {
            return Ok(());
        };
        let last = self
            .segments
            .last_file()
            .filter(|(_, len)| *len < self.segment_bytes);
        let (path, durable_bytes) = match last {
            Some(last) => last,
            None => (self.start_segment(*first).await?, 0),
        };
        let mut bytes = Vec::with_capacity(
            records
                .iter()
                .map(|(_, payload)| record::HEADER_BYTES + payload.len())
                .sum(),
        );
        let mut locations = Vec::with_capacity(records.len());
        for (index, payload) in records {
            locations.push(RecordLocation {
                index: *index,
                offset: durable_bytes + bytes.len() as u64,
            });
            record::encode(&mut bytes, durable_bytes, *index, payload);
        }
        let records_bytes = bytes.len() as u64;
        let end = durable_bytes + records_bytes;
        let (file, file_bytes) = match &mut self.file {
            Some(open) => open,
            none => none.insert((
                self.disk
                    .open(&path, OpenMode::Existing)
                    .map_err(LogError::io(&path))?,
                durable_bytes,
            )),
        };
        if end > *file_bytes {
            *file_bytes = end.max(
                self.segment_bytes
                    .min(end + self.segment_bytes / PREALLOCATION_STEPS),
            );
            bytes.resize((*file_bytes - durable_bytes) as usize, 0);
        }
        file.write_at(&bytes, durable_bytes)
            .map_err(LogError::io(&path))?;
        if !is_planted(Fault::AcknowledgedBeforeSync) {
            file.sync(SyncMode::Data)
                .await
                .map_err(LogError::io(&path))?;
        }
        self.segments.add_records(locations, records_bytes);
        Ok(())
    }

    /// Starts a new segment file.
    async fn start_segment(&mut self, first: u64) -> Result<PathBuf, LogError> {
        let path = segment::path_for_index(&self.dir, first);
        self.disk
            .open(&path, OpenMode::New)
            .map_err(LogError::io(&path))?;
        durable::sync_dir(&self.disk, &self.dir).await?;
        self.segments.add_segment(path.clone());
        self.file = None;
        Ok(path)
    }

    /// Truncates from the end backwards, so that a crash in between leaves no gap.
    async fn truncate(&mut self, from: u64) -> Result<(), LogError> {
        if is_planted(Fault::ConflictKeptOnDisk) {
            return Ok(());
        }
        self.file = None;
        loop {
            // Update the catalog first, so that no reader looks for records that are being
            // truncated.
            match self.segments.next_truncate_step(from) {
                TruncateStep::Nothing => return Ok(()),
                TruncateStep::File(path) => {
                    self.disk.remove(&path).map_err(LogError::io(&path))?;
                    durable::sync_dir(&self.disk, &self.dir).await?;
                }
                TruncateStep::Tail(path, len_bytes) => {
                    let mut file = self
                        .disk
                        .open(&path, OpenMode::Existing)
                        .map_err(LogError::io(&path))?;
                    file.set_len(len_bytes).map_err(LogError::io(&path))?;
                    return file.sync(SyncMode::All).await.map_err(LogError::io(&path));
                }
            }
        }
    }

    async fn purge(&mut self, upto: u64, mark: &[u8]) -> Result<(), LogError> {
        durable::replace_file(&self.disk, &self.purge_mark, &[mark]).await?;
        let gone = self.segments.purge_segments(upto);
        if self.segments.last_file().is_none() {
            self.file = None;
        }
        for path in &gone {
            self.disk.remove(path).map_err(LogError::io(path))?;
        }
        if gone.is_empty() {
            Ok(())
        } else {
            durable::sync_dir(&self.disk, &self.dir).await
        }
    }
}
