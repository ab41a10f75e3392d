//! Users without a certificate, for whom the sign-in process or the notifier vouches.

use crate::action::Digest;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;

/// Maximum length of the name of a user or a group. An email address has at most 254 bytes.
pub const NAME_BYTES_MAX: usize = 256;

/// Who vouches for a user, and whether it is a person.
#[derive(
    Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum UserKind {
    /// A person who has signed in: `user:NAME`.
    Person,
    /// A script or an assistant with a service token: `service:NAME`.
    Service,
    /// A person in chat: `chat:NAME`.
    Chat,
    /// A language model with a token for suggestions: `model:OWNER/TOKEN`.
    Model,
}

/// What a person has confirmed at the sign-in process.
#[derive(
    Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
pub struct Confirmed {
    /// The id of the ledger entry, or of the request that waits for a second admin. The digest
    /// alone would fit every later action that makes the same change.
    pub id: String,
    /// The digest of that entry or request.
    pub digest: Digest,
}

/// A user whose credentials a coordinator node has verified. The log holds it in a binary format,
/// so no field may be left out.
#[derive(
    Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
pub struct User {
    pub kind: UserKind,
    pub name: String,
    pub groups: BTreeSet<String>,
    /// The confirmation that came with this command.
    pub confirmed: Option<Confirmed>,
}

impl User {
    /// Creates a user without groups.
    #[must_use]
    pub fn new(kind: UserKind, name: &str) -> Self {
        Self {
            kind,
            name: name.to_owned(),
            groups: BTreeSet::new(),
            confirmed: None,
        }
    }

    /// Returns the person to whom a model's token belongs, and the token's name.
    #[must_use]
    pub fn owner_and_token(&self) -> Option<(Self, &str)> {
        let (owner, token) = self.name.rsplit_once('/')?;
        let owner = Self {
            groups: self.groups.clone(),
            ..Self::new(UserKind::Person, owner)
        };
        (self.kind == UserKind::Model).then_some((owner, token))
    }
}

impl fmt::Display for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let prefix = match self.kind {
            UserKind::Person => "user",
            UserKind::Service => "service",
            UserKind::Chat => "chat",
            UserKind::Model => "model",
        };
        write!(f, "{prefix}:{}", self.name)
    }
}

/// Checks the name of a user or a group.
///
/// # Errors
/// Returns what is wrong with it.
pub fn check_name(name: &str) -> Result<(), String> {
    let is_plain = name.trim() == name && !name.contains(char::is_control);
    if is_plain && (1..=NAME_BYTES_MAX).contains(&name.len()) {
        return Ok(());
    }
    Err(format!(
        "a name must have 1 to {NAME_BYTES_MAX} bytes, no control character, and no space at \
         either end"
    ))
}

/// Providers keep the spelling of an address as someone typed it. Only ASCII is folded, because
/// other rules of case would make different mailboxes equal.
#[must_use]
pub fn is_same_user_name(one: &str, other: &str) -> bool {
    one == other || (one.contains('@') && one.eq_ignore_ascii_case(other))
}

/// Returns true if two recorded principals have the same name, as `human:kim` and `chat:Kim` do. A
/// person who has several ways to reach Picket still counts once.
#[must_use]
pub fn is_same_person(one: &str, other: &str) -> bool {
    let name = |who: &str| {
        let name = who.split_once(':').map_or(who, |(_, name)| name);
        name.to_lowercase()
    };
    name(one) == name(other)
}
