//! Moves a branch with a compare-and-set push: the branch must still be at
//! the commit that was read.

use super::failure::is_permission_denied;
use super::{BranchMirror, GitCommand, GitFailure};
use picket_core::ports::{PortError, PortResult};

/// The state that the branch must be in for a push to succeed (`--force-with-lease`). The server
/// checks it atomically with the update.
#[derive(Copy, Clone, Debug)]
pub(crate) enum ExpectedBranchState<'a> {
    /// The branch is at this commit.
    At(&'a str),
    /// The branch does not exist.
    Absent,
}

/// Messages of git (in the C locale) that mean that the branch is not in the expected state.
const BRANCH_MOVED_MESSAGES: [&str; 8] = [
    "stale info",
    "fetch first",
    "non-fast-forward",
    "failed to update ref",
    "cannot lock ref",
    "incorrect old value",
    "reference already exists",
    "needs force",
];
/// Error messages of git and ssh which show that the push never reached the server.
const NOT_SENT_MESSAGES: [&str; 6] = [
    "could not resolve host",
    "failed to connect",
    "connection refused",
    "connection timed out",
    "no route to host",
    "does not appear to be a git repository",
];

impl BranchMirror {
    /// Moves the branch `reference` to `commit`, or deletes it if `commit` is `None`, provided that
    /// it is in the expected state. Repeating a push that has landed is not an error.
    ///
    /// # Errors
    /// `Conflict` if the branch is in another state, `Refused` if the server rejects the push,
    /// `Timeout` if the outcome is unknown.
    pub(crate) async fn push(
        &self,
        reference: &str,
        commit: Option<&str>,
        lease: ExpectedBranchState<'_>,
    ) -> PortResult<()> {
        let expected = match lease {
            ExpectedBranchState::At(commit) => commit,
            ExpectedBranchState::Absent => "",
        };
        let lease = format!("--force-with-lease={reference}:{expected}");
        let what = format!("{}:{reference}", commit.unwrap_or_default());
        let run = GitCommand::with_args(&[
            "push",
            "--porcelain",
            "--no-verify",
            "--no-signed",
            &lease,
            "--",
            self.url(),
            &what,
        ]);
        let ended = self
            .git()
            .run(run)
            .await
            .map_err(|failure| transport_error(&self.display_name(), failure))?;
        parse_push_result(
            &self.display_name(),
            reference,
            ended.code,
            &String::from_utf8_lossy(&ended.stdout),
            &ended.stderr,
        )
    }

    /// Checks with a dry run that the credentials allow pushing. Branch protection rules
    /// apply only to a real push.
    ///
    /// # Errors
    /// `Refused` if the credentials do not allow it.
    pub(crate) async fn check_push_permission(&self, head: &str) -> PortResult<()> {
        let what = format!("{head}:{}", self.remote_ref());
        let run = GitCommand::with_args(&[
            "push",
            "--dry-run",
            "--porcelain",
            "--no-verify",
            "--no-signed",
            "--",
            self.url(),
            &what,
        ]);
        match self.git().run(run).await {
            // The branch may have moved in the meantime. The actual push detects that.
            Ok(ended) if ended.code == 0 || ended.stdout.contains(&b'!') => Ok(()),
            Ok(ended) => Err(self.to_port_error(GitFailure::Exited {
                code: ended.code,
                stderr: ended.stderr,
            })),
            Err(failure) => Err(self.to_port_error(failure)),
        }
    }
}

fn transport_error(what: &str, failure: GitFailure) -> PortError {
    match failure {
        GitFailure::NotStarted(why) => PortError::Unavailable {
            what: "the git program".to_owned(),
            why,
        },
        _ => PortError::Timeout {
            what: format!("the push to {what}"),
        },
    }
}

/// Interprets the result for the branch. A line of `--porcelain` is
/// `<flag>\t<from>:<to>\t<summary> (<reason>)`.
fn parse_push_result(
    what: &str,
    reference: &str,
    code: i32,
    output: &str,
    stderr: &str,
) -> PortResult<()> {
    let ours = |line: &&str| {
        line.split('\t')
            .nth(1)
            .is_some_and(|refs| refs.rsplit(':').next() == Some(reference))
    };
    let line = output.lines().find(ours);
    match line.map(|line| {
        (
            line.chars().next(),
            line.splitn(3, '\t').nth(2).unwrap_or_default(),
        )
    }) {
        Some((Some('!'), reason))
            if BRANCH_MOVED_MESSAGES
                .iter()
                .any(|words| reason.contains(words)) =>
        {
            Err(PortError::Conflict {
                what: what.to_owned(),
            })
        }
        Some((Some('!'), reason)) => Err(PortError::refused(what, format!("{reason}; {stderr}"))),
        Some(_) if code == 0 => Ok(()),
        _ => Err(error_from_stderr(what, stderr)),
    }
}

fn error_from_stderr(what: &str, stderr: &str) -> PortError {
    let lower = stderr.to_lowercase();
    if is_permission_denied(stderr) {
        PortError::refused(what, stderr)
    } else if NOT_SENT_MESSAGES.iter().any(|words| lower.contains(words)) {
        PortError::Unavailable {
            what: what.to_owned(),
            why: stderr.to_owned(),
        }
    } else {
        PortError::Timeout {
            what: format!("the push to {what}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[test]
    fn classifies_push_results() {
        use PortError::{Conflict, Refused, Timeout, Unavailable};
        let parse = |code, stdout: &str, stderr: &str| {
            parse_push_result("b", "refs/heads/main", code, stdout, stderr)
        };
        let pushed = " \tabc:refs/heads/main\t1..2";
        let output = format!("To file:///r\n{pushed}\nDone\n");
        assert_eq!(parse(0, &output, ""), Ok(()));
        assert_eq!(parse(0, "=\tabc:refs/heads/main\t[up to date]", ""), Ok(()));
        assert_matches!(parse(1, pushed, ""), Err(Timeout { .. }));

        let rejected = |why: &str| parse(1, &format!("!\tabc:refs/heads/main\t{why}"), "");
        assert_matches!(rejected("[rejected] (stale info)"), Err(Conflict { .. }));
        let remote = |why: &str| rejected(&format!("[remote rejected] ({why})")).unwrap_err();
        assert_matches!(remote("failed to update ref"), Conflict { .. });
        assert_matches!(remote("protected branch hook declined"), Refused { .. });
        assert_matches!(remote("pre-receive hook declined"), Refused { .. });

        let broken = |stderr: &str| parse(128, "", stderr).unwrap_err();
        let hung_up = broken("fatal: the remote end hung up unexpectedly");
        assert_matches!(hung_up, Timeout { .. });
        let unreachable = broken("ssh: connect to host h port 22: Connection refused");
        assert_matches!(unreachable, Unavailable { .. });
        assert_matches!(broken("Permission denied (publickey)"), Refused { .. });
    }
}
