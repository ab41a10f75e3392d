//! Reads the files of a commit, and their earlier versions.

use super::{GitCommand, GitFailure, GitRunner, is_object_id};
use std::path::Path;

/// Maximum number of commits that are searched for an earlier release.
const HISTORY_MAX: &str = "--max-count=2000";

/// A commit, and what it changed compared with its first parent.
#[derive(Clone, Debug)]
pub(crate) struct PastCommit {
    pub id: String,
    pub at_s: i64,
    pub message: String,
    /// The changed files, each with the id of its earlier content if it had one.
    pub files: Vec<(String, Option<String>)>,
}

impl GitRunner {
    /// Returns the number of files in a commit, and their size.
    pub(crate) async fn measure(&self, commit: &str) -> Result<(usize, u64), GitFailure> {
        let listed = self
            .output_line(GitCommand::with_args(&["ls-tree", "-r", "-l", commit]))
            .await?;
        let size = |line: &str| line.split_whitespace().nth(3)?.parse::<u64>().ok();
        Ok((
            listed.lines().count(),
            listed.lines().filter_map(size).sum(),
        ))
    }

    /// Writes the files of a commit into an empty folder, byte for byte.
    pub(crate) async fn export(&self, commit: &str, folder: &Path) -> Result<(), GitFailure> {
        let info = self.folder().join("info");
        // These override the repository's own attributes.
        std::fs::create_dir_all(&info)
            .and_then(|()| {
                std::fs::write(
                    info.join("attributes"),
                    "* -text -ident -filter -working-tree-encoding\n",
                )
            })
            .map_err(|e| GitFailure::NotStarted(e.to_string()))?;
        let variables = vec![
            ("GIT_INDEX_FILE", format!("{}.index", folder.display())),
            ("GIT_WORK_TREE", folder.display().to_string()),
        ];
        let run = GitCommand::with_args(&["read-tree", "--reset", "-u", commit]);
        self.output(GitCommand {
            variables,
            is_slow: true,
            ..run
        })
        .await
        .map(drop)
    }

    /// Returns the commits along first parents, newest first. Paths are relative to `folder`.
    pub(crate) async fn history(
        &self,
        head: &str,
        folder: &str,
    ) -> Result<Vec<PastCommit>, GitFailure> {
        let relative = format!("--relative={folder}");
        let run = GitCommand::with_args(&[
            "log",
            "-z",
            "--first-parent",
            "--diff-merges=first-parent",
            "--raw",
            "--no-renames",
            "--no-abbrev",
            "--no-show-signature",
            "--format=%x01%H %ct %B%x02",
            HISTORY_MAX,
            &relative,
            head,
            "--",
        ]);
        let listed = self.output_line(run).await?;
        Ok(listed.split('\x01').filter_map(parse_commit).collect())
    }

    pub(crate) async fn blob(&self, id: &str) -> Result<Vec<u8>, GitFailure> {
        self.output(GitCommand::with_args(&["cat-file", "blob", id]))
            .await
    }
}

/// A file's record is `:MODE MODE OLD NEW STATUS`, followed by its path.
fn parse_commit(record: &str) -> Option<PastCommit> {
    let (head, changes) = record.rsplit_once('\x02')?;
    let mut head = head.splitn(3, ' ');
    let (id, at_s) = (
        head.next().filter(|id| is_object_id(id))?,
        head.next()?.parse().ok()?,
    );
    let parts: Vec<_> = changes
        .trim_start_matches(['\0', '\n'])
        .split('\0')
        .collect();
    let file = |pair: &[&str; 2]| {
        let words: Vec<_> = pair[0].split(' ').collect();
        let old = words
            .get(2)
            .filter(|old| words[0].starts_with(":100") && is_object_id(old));
        (pair[1].to_owned(), old.map(|old| (*old).to_owned()))
    };
    Some(PastCommit {
        id: id.to_owned(),
        at_s,
        message: head.next()?.to_owned(),
        files: parts.as_chunks::<2>().0.iter().map(file).collect(),
    })
}
