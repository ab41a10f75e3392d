//! What a user did, or was refused, in a process other than the coordinator.

use super::Target;
use crate::coordination::{Answer, Command};
use crate::ports::{Coordinator, PortResult};
use crate::time::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Becomes an [`super::Activity`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UserNote {
    /// The user, such as `user:kim`. A certificate can name only itself.
    pub by: String,
    pub kind: String,
    pub subject: String,
    pub target: Target,
    pub comment: String,
    pub is_refused: bool,
}

impl UserNote {
    /// The changes that need no command. A note of any other kind must be a refusal, so that no
    /// process can invent an approval.
    pub const CHANGES: [&str; 8] = [
        "accept_finding",
        "accept_incident",
        "confirm_post_mortem",
        "silence",
        "add_user",
        "remove_user",
        "create_token",
        "revoke_token",
    ];

    #[must_use]
    pub fn new(by: &str, kind: &str, subject: &str, target: Target, comment: &str) -> Self {
        Self {
            by: by.to_owned(),
            kind: kind.to_owned(),
            subject: subject.chars().take(500).collect(),
            target,
            comment: comment.chars().take(500).collect(),
            is_refused: false,
        }
    }

    /// Sends the note. `now` tells it from an earlier one with the same content.
    ///
    /// # Errors
    /// Returns an error if the coordinator does not answer or refuses.
    pub async fn send(&self, coordinator: &impl Coordinator, now: Timestamp) -> PortResult<()> {
        let digest = crate::action::Digest::of(format!("{self:?}").as_bytes());
        let id = format!("note-{}-{:.16}", now.0, digest.0);
        let note = Box::new(self.clone());
        match coordinator
            .submit(id.into(), Command::Note { note })
            .await?
        {
            Answer::Refused { violations } => {
                let why = violations.first().map_or("", |one| one.reason.as_str());
                Err(crate::ports::PortError::refused("the audit record", why))
            }
            _ => Ok(()),
        }
    }
}
