//! The paths and messages of the sign-in process. Browsers and the command line reach them through
//! the dashboard's address.

use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};

/// The dashboard forwards every request whose path starts with this.
pub const PREFIX: &str = "/auth/";
/// GET shows the page that signs a user in; `?next=PATH` is where the browser goes afterwards.
/// With `?terminal=HASH`, the session is for whoever knows the secret with that hash.
pub const SIGN_IN: &str = "/auth/sign-in";
/// POST ends the caller's session.
pub const SIGN_OUT: &str = "/auth/sign-out";
/// Where the provider sends the browser back to.
pub const CALLBACK: &str = "/auth/callback";
/// The page on which a local user chooses a password. The one-time code follows `#`, which browsers
/// do not send, so that it reaches no proxy's log.
pub const SET_PASSWORD: &str = "/auth/set-password";
/// The page on which a local user replaces their password.
pub const CHANGE_PASSWORD: &str = "/auth/change-password";
/// The page that confirms a second approval. It takes `entry=ID` or `request=ID`, `digest` and
/// `next`.
pub const CONFIRM: &str = "/auth/confirm";
/// GET returns the caller's [`Session`].
pub const SESSION: &str = "/auth/api/session";
/// GET succeeds if an admin other than the caller is known to be able to sign in.
pub const OTHER_ADMIN: &str = "/auth/api/other-admin";
/// GET lists [`User`]s, POST takes a [`NewUser`], and DELETE with `?name=` removes one.
pub const USERS: &str = "/auth/api/users";
/// GET lists [`ServiceToken`]s, POST takes a [`NewServiceToken`], and DELETE with `?name=` revokes
/// one.
pub const TOKENS: &str = "/auth/api/tokens";
/// Like [`TOKENS`], for the read-only tokens that users create for themselves. Their names are
/// `USER/NAME`. An admin sees and revokes those of all users.
pub const READ_ONLY_TOKENS: &str = "/auth/api/read-only-tokens";
/// POST takes a [`NewServiceToken`] from an operator, and creates a read-only token that can also
/// suggest actions. [`READ_ONLY_TOKENS`] lists and revokes it.
pub const SUGGESTING_TOKENS: &str = "/auth/api/suggesting-tokens";

/// The name in the certificate of the sign-in process, whatever its address.
pub const HOST_NAME: &str = "sign-in.picket";
/// Maximum size of a request's body.
pub const BODY_BYTES_MAX: usize = 16 * 1024;

/// Encodes a value for a query or a form.
#[must_use]
pub fn encode(text: &str) -> String {
    form_urlencoded::byte_serialize(text.as_bytes()).collect()
}

/// Who sent a request.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    /// The name of the user or service.
    pub name: String,
    pub is_service: bool,
    /// True for a read-only token, with which every change must be refused.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_read_only: bool,
    /// True for a read-only token that can also suggest actions.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_suggest: bool,
    pub groups: Vec<String>,
    /// When the session or service token ends, in real time.
    pub expires_at: Timestamp,
    /// A short-lived Picket token for the coordinator.
    pub token: String,
}

/// A local user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    pub name: String,
    pub groups: Vec<String>,
    /// False until the user has opened the one-time link.
    pub has_password: bool,
    pub created_by: String,
}

/// Adds a local user. The answer is a [`Secret`] with the one-time link.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewUser {
    pub name: String,
    #[serde(default)]
    pub groups: Vec<String>,
    /// Replaces the password of an existing user instead.
    #[serde(default)]
    pub reset: bool,
}

/// A service token, without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceToken {
    pub name: String,
    pub expires_at: Timestamp,
    pub created_by: String,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_suggest: bool,
}

/// Creates a service token. The answer is a [`Secret`] with the token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewServiceToken {
    pub name: String,
    pub lifetime_ms: i64,
}

/// A link or token that is shown once.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret {
    pub secret: String,
    pub expires_at: Timestamp,
    /// A sentence on the roles that its user or service has already.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub roles: String,
}
