//! Signs and verifies the `value` of a Slack button, which identifies an approval request. The
//! signature prevents forged buttons, and a button expires with its request.

use picket_core::action::Digest;
use picket_core::ids::EntryId;
use picket_core::investigation::OfferVerdict;
use picket_core::ports::{PortError, PortResult};
use picket_core::time::Timestamp;
use ring::hmac;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::io::Read as _;
use std::path::Path;

/// Maximum length of `value` in Slack.
pub const VALUE_UTF16_LEN_MAX: usize = 2000;
/// Prefix of all signed data, so that a button's signature is not valid for any other purpose.
const SIGNATURE_DOMAIN_PREFIX: &[u8] = b"picket chatops button 1";

/// The decision that a button makes.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ButtonAction {
    Approve,
    Deny,
    /// Silences the alerts of an incident. The button's `value` then contains an incident id
    /// instead of a ledger entry id.
    Silence,
    /// Acknowledges an incident. In place of an entry's id, the `value` has its
    /// [`picket_core::steering::IncidentRef`] as JSON.
    Acknowledge,
}

impl ButtonAction {
    /// Returns the name used in request ids and metrics.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Approve => "approve",
            Self::Deny => "deny",
            Self::Silence => "silence",
            Self::Acknowledge => "acknowledge",
        }
    }

    /// Returns the button's `action_id`.
    #[must_use]
    pub const fn action_id(self) -> &'static str {
        match self {
            Self::Approve => "picket_approve",
            Self::Deny => "picket_deny",
            Self::Silence => "picket_silence",
            Self::Acknowledge => "picket_acknowledge",
        }
    }

    /// Parses an `action_id`.
    #[must_use]
    pub fn from_action_id(id: &str) -> Option<Self> {
        [Self::Approve, Self::Deny, Self::Silence, Self::Acknowledge]
            .into_iter()
            .find(|verb| verb.action_id() == id)
    }
}

/// The approval request that a button answers. It is signed and stored in the button's `value`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApprovalRequest {
    pub entry: EntryId,
    /// Digest of the action that the message shows.
    pub digest: Digest,
    /// The number of emergency stops so far when the message was posted. A later stop invalidates
    /// the approval.
    pub stop_epoch: u64,
    /// When the approval request expires, on the mesh's clock, which a demo may speed up.
    pub expires: Timestamp,
    /// The model's warning that the message shows.
    pub warning: Option<OfferVerdict>,
}

/// Why a button's `value` failed verification.
#[derive(Copy, Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ButtonError {
    /// The value is not in Picket's format.
    #[error("this is not a Picket button")]
    Malformed,
    /// The value was altered or signed with another key.
    #[error("this button was altered or comes from another Picket installation")]
    Forged,
    /// The approval request has expired.
    #[error("the request has expired")]
    Expired,
}

/// The key that signs buttons.
#[derive(Clone)]
pub struct ButtonKey(hmac::Key);

impl fmt::Debug for ButtonKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ButtonKey(hidden)")
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct SignedButtonValue {
    v: u8,
    entry: EntryId,
    digest: Digest,
    stop: u64,
    exp: i64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    warning: Option<OfferVerdict>,
    mac: String,
}

impl ButtonKey {
    /// Creates a key from 32 random bytes.
    #[must_use]
    pub fn new(bytes: &[u8; 32]) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA256, bytes))
    }

    /// Reads the key from a file, or creates the file, readable only by its owner. The key is kept
    /// across restarts, so that existing buttons continue to work.
    ///
    /// # Errors
    /// `Unavailable` if the file cannot be read or created, `Damaged` if it
    /// does not contain 32 bytes.
    pub fn read_or_create(path: &Path, random: &[u8; 32]) -> PortResult<Self> {
        let unavailable = |e: std::io::Error| PortError::Unavailable {
            what: format!("the button key {}", path.display()),
            why: e.to_string(),
        };
        match std::fs::File::open(path) {
            Ok(file) => {
                let mut bytes = Vec::new();
                file.take(33).read_to_end(&mut bytes).map_err(unavailable)?;
                let bytes: [u8; 32] = bytes.try_into().map_err(|_| PortError::Damaged {
                    what: format!("the button key {}", path.display()),
                    why: "it is not 32 bytes long; delete it to generate a new key (buttons \
                          already posted will stop working)"
                        .to_owned(),
                })?;
                Ok(Self::new(&bytes))
            }
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                match picket_files::write_atomically(path, random, 0o600) {
                    Err(error) if crate::bridge::sent_log::is_disk_full(&error) => {
                        tracing::error!(%error, "cannot save the button key; buttons work only until a restart");
                    }
                    written => written.map_err(unavailable)?,
                }
                Ok(Self::new(random))
            }
            Err(error) => Err(unavailable(error)),
        }
    }

    /// Returns the signed `value` of a button, or `None` if it would be too long for Slack.
    #[must_use]
    pub fn sign(&self, verb: ButtonAction, question: &ApprovalRequest) -> Option<String> {
        let ApprovalRequest {
            entry,
            digest,
            stop_epoch,
            expires,
            warning,
        } = question.clone();
        let mac = hex::encode(hmac::sign(&self.0, &signed_bytes(verb, question)));
        let value = serde_json::to_string(&SignedButtonValue {
            v: 1,
            entry,
            digest,
            stop: stop_epoch,
            exp: expires.0,
            warning,
            mac,
        })
        .ok()?;
        (crate::text::utf16_len(&value) <= VALUE_UTF16_LEN_MAX).then_some(value)
    }

    /// Verifies the `value` of a clicked button and returns its approval request. `now` is the time
    /// on the mesh's clock.
    ///
    /// # Errors
    /// Returns an error if the value was not signed with this key or the request has expired. The
    /// signature is checked first.
    pub fn verify(
        &self,
        verb: ButtonAction,
        value: &str,
        now: Timestamp,
    ) -> Result<ApprovalRequest, ButtonError> {
        if value.len() > 2 * VALUE_UTF16_LEN_MAX {
            return Err(ButtonError::Malformed);
        }
        let value: SignedButtonValue =
            serde_json::from_str(value).map_err(|_| ButtonError::Malformed)?;
        let mut tag = [0_u8; 32];
        if value.v != 1 || hex::decode_to_slice(&value.mac, &mut tag).is_err() {
            return Err(ButtonError::Malformed);
        }
        let question = ApprovalRequest {
            entry: value.entry,
            digest: value.digest,
            stop_epoch: value.stop,
            expires: Timestamp(value.exp),
            warning: value.warning,
        };
        hmac::verify(&self.0, &signed_bytes(verb, &question), &tag)
            .map_err(|_| ButtonError::Forged)?;
        if now > question.expires {
            Err(ButtonError::Expired)
        } else {
            Ok(question)
        }
    }
}

/// Encodes each field with its length, so that different requests never produce the same bytes.
fn signed_bytes(verb: ButtonAction, question: &ApprovalRequest) -> Vec<u8> {
    let (stop, expires) = (
        question.stop_epoch.to_be_bytes(),
        question.expires.0.to_be_bytes(),
    );
    let parts = [
        SIGNATURE_DOMAIN_PREFIX,
        verb.as_str().as_bytes(),
        question.entry.0.as_bytes(),
        question.digest.0.as_bytes(),
        &stop,
        &expires,
    ];
    let warning = question.warning.map(|verdict| [verdict as u8]);
    parts
        .into_iter()
        .chain(warning.as_ref().map(|byte| byte.as_slice()))
        .flat_map(|part| {
            (part.len() as u64)
                .to_be_bytes()
                .into_iter()
                .chain(part.iter().copied())
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::ButtonAction::{Approve, Deny};
    use super::*;
    use proptest::prelude::*;

    fn sample_approval_request() -> ApprovalRequest {
        ApprovalRequest {
            entry: "act-7".into(),
            digest: Digest::of(b"work"),
            stop_epoch: 3,
            expires: Timestamp(1000),
            warning: None,
        }
    }

    /// Returns a key, and the value of a button that it has signed.
    fn signed(verb: ButtonAction) -> (ButtonKey, String) {
        let key = ButtonKey::new(&[7; 32]);
        let value = key.sign(verb, &sample_approval_request()).unwrap();
        (key, value)
    }

    #[test]
    fn button_is_valid_until_expiry() {
        let (key, value) = signed(Approve);
        let at = |now| key.verify(Approve, &value, Timestamp(now));
        assert_eq!(at(1000), Ok(sample_approval_request()));
        assert_eq!(at(1001), Err(ButtonError::Expired));
        assert_eq!(format!("{key:?}"), "ButtonKey(hidden)");
    }

    #[test]
    fn rejects_altered_button() {
        let (key, value) = signed(Deny);
        let is_forged = |key: &ButtonKey, verb, value: &str| {
            key.verify(verb, value, Timestamp(0)) == Err(ButtonError::Forged)
        };
        let other = Digest::of(b"other work").0;
        let altered = [
            value.replace("act-7", "act-8"),
            value.replace(&sample_approval_request().digest.0, &other),
            value.replace("\"stop\":3", "\"stop\":4"),
            value.replace("\"exp\":1000", "\"exp\":9000"),
            value.replace("\"mac\"", "\"warning\":\"harms\",\"mac\""),
        ];
        for altered in altered {
            assert_ne!(altered, value);
            assert!(is_forged(&key, Deny, &altered), "{altered}");
        }
        // The value of a "deny" button must not work as an approval.
        assert!(is_forged(&key, Approve, &value));
        assert!(is_forged(&ButtonKey::new(&[8; 32]), Deny, &value));
    }

    #[test]
    fn overlong_id_gets_no_button() {
        let mut long = sample_approval_request();
        long.entry = "a".repeat(2000).into();
        assert_eq!(ButtonKey::new(&[7; 32]).sign(Deny, &long), None);
    }

    #[test]
    fn key_file_is_persistent_and_private() {
        use std::os::unix::fs::PermissionsExt as _;
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("button.key");
        let open = |seed| ButtonKey::read_or_create(&path, &[seed; 32]);
        let (first, again) = (open(1).unwrap(), open(2).unwrap());
        let value = first.sign(Approve, &sample_approval_request()).unwrap();
        assert!(again.verify(Approve, &value, Timestamp(0)).is_ok());
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        std::fs::write(&path, b"short").unwrap();
        assert!(matches!(open(2), Err(PortError::Damaged { .. })));
    }

    proptest! {
        #[test]
        fn rejects_arbitrary_values(value in "\\PC{0,300}") {
            prop_assert!(ButtonKey::new(&[7; 32]).verify(ButtonAction::Approve, &value, Timestamp(0)).is_err());
        }
    }
}
