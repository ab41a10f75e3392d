//! A simulated disk on which only synced data is durable. It can be slow or fail, and a power
//! failure can leave unsynced writes partly written.
//!
//! The model: the content of a file is in the page cache, and a sync makes it durable.
//! After a power failure, each block of an unsynced write survives or is lost
//! independently. Of the unsynced changes of names, a prefix survives, because metadata is
//! journaled in order. If only the process dies, the page cache stays. A failed sync leaves
//! its writes in the page cache but marks them clean, as Linux does: a later sync does not
//! report them, and a power failure loses them.

use crate::events::SimEvent;
use crate::{executor, world};
use picket_coordinator::disk::{Disk, OpenFile, OpenMode, SyncMode};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The unit that survives a power failure whole or not at all.
const BLOCK_BYTES: usize = 512;
/// A sync that takes longer than this counts as slow. It is longer than a heartbeat interval.
const SLOW_SYNC_US: u64 = 100_000;

#[derive(Clone, Debug)]
enum FileChange {
    Write { offset: usize, bytes: Vec<u8> },
    Truncate(usize),
}

#[derive(Clone, Debug, Default)]
struct FileState {
    durable: Vec<u8>,
    /// Changes since the last sync, in order.
    pending: Vec<FileChange>,
    /// True after a failed sync: some content is in the page cache, but will never reach the disk.
    clean_but_lost: bool,
    content: Vec<u8>,
}

#[derive(Clone, Debug)]
enum NameChange {
    Set(PathBuf, u64),
    Removed(PathBuf),
    /// The old name of a file that the preceding `Set` renamed. Both changes belong to one
    /// transaction of the file system's journal.
    RenamedAway(PathBuf),
}

/// The disk's current behaviour.
#[derive(Clone, Copy, Debug)]
pub struct DiskBehavior {
    /// Shortest duration of a sync.
    pub sync_us_min: u64,
    /// Longest duration of a sync.
    pub sync_us_max: u64,
    pub fail_next_sync: bool,
    /// The power fails after this many more operations.
    pub power_fails_after: Option<u32>,
}

impl DiskBehavior {
    /// A healthy disk.
    pub const HEALTHY: Self = Self {
        sync_us_min: 100,
        sync_us_max: 1_500,
        fail_next_sync: false,
        power_fails_after: None,
    };
}

struct DiskState {
    files: BTreeMap<u64, FileState>,
    next_file: u64,
    names: BTreeMap<PathBuf, u64>,
    durable_names: BTreeMap<PathBuf, u64>,
    pending_names: Vec<NameChange>,
    /// Increases when the process or the machine dies. Older handles then fail.
    incarnation: u64,
    locked: bool,
    behavior: DiskBehavior,
    rng: ChaCha8Rng,
    /// True if the power has failed and the node is about to be killed. Until then, all disk
    /// operations fail.
    power_failed: bool,
    machine: u64,
}

/// The disk of one machine. It outlives the node's processes.
#[derive(Clone)]
pub struct MachineDisk(Arc<Mutex<DiskState>>);

/// The disk as seen by one process of a node.
#[derive(Clone)]
pub struct SimDisk {
    state: Arc<Mutex<DiskState>>,
    incarnation: u64,
}

fn process_dead_error() -> io::Error {
    io::Error::other("the process is dead")
}

fn not_found() -> io::Error {
    io::Error::from(io::ErrorKind::NotFound)
}

impl MachineDisk {
    #[must_use]
    pub fn new(machine: u64, seed: u64) -> Self {
        Self(Arc::new(Mutex::new(DiskState {
            files: BTreeMap::new(),
            next_file: 0,
            names: BTreeMap::new(),
            durable_names: BTreeMap::new(),
            pending_names: Vec::new(),
            incarnation: 0,
            locked: false,
            behavior: DiskBehavior::HEALTHY,
            rng: ChaCha8Rng::seed_from_u64(seed),
            power_failed: false,
            machine,
        })))
    }

    fn state(&self) -> MutexGuard<'_, DiskState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a handle to the disk for a newly started process.
    #[must_use]
    pub fn mount(&self) -> SimDisk {
        SimDisk {
            state: self.0.clone(),
            incarnation: self.state().incarnation,
        }
    }

    pub fn set_behavior(&self, behavior: DiskBehavior) {
        self.state().behavior = behavior;
    }

    /// Simulates a crash of the process and, if `power` is true, a power failure. Existing handles
    /// fail from now on.
    pub fn crash(&self, power: bool) {
        let mut state = self.state();
        state.incarnation += 1;
        state.locked = false;
        state.power_failed = false;
        state.behavior.power_fails_after = None;
        if power {
            state.lose_power();
        }
    }
}

impl FileState {
    fn apply_change(content: &mut Vec<u8>, change: &FileChange) {
        match change {
            FileChange::Write { offset, bytes } => {
                if content.len() < offset + bytes.len() {
                    content.resize(offset + bytes.len(), 0);
                }
                content[*offset..offset + bytes.len()].copy_from_slice(bytes);
            }
            FileChange::Truncate(len) => content.truncate(*len),
        }
    }

    fn stage_change(&mut self, change: FileChange) {
        Self::apply_change(&mut self.content, &change);
        self.pending.push(change);
    }

    fn sync(&mut self) {
        if self.clean_but_lost {
            // Only dirty data is written. A failed sync has marked the rest clean.
            for change in std::mem::take(&mut self.pending) {
                Self::apply_change(&mut self.durable, &change);
            }
        } else {
            self.durable.clone_from(&self.content);
            self.pending.clear();
        }
    }

    fn lose_power(&mut self, rng: &mut ChaCha8Rng) {
        let mut survived = std::mem::take(&mut self.durable);
        // Percentage of surviving blocks: none, half or all of them.
        let share = [0, 50, 50, 100][rng.random_range(0..4)];
        for change in std::mem::take(&mut self.pending) {
            match change {
                FileChange::Truncate(len) => {
                    if rng.random_range(0..100) < share {
                        survived.truncate(len);
                    }
                }
                FileChange::Write { offset, bytes } => {
                    let mut torn = false;
                    // The file can have its new length but not the content. Blocks that were
                    // allocated and never written read as zeros.
                    if share == 50 && rng.random_bool(0.5) && survived.len() < offset + bytes.len()
                    {
                        survived.resize(offset + bytes.len(), 0);
                    }
                    let (mut at, mut blocks, mut kept) = (0, 0, 0);
                    while at < bytes.len() {
                        let end = (at + BLOCK_BYTES - (offset + at) % BLOCK_BYTES).min(bytes.len());
                        blocks += 1;
                        if rng.random_range(0..100) < share {
                            kept += 1;
                            Self::apply_change(
                                &mut survived,
                                &FileChange::Write {
                                    offset: offset + at,
                                    bytes: bytes[at..end].to_vec(),
                                },
                            );
                        }
                        at = end;
                    }
                    // The last block may be written only in part.
                    if share == 50 && rng.random_bool(0.5) && survived.len() == offset + bytes.len()
                    {
                        let tail = bytes.len().min(BLOCK_BYTES);
                        let cut = rng.random_range(0..=tail);
                        survived.truncate(offset + bytes.len() - cut);
                        torn = cut > 0;
                    }
                    match kept {
                        0 if blocks > 0 => world::count_event(SimEvent::WriteLost),
                        kept if kept < blocks || torn => world::count_event(SimEvent::WriteTorn),
                        _ => {}
                    }
                }
            }
        }
        self.content.clone_from(&survived);
        self.durable = survived;
        self.clean_but_lost = false;
    }
}

impl DiskState {
    fn lose_power(&mut self) {
        let mut kept = if self.pending_names.is_empty() {
            0
        } else {
            self.rng.random_range(0..=self.pending_names.len())
        };
        if matches!(
            self.pending_names.get(kept),
            Some(NameChange::RenamedAway(_))
        ) {
            kept += 1;
        }
        for change in self.pending_names.drain(..).take(kept) {
            match change {
                NameChange::Set(path, id) => drop(self.durable_names.insert(path, id)),
                NameChange::Removed(path) | NameChange::RenamedAway(path) => {
                    self.durable_names.remove(&path);
                }
            }
        }
        self.pending_names.clear();
        self.names.clone_from(&self.durable_names);
        let named: Vec<u64> = self.names.values().copied().collect();
        self.files.retain(|id, _| named.contains(id));
        for file in self.files.values_mut() {
            file.lose_power(&mut self.rng);
        }
    }

    /// Every disk operation calls this function, which triggers a scheduled power failure when it
    /// is due.
    fn run_operation(&mut self, incarnation: u64) -> io::Result<&mut Self> {
        if incarnation != self.incarnation || self.power_failed {
            return Err(process_dead_error());
        }
        if let Some(left) = &mut self.behavior.power_fails_after {
            if *left == 0 {
                self.behavior.power_fails_after = None;
                self.power_failed = true;
                world::cut_power(self.machine);
                return Err(process_dead_error());
            }
            *left -= 1;
        }
        Ok(self)
    }

    fn file(&mut self, id: u64) -> io::Result<&mut FileState> {
        self.files.get_mut(&id).ok_or_else(not_found)
    }
}

/// An open file of a simulated disk.
pub struct SimFile {
    disk: SimDisk,
    id: u64,
}

impl SimDisk {
    fn run_operation<T>(
        &self,
        work: impl FnOnce(&mut DiskState) -> io::Result<T>,
    ) -> io::Result<T> {
        work(
            self.state
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .run_operation(self.incarnation)?,
        )
    }

    /// Waits as long as a sync takes. Returns false if this sync must fail.
    async fn wait_for_sync(&self) -> io::Result<bool> {
        let (us, fails) = self.run_operation(|p| {
            let us = p.rng.random_range(
                p.behavior.sync_us_min..=p.behavior.sync_us_max.max(p.behavior.sync_us_min),
            );
            Ok((us, std::mem::take(&mut p.behavior.fail_next_sync)))
        })?;
        if fails {
            world::count_event(SimEvent::SyncFailed);
        }
        if us > SLOW_SYNC_US {
            world::count_event(SimEvent::SyncSlow);
        }
        executor::sleep_us(us).await;
        Ok(!fails)
    }
}

impl OpenFile for SimFile {
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.disk.run_operation(|p| {
            let file = p.file(self.id)?;
            file.stage_change(FileChange::Write {
                offset: file.content.len(),
                bytes: bytes.to_vec(),
            });
            Ok(())
        })
    }

    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.disk.run_operation(|p| {
            p.file(self.id)?.stage_change(FileChange::Write {
                offset: offset as usize,
                bytes: bytes.to_vec(),
            });
            Ok(())
        })
    }

    fn set_len(&mut self, len_bytes: u64) -> io::Result<()> {
        self.disk.run_operation(|p| {
            p.file(self.id)?
                .stage_change(FileChange::Truncate(len_bytes as usize));
            Ok(())
        })
    }

    async fn sync(&mut self, _what: SyncMode) -> io::Result<()> {
        let works = self.disk.wait_for_sync().await?;
        self.disk.run_operation(|p| {
            let file = p.file(self.id)?;
            if works {
                file.sync();
                return Ok(());
            }
            file.pending.clear();
            file.clean_but_lost = true;
            Err(io::Error::other("input/output error (injected)"))
        })
    }
}

/// The lock of a directory. Dropping it releases the lock, unless a later process holds it.
pub struct SimLock(SimDisk);

impl Drop for SimLock {
    fn drop(&mut self) {
        let mut state = self.0.state.lock().unwrap_or_else(PoisonError::into_inner);
        if state.incarnation == self.0.incarnation {
            state.locked = false;
        }
    }
}

impl Disk for SimDisk {
    type File = SimFile;
    type Lock = SimLock;
    type Worker = ();

    fn make_dir(&self, _dir: &Path) -> io::Result<()> {
        self.run_operation(|_| Ok(()))
    }

    fn lock(&self, _path: &Path) -> io::Result<Option<SimLock>> {
        self.run_operation(|p| {
            Ok((!std::mem::replace(&mut p.locked, true)).then(|| SimLock(self.clone())))
        })
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.run_operation(|p| {
            let id = *p.names.get(path).ok_or_else(not_found)?;
            Ok(p.file(id)?.content.clone())
        })
    }

    fn read_at(&self, path: &Path, offset: u64, len_bytes: u64) -> io::Result<Vec<u8>> {
        self.run_operation(|p| {
            let id = *p.names.get(path).ok_or_else(not_found)?;
            let (start, end) = (offset as usize, (offset + len_bytes) as usize);
            Ok(p.file(id)?
                .content
                .get(start..end)
                .ok_or(io::ErrorKind::UnexpectedEof)?
                .to_vec())
        })
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<PathBuf>> {
        self.run_operation(|p| {
            Ok(p.names
                .keys()
                .filter(|path| path.parent() == Some(dir))
                .cloned()
                .collect())
        })
    }

    fn open(&self, path: &Path, how: OpenMode) -> io::Result<SimFile> {
        let id = self.run_operation(|p| {
            let known = p.names.get(path).copied();
            match (how, known) {
                (OpenMode::New, Some(_)) => {
                    return Err(io::Error::from(io::ErrorKind::AlreadyExists));
                }
                (OpenMode::Existing, None) => return Err(not_found()),
                (OpenMode::Existing | OpenMode::InPlace, Some(id)) => return Ok(id),
                (OpenMode::Empty, Some(id)) => {
                    p.file(id)?.stage_change(FileChange::Truncate(0));
                    return Ok(id);
                }
                (OpenMode::New | OpenMode::Empty | OpenMode::InPlace, None) => {}
            }
            let id = p.next_file;
            p.next_file += 1;
            p.files.insert(id, FileState::default());
            p.names.insert(path.to_owned(), id);
            p.pending_names.push(NameChange::Set(path.to_owned(), id));
            Ok(id)
        })?;
        Ok(SimFile {
            disk: self.clone(),
            id,
        })
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        if to.ends_with("snapshot") {
            world::count_event(SimEvent::SnapshotWritten);
        }
        self.run_operation(|p| {
            let id = p.names.remove(from).ok_or_else(not_found)?;
            p.names.insert(to.to_owned(), id);
            p.pending_names.push(NameChange::Set(to.to_owned(), id));
            p.pending_names
                .push(NameChange::RenamedAway(from.to_owned()));
            Ok(())
        })
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        world::count_event(SimEvent::LogFileRemoved);
        self.run_operation(|p| {
            p.names.remove(path).ok_or_else(not_found)?;
            p.pending_names.push(NameChange::Removed(path.to_owned()));
            Ok(())
        })
    }

    async fn sync_dir(&self, _dir: &Path) -> io::Result<()> {
        let works = self.wait_for_sync().await?;
        self.run_operation(|p| {
            if !works {
                return Err(io::Error::other("input/output error (injected)"));
            }
            p.durable_names = p.names.clone();
            p.pending_names.clear();
            Ok(())
        })
    }

    fn spawn_worker(&self, work: impl Future<Output = ()> + Send + 'static) -> io::Result<()> {
        executor::spawn_on_node(executor::current_host_node(), work);
        Ok(())
    }

    fn join((): ()) {}

    async fn run_blocking<T: Send + 'static>(
        work: impl Future<Output = T> + Send + 'static,
    ) -> io::Result<T> {
        // Yield at least once, as work on another thread would.
        executor::sleep_us(1).await;
        Ok(work.await)
    }
}

#[cfg(test)]
mod tests;
