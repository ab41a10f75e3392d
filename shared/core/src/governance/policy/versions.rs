//! The versions of the policy: saving the next one, and what is kept of earlier ones.

use super::Policy;
use crate::time::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Maximum length of a version's comment, and of the name of its file, in bytes.
pub const COMMENT_BYTES_MAX: usize = 1024;

/// A policy that was or is in force.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PolicyVersion {
    /// The policy, with its version and its comment.
    pub policy: Policy,
    /// Who saved it, such as `human:ana`. `None` for the policy with which the history begins.
    pub by: Option<String>,
    /// When it was saved, on the coordinator's clock. `None` if `by` is.
    pub at: Option<Timestamp>,
}

/// Why the dashboard cannot save a policy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SaveError {
    #[error(
        "the policy comes from the file {0}: change it there, or run `picket policy set --editable`"
    )]
    ReadOnly(String),
    #[error("you edited version {edited}, but version {in_force} is in force: reload the policy")]
    Outdated { edited: u64, in_force: u64 },
    #[error("write a comment of up to {COMMENT_BYTES_MAX} bytes that says why the policy changes")]
    Comment,
}

impl Policy {
    /// Returns `draft` as the version that follows this policy, for `Command::SetPolicy`. `edited`
    /// is the version that the user saw. To restore a version, pass it as `draft`.
    ///
    /// # Errors
    /// Returns an error if this policy comes from a file or is not the one that the user saw, or if
    /// the comment is blank or too long.
    pub fn next_version(&self, draft: Self, edited: u64, comment: &str) -> Result<Self, SaveError> {
        if let Some(file) = &self.file {
            return Err(SaveError::ReadOnly(file.clone()));
        }
        if edited != self.version {
            let in_force = self.version;
            return Err(SaveError::Outdated { edited, in_force });
        }
        let comment = comment.trim();
        if !(1..=COMMENT_BYTES_MAX).contains(&comment.len()) {
            return Err(SaveError::Comment);
        }
        Ok(Self {
            version: self.version + 1,
            file: None,
            comment: comment.to_owned(),
            ..draft
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn saving_needs_a_comment_the_version_in_force_and_no_file() {
        let policy = |version, file: Option<&str>| Policy {
            version,
            file: file.map(Into::into),
            ..Policy::default()
        };
        let (in_force, old) = (policy(7, None), policy(2, Some("policy.yaml")));
        let saved = in_force.next_version(old.clone(), 7, " back ").unwrap();
        assert_eq!(
            (saved.version, saved.file, saved.comment.as_str()),
            (8, None, "back")
        );
        assert_eq!(
            in_force.next_version(old.clone(), 7, " "),
            Err(SaveError::Comment)
        );
        assert!(matches!(
            in_force.next_version(old.clone(), 6, "back"),
            Err(SaveError::Outdated { edited: 6, .. })
        ));
        assert_eq!(
            old.next_version(in_force, 2, "mine"),
            Err(SaveError::ReadOnly("policy.yaml".into()))
        );
    }
}
