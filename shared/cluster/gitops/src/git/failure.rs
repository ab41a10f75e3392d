//! Converts failures of git into port errors.

use picket_core::ports::PortError;

/// Why a run of git failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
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
const NOT_ALLOWED: [&str; 9] = [
    "permission denied",
    "authentication failed",
    "could not read username",
    "could not read password",
    "host key verification failed",
    "invalid credentials",
    "requested url returned error: 401",
    "requested url returned error: 403",
    "access denied",
];
const NO_BRANCH: &str = "couldn't find remote ref";

/// Converts a failed read into a port error. `what` names the object that was read.
pub(crate) fn port_error(what: &str, failure: Failure) -> PortError {
    let what = what.to_owned();
    match failure {
        Failure::NotStarted(why) | Failure::BrokenPipe(why) => PortError::Unavailable {
            what: "the git program".to_owned(),
            why,
        },
        Failure::Timeout => PortError::Unavailable {
            what,
            why: "git timed out".to_owned(),
        },
        Failure::OutputTooLarge => PortError::refused(what, "git's output exceeds the size limit"),
        Failure::Exited { stderr, .. } if is_no_branch(&stderr) => PortError::NotFound { what },
        Failure::Exited { stderr, .. } if is_not_allowed(&stderr) => {
            PortError::refused(what, stderr)
        }
        Failure::Exited { code, stderr } => PortError::Unavailable {
            what,
            why: format!("{stderr} (exit code {code})"),
        },
    }
}

/// Returns true if the credentials are insufficient.
pub(super) fn is_not_allowed(stderr: &str) -> bool {
    let stderr = stderr.to_lowercase();
    NOT_ALLOWED.iter().any(|words| stderr.contains(words))
}

fn is_no_branch(stderr: &str) -> bool {
    stderr.to_lowercase().contains(NO_BRANCH)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn maps_git_messages_to_errors() {
        let output = |stderr: &str| {
            port_error(
                "fetch",
                Failure::Exited {
                    code: 128,
                    stderr: stderr.to_owned(),
                },
            )
        };
        assert!(matches!(
            output("fatal: couldn't find remote ref refs/heads/main"),
            PortError::NotFound { .. }
        ));
        assert!(matches!(
            output("git@host: Permission denied (publickey)."),
            PortError::Refused { .. }
        ));
        assert!(matches!(
            output("Host key verification failed."),
            PortError::Refused { .. }
        ));
        assert!(matches!(
            output("fatal: Could not read from remote repository."),
            PortError::Unavailable { .. }
        ));
        assert!(matches!(
            port_error("fetch", Failure::Timeout),
            PortError::Unavailable { .. }
        ));
    }
}
