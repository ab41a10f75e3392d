//! Reads commits with `git log`.

use super::{BranchMirror, GitCommand, GitFailure};
use picket_core::ports::{PortError, PortResult};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Commit {
    pub id: String,
    /// Ids of the parents, in order.
    pub parents: Vec<String>,
    /// Id of the tree.
    pub tree: String,
    /// The author's email address.
    pub author: String,
    /// The committer's email address.
    pub committer: String,
    /// Commit date in seconds since the Unix epoch.
    pub at_s: i64,
    /// True if the signature is valid and belongs to an allowed signer.
    pub is_signed: bool,
    pub message: String,
}

/// The filters of a `git log` command.
#[derive(Copy, Clone, Debug)]
pub(crate) struct CommitQuery<'a> {
    /// Includes commits that are reachable from this one.
    pub until: &'a str,
    /// Excludes commits that are reachable from this one.
    pub since: Option<&'a str>,
    /// Only commits whose message contains this text.
    pub containing: Option<&'a str>,
    /// Only commits that changed this file, along first parents.
    pub path: Option<&'a str>,
    /// Maximum number of commits, newest first.
    pub max: usize,
    /// Path of the allowed signers file. If `None`, no commit counts as signed.
    pub allowed_signers: Option<&'a str>,
}

impl BranchMirror {
    /// Returns the commits, newest first.
    pub(crate) async fn list_commits(&self, query: CommitQuery<'_>) -> PortResult<Vec<Commit>> {
        let range = query.since.map_or_else(
            || query.until.to_owned(),
            |since| format!("{since}..{}", query.until),
        );
        let max = format!("--max-count={}", query.max);
        let containing = query.containing.map(|text| format!("--grep={text}"));
        let signature = if query.allowed_signers.is_some() {
            "%G?"
        } else {
            "-"
        };
        let format = format!("--format=tformat:%H%n%P%n%T%n%ae%n%ce%n%ct%n{signature}%n%B");
        let mut args = vec![
            "log",
            "-z",
            "--no-color",
            "--no-show-signature",
            "--encoding=UTF-8",
            "--fixed-strings",
            &format,
            &max,
        ];
        args.extend(containing.as_deref());
        if query.path.is_some() {
            args.push("--first-parent");
        }
        args.extend(["--end-of-options", &range, "--"]);
        args.extend(query.path);
        let settings = query
            .allowed_signers
            .map(|file| vec![format!("gpg.ssh.allowedSignersFile={file}")])
            .unwrap_or_default();
        let output = self
            .git()
            .output(GitCommand {
                settings,
                ..GitCommand::with_args(&args)
            })
            .await
            .map_err(|failure| self.to_port_error(failure))?;
        let text = String::from_utf8_lossy(&output);
        text.split('\0')
            .filter(|record| !record.trim().is_empty())
            .map(|record| self.parse_commit(record))
            .collect()
    }

    pub(crate) async fn read_commit(
        &self,
        id: &str,
        allowed_signers: Option<&str>,
    ) -> PortResult<Commit> {
        let query = CommitQuery {
            until: id,
            since: None,
            containing: None,
            path: None,
            max: 1,
            allowed_signers,
        };
        self.list_commits(query)
            .await?
            .into_iter()
            .next()
            .ok_or_else(|| PortError::NotFound {
                what: format!("commit {id}"),
            })
    }

    fn parse_commit(&self, record: &str) -> PortResult<Commit> {
        let mut lines = record.splitn(8, '\n');
        let mut next = || lines.next().unwrap_or_default().to_owned();
        let (id, parents, tree, author, committer, at, signature) =
            (next(), next(), next(), next(), next(), next(), next());
        let at_s = at.parse().map_err(|_| {
            self.to_port_error(GitFailure::Exited {
                code: 0,
                stderr: "cannot parse the output of `git log`".to_owned(),
            })
        })?;
        let parents = parents.split_whitespace().map(ToOwned::to_owned).collect();
        Ok(Commit {
            id,
            parents,
            tree,
            author,
            committer,
            at_s,
            is_signed: signature == "G",
            message: next().trim_end().to_owned(),
        })
    }
}
