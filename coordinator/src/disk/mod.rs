//! Disk access of the log and the snapshots. Production uses real files; the simulation uses a disk
//! that loses and tears writes.
//!
//! Only syncs are asynchronous, because only they can take long. On real files they block, so they
//! run on the log's writer thread or on the blocking pool.

mod files;

pub use files::RealDisk;

use std::future::Future;
use std::io;
use std::path::{Path, PathBuf};

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// Creates the file. It must not exist.
    New,
    /// Creates the file, or truncates it.
    Empty,
    /// Opens an existing file for writes at given offsets.
    Existing,
    /// Opens or creates a file for writes at given offsets.
    InPlace,
}

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum SyncMode {
    /// The content, and the metadata needed to read it (`fdatasync`).
    Data,
    /// All metadata as well (`fsync`).
    All,
}

pub trait OpenFile: Send + 'static {
    /// Appends to a file opened with `New` or `Empty`. The data is durable only after `sync`.
    fn append(&mut self, bytes: &[u8]) -> io::Result<()>;

    /// Writes at an offset. The data is durable only after `sync`.
    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<()>;

    /// Truncates the file to `len_bytes`.
    fn set_len(&mut self, len_bytes: u64) -> io::Result<()>;

    /// Waits until everything written so far is durable.
    ///
    /// # Errors
    /// After an error, any unsynced write may or may not be on disk.
    fn sync(&mut self, what: SyncMode) -> impl Future<Output = io::Result<()>> + Send;
}

/// A file system. A created, renamed or removed file is durable only after `sync_dir`.
pub trait Disk: Clone + Send + Sync + 'static {
    type File: OpenFile;
    /// A guard that keeps the lock file locked until it is dropped.
    type Lock: Send + Sync + 'static;
    /// The task or thread that runs the log's writer.
    type Worker: Send + 'static;

    /// Creates a directory and its parents.
    fn make_dir(&self, dir: &Path) -> io::Result<()>;

    /// Locks a lock file. Returns `None` if another process holds the lock.
    fn lock(&self, path: &Path) -> io::Result<Option<Self::Lock>>;

    /// Reads a whole file.
    ///
    /// # Errors
    /// `NotFound` if the file does not exist.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>>;

    /// Reads `len_bytes` from `offset`.
    ///
    /// # Errors
    /// `NotFound` if the file does not exist, `UnexpectedEof` if it is shorter.
    fn read_at(&self, path: &Path, offset: u64, len_bytes: u64) -> io::Result<Vec<u8>>;

    /// Lists the files in a directory, in any order.
    fn list(&self, dir: &Path) -> io::Result<Vec<PathBuf>>;

    /// Opens a file for writing.
    fn open(&self, path: &Path, how: OpenMode) -> io::Result<Self::File>;

    /// Renames a file and replaces an existing one.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Syncs a directory, so that the files created, renamed or removed in it survive a crash.
    fn sync_dir(&self, dir: &Path) -> impl Future<Output = io::Result<()>> + Send;

    /// Starts the log's writer in the background.
    ///
    /// # Errors
    /// Returns an error if no thread can be started.
    fn spawn_worker(
        &self,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> io::Result<Self::Worker>;

    /// Blocks until the log's writer, which was told to stop, has ended.
    fn join(worker: Self::Worker);

    /// Runs blocking disk I/O without blocking the async runtime.
    fn run_blocking<T: Send + 'static>(
        work: impl Future<Output = T> + Send + 'static,
    ) -> impl Future<Output = io::Result<T>> + Send;
}
