//! Reads the files of a commit.

use super::{BranchMirror, GitCommand, GitFailure, is_object_id};
use picket_core::ports::{PortError, PortResult};
use serde::{Deserialize, Serialize};

/// Maximum size of a file. Manifests are smaller.
const FILE_MAX_BYTES: u64 = 512 << 10;
/// Maximum number of files read at once.
const FILES_MAX: usize = 2000;

/// A text file of a commit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RepositoryFile {
    /// Path from the root of the repository.
    pub path: String,
    /// `100644`, or `100755` for an executable file.
    pub mode: String,
    pub text: String,
}

/// An entry of a commit's tree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TreeEntry {
    /// Path from the root of the repository.
    pub path: String,
    pub mode: String,
    /// Id of the blob.
    pub blob: String,
    /// Size of the file.
    pub bytes: u64,
}

impl BranchMirror {
    /// Lists the regular files below a folder (the root if it is empty), or the file
    /// with exactly this path.
    pub(crate) async fn list_tree_entries(
        &self,
        commit: &str,
        folder: &str,
    ) -> PortResult<Vec<TreeEntry>> {
        let mut args = vec!["ls-tree", "-r", "-z", "-l", "--full-tree", commit];
        if !folder.is_empty() {
            args.extend(["--", folder]);
        }
        let output = self
            .git()
            .output(GitCommand::with_args(&args))
            .await
            .map_err(|failure| self.to_port_error(failure))?;
        // Skip paths that are not UTF-8, because Picket could not write them.
        let records = output
            .split(|byte| *byte == 0)
            .filter_map(|record| std::str::from_utf8(record).ok());
        Ok(records.filter_map(parse_entry).collect())
    }

    /// Lists the files below a folder that contain this text.
    pub(crate) async fn files_containing(
        &self,
        commit: &str,
        folder: &str,
        text: &str,
    ) -> PortResult<Vec<String>> {
        let mut args = vec![
            "grep",
            "-I",
            "-l",
            "-z",
            "--fixed-strings",
            "-e",
            text,
            commit,
            "--",
        ];
        if !folder.is_empty() {
            args.push(folder);
        }
        let ended = self
            .git()
            .run(GitCommand::with_args(&args))
            .await
            .map_err(|failure| self.to_port_error(failure))?;
        match ended.code {
            0 => {}
            1 => return Ok(Vec::new()),
            code => {
                return Err(self.to_port_error(GitFailure::Exited {
                    code,
                    stderr: ended.stderr,
                }));
            }
        }
        let prefix = format!("{commit}:");
        let records = ended
            .stdout
            .split(|byte| *byte == 0)
            .filter_map(|record| std::str::from_utf8(record).ok());
        Ok(records
            .filter_map(|record| record.strip_prefix(&prefix))
            .map(ToOwned::to_owned)
            .collect())
    }

    /// Reads files, in the given order.
    ///
    /// # Errors
    /// `Refused` if there are too many files, or if one is too large or not text.
    pub(crate) async fn read_files(
        &self,
        entries: &[TreeEntry],
    ) -> PortResult<Vec<RepositoryFile>> {
        let refused = |what: &str, why: &str| PortError::refused(what, why);
        if entries.len() > FILES_MAX {
            return Err(refused(
                &self.display_name(),
                &format!("there are too many files to read ({})", entries.len()),
            ));
        }
        if let Some(large) = entries.iter().find(|entry| entry.bytes > FILE_MAX_BYTES) {
            return Err(refused(
                &large.path,
                &format!(
                    "it has {} bytes; the limit is {FILE_MAX_BYTES}",
                    large.bytes
                ),
            ));
        }
        let wanted: String = entries
            .iter()
            .map(|entry| format!("{}\n", entry.blob))
            .collect();
        let run = GitCommand {
            input: Some(wanted.as_bytes()),
            ..GitCommand::with_args(&["cat-file", "--batch"])
        };
        let output = self
            .git()
            .output(run)
            .await
            .map_err(|failure| self.to_port_error(failure))?;
        let mut rest = output.as_slice();
        let mut files = Vec::with_capacity(entries.len());
        for entry in entries {
            let body = next_blob(&mut rest).ok_or_else(|| PortError::Damaged {
                what: self.display_name(),
                why: format!("cannot read {} from the local mirror", entry.path),
            })?;
            let text = std::str::from_utf8(body)
                .map_err(|_| refused(&entry.path, "it is not UTF-8 text"))?;
            files.push(RepositoryFile {
                path: entry.path.clone(),
                mode: entry.mode.clone(),
                text: text.to_owned(),
            });
        }
        Ok(files)
    }

    /// Returns the file with this path, if it exists in the commit.
    pub(crate) async fn read_file(
        &self,
        commit: &str,
        path: &str,
    ) -> PortResult<Option<RepositoryFile>> {
        let entries = self.list_tree_entries(commit, path).await?;
        let Some(entry) = entries.into_iter().find(|entry| entry.path == path) else {
            return Ok(None);
        };
        Ok(self.read_files(&[entry]).await?.pop())
    }
}

/// Parses `<mode> blob <id> <length>\t<path>`.
fn parse_entry(record: &str) -> Option<TreeEntry> {
    let (head, path) = record.split_once('\t')?;
    let mut words = head.split_whitespace();
    let (mode, kind, blob, bytes) = (words.next()?, words.next()?, words.next()?, words.next()?);
    let is_plain = kind == "blob"
        && matches!(mode, "100644" | "100755")
        && is_object_id(blob)
        && !path.contains('\n');
    is_plain.then(|| {
        Some(TreeEntry {
            path: path.to_owned(),
            mode: mode.to_owned(),
            blob: blob.to_owned(),
            bytes: bytes.parse().ok()?,
        })
    })?
}

/// Parses `<id> blob <length>\n<bytes>\n` and advances `rest`.
fn next_blob<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let end = rest.iter().position(|byte| *byte == b'\n')?;
    let head = std::str::from_utf8(&rest[..end]).ok()?;
    let length: usize = head
        .strip_suffix(char::is_whitespace)
        .unwrap_or(head)
        .rsplit(' ')
        .next()?
        .parse()
        .ok()?;
    let from = end + 1;
    let body = rest.get(from..from.checked_add(length)?)?;
    *rest = rest.get(from + length + 1..)?;
    Some(body)
}
