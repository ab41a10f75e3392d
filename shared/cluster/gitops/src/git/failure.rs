//! Converts failures of git into port errors.

use picket_core::ports::PortError;

/// Why a git command failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum GitFailure {
    NotStarted(String),
    /// Git was running, so a push may have landed.
    BrokenPipe(String),
    Timeout,
    /// The output exceeded the size limit.
    OutputTooLarge,
    /// Git returned an error.
    Exited {
        /// The exit code.
        code: i32,
        stderr: String,
    },
}

/// Messages of git, ssh and servers (in the C locale) about insufficient
/// credentials. A retry cannot help.
const PERMISSION_DENIED_MESSAGES: [&str; 13] = [
    "permission denied",
    "authentication failed",
    "could not read username",
    "could not read password",
    "host key verification failed",
    "invalid credentials",
    "requested url returned error: 401",
    "requested url returned error: 403",
    "access denied",
    "marked as read only",
    "denied to ",
    "does not have write access",
    "you are not allowed to",
];
/// Git error messages that indicate a misconfiguration, each with a hint on how to fix it.
const SETUP_ERROR_HINTS: [(&str, &str); 2] = [
    (
        "requested URL returned error: 30",
        "Picket follows no redirects: set `repository` to the current clone URL, including `.git`",
    ),
    (
        "No user exists for uid",
        "ssh needs an account for the user id: install nss_wrapper (Debian: libnss-wrapper)",
    ),
];
const MISSING_BRANCH_MESSAGE: &str = "couldn't find remote ref";

/// Converts a failed read into a port error. `what` names the object that was read.
pub(crate) fn port_error(what: &str, failure: GitFailure) -> PortError {
    let what = what.to_owned();
    if let GitFailure::Exited { stderr, .. } = &failure
        && let Some((_, remedy)) = SETUP_ERROR_HINTS
            .iter()
            .find(|(words, _)| stderr.contains(words))
    {
        return PortError::refused(what, format!("{stderr}; {remedy}"));
    }
    match failure {
        GitFailure::NotStarted(why) | GitFailure::BrokenPipe(why) => PortError::Unavailable {
            what: "the git program".to_owned(),
            why,
        },
        GitFailure::Timeout => PortError::Unavailable {
            what,
            why: "git timed out".to_owned(),
        },
        GitFailure::OutputTooLarge => {
            PortError::refused(what, "git's output exceeds the size limit")
        }
        GitFailure::Exited { stderr, .. } if is_missing_branch(&stderr) => {
            PortError::NotFound { what }
        }
        GitFailure::Exited { stderr, .. } if is_permission_denied(&stderr) => {
            PortError::refused(what, stderr)
        }
        GitFailure::Exited { code, stderr } => PortError::Unavailable {
            what,
            why: format!("{stderr} (exit code {code})"),
        },
    }
}

/// Returns true if the credentials are insufficient.
pub(super) fn is_permission_denied(stderr: &str) -> bool {
    let stderr = stderr.to_lowercase();
    PERMISSION_DENIED_MESSAGES
        .iter()
        .any(|words| stderr.contains(words))
}

fn is_missing_branch(stderr: &str) -> bool {
    stderr.to_lowercase().contains(MISSING_BRANCH_MESSAGE)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::git::{BranchMirror, GitCredentialEnv, GitRunner};
    use crate::settings::{ForgeKind, Repository};
    use picket_executor_conformance::assert_refused;
    use std::assert_matches;
    use std::time::Duration;
    use wiremock::matchers::any;
    use wiremock::{Mock, MockServer, ResponseTemplate};

    #[tokio::test]
    #[ignore = "needs git"]
    async fn explains_a_redirect() {
        let server = MockServer::start().await;
        let moved =
            ResponseTemplate::new(308).insert_header("location", "/team/deploy.git/info/refs");
        Mock::given(any()).respond_with(moved).mount(&server).await;
        let url = format!("{}/team/deploy", server.uri());
        let folder = tempfile::tempdir().unwrap();
        let git = GitRunner::new(
            folder.path().into(),
            GitCredentialEnv::default(),
            Duration::from_secs(20),
        );
        let answer = BranchMirror::new(git, url, "main".into()).fetch("").await;
        assert_refused(&answer, "including `.git`");
    }

    #[test]
    fn appends_git_suffix_to_avoid_gitlab_redirect() {
        let mut entry = Repository::default();
        entry.forge.kind = ForgeKind::GitLab;
        for ending in ["", "/", ".git"] {
            entry.url = format!("https://gitlab.test/team/deploy{ending}");
            assert_eq!(entry.git_url(), "https://gitlab.test/team/deploy.git");
        }
    }

    #[test]
    fn maps_git_messages_to_errors() {
        let exited = |stderr: &str| {
            let stderr = stderr.to_owned();
            port_error("fetch", GitFailure::Exited { code: 128, stderr })
        };
        let missing = exited("fatal: couldn't find remote ref refs/heads/main");
        assert_matches!(missing, PortError::NotFound { .. });
        let denied = exited("git@host: Permission denied (publickey).");
        assert_matches!(denied, PortError::Refused { .. });
        let unknown_host = exited("Host key verification failed.");
        assert_matches!(unknown_host, PortError::Refused { .. });
        let unreadable = exited("fatal: Could not read from remote repository.");
        assert_matches!(unreadable, PortError::Unavailable { .. });
        let timeout = port_error("fetch", GitFailure::Timeout);
        assert_matches!(timeout, PortError::Unavailable { .. });
    }
}
