//! Picket tokens and confirmations. The sign-in process signs them, the dashboard forwards them,
//! and a coordinator node verifies them before a command enters the log.
//!
//! Both are text: the claims as JSON, a full stop and an Ed25519 signature, each in Base64 for
//! URLs. Their times are those of the wall clock.

use super::{Confirmed, User, UserKind, check_name};
use crate::time::Timestamp;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ed25519_dalek::{Signature, Signer as _, SigningKey, VerifyingKey};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The longest lifetime of a token or a confirmation. It bounds how long a user keeps a group that
/// the provider has taken away.
pub const LIFETIME_MAX_MS: i64 = 15 * 60_000;
/// How far the signer's clock may be ahead of the verifier's.
const CLOCK_SKEW_MAX_MS: i64 = 60_000;
/// Maximum length of a token. HTTP/2 servers accept 16 kB of headers in all.
pub const TOKEN_BYTES_MAX: usize = 8 << 10;

/// The HTTP header for a confirmation. The token goes into `authorization`, after `Bearer `.
pub const CONFIRMATION_HEADER: &str = "picket-confirmation";
/// The HTTP header in which the notifier names the chat user for whom it acts.
pub const CHAT_USER_HEADER: &str = "picket-chat-user";

/// Why a token or a confirmation was not made or not accepted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    #[error("it is malformed")]
    Malformed,
    #[error("the sign-in process of this mesh did not sign it")]
    Signature,
    #[error("it has expired")]
    Expired,
    #[error("it lasts longer than 15 minutes; check the clocks")]
    Lifetime,
    #[error("it is longer than {TOKEN_BYTES_MAX} bytes; the user has too many groups")]
    TooLong,
    #[error("{0}")]
    Name(String),
    #[error("the confirmation is that of another user")]
    OtherUser,
}

/// The content of a Picket token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenClaims {
    pub name: String,
    /// False for a service token.
    pub person: bool,
    pub groups: BTreeSet<String>,
    /// At most [`LIFETIME_MAX_MS`] from now.
    pub expires_at: Timestamp,
}

impl TokenClaims {
    const PURPOSE: &'static str = "picket token 1";
    /// A release that would take such a token for an ordinary one finds its signature wrong.
    const READ_ONLY_PURPOSE: &'static str = "picket read-only token 1";
    const SUGGESTING_PURPOSE: &'static str = "picket suggesting token 1";

    /// Returns the token.
    ///
    /// # Errors
    /// Returns an error if the name is invalid or the token would be too long.
    pub fn sign(&self, key: &SigningKey) -> Result<String, TokenError> {
        check_name(&self.name).map_err(TokenError::Name)?;
        sign(Self::PURPOSE, self, key)
    }

    /// Returns the claims of a token.
    ///
    /// # Errors
    /// Returns an error if the key did not sign the token, or it is not valid at `now`.
    pub fn verify(token: &str, key: &VerifyingKey, now: Timestamp) -> Result<Self, TokenError> {
        let claims: Self = verify(Self::PURPOSE, token, key)?;
        check_lifetime(claims.expires_at, now)?;
        Ok(claims)
    }

    /// Like [`Self::sign`], for a token that can only read.
    ///
    /// # Errors
    /// Same as [`Self::sign`].
    pub fn sign_read_only(&self, key: &SigningKey) -> Result<String, TokenError> {
        check_name(&self.name).map_err(TokenError::Name)?;
        sign(Self::READ_ONLY_PURPOSE, self, key)
    }

    /// Like [`Self::verify`], for a token that can only read. Each refuses the other's tokens with
    /// [`TokenError::Signature`].
    ///
    /// # Errors
    /// Same as [`Self::verify`].
    pub fn verify_read_only(
        token: &str,
        key: &VerifyingKey,
        now: Timestamp,
    ) -> Result<Self, TokenError> {
        let claims: Self = verify(Self::READ_ONLY_PURPOSE, token, key)?;
        check_lifetime(claims.expires_at, now)?;
        Ok(claims)
    }

    /// Like [`Self::sign`], for a token that can read and suggest. Its name is `OWNER/TOKEN`.
    ///
    /// # Errors
    /// Same as [`Self::sign`].
    pub fn sign_suggesting(&self, key: &SigningKey) -> Result<String, TokenError> {
        check_name(&self.name).map_err(TokenError::Name)?;
        sign(Self::SUGGESTING_PURPOSE, self, key)
    }

    /// Returns the model that holds a token of [`Self::sign_suggesting`].
    ///
    /// # Errors
    /// Same as [`Self::verify`].
    pub fn verify_suggesting(
        token: &str,
        key: &VerifyingKey,
        now: Timestamp,
    ) -> Result<User, TokenError> {
        let claims: Self = verify(Self::SUGGESTING_PURPOSE, token, key)?;
        check_lifetime(claims.expires_at, now)?;
        Ok(User {
            kind: UserKind::Model,
            ..claims.user()
        })
    }

    /// Returns the user whom the claims describe.
    #[must_use]
    pub fn user(&self) -> User {
        let kind = if self.person {
            UserKind::Person
        } else {
            UserKind::Service
        };
        User {
            groups: self.groups.clone(),
            ..User::new(kind, &self.name)
        }
    }
}

/// The content of a confirmation: a person has proved to the sign-in process, without the
/// dashboard's help, that they agree to exactly this. It is valid only with that person's token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfirmationClaims {
    pub name: String,
    pub confirmed: Confirmed,
    /// At most [`LIFETIME_MAX_MS`] from now.
    pub expires_at: Timestamp,
}

impl ConfirmationClaims {
    const PURPOSE: &'static str = "picket confirmation 1";

    /// Returns the confirmation.
    ///
    /// # Errors
    /// Returns an error if it would be too long.
    pub fn sign(&self, key: &SigningKey) -> Result<String, TokenError> {
        sign(Self::PURPOSE, self, key)
    }

    /// Returns the claims of a confirmation.
    ///
    /// # Errors
    /// Returns an error if the key did not sign it, or it is not valid at `now`.
    pub fn verify(text: &str, key: &VerifyingKey, now: Timestamp) -> Result<Self, TokenError> {
        let claims: Self = verify(Self::PURPOSE, text, key)?;
        check_lifetime(claims.expires_at, now)?;
        Ok(claims)
    }
}

/// Returns the user of a token, with what that user has confirmed.
///
/// # Errors
/// Returns an error if either is invalid, or if they belong to different users.
pub fn verify_user(
    token: &str,
    confirmation: Option<&str>,
    key: &VerifyingKey,
    now: Timestamp,
) -> Result<User, TokenError> {
    let mut user = TokenClaims::verify(token, key, now)?.user();
    if let Some(text) = confirmation {
        let claims = ConfirmationClaims::verify(text, key, now)?;
        if user.kind != UserKind::Person || claims.name != user.name {
            return Err(TokenError::OtherUser);
        }
        user.confirmed = Some(claims.confirmed);
    }
    Ok(user)
}

/// The signature covers the purpose, so that a token cannot serve as a confirmation.
fn signed_text(purpose: &str, claims: &str) -> Vec<u8> {
    format!("{purpose}\n{claims}").into_bytes()
}

fn sign<T: Serialize>(purpose: &str, claims: &T, key: &SigningKey) -> Result<String, TokenError> {
    let json = serde_json::to_vec(claims).map_err(|_| TokenError::Malformed)?;
    let claims = URL_SAFE_NO_PAD.encode(json);
    let signature = key.sign(&signed_text(purpose, &claims));
    let text = format!("{claims}.{}", URL_SAFE_NO_PAD.encode(signature.to_bytes()));
    if text.len() > TOKEN_BYTES_MAX {
        return Err(TokenError::TooLong);
    }
    Ok(text)
}

fn verify<T: DeserializeOwned>(
    purpose: &str,
    text: &str,
    key: &VerifyingKey,
) -> Result<T, TokenError> {
    if text.len() > TOKEN_BYTES_MAX {
        return Err(TokenError::TooLong);
    }
    let decode = |part: &str| {
        URL_SAFE_NO_PAD
            .decode(part)
            .map_err(|_| TokenError::Malformed)
    };
    let (claims, signature) = text.split_once('.').ok_or(TokenError::Malformed)?;
    let signature =
        Signature::from_slice(&decode(signature)?).map_err(|_| TokenError::Malformed)?;
    key.verify_strict(&signed_text(purpose, claims), &signature)
        .map_err(|_| TokenError::Signature)?;
    serde_json::from_slice(&decode(claims)?).map_err(|_| TokenError::Malformed)
}

fn check_lifetime(expires_at: Timestamp, now: Timestamp) -> Result<(), TokenError> {
    match expires_at.since_ms(now) {
        ..=0 => Err(TokenError::Expired),
        left if left > LIFETIME_MAX_MS + CLOCK_SKEW_MAX_MS => Err(TokenError::Lifetime),
        _ => Ok(()),
    }
}
