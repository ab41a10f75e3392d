//! The running probe: keeps the kernel's filter up to date, and collects what it has counted.

use crate::layout::{Flow, Setting, Sweep, Totals};
use crate::namespaces::{self, Filter, Found, OWN_NAMESPACE};
use crate::turns::Turns;
use crate::{Error, Program};
use nix::errno::Errno;
use nix::sched::{CloneFlags, setns};
use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;

/// What happened since the previous report.
#[derive(Debug, Default)]
pub struct Report {
    pub flows: BTreeMap<Flow, Totals>,
    /// Events that found no room in the kernel.
    pub dropped: u64,
    /// Files in the filter's folders that are no namespace.
    pub other_files: Vec<PathBuf>,
}

/// Counts connections until it is dropped.
pub struct Probe {
    program: Program,
    filter: Filter,
    /// The namespaces in the kernel's filter. While a file is open, no new namespace gets its inode.
    held: BTreeMap<u64, File>,
    /// The filter's files at the last look, if each of them was a namespace.
    settled: Option<Vec<PathBuf>>,
    turns: Turns,
    dropped: u64,
}

impl Probe {
    /// Starts to count. The network namespace of the calling thread is taken to be the node's.
    ///
    /// # Errors
    /// Returns an error if a path of the filter is wrong, or the kernel refuses.
    pub fn start(mut program: Program, filter: Filter) -> Result<Self, Error> {
        filter.check_namespaces()?;
        for id in filter.cgroup_ids()? {
            let added = program.cgroups.insert(&id, &1, 0);
            added.map_err(Error::failed("add a cgroup to the filter"))?;
        }
        program.set(Setting::IsFiltered, (!filter.is_empty()).into())?;
        program.set(Setting::HasCgroups, (!filter.cgroups.is_empty()).into())?;
        program.set(Setting::NodeNamespace, namespaces::own_namespace()?.ino())?;
        program.attach()?;
        let mut probe = Self {
            program,
            filter,
            held: BTreeMap::new(),
            settled: None,
            turns: Turns::default(),
            dropped: 0,
        };
        probe.follow_filter(Sweep::SkipHistory)?;
        for path in probe.filter.namespaces.iter().filter(|path| !path.is_dir()) {
            let is_held = |file: std::fs::Metadata| probe.held.contains_key(&file.ino());
            if !std::fs::metadata(path).is_ok_and(is_held) {
                return Err(Error::at(path, "not a network namespace"));
            }
        }
        probe.sweep(Sweep::SkipHistory)?;
        Ok(probe)
    }

    /// Follows pods as they come and go. A namespace that appears is a new pod's, so the connections
    /// that it already has count in full.
    ///
    /// # Errors
    /// Returns an error if a folder cannot be read, or the kernel refuses.
    pub fn watch(&mut self) -> Result<(), Error> {
        // Each pod's file has a new name. Looking at every file four times a second is costly, so
        // a name that is used again waits for the next report.
        if self.settled == Some(self.filter.files()?) {
            return Ok(());
        }
        self.follow_filter(Sweep::KeepHistory).map(drop)
    }

    /// Ends the interval.
    ///
    /// # Errors
    /// Returns the errors of [`Self::watch`].
    pub fn collect(&mut self) -> Result<Report, Error> {
        let other_files = self.follow_filter(Sweep::KeepHistory)?;
        self.sweep(Sweep::Report)?;
        let mut flows = self.program.end_interval()?;
        self.turns.complete(&mut flows);
        let before = std::mem::replace(&mut self.dropped, self.program.dropped()?);
        Ok(Report {
            flows,
            dropped: self.dropped - before,
            other_files,
        })
    }

    pub const fn program(&mut self) -> &mut Program {
        &mut self.program
    }

    /// Returns the files that are no namespace.
    fn follow_filter(&mut self, kind: Sweep) -> Result<Vec<PathBuf>, Error> {
        let failed = Error::failed("change the filter of network namespaces");
        let files = self.filter.files()?;
        let mut found = Found::of(files.clone())?;
        self.settled = (found.namespaces.len() == files.len()).then_some(files);
        let is_gone = |inode: &u64, _: &mut File| !found.namespaces.contains_key(inode);
        for (inode, _held_until_removed) in self.held.extract_if(.., is_gone) {
            self.program.namespaces.remove(&inode).map_err(&failed)?;
        }
        found
            .namespaces
            .retain(|inode, _| !self.held.contains_key(inode));
        if found.namespaces.is_empty() {
            return Ok(found.others);
        }
        on_own_thread(|| {
            for (&inode, path) in &found.namespaces {
                if !namespaces::open(inode, path).map_or(Ok(false), |file| enter(&file))? {
                    continue;
                }
                // Holding the file at `path` instead would keep the runtime from unmounting it.
                let file = File::open(OWN_NAMESPACE).map_err(|error| Error::at(path, error))?;
                self.program
                    .namespaces
                    .insert(&inode, &1, 0)
                    .map_err(&failed)?;
                self.held.insert(inode, file);
                self.program.sweep(kind)?;
            }
            Ok(())
        })?;
        Ok(found.others)
    }

    /// Visits all namespaces, or for a report those whose turn it is.
    fn sweep(&mut self, kind: Sweep) -> Result<(), Error> {
        let mut implied = self.filter.implied()?.namespaces;
        implied.retain(|inode, _| !self.held.contains_key(inode));
        self.turns.begin_report(self.held.len() + implied.len());
        let is_due = |inode: u64| !matches!(kind, Sweep::Report) || self.turns.is_due(inode);
        implied.retain(|&inode, _| is_due(inode));
        on_own_thread(|| {
            let mut visit = |file: &File| {
                if enter(file)? {
                    self.program.sweep(kind)?;
                }
                Ok(())
            };
            let mut held = self.held.iter().filter(|(inode, _)| is_due(**inode));
            held.try_for_each(|(_, file)| visit(file))?;
            implied
                .iter()
                .filter_map(|(&inode, path)| namespaces::open(inode, path))
                .try_for_each(|file| visit(&file))
        })
    }
}

/// Returns false for a namespace of another kind.
fn enter(namespace: &File) -> Result<bool, Error> {
    match setns(namespace, CloneFlags::CLONE_NEWNET) {
        Ok(()) => Ok(true),
        Err(Errno::EINVAL) => Ok(false),
        Err(error) => Err(Error::failed("enter a network namespace")(error)),
    }
}

/// Runs `work` on a thread that ends with it, so that no other code runs in a pod's namespace.
fn on_own_thread(work: impl FnOnce() -> Result<(), Error> + Send) -> Result<(), Error> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().spawn_scoped(scope, work);
        let ended = thread.map_err(Error::failed("start a thread"))?.join();
        ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}
