//! Finds in the user's own files what a manifest names by a repository and a path.

use super::files::{canonical, repository_of};
use std::path::{Path, PathBuf};

pub(super) struct Checkout {
    pub root: PathBuf,
}

impl Checkout {
    /// Returns the repository of a file. Without git, it is the nearest folder that has `path`.
    pub fn around(file: &str, path: &str) -> Option<Self> {
        let file = canonical(&std::path::absolute(file).ok()?);
        let has_path = |folder: &&Path| folder.join(path.trim_start_matches('/')).exists();
        let root = repository_of(&file).or_else(|| file.ancestors().find(has_path))?;
        Some(Self { root: root.into() })
    }

    fn git_file(&self, name: &str) -> String {
        std::fs::read_to_string(self.root.join(".git").join(name)).unwrap_or_default()
    }

    /// Compares only the owner and the name, because one repository has several addresses.
    pub fn has_remote(&self, url: &str) -> bool {
        let name = |url: &str| -> Vec<String> {
            let url = url.trim_end_matches('/').trim_end_matches(".git");
            url.rsplit(['/', ':'])
                .take(2)
                .map(str::to_lowercase)
                .collect()
        };
        self.git_file("config")
            .lines()
            .any(|line| name(line) == name(url))
    }

    /// A folder without remotes stands for any repository.
    pub fn may_be(&self, url: &str) -> bool {
        self.has_remote(url) || !self.git_file("config").contains("[remote ")
    }

    /// The default branch counts too, because a pipeline checks what will be merged into it.
    pub fn is_at(&self, revision: &str) -> bool {
        let revision = revision.trim_start_matches("refs/heads/");
        matches!(revision, "" | "HEAD" | "main" | "master")
            || self
                .git_file("HEAD")
                .trim()
                .trim_start_matches("ref: refs/heads/")
                == revision
    }

    /// Returns the canonical path, if it exists in the repository. `/` stands for the root.
    pub fn find(&self, folder: &Path, path: &str) -> Option<PathBuf> {
        let whole = match path.strip_prefix('/') {
            Some(path) => self.root.join(path),
            None => folder.join(path),
        };
        whole
            .canonicalize()
            .ok()
            .filter(|real| real.starts_with(&self.root))
    }

    /// Like [`Self::find`], for a file whose name may have `*`.
    pub fn find_all(&self, folder: &Path, path: &str) -> Vec<PathBuf> {
        let (parent, pattern) = path.split_at(path.rfind('/').map_or(0, |at| at + 1));
        if !pattern.contains('*') {
            return Vec::from_iter(self.find(folder, path));
        }
        let entries = self
            .find(folder, parent)
            .and_then(|one| one.read_dir().ok());
        let mut files: Vec<_> = (entries.into_iter().flatten())
            .filter_map(|entry| entry.ok()?.file_name().into_string().ok())
            .filter(|name| picket_core::pattern::matches(pattern, name))
            .filter_map(|name| self.find(folder, &format!("{parent}{name}")))
            .collect();
        files.sort();
        files
    }
}
