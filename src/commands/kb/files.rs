//! Finds the Markdown files in the given paths, and assigns each an id.

use anyhow::{Context as _, bail};
use picket_core::ids::DocumentId;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

const MARKDOWN_EXTENSIONS: [&str; 3] = ["md", "markdown", "mdx"];
/// Maximum number of files per command. A folder with more is not a collection of runbooks.
const FILES_MAX: usize = 50_000;
/// Maximum time to clone a repository.
const CLONE_TIMEOUT: Duration = Duration::from_secs(300);

/// A file with a runbook.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunbookFile {
    pub id: DocumentId,
    pub path: PathBuf,
    /// The file's path, or the repository's address and the path in it. A `#` between the two marks
    /// a file from a checkout, which `kb sync` does not remove.
    pub source: String,
    /// The same without following a checkout to its origin, as earlier releases stored it.
    pub as_named: String,
}

/// Returns a file, or all Markdown files in a folder, in the order of their names. A file's id is
/// its path relative to the parent of its git repository, so the id does not depend on the `path`
/// argument. Outside a repository, the given folder serves as the root.
///
/// # Errors
/// Returns an error if the path cannot be read or holds too many files.
pub fn find_runbook_files(path: &Path) -> anyhow::Result<Vec<RunbookFile>> {
    let path = path
        .canonicalize()
        .with_context(|| path.display().to_string())?;
    let folder = if path.is_dir() {
        &*path
    } else {
        path.parent().unwrap_or(&path)
    };
    let root = folder
        .ancestors()
        .find(|parent| parent.join(".git").exists())
        .unwrap_or(folder);
    let mut files = Vec::new();
    if path.is_dir() {
        collect_markdown_files(&path, &mut files)?;
    } else {
        files.push(path.clone());
    }
    let origin = origin_of(root);
    let describe = |path: PathBuf| {
        let as_named = path.display().to_string();
        let below = path.strip_prefix(root).unwrap_or(&path).display();
        let in_origin = origin.as_ref().map(|origin| format!("{origin}#{below}"));
        RunbookFile {
            id: document_id(root, &path),
            source: in_origin.unwrap_or_else(|| as_named.clone()),
            as_named,
            path,
        }
    };
    Ok(files.into_iter().map(describe).collect())
}

/// Returns the address from which a checkout was cloned. Unlike its path, that is the same for
/// every colleague and every run of a pipeline.
fn origin_of(checkout: &Path) -> Option<String> {
    let git_folder = Some(checkout.join(".git")).filter(|folder| folder.exists())?;
    let mut git = std::process::Command::new("git");
    git.arg("--git-dir").arg(git_folder);
    let output = git.args(["config", "--get", "remote.origin.url"]).output();
    let address = String::from_utf8(output.ok()?.stdout).ok()?;
    Some(without_password(address.trim())).filter(|address| !address.is_empty())
}

fn document_id(root: &Path, path: &Path) -> DocumentId {
    let below = path
        .strip_prefix(root)
        .unwrap_or(path)
        .with_file_name(name_without_extensions(path));
    let root = root
        .file_name()
        .map_or_else(|| "runbooks".into(), |name| name.to_string_lossy());
    DocumentId(format!("{root}/{}", below.display()))
}

/// Returns the name of a file without its extension, and without a second one as in
/// `queue.html.md`.
pub fn name_without_extensions(path: &Path) -> &str {
    let name = path
        .file_stem()
        .and_then(|name| name.to_str())
        .unwrap_or("runbook");
    name.strip_suffix(".html").unwrap_or(name)
}

fn collect_markdown_files(folder: &Path, files: &mut Vec<PathBuf>) -> anyhow::Result<()> {
    let entries = std::fs::read_dir(folder).with_context(|| folder.display().to_string())?;
    let mut paths = entries
        .map(|entry| Ok(entry?.path()))
        .collect::<std::io::Result<Vec<_>>>()?;
    paths.sort();
    for path in paths {
        let is_hidden = path
            .file_name()
            .is_some_and(|name| name.to_string_lossy().starts_with('.') || name == "node_modules");
        let is_markdown = path.extension().is_some_and(|end| {
            MARKDOWN_EXTENSIONS
                .iter()
                .any(|known| end.eq_ignore_ascii_case(known))
        });
        if is_hidden {
            continue;
        }
        // Do not follow symbolic links to directories, because they can form a cycle.
        if path.is_dir() && !path.is_symlink() {
            collect_markdown_files(&path, files)?;
        } else if is_markdown && path.is_file() {
            if files.len() >= FILES_MAX {
                bail!("more than {FILES_MAX} Markdown files: name a folder that has only runbooks");
            }
            files.push(path);
        }
    }
    Ok(())
}

/// A temporary clone of a repository, deleted on drop.
pub struct TempClone {
    /// The folder that holds the clone, which is named like the repository.
    parent: PathBuf,
    name: String,
    /// The address of the repository, without a password.
    address: String,
    /// The same as the user wrote it, which may be a relative path.
    as_named: String,
}

impl TempClone {
    fn folder(&self) -> PathBuf {
        self.parent.join(&self.name)
    }

    /// Returns the Markdown files.
    ///
    /// # Errors
    /// Same as [`find_runbook_files`].
    pub fn files(&self) -> anyhow::Result<Vec<RunbookFile>> {
        let folder = self.folder().canonicalize()?;
        let mut found = find_runbook_files(&folder)?;
        // A link in a repository must not bring other files of this machine into the store.
        found.retain(|file| {
            let target = file.path.canonicalize();
            target.is_ok_and(|path| {
                path.starts_with(&folder) && !path.starts_with(folder.join(".git"))
            })
        });
        for file in &mut found {
            let below = file.path.strip_prefix(&folder).unwrap_or(&file.path);
            file.source = format!("{}/{}", self.address, below.display());
            file.as_named = format!("{}/{}", self.as_named, below.display());
        }
        Ok(found)
    }

    /// Returns true if a sync of this repository has added the document. The source distinguishes
    /// two repositories with the same name.
    pub fn has_added(&self, id: &DocumentId, source: &str) -> bool {
        let is_below = |text: &str, top: &str| text.starts_with(&format!("{top}/"));
        is_below(id.as_str(), &self.name)
            && (is_below(source, &self.address) || is_below(source, &self.as_named))
    }
}

impl Drop for TempClone {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_dir_all(&self.parent) {
            tracing::warn!(%error, folder = %self.parent.display(), "cannot remove the temporary clone");
        }
    }
}

/// Removes the user and the password from a URL.
fn without_password(repository: &str) -> String {
    let repository = repository.trim_end_matches('/');
    let Some((scheme, rest)) = repository.split_once("://") else {
        return repository.to_owned();
    };
    let (host, path) = rest.split_once('/').unwrap_or((rest, ""));
    let host = host.rsplit('@').next().unwrap_or(host);
    format!("{scheme}://{host}/{path}")
}

/// Clones the latest commit of a git repository into a temporary directory.
///
/// # Errors
/// Returns an error if git fails. It does not ask for a password.
pub async fn clone_repository(repository: &str) -> anyhow::Result<TempClone> {
    let last = repository
        .trim_end_matches('/')
        .rsplit(['/', ':'])
        .next()
        .unwrap_or_default();
    let name = last.trim_end_matches(".git").to_owned();
    if name.is_empty() || name.starts_with('.') {
        bail!("{repository}: the address must end with the name of the repository");
    }
    let parent = std::env::temp_dir().join(format!("picket-kb-{:016x}", rand::random::<u64>()));
    std::fs::create_dir(&parent)?;
    let as_named = without_password(repository);
    let address = match Path::new(repository).canonicalize() {
        Ok(path) => origin_of(&path).unwrap_or_else(|| path.display().to_string()),
        Err(_) => as_named.clone(),
    };
    let clone = TempClone {
        parent,
        name,
        address,
        as_named,
    };
    let mut git = tokio::process::Command::new("git");
    git.args(["clone", "--quiet"]);
    // For a local repository, git ignores `--depth` and prints a warning.
    if !Path::new(repository).exists() {
        git.args(["--depth", "1"]);
    }
    git.args(["--", repository]).arg(clone.folder());
    git.env("GIT_TERMINAL_PROMPT", "0")
        .stdin(Stdio::null())
        .kill_on_drop(true);
    let status = tokio::time::timeout(CLONE_TIMEOUT, git.status())
        .await
        .context("`git clone` timed out")?
        .context("cannot run git")?;
    if !status.success() {
        bail!("{repository}: `git clone` failed");
    }
    Ok(clone)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn id_is_independent_of_given_path() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path().join("shop");
        std::fs::create_dir_all(root.join("alerts/.hidden")).unwrap();
        for file in [
            "alerts/queue.html.md",
            "alerts/logo.png",
            "alerts/.hidden/x.md",
            "README.MD",
        ] {
            std::fs::write(root.join(file), "x").unwrap();
        }
        let ids = |path: &Path| {
            find_runbook_files(path)
                .unwrap()
                .into_iter()
                .map(|found| found.id.0)
                .collect::<Vec<_>>()
        };
        assert_eq!(ids(&root), ["shop/README", "shop/alerts/queue"]);
        assert_eq!(ids(&root.join("alerts")), ["alerts/queue"]);
        std::fs::create_dir(root.join(".git")).unwrap();
        assert_eq!(ids(&root.join("alerts")), ["shop/alerts/queue"]);
        assert_eq!(
            ids(&root.join("alerts/queue.html.md")),
            ["shop/alerts/queue"]
        );
        assert!(find_runbook_files(&root.join("missing")).is_err());
    }

    #[test]
    fn source_omits_password() {
        for (repository, address) in [
            (
                "https://kim:secret@git.example/ops/runbooks.git/",
                "https://git.example/ops/runbooks.git",
            ),
            (
                "https://git.example/ops/runbooks",
                "https://git.example/ops/runbooks",
            ),
            (
                "git@git.example:ops/runbooks.git",
                "git@git.example:ops/runbooks.git",
            ),
            ("/srv/runbooks", "/srv/runbooks"),
        ] {
            assert_eq!(without_password(repository), address);
        }
    }
}
