//! Encrypts values so that only one cluster's actuator can read them: X25519, HKDF-SHA256 and
//! ChaCha20-Poly1305.
//!
//! A ciphertext is the sender's public key, a nonce, and the encrypted value with its tag. The
//! caller supplies the secrets, so that a simulation can replay a run from its seed.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::{hkdf, hmac};
use std::fmt;
use std::str::FromStr;
use x25519_dalek::StaticSecret;

/// The annotation of the cluster's fence in which an actuator publishes its [`PublicKey`]. It is
/// there only while the actuator may make general changes.
pub const KEY_ANNOTATION: &str = "picket.dev/sealing-key";

const KEY_BYTES: usize = 32;

/// A key or a ciphertext that cannot be read.
#[derive(Copy, Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SealingError {
    #[error("the text is not an actuator's public key")]
    NotAKey,
    #[error("the value was sealed for another field, or for a key that this actuator has lost")]
    CannotOpen,
}

/// What an observer needs to seal values. Its text form is Base64.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct PublicKey(x25519_dalek::PublicKey);

impl fmt::Display for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&STANDARD.encode(self.0.as_bytes()))
    }
}

impl FromStr for PublicKey {
    type Err = SealingError;

    fn from_str(text: &str) -> Result<Self, SealingError> {
        let bytes = STANDARD.decode(text).ok();
        let bytes = bytes.and_then(|bytes| <[u8; KEY_BYTES]>::try_from(bytes).ok());
        let key = x25519_dalek::PublicKey::from(bytes.ok_or(SealingError::NotAKey)?);
        // With a point of low order, everybody would know the shared secret.
        let shared = StaticSecret::from([1; KEY_BYTES]).diffie_hellman(&key);
        (shared.was_contributory().then_some(Self(key))).ok_or(SealingError::NotAKey)
    }
}

/// Derives the key with which `sender` seals for `recipient`. `own` is the secret of one of them,
/// and `other` the public key of the other.
fn cipher(
    own: &StaticSecret,
    other: &x25519_dalek::PublicKey,
    [sender, recipient]: [&[u8]; 2],
) -> LessSafeKey {
    let salt = hkdf::Salt::new(hkdf::HKDF_SHA256, b"picket sealing 1");
    let secret = salt.extract(own.diffie_hellman(other).as_bytes());
    let parties = [sender, recipient];
    let key = secret.expand(&parties, &CHACHA20_POLY1305);
    LessSafeKey::new(UnboundKey::from(key.expect("HKDF can derive 32 bytes")))
}

fn mac_key(secret: &[u8; KEY_BYTES], purpose: &[u8]) -> hmac::Key {
    let derived = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), purpose);
    hmac::Key::new(hmac::HMAC_SHA256, derived.as_ref())
}

/// Seals values for one actuator.
#[derive(Clone)]
pub struct Sealer {
    sender: x25519_dalek::PublicKey,
    recipient: PublicKey,
    cipher: LessSafeKey,
    nonces: hmac::Key,
}

impl Sealer {
    /// `secret` must be random. Whoever learns it can open what this sealer has sealed, so it must
    /// never be stored.
    #[must_use]
    pub fn new(recipient: PublicKey, secret: [u8; KEY_BYTES]) -> Self {
        let own = StaticSecret::from(secret);
        let sender = x25519_dalek::PublicKey::from(&own);
        let parties = [sender.as_bytes().as_slice(), recipient.0.as_bytes()];
        Self {
            cipher: cipher(&own, &recipient.0, parties),
            nonces: mac_key(&secret, b"nonces"),
            sender,
            recipient,
        }
    }

    #[must_use]
    pub const fn recipient(&self) -> PublicKey {
        self.recipient
    }

    /// Returns the ciphertext as Base64. The same value in the same context always gives the same
    /// text, so the digest of a change stays the same while it waits for approval.
    ///
    /// # Panics
    /// If the value has hundreds of gigabytes.
    #[must_use]
    pub fn seal(&self, context: &str, value: &[u8]) -> String {
        let mut mac = hmac::Context::with_key(&self.nonces);
        let length = (context.len() as u64).to_be_bytes();
        for part in [length.as_slice(), context.as_bytes(), value] {
            mac.update(part);
        }
        let mut nonce = [0; NONCE_LEN];
        nonce.copy_from_slice(&mac.sign().as_ref()[..NONCE_LEN]);
        let (mut sealed, unique) = (value.to_vec(), Nonce::assume_unique_for_key(nonce));
        (self.cipher)
            .seal_in_place_append_tag(unique, Aad::from(context), &mut sealed)
            .expect("the value is short enough");
        STANDARD.encode([self.sender.as_bytes().as_slice(), &nonce, &sealed].concat())
    }
}

impl fmt::Debug for Sealer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Sealer for {}", self.recipient)
    }
}

/// An actuator's secret key. It never leaves the actuator's cluster.
#[derive(Clone)]
pub struct ActuatorKey {
    secret: StaticSecret,
    digests: hmac::Key,
    own: Sealer,
}

impl ActuatorKey {
    /// `secret` must be random, and the same after a restart.
    #[must_use]
    pub fn new(secret: [u8; KEY_BYTES]) -> Self {
        let (digests, own) = (mac_key(&secret, b"digests"), StaticSecret::from(secret));
        Self {
            own: Sealer::new(PublicKey((&own).into()), secret),
            secret: own,
            digests,
        }
    }

    #[must_use]
    pub const fn public(&self) -> PublicKey {
        self.own.recipient
    }

    /// Seals a value that the actuator needs again, such as one that an undo puts back.
    #[must_use]
    pub fn seal(&self, context: &str, value: &[u8]) -> String {
        self.own.seal(context, value)
    }

    /// Opens a value from any sender. Whoever knows the public key can have made it.
    ///
    /// # Errors
    /// Returns [`SealingError::CannotOpen`] unless the value was sealed for this key and context.
    pub fn open(&self, context: &str, ciphertext: &str) -> Result<Vec<u8>, SealingError> {
        self.open_from(None, context, ciphertext)
    }

    /// Opens only what [`Self::seal`] has made, so nobody else can have chosen the value.
    ///
    /// # Errors
    /// Returns [`SealingError::CannotOpen`] unless this key sealed the value in this context.
    pub fn open_own(&self, context: &str, ciphertext: &str) -> Result<Vec<u8>, SealingError> {
        self.open_from(Some(self.public()), context, ciphertext)
    }

    fn open_from(
        &self,
        required_sender: Option<PublicKey>,
        context: &str,
        ciphertext: &str,
    ) -> Result<Vec<u8>, SealingError> {
        let opened = || {
            let bytes = STANDARD.decode(ciphertext).ok()?;
            let (sender, rest) = bytes.split_first_chunk::<KEY_BYTES>()?;
            if required_sender.is_some_and(|required| required.0.as_bytes() != sender) {
                return None;
            }
            let (nonce, sealed) = rest.split_first_chunk::<NONCE_LEN>()?;
            let parties = [sender.as_slice(), self.own.recipient.0.as_bytes()];
            let cipher = cipher(&self.secret, &(*sender).into(), parties);
            let (mut sealed, nonce) = (sealed.to_vec(), Nonce::assume_unique_for_key(*nonce));
            let value = cipher.open_in_place(nonce, Aad::from(context), &mut sealed);
            Some(value.ok()?.to_vec())
        };
        opened().ok_or(SealingError::CannotOpen)
    }

    /// Returns 64 hex digits against which only this actuator can test a guess of the content.
    #[must_use]
    pub fn digest(&self, content: &[u8]) -> String {
        hex::encode(hmac::sign(&self.digests, content))
    }
}

impl fmt::Debug for ActuatorKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ActuatorKey {}", self.public())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_opens_only_with_its_key_and_in_its_context() {
        let (key, other) = (ActuatorKey::new([1; 32]), ActuatorKey::new([2; 32]));
        let sealer = Sealer::new(key.public().to_string().parse().unwrap(), [3; 32]);
        for sealed in [sealer.seal("env", b"k7Qz"), key.seal("env", b"k7Qz")] {
            assert_eq!(key.open("env", &sealed).unwrap(), b"k7Qz");
            assert_eq!(key.open("label", &sealed), Err(SealingError::CannotOpen));
            assert_eq!(other.open("env", &sealed), Err(SealingError::CannotOpen));
            assert_eq!(key.open("env", &sealed[..8]), Err(SealingError::CannotOpen));
        }
        assert_eq!(sealer.seal("env", b"1"), sealer.seal("env", b"1"));
        assert_ne!(key.digest(b"k7Qz"), other.digest(b"k7Qz"));
        assert!(key.open_own("env", &key.seal("env", b"1")).is_ok());
        assert!(key.open_own("env", &sealer.seal("env", b"1")).is_err());
    }

    #[test]
    fn weak_or_malformed_public_key_is_refused() {
        for text in [STANDARD.encode([0; 32]), STANDARD.encode([9; 31])] {
            assert_eq!(text.parse::<PublicKey>(), Err(SealingError::NotAKey));
        }
    }
}
