//! Why a user proves who they are, and how that survives the trip to the provider.

use crate::failure::Failure;
use crate::provider::Challenge;
use crate::secret;
use crate::visit::Fields;
use picket_core::access::Confirmed;
use picket_core::action::Digest;
use picket_core::investigation::OfferVerdict;
use picket_core::time::Timestamp;
use ring::hmac;
use serde::{Deserialize, Serialize};

/// How long a user may take at the provider.
pub(crate) const ATTEMPT_LIFETIME_MS: i64 = 10 * 60_000;
/// A cookie holds 4 kB.
const NEXT_BYTES_MAX: usize = 1024;

#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Purpose {
    /// Opens a session in this browser, which then goes to `next`.
    Browser {
        next: String,
    },
    /// Opens a session for the terminal that knows the secret with this hash.
    Terminal {
        hash: String,
    },
    Confirm(Approval),
}

/// A second approval that waits for its confirmation.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Approval {
    pub confirmed: Confirmed,
    /// True for the request of another admin, false for a ledger entry.
    pub is_request: bool,
    /// The STOP counter when the user saw the action.
    pub stop_epoch: Option<u64>,
    /// The model's warning that the page showed.
    pub warning: Option<OfferVerdict>,
    pub next: String,
}

impl Purpose {
    pub(crate) fn of_sign_in(query: &Fields) -> Result<Self, Failure> {
        match query.get("terminal") {
            "" => Ok(Self::Browser {
                next: local_path(query.get("next")),
            }),
            hash if secret::is_hash(hash) => Ok(Self::Terminal {
                hash: hash.to_owned(),
            }),
            _ => Err(Failure::invalid(
                "The link is incomplete. Copy all of it from the terminal.",
            )),
        }
    }
}

impl Approval {
    pub(crate) fn of(query: &Fields) -> Self {
        let is_request = query.get("entry").is_empty();
        let id = query.get(if is_request { "request" } else { "entry" });
        Self {
            confirmed: Confirmed {
                id: id.to_owned(),
                digest: Digest(query.get("digest").to_owned()),
            },
            is_request,
            stop_epoch: query.get("stop_epoch").parse().ok(),
            warning: serde_json::from_value(query.get("warning").into()).ok(),
            next: local_path(query.get("next")),
        }
    }
}

/// Replaces everything that could lead a browser to another site with the dashboard's first page.
fn local_path(next: &str) -> String {
    let is_local = next.starts_with('/')
        && !next.starts_with("//")
        && next.len() <= NEXT_BYTES_MAX
        && next.chars().all(|c| c.is_ascii_graphic() && c != '\\');
    if is_local { next } else { "/" }.to_owned()
}

/// One trip to the provider. The browser keeps it in a cookie, so that strangers who start sign-ins
/// use no memory here.
#[derive(Serialize, Deserialize)]
pub(crate) struct Attempt {
    pub state: String,
    pub purpose: Purpose,
    pub started_at: Timestamp,
}

/// The key that protects attempts. A restart replaces it.
pub(crate) struct AttemptKey(hmac::Key);

impl AttemptKey {
    pub(crate) fn generate() -> Self {
        let seed = secret::generate();
        Self(hmac::Key::new(hmac::HMAC_SHA256, seed.as_bytes()))
    }

    fn derive(&self, label: &str, text: &str) -> String {
        secret::encode(hmac::sign(&self.0, format!("{label} {text}").as_bytes()))
    }

    /// The verifier is derived and not stored, because the cookie passes through the dashboard.
    pub(crate) fn challenge(&self, attempt: &Attempt) -> Challenge {
        let is_confirmation = matches!(attempt.purpose, Purpose::Confirm(_));
        Challenge {
            state: attempt.state.clone(),
            nonce: self.derive("nonce", &attempt.state),
            verifier: self.derive("verifier", &attempt.state),
            again_since: is_confirmation.then_some(attempt.started_at),
        }
    }

    pub(crate) fn seal(&self, attempt: &Attempt) -> String {
        let text = secret::encode(serde_json::to_vec(attempt).unwrap_or_default());
        format!("{text}.{}", self.derive("cookie", &text))
    }

    /// Returns the attempt if this process sealed it recently, and `state` belongs to it.
    pub(crate) fn open(&self, cookie: &str, state: &str, now: Timestamp) -> Option<Attempt> {
        let (text, tag) = cookie.split_once('.')?;
        let signed = format!("cookie {text}");
        hmac::verify(&self.0, signed.as_bytes(), &secret::decode(tag)?).ok()?;
        let attempt: Attempt = serde_json::from_slice(&secret::decode(text)?).ok()?;
        let is_recent = now.since_ms(attempt.started_at) < ATTEMPT_LIFETIME_MS;
        (is_recent && attempt.state == state).then_some(attempt)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn returns_only_to_the_dashboard() {
        assert_eq!(local_path("/incidents?q=a%20b"), "/incidents?q=a%20b");
        for next in ["", "https://a.example", "//a.example", "/\\a", "/\t/a", "a"] {
            assert_eq!(local_path(next), "/", "{next}");
        }
    }

    #[test]
    fn an_attempt_opens_only_with_its_key_and_state_and_in_time() {
        let key = AttemptKey::generate();
        let cookie = key.seal(&Attempt {
            state: "s".to_owned(),
            purpose: Purpose::Browser { next: "/".into() },
            started_at: Timestamp(0),
        });
        assert!(key.open(&cookie, "s", Timestamp(1)).is_some());
        assert!(key.open(&cookie, "t", Timestamp(1)).is_none());
        assert!(
            key.open(&cookie, "s", Timestamp(ATTEMPT_LIFETIME_MS))
                .is_none()
        );
        assert!(
            AttemptKey::generate()
                .open(&cookie, "s", Timestamp(1))
                .is_none()
        );
    }
}
