//! The log storage for openraft. The newest entries stay in memory for readers; a change is
//! acknowledged only once it is on disk.

use super::catalog::SegmentCatalog;
use super::memory::LogCache;
use super::writer::{LogWriter, SEGMENT_BYTES, WriterJob};
use super::{LogError, durable, record, segment};
use crate::disk::{Disk, OpenMode, RealDisk};
use crate::raft::codec;
use crate::raft::{Entry, LogId, NodeEnvironment, TypeConfig, Vote};
use bytes::Bytes;
use futures::executor::block_on;
use openraft::entry::RaftEntry as _;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{OptionalSend, RaftLogReader};
use serde::de::DeserializeOwned;
use sha2::{Digest as _, Sha256};
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::{mpsc, oneshot};

/// Maximum number of disk operations queued for the log's writer thread.
const QUEUED_JOBS_MAX: usize = 1024;
/// Size of the in-memory cache of entries, as a multiple of the segment file size.
const SEGMENTS_IN_MEMORY: usize = 2;
/// Maximum bytes of entries returned at once for replication.
const REPLICATION_BATCH_MAX_BYTES: usize = 4 << 20;
const COMMIT_HINT_BYTES: usize = 512;

/// The log of one node. Clones share it.
#[derive(Clone)]
pub struct DiskLog<C: NodeEnvironment = TypeConfig> {
    memory: Arc<Mutex<LogCache>>,
    catalog: SegmentCatalog,
    disk: C::Disk,
    jobs: mpsc::Sender<WriterJob<C>>,
    vote_path: PathBuf,
    writer_handle: Arc<Mutex<Option<WriterHandle<C::Disk>>>>,
}

/// The writer thread and the directory lock. `DiskLog::close` releases both, so that a restart
/// within one process finds all writes on disk.
struct WriterHandle<D: Disk> {
    worker: D::Worker,
    lock: D::Lock,
}

impl DiskLog {
    /// Opens or creates the log in `dir`. Blocks on the disk.
    ///
    /// # Errors
    /// `Damaged` if durable data cannot be read; `InUse` if another node uses the directory.
    pub fn open(dir: &Path) -> Result<Self, LogError> {
        block_on(Self::open_on(RealDisk, dir, SEGMENT_BYTES))
    }

    /// Stops the writer thread after its queued jobs and unlocks the directory. Other clones can
    /// only read afterwards. Blocks.
    pub fn close(&self) {
        // If the thread has already ended, there is nothing to wait for.
        let _ = block_on(self.jobs.send(WriterJob::Close));
        let writer_handle = self
            .writer_handle
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        if let Some(WriterHandle { worker, lock }) = writer_handle {
            RealDisk::join(worker);
            drop(lock);
        }
    }
}

impl<C: NodeEnvironment> DiskLog<C> {
    /// Opens or creates the log in `dir` on a given disk. Starts a new segment file after
    /// `segment_bytes` and keeps about two files' worth of entries in memory.
    ///
    /// # Errors
    /// Same as [`DiskLog::open`].
    pub async fn open_on(disk: C::Disk, dir: &Path, segment_bytes: u64) -> Result<Self, LogError> {
        disk.make_dir(dir).map_err(LogError::io(dir))?;
        let lock_path = dir.join("lock");
        let lock = disk.lock(&lock_path).map_err(LogError::io(&lock_path))?;
        let lock = lock.ok_or_else(|| LogError::InUse {
            path: dir.to_owned(),
        })?;
        let vote_path = dir.join("vote");
        let purge_mark = dir.join("purged");
        let newest_max_bytes = usize::try_from(segment_bytes)
            .unwrap_or(usize::MAX)
            .saturating_mul(SEGMENTS_IN_MEMORY);
        let mut memory = LogCache::new(
            newest_max_bytes,
            read_json(&disk, &vote_path)?,
            read_json(&disk, &purge_mark)?,
        );
        let segments = read_segments(&disk, dir, &mut memory).await?;
        let hint_path = dir.join("committed");
        let hint = disk
            .open(&hint_path, OpenMode::InPlace)
            .map_err(LogError::io(&hint_path))?;
        memory.committed =
            decode_commit_hint(&disk.read(&hint_path).map_err(LogError::io(&hint_path))?);
        // A committed entry was durable on this node before. If it is missing now, the node could
        // vote for a candidate that lacks committed entries, so refuse to start.
        if let Some(committed) = memory.committed
            && memory.last.is_none_or(|last| last.index < committed.index)
        {
            let (path, offset) = segments
                .last()
                .map_or_else(|| (dir.to_owned(), 0), |s| (s.path.clone(), s.len_bytes));
            return Err(LogError::Damaged {
                path,
                offset,
                why: format!(
                    "entries up to {} were committed and are not in the log",
                    committed.index
                ),
            });
        }
        durable::sync_dir(&disk, dir).await?;
        let (jobs, queue) = mpsc::channel(QUEUED_JOBS_MAX);
        let catalog = SegmentCatalog::new(segments);
        let writer = LogWriter::new(
            disk.clone(),
            dir,
            catalog.clone(),
            segment_bytes,
            hint,
            purge_mark,
        );
        let worker = disk
            .spawn_worker(writer.run(queue))
            .map_err(LogError::io(dir))?;
        let writer_handle = Arc::new(Mutex::new(Some(WriterHandle { worker, lock })));
        Ok(Self {
            memory: Arc::new(Mutex::new(memory)),
            catalog,
            disk,
            jobs,
            vote_path,
            writer_handle,
        })
    }

    fn lock_cache(&self) -> MutexGuard<'_, LogCache> {
        self.memory.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the entries of `start..end`, reading older ones from disk. If `limited`, returns up
    /// to `REPLICATION_BATCH_MAX_BYTES` but at least one entry.
    fn read_entries(&self, start: u64, end: u64, limited: bool) -> io::Result<Vec<Entry>> {
        let max_bytes = if limited {
            REPLICATION_BATCH_MAX_BYTES
        } else {
            usize::MAX
        };
        let mut entries: Vec<Entry> = Vec::new();
        let mut next = start;
        loop {
            let first = {
                let memory = self.lock_cache();
                next = next.max(memory.purged.map_or(0, |p| p.index + 1));
                let first = memory.first_index().unwrap_or(u64::MAX);
                if next >= end || first <= next {
                    let mut bytes = 0;
                    let fits = |(_, len): &(&Entry, usize)| {
                        bytes += len;
                        bytes == *len || bytes <= max_bytes
                    };
                    entries.extend(
                        memory
                            .range(next, end)
                            .take_while(fits)
                            .map(|(entry, _)| entry.clone()),
                    );
                    return Ok(entries);
                }
                first
            };
            let read =
                self.catalog
                    .read_entries(&self.disk, next, first.min(end), max_bytes as u64)?;
            // The range before the first entry in memory can be empty: the log begins there, or its
            // files were purged just now.
            next = read.last().map_or(first, |last| last.log_id.index + 1);
            entries.extend(read);
            if limited && !entries.is_empty() {
                return Ok(entries);
            }
        }
    }

    async fn send_job(&self, job: WriterJob<C>) -> io::Result<()> {
        // The queue is bounded. Waiting here applies back-pressure, and openraft batches entries in
        // the meantime.
        self.jobs
            .send(job)
            .await
            .map_err(|_| io::Error::other("the log's writer has stopped"))
    }

    async fn send_job_and_wait(
        &self,
        job: impl FnOnce(oneshot::Sender<io::Result<()>>) -> WriterJob<C>,
    ) -> io::Result<()> {
        let (done, answer) = oneshot::channel();
        self.send_job(job(done)).await?;
        answer
            .await
            .map_err(|_| io::Error::other("the log's writer has stopped"))?
    }
}

fn read_json<T: DeserializeOwned>(disk: &impl Disk, path: &Path) -> Result<Option<T>, LogError> {
    let Some(bytes) = durable::read_verified(disk, path)? else {
        return Ok(None);
    };
    serde_json::from_slice(&bytes)
        .map(Some)
        .map_err(|e| LogError::Damaged {
            path: path.to_owned(),
            offset: 0,
            why: e.to_string(),
        })
}

async fn read_segments(
    disk: &impl Disk,
    dir: &Path,
    memory: &mut LogCache,
) -> Result<Vec<segment::Segment>, LogError> {
    let paths = segment::list_files(disk, dir)?;
    let mut segments = Vec::with_capacity(paths.len());
    let mut previous: Option<u64> = None;
    for (position, path) in paths.iter().enumerate() {
        let found = segment::open(disk, path, position + 1 == paths.len(), |record| {
            let purged = memory.purged.map(|p| p.index);
            // The purged part may have gaps, because a snapshot can cover entries that this log
            // never held.
            let reaches = purged.map_or(0, |p| p + 1);
            let follows = match previous {
                Some(p) if p + 1 >= reaches => record.index == p + 1,
                Some(p) => record.index > p && record.index <= reaches,
                None => record.index <= reaches,
            };
            if !follows {
                return Err(format!(
                    "index {} follows {previous:?}, purged up to {purged:?}: entries are missing",
                    record.index
                ));
            }
            previous = Some(record.index);
            let entry = codec::decode_entry(Bytes::copy_from_slice(record.payload))
                .map_err(|e| format!("the entry does not parse: {e}"))?;
            if entry.log_id.index != record.index {
                return Err(format!(
                    "the entry has index {}, but its record has index {}",
                    entry.log_id.index, record.index
                ));
            }
            if purged.is_none_or(|p| record.index > p) {
                // The entry is already on disk, so memory may evict it.
                memory.push(entry, record.len_bytes(), Some(record.index));
            }
            Ok(())
        })
        .await?;
        segments.push(found);
    }
    // Remove a file that was created and never written: otherwise creating the file of the same
    // name would fail.
    if let Some(empty) = segments.pop_if(|s| s.locations.is_empty()) {
        disk.remove(&empty.path)
            .map_err(LogError::io(&empty.path))?;
    }
    Ok(segments)
}

fn encode_commit_hint(committed: Option<LogId>) -> io::Result<Vec<u8>> {
    let mut bytes = serde_json::to_vec(&committed)?;
    bytes.resize(COMMIT_HINT_BYTES - 64, b' ');
    let sum = hex::encode(Sha256::digest(&bytes));
    bytes.extend_from_slice(sum.as_bytes());
    Ok(bytes)
}

/// Decodes the commit hint, the last committed log id that was written to disk. Returns `None` if
/// the hint is missing or torn, which only slows down the restart.
fn decode_commit_hint(bytes: &[u8]) -> Option<LogId> {
    let (content, sum) = bytes
        .get(..COMMIT_HINT_BYTES)?
        .split_at(COMMIT_HINT_BYTES - 64);
    (hex::encode(Sha256::digest(content)).as_bytes() == sum)
        .then(|| serde_json::from_slice(content).ok().flatten())
        .flatten()
}

fn to_half_open_range(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let start = match range.start_bound() {
        Bound::Included(i) => *i,
        Bound::Excluded(i) => i.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(i) => i.saturating_add(1),
        Bound::Excluded(i) => *i,
        Bound::Unbounded => u64::MAX,
    };
    (start, end.max(start))
}

impl<C: NodeEnvironment> RaftLogReader<C> for DiskLog<C> {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        let (start, end) = to_half_open_range(&range);
        self.read_entries(start, end, false)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.lock_cache().vote)
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, io::Error> {
        self.read_entries(start, end, true)
    }
}

impl<C: NodeEnvironment> RaftLogStorage<C> for DiskLog<C> {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<C>, io::Error> {
        let memory = self.lock_cache();
        Ok(LogState {
            last_purged_log_id: memory.purged,
            last_log_id: memory.last,
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let bytes = serde_json::to_vec(vote)?;
        let path = self.vote_path.clone();
        self.send_job_and_wait(|done| WriterJob::Replace { path, bytes, done })
            .await?;
        self.lock_cache().vote = Some(*vote);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        {
            let mut memory = self.lock_cache();
            memory.committed = committed;
            // Installing a snapshot commits entries that this log never held. The commit hint (the
            // last committed log id, saved on disk) may refer only to entries in the log.
            if committed.is_some_and(|c| memory.last.is_none_or(|last| last.index < c.index)) {
                return Ok(());
            }
        }
        self.send_job(WriterJob::Hint {
            bytes: encode_commit_hint(committed)?,
        })
        .await
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.lock_cache().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<C>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut records = Vec::new();
        {
            let durable = self.catalog.last_index();
            let mut memory = self.lock_cache();
            for entry in entries {
                let index = entry.index();
                if let Some(last) = memory.last.map(|l| l.index)
                    && index != last + 1
                {
                    return Err(io::Error::other(format!(
                        "cannot append index {index} after {last}: the log must have no gaps"
                    )));
                }
                let mut bytes = Vec::new();
                codec::encode_entry(&mut bytes, &entry).map_err(io::Error::other)?;
                memory.push(entry, record::HEADER_BYTES + bytes.len(), durable);
                records.push((index, bytes));
            }
        }
        self.send_job(WriterJob::Append {
            records,
            done: callback,
        })
        .await
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> Result<(), io::Error> {
        let from = last_log_id.map_or(0, |id| id.index + 1);
        self.lock_cache().truncate_after(last_log_id);
        self.send_job_and_wait(|done| WriterJob::Truncate { from, done })
            .await
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        let mark = serde_json::to_vec(&log_id)?;
        self.send_job_and_wait(|done| WriterJob::Purge {
            upto: log_id.index,
            mark,
            done,
        })
        .await?;
        self.lock_cache().purge(log_id);
        Ok(())
    }
}
