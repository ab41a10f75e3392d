//! A temporary folder with everything that a rendering reads. Each checkout and each chart has a
//! numbered folder in it, with which its paths begin.
//!
//! The functions block, so they need a thread of their own.

use super::confine::{self, RunError, SCRATCH};
use super::kustomize::Builds;
use crate::branch::Branch;
use crate::git::{GitRunner, PastCommit};
use crate::settings::is_same_repository;
use crate::sources::{Sources, not_allowed};
use crate::yaml::{self, EditResult};
use picket_core::ports::{PortError, PortResult};
use serde_json::Value;
use std::collections::{BTreeMap, HashMap};
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

const FILES_MAX: usize = 200_000;
const CHECKOUT_BYTES_MAX: u64 = 512 << 20;
const FILE_BYTES_MAX: u64 = 16 << 20;
const FOLDERS_MAX: usize = 200;
/// The search for one edit, with all its renderings, ends after this time.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(100);
const MESSAGE_CHARS_MAX: usize = 400;

/// New texts by path; `None` deletes a file.
pub(crate) type Edits = BTreeMap<String, Option<String>>;

/// The files of one commit.
pub(crate) struct Checkout {
    pub folder: String,
    pub commit: String,
    /// `None` for a copy of the user's own folder.
    pub branch: Option<Arc<Branch>>,
    /// True for a tag or a commit.
    pub is_pinned: bool,
}

pub(crate) struct Workspace {
    pub(super) root: PathBuf,
    _remover: tempfile::TempDir,
    sources: Arc<Sources>,
    pub checkouts: Vec<Checkout>,
    /// The objects of Argo CD and Flux in the cluster, and its `Capabilities`.
    pub live: Vec<Value>,
    /// Those that git declares, and how many checkouts were searched for them.
    pub(super) declared: Arc<[(String, Value)]>,
    pub(super) searched_checkouts: usize,
    /// If set, only files below this folder of the first checkout may change.
    pub home: Option<String>,
    /// The history of the user's own folder, and that folder's path in it.
    pub local_git: Option<(GitRunner, String)>,
    /// The folders of what was fetched or unpacked.
    folders: HashMap<String, String>,
    /// What a rendering has replaced, to be put back after it.
    replaced: Vec<(PathBuf, Option<Vec<u8>>)>,
    /// Most documents are the same in each rendering.
    parsed: HashMap<String, Vec<Arc<Value>>>,
    pub builds: Builds,
    /// A failure that says nothing about the files, after which no result counts.
    pub failure: Option<PortError>,
    /// True if the last program of the latest rendering ran and rejected the files.
    pub was_rejected: bool,
    /// False where a user renders files with their own rights, as they would by hand.
    pub must_confine: bool,
    deadline: Instant,
}

/// Resolves a path relative to a folder.
pub(crate) fn join(folder: &str, path: &str) -> String {
    let mut parts = Vec::new();
    for part in folder.split('/').chain(path.split('/')) {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            _ => parts.push(part),
        }
    }
    parts.join("/")
}

pub(crate) fn folder_of(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(folder, _)| folder)
}

pub(crate) fn name_of(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or_default()
}

/// Returns a path as its repository has it.
pub(crate) fn shown(path: &str) -> &str {
    path.split_once('/').map_or(".", |(_, rest)| rest)
}

pub(crate) fn is_yaml(path: &str) -> bool {
    path.ends_with(".yaml") || path.ends_with(".yml")
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Handle::current().block_on(future)
}

impl Workspace {
    pub(crate) fn new(sources: Arc<Sources>, live: Vec<Value>) -> std::io::Result<Self> {
        let parent = sources.state.join("renderings");
        std::fs::create_dir_all(&parent)?;
        let folder = tempfile::tempdir_in(parent)?;
        std::fs::create_dir(folder.path().join(SCRATCH))?;
        Ok(Self {
            root: folder.path().canonicalize()?,
            _remover: folder,
            sources,
            checkouts: Vec::new(),
            live,
            declared: Vec::new().into(),
            searched_checkouts: 0,
            home: None,
            local_git: None,
            folders: HashMap::new(),
            replaced: Vec::new(),
            parsed: HashMap::new(),
            builds: Builds::default(),
            failure: None,
            was_rejected: false,
            must_confine: true,
            deadline: Instant::now() + SEARCH_TIME_MAX,
        })
    }

    fn checked<T>(&mut self, result: PortResult<T>) -> EditResult<T> {
        result.map_err(|error| match error {
            PortError::Refused { what, why, .. } => format!("{what}: {why}"),
            PortError::NotFound { .. } => error.to_string(),
            error => self.failure.insert(error).to_string(),
        })
    }

    /// Returns the folder for `key`, which `fill` fills the first time.
    fn folder_for(
        &mut self,
        key: String,
        fill: impl FnOnce(&mut Self, &Path) -> EditResult<()>,
    ) -> EditResult<String> {
        if let Some(known) = self.folders.get(&key) {
            return Ok(known.clone());
        }
        let free = (0..FOLDERS_MAX)
            .map(|n| n.to_string())
            .find(|n| !self.root.join(n).exists());
        let folder = free.ok_or("it needs too many repositories and charts")?;
        let path = self.root.join(&folder);
        std::fs::create_dir(&path).map_err(|e| e.to_string())?;
        fill(self, &path).inspect_err(|_| drop(std::fs::remove_dir_all(&path)))?;
        self.folders.insert(key, folder.clone());
        Ok(folder)
    }

    /// Adds a copy of the user's folder as the first checkout.
    pub(crate) fn copy(&mut self, from: &Path) -> EditResult<()> {
        let folder = self.folder_for(String::new(), |_, to| {
            copy_folder(from, to, &mut (0, 0)).map_err(|e| format!("{}: {e}", from.display()))
        })?;
        self.checkouts.push(Checkout {
            folder,
            commit: "HEAD".into(),
            branch: None,
            is_pinned: false,
        });
        Ok(())
    }

    /// Fetches a branch, or else a tag or commit of that name, and returns its folder.
    pub(crate) fn add(&mut self, branch: Arc<Branch>) -> EditResult<String> {
        let (mirror, name) = (&branch.mirror, branch.mirror.display_name());
        self.folder_for(name.clone(), |this, to| {
            let fetched = block_on(async {
                let _guard = mirror.lock().await;
                let (commit, is_pinned) = match branch.fetch_head().await {
                    Err(PortError::NotFound { .. }) => (mirror.fetch_pinned().await?, true),
                    head => (head?, false),
                };
                let failed = |failure| mirror.to_port_error(failure);
                let (files, bytes) = mirror.git().measure(&commit).await.map_err(failed)?;
                check_size(files, bytes).map_err(|e| PortError::refused(&name, e.to_string()))?;
                mirror.git().export(&commit, to).await.map_err(failed)?;
                Ok((commit, is_pinned))
            });
            let (commit, is_pinned) = this.checked(fetched)?;
            let folder = name_of(&to.to_string_lossy()).to_owned();
            this.checkouts.push(Checkout {
                folder,
                commit,
                branch: Some(branch.clone()),
                is_pinned,
            });
            Ok(())
        })
    }

    /// Returns the folder of `path` in a repository. Without `may_fetch`, it must be here already.
    pub(super) fn checkout(
        &mut self,
        url: &str,
        revision: &str,
        path: &str,
        may_fetch: bool,
    ) -> EditResult<String> {
        let revision = revision
            .trim_start_matches("refs/heads/")
            .trim_start_matches("refs/tags/");
        let is_default = matches!(revision, "" | "HEAD");
        let mut repository = self.sources.allowed(url);
        for checkout in &self.checkouts {
            let is_same = match &checkout.branch {
                // The user's folder has no address, so it stands for any repository with the path.
                None => self.resolve(&join(&checkout.folder, path)).is_some(),
                Some(branch) if is_same_repository(&branch.repository.url, url) => {
                    repository = Some(branch.repository.clone());
                    branch.name == revision || is_default && !may_fetch
                }
                Some(_) => false,
            };
            if is_same {
                return Ok(join(&checkout.folder, path));
            }
        }
        let repository = repository
            .filter(|_| may_fetch)
            .ok_or_else(|| not_allowed(url));
        let branch = repository.and_then(|repository| {
            let named = self.sources.branch(
                repository.clone(),
                if is_default { "HEAD" } else { revision },
            )?;
            if !is_default {
                return Ok(named);
            }
            let key = named.mirror.display_name();
            let name = match self.folders.get(&key) {
                Some(known) => known.clone(),
                None => block_on(named.mirror.default_branch())?,
            };
            self.folders.insert(key, name.clone());
            self.sources.branch(repository, &name)
        });
        let branch = self.checked(branch)?;
        Ok(join(&self.add(branch)?, path))
    }

    /// Fetches a chart and returns its folder.
    pub(super) fn chart(
        &mut self,
        repository: &str,
        name: &str,
        version: &str,
    ) -> EditResult<String> {
        let folder = self.folder_for(format!("{repository} {name} {version}"), |this, to| {
            let archive = block_on(this.sources.chart(repository, name, version));
            unpack(&this.checked(archive)?, to)
        })?;
        self.only_child(&folder)
    }

    /// Unpacks the archive of a chart and returns its folder.
    pub(super) fn unpack(&mut self, path: &str) -> EditResult<String> {
        let archive = self.bytes(path).ok_or("it cannot be read")?;
        let folder = self.folder_for(path.to_owned(), |_, to| unpack(&archive, to))?;
        self.only_child(&folder)
    }

    fn only_child(&self, folder: &str) -> EditResult<String> {
        self.children(folder)
            .pop()
            .ok_or_else(|| "the chart's archive is empty".to_owned())
    }

    /// Downloads a manifest and returns its path.
    pub(super) fn download(&mut self, url: &str) -> EditResult<String> {
        let folder = self.folder_for(url.to_owned(), |this, to| {
            let bytes = block_on(this.sources.download(url));
            std::fs::write(to.join("manifest.yaml"), this.checked(bytes)?)
                .map_err(|e| e.to_string())
        })?;
        Ok(format!("{folder}/manifest.yaml"))
    }

    pub(crate) fn checkout_of(&self, path: &str) -> Option<&Checkout> {
        self.checkouts
            .iter()
            .find(|one| path.split('/').next() == Some(&one.folder))
    }

    /// Returns why Picket cannot commit a change of this file, if it cannot.
    pub(crate) fn obstacle(&self, path: &str) -> Option<String> {
        let Some(checkout) = self.checkout_of(path) else {
            return Some("the value is in a chart that is not in git".to_owned());
        };
        if let Some(branch) = checkout.branch.as_ref().filter(|_| checkout.is_pinned) {
            return Some(format!(
                "it is pinned to the revision {}, so a commit would not be deployed",
                branch.name
            ));
        }
        let is_outside = self
            .home
            .as_ref()
            .is_some_and(|home| !path.starts_with(&format!("{home}/")));
        is_outside.then(|| {
            format!(
                "{} is outside the folder that Picket may change",
                shown(path)
            )
        })
    }

    fn git_of<'a>(&'a self, checkout: &'a Checkout) -> Option<(&'a GitRunner, &'a str)> {
        let local = self
            .local_git
            .as_ref()
            .map(|(git, folder)| (git, folder.as_str()));
        checkout
            .branch
            .as_ref()
            .map(|one| (one.mirror.git(), ""))
            .or(local)
    }

    /// Returns the commits of the checkout that has this path, with paths of the workspace.
    pub(crate) fn history(&self, path: &str) -> Vec<PastCommit> {
        let read = self.checkout_of(path).and_then(|checkout| {
            let (git, folder) = self.git_of(checkout)?;
            let mut commits = block_on(git.history(&checkout.commit, folder)).ok()?;
            for (path, _) in commits.iter_mut().flat_map(|commit| &mut commit.files) {
                *path = join(&checkout.folder, path);
            }
            Some(commits)
        });
        read.unwrap_or_default()
    }

    /// Returns an earlier version of a file; `None` unless it is text.
    pub(crate) fn blob(&self, path: &str, id: &str) -> Option<String> {
        let (git, _) = self.git_of(self.checkout_of(path)?)?;
        String::from_utf8(block_on(git.blob(id)).ok()?).ok()
    }

    /// Follows links. Returns `None` if the path does not exist or leaves its checkout.
    pub(crate) fn resolve(&self, path: &str) -> Option<String> {
        let real = self.root.join(path).canonicalize().ok()?;
        let real = real.strip_prefix(&self.root).ok()?.to_str()?;
        (real.split('/').next() == path.split('/').next()).then(|| real.to_owned())
    }

    /// Unlike [`Self::resolve`], this also finds a link to another folder of the workspace.
    pub(super) fn exists(&self, path: &str) -> bool {
        self.root.join(path).symlink_metadata().is_ok()
    }

    pub(crate) fn is_folder(&self, path: &str) -> bool {
        self.resolve(path)
            .is_some_and(|real| self.root.join(real).is_dir())
    }

    pub(crate) fn is_executable(&self, path: &str) -> bool {
        use std::os::unix::fs::PermissionsExt as _;
        self.root
            .join(path)
            .metadata()
            .is_ok_and(|file| file.permissions().mode() & 0o100 != 0)
    }

    fn bytes(&self, path: &str) -> Option<Vec<u8>> {
        let file = self.root.join(self.resolve(path)?);
        (file.metadata().ok()?.len() <= FILE_BYTES_MAX).then(|| std::fs::read(file).ok())?
    }

    pub(crate) fn read(&self, path: &str) -> Option<String> {
        String::from_utf8(self.bytes(path)?).ok()
    }

    /// Returns the first document of a file, or `null`.
    pub(crate) fn document(&self, path: &str) -> Value {
        let documents = self.read(path).and_then(|text| yaml::documents(&text).ok());
        documents
            .into_iter()
            .flatten()
            .find(|one| !one.is_null())
            .unwrap_or_default()
    }

    /// Returns the entries of a folder in order, with links followed.
    pub(crate) fn children(&self, folder: &str) -> Vec<String> {
        let listed = self
            .resolve(folder)
            .and_then(|real| self.root.join(real).read_dir().ok());
        let names = listed
            .into_iter()
            .flatten()
            .filter_map(|one| one.ok()?.file_name().into_string().ok());
        let mut paths: Vec<_> = names
            .filter_map(|name| self.resolve(&join(folder, &name)))
            .collect();
        paths.sort();
        paths
    }

    /// Returns all files below a folder.
    pub(crate) fn files_below(&self, folder: &str) -> Vec<String> {
        let (mut seen, mut open) = (std::collections::BTreeSet::new(), self.children(folder));
        while let Some(path) = open.pop() {
            if seen.insert(path.clone()) && self.root.join(&path).is_dir() {
                open.extend(self.children(&path));
            }
        }
        seen.into_iter()
            .filter(|path| self.root.join(path).is_file())
            .collect()
    }

    /// Makes room for a file until [`Self::restore`].
    fn vacate(&mut self, path: &str) -> std::io::Result<PathBuf> {
        let mut parents = std::iter::successors(Some(folder_of(path)), |one| Some(folder_of(one)));
        let existing = parents.find(|one| self.exists(one));
        let file = self.root.join(path);
        if existing.and_then(|one| self.resolve(one)).is_none() || file.is_symlink() {
            return Err(std::io::Error::other("it is behind a link"));
        }
        std::fs::create_dir_all(self.root.join(folder_of(path)))?;
        self.replaced
            .push((file.clone(), std::fs::read(&file).ok()));
        Ok(file)
    }

    pub(super) fn write(&mut self, path: &str, text: Option<&str>) -> EditResult<()> {
        let written = self.vacate(path).and_then(|file| match text {
            Some(text) => std::fs::write(file, text),
            None if file.exists() => std::fs::remove_file(file),
            None => Ok(()),
        });
        written.map_err(|e| format!("{}: {e}", shown(path)))
    }

    /// Makes an edit part of the files that later searches read.
    pub(crate) fn keep(&mut self, path: &str, text: Option<&str>) -> EditResult<()> {
        self.write(path, text)?;
        self.replaced.clear();
        self.builds = Builds::default();
        self.declared = Vec::new().into();
        self.searched_checkouts = 0;
        Ok(())
    }

    /// Gives the next search its own time.
    pub(crate) fn restart_clock(&mut self) {
        self.deadline = Instant::now() + SEARCH_TIME_MAX;
    }

    pub(super) fn link(&mut self, path: &str, target: &str) -> EditResult<()> {
        let target = self.root.join(target);
        let linked = self
            .vacate(path)
            .and_then(|file| std::os::unix::fs::symlink(target, file));
        linked.map_err(|e| format!("{}: {e}", shown(path)))
    }

    /// Takes back all writes and links.
    pub(super) fn restore(&mut self) {
        while let Some((file, bytes)) = self.replaced.pop() {
            let restored = match bytes {
                Some(bytes) => std::fs::write(&file, bytes),
                None => std::fs::remove_file(&file)
                    .or_else(|e| if file.is_file() { Err(e) } else { Ok(()) }),
            };
            if let Err(error) = restored {
                let what = file.display().to_string();
                self.failure = Some(PortError::Unavailable {
                    what,
                    why: error.to_string(),
                });
            }
        }
    }

    /// Runs the first of the programs, confined to the workspace.
    pub(super) fn run(&mut self, names: &[&str], args: &[String]) -> EditResult<String> {
        let missing = |name| RunError::NotStarted(format!("`{name}` is not on the PATH"));
        let programs = names
            .iter()
            .map(|name| confine::find_program(name).ok_or_else(|| missing(name)));
        let ended = match programs.collect::<Result<Vec<_>, _>>() {
            _ if self.failure.is_some() => return Err("an earlier step failed".to_owned()),
            _ if Instant::now() > self.deadline => Err(RunError::NotStarted(format!(
                "the search took more than {} s",
                SEARCH_TIME_MAX.as_secs()
            ))),
            programs => programs
                .and_then(|all| block_on(confine::run(&all, args, &self.root, self.must_confine))),
        };
        self.was_rejected = matches!(ended, Err(RunError::Failed(_)));
        ended.map_err(|error| match error {
            RunError::NotStarted(why) => self
                .failure
                .insert(PortError::refused("the rendering", why))
                .to_string(),
            RunError::Failed(why) => {
                let why = why.replace(&format!("{}/0/", self.root.display()), "");
                let lines: Vec<_> = why
                    .split("; ")
                    .filter(|line| !line.contains("symbolic link"))
                    .collect();
                let why = lines.join("; ");
                // An error may quote a whole object.
                let end = why
                    .find(['{', '['])
                    .filter(|_| why.contains("Secret"))
                    .unwrap_or(why.len());
                let why: String = why[..end].chars().take(MESSAGE_CHARS_MAX).collect();
                format!("{} failed: {why}", names[0])
            }
        })
    }

    /// Parses the objects in a text.
    pub(super) fn objects(&mut self, text: &str) -> EditResult<Vec<Arc<Value>>> {
        let mut objects = Vec::new();
        for part in text.split("\n---\n") {
            if !self.parsed.contains_key(part) {
                let flatten = |one: Value| match one["items"].as_array() {
                    Some(items)
                        if one["kind"]
                            .as_str()
                            .is_some_and(|kind| kind.ends_with("List")) =>
                    {
                        items.clone()
                    }
                    _ => vec![one],
                };
                let all = yaml::documents(&format!("{part}\n"))?
                    .into_iter()
                    .flat_map(flatten);
                let found = all.filter(|one| one["kind"].is_string()).map(Arc::new);
                self.parsed.insert(part.to_owned(), found.collect());
            }
            objects.extend_from_slice(&self.parsed[part]);
        }
        Ok(objects)
    }
}

pub(super) fn check_size(files: usize, bytes: u64) -> std::io::Result<()> {
    if files > FILES_MAX || bytes > CHECKOUT_BYTES_MAX {
        return Err(std::io::Error::other(format!(
            "it has more than {FILES_MAX} files or 512 MiB"
        )));
    }
    Ok(())
}

fn copy_folder(from: &Path, to: &Path, copied: &mut (usize, u64)) -> std::io::Result<()> {
    for entry in from.read_dir()? {
        let entry = entry?;
        let (kind, copy) = (entry.file_type()?, to.join(entry.file_name()));
        if entry.file_name() == ".git" || to.starts_with(entry.path()) {
            continue;
        } else if kind.is_dir() {
            std::fs::create_dir(&copy)?;
            copy_folder(&entry.path(), &copy, copied)?;
        } else if kind.is_symlink() {
            std::os::unix::fs::symlink(entry.path().read_link()?, copy)?;
        } else if kind.is_file() {
            // Unlike a copy, the new file is writable.
            let bytes = std::io::copy(
                &mut std::fs::File::open(entry.path())?,
                &mut std::fs::File::create(copy)?,
            )?;
            *copied = (copied.0 + 1, copied.1 + bytes);
            check_size(copied.0, copied.1)?;
        }
    }
    Ok(())
}

fn unpack(archive: &[u8], to: &Path) -> EditResult<()> {
    let tar = flate2::read::GzDecoder::new(archive).take(CHECKOUT_BYTES_MAX / 4);
    (tar::Archive::new(tar).unpack(to)).map_err(|e| format!("the chart cannot be unpacked: {e}"))
}
