//! Finds the network namespaces that a filter admits. Nothing here enters one.

use crate::Error;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

pub const OWN_NAMESPACE: &str = "/proc/thread-self/ns/net";
/// Where containerd, CRI-O and `ip netns` keep their namespaces.
const USUAL_FOLDER: &str = "/var/run/netns";

/// Limits the probe to the sockets that are in any of these places. An empty filter admits all.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    /// Files of network namespaces, or folders of such files.
    pub namespaces: Vec<PathBuf>,
    /// Folders of cgroup v2. Each includes the cgroups below it.
    pub cgroups: Vec<PathBuf>,
}

/// What a search has found.
#[derive(Default)]
pub struct Found {
    /// A path to each namespace, by its inode.
    pub namespaces: BTreeMap<u64, PathBuf>,
    /// Files that are no namespace. A runtime creates such a file just before it mounts one on it.
    pub others: Vec<PathBuf>,
}

impl Found {
    pub fn of(files: Vec<PathBuf>) -> Result<Self, Error> {
        let device = own_namespace()?.dev();
        let mut found = Self::default();
        for path in files {
            match fs::metadata(&path) {
                Ok(file) if file.dev() == device => _ = found.namespaces.insert(file.ino(), path),
                Ok(_) => found.others.push(path),
                // The pod or process has ended, or the process is closed to this one.
                Err(_) => {}
            }
        }
        Ok(found)
    }
}

impl Filter {
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.namespaces.is_empty() && self.cgroups.is_empty()
    }

    /// Rejects a namespace path that can never match, because the probe would silently see nothing.
    pub(crate) fn check_namespaces(&self) -> Result<(), Error> {
        let device = own_namespace()?.dev();
        for path in &self.namespaces {
            let file = fs::metadata(path).map_err(|error| Error::at(path, error))?;
            if !file.is_dir() && file.dev() != device {
                let why = "not a network namespace; name a file or folder such as /var/run/netns";
                return Err(Error::at(path, why));
            }
        }
        Ok(())
    }

    /// Returns the kernel's ids of the cgroups. It never reuses one.
    pub(crate) fn cgroup_ids(&self) -> Result<Vec<u64>, Error> {
        let id_of = |path: &PathBuf| {
            let folder = fs::metadata(path).map_err(|error| Error::at(path, error))?;
            if !path.join("cgroup.controllers").exists() {
                let why = "not a folder of cgroup v2, which is /sys/fs/cgroup, or \
                           /sys/fs/cgroup/unified beside cgroup v1; without it, use \
                           --network-namespace";
                return Err(Error::at(path, why));
            }
            Ok(folder.ino())
        };
        self.cgroups.iter().map(id_of).collect()
    }

    /// Returns the files that the filter names, and those in its folders.
    pub(crate) fn files(&self) -> Result<Vec<PathBuf>, Error> {
        let mut files = Vec::new();
        for path in &self.namespaces {
            match entries(path) {
                Ok(entries) => files.extend(entries),
                Err(error) if error.kind() == ErrorKind::NotADirectory => files.push(path.clone()),
                // The file of a process that has ended gives various errors.
                Err(_) if !path.is_dir() => {}
                Err(error) => return Err(Error::at(path, error)),
            }
        }
        Ok(files)
    }

    /// Returns the namespaces of the processes in the cgroups, or all for an empty filter.
    pub(crate) fn implied(&self) -> Result<Found, Error> {
        let mut files = Vec::new();
        let mut cgroups = self.cgroups.clone();
        while let Some(cgroup) = cgroups.pop() {
            let processes = fs::read_to_string(cgroup.join("cgroup.procs")).unwrap_or_default();
            let namespace_of = |id| PathBuf::from(format!("/proc/{id}/ns/net"));
            files.extend(processes.lines().map(namespace_of));
            let inside = entries(&cgroup).unwrap_or_default();
            cgroups.extend(inside.into_iter().filter(|path| path.is_dir()));
        }
        if self.is_empty() {
            let processes = entries(Path::new("/proc")).unwrap_or_default();
            files.extend(processes.iter().map(|process| process.join("ns/net")));
            files.extend(entries(Path::new(USUAL_FOLDER)).unwrap_or_default());
            // The last path to a namespace is used, and this one cannot vanish.
            files.push("/proc/self/ns/net".into());
        }
        Found::of(files)
    }
}

fn entries(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(folder)?;
    entries.map(|entry| Ok(entry?.path())).collect()
}

pub fn own_namespace() -> Result<fs::Metadata, Error> {
    let path = Path::new(OWN_NAMESPACE);
    fs::metadata(path).map_err(|error| Error::at(path, error))
}

/// Opens a namespace that a search has found. Returns `None` if the path no longer leads to it.
pub fn open(inode: u64, path: &Path) -> Option<File> {
    let file = File::open(path).ok()?;
    (file.metadata().ok()?.ino() == inode).then_some(file)
}
