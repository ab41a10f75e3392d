//! Random secrets, and the hashes under which secrets and passwords are stored.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::rand::{SecureRandom as _, SystemRandom};
use ring::{digest, pbkdf2};
use serde::{Deserialize, Serialize};
use std::num::NonZeroU32;

/// The cost of a password's hash. Each hash stores its own, so this can be raised.
pub const PASSWORD_ITERATIONS: NonZeroU32 = NonZeroU32::new(600_000).unwrap();

/// Returns 256 random bits as text that is safe in a URL or cookie.
///
/// # Panics
/// Panics if the system has no random number generator. TLS would not work then, either.
#[must_use]
pub fn generate() -> String {
    let mut bytes = [0; 32];
    SystemRandom::new()
        .fill(&mut bytes)
        .expect("the system's random number generator works");
    encode(bytes)
}

/// Returns the SHA-256 of a secret from [`generate`], which is too long to guess and needs no salt.
#[must_use]
pub fn hash(secret: &str) -> String {
    encode(digest::digest(&digest::SHA256, secret.as_bytes()))
}

/// Returns true if `text` has the form of a result of [`hash`].
pub(crate) fn is_hash(text: &str) -> bool {
    decode(text).is_some_and(|bytes| bytes.len() == 32)
}

/// Returns the code that the terminal and the browser both show for the hash of a secret.
#[must_use]
pub fn short_code(hash: &str) -> String {
    let bytes = decode(hash).unwrap_or_default();
    let pairs = bytes.chunks(2).take(2).map(hex::encode_upper);
    pairs.collect::<Vec<_>>().join("-")
}

pub(crate) fn encode(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

pub(crate) fn decode(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()
}

/// A password, hashed with PBKDF2-HMAC-SHA256.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PasswordHash {
    iterations: NonZeroU32,
    salt: String,
    pbkdf2_sha256: String,
}

impl PasswordHash {
    pub(crate) fn new(password: &str, iterations: NonZeroU32) -> Self {
        let (salt, mut derived) = (generate(), [0; 32]);
        pbkdf2::derive(
            pbkdf2::PBKDF2_HMAC_SHA256,
            iterations,
            salt.as_bytes(),
            password.as_bytes(),
            &mut derived,
        );
        Self {
            iterations,
            salt,
            pbkdf2_sha256: encode(derived),
        }
    }

    /// Returns a hash that matches no password and takes as long to check as a real one, so that
    /// the time of an answer does not show whether a user exists.
    pub(crate) fn of_nobody(iterations: NonZeroU32) -> Self {
        Self {
            iterations,
            salt: generate(),
            pbkdf2_sha256: generate(),
        }
    }

    pub(crate) fn matches(&self, password: &str) -> bool {
        pbkdf2::verify(
            pbkdf2::PBKDF2_HMAC_SHA256,
            self.iterations,
            self.salt.as_bytes(),
            password.as_bytes(),
            &decode(&self.pbkdf2_sha256).unwrap_or_default(),
        )
        .is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example in RFC 7636, appendix B. PKCE uses the same function.
    #[test]
    fn hash_is_the_s256_challenge() {
        assert_eq!(
            hash("dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk"),
            "E9Melhoa2OwvFrEMTJguCHaoeK1t8URWbuGJSstw-cM"
        );
    }

    #[test]
    fn password_hash_is_salted_and_matches_only_its_password() {
        let cost = NonZeroU32::new(10).unwrap();
        let [one, other] = [(); 2].map(|()| PasswordHash::new("correct horse", cost));
        assert_ne!(one.pbkdf2_sha256, other.pbkdf2_sha256);
        assert!(one.matches("correct horse") && !one.matches("correct horse "));
        assert!(!PasswordHash::of_nobody(cost).matches(""));
    }
}
