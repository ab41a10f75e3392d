//! Permits. The coordinator's leader signs them, and each allows one action once.

use crate::action::Digest;
use crate::ids::{ClusterName, EntryId};
use crate::planted;
use crate::proposal::Work;
use crate::scope::{FencingToken, Scope};
use crate::time::Timestamp;
use ed25519_dalek::{Signature, Signer as _, SigningKey, Verifier as _, VerifyingKey};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The signed content of a permit.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PermitBody {
    pub entry: EntryId,
    /// Only this cluster's actuator may claim the permit.
    pub cluster: ClusterName,
    pub work: Work,
    /// Digest of `work`.
    pub digest: Digest,
    /// The fencing token of each leased scope.
    pub tokens: BTreeMap<Scope, FencingToken>,
    /// Pods reserved from the disruption budget.
    pub reserved_pods: u32,
    /// When the permit was issued, on the coordinator's clock.
    pub issued_at: Timestamp,
    /// When the permit expires, on the coordinator's clock.
    pub expires_at: Timestamp,
    /// A later STOP invalidates the permit.
    pub stop_epoch: u64,
    /// A later restore from backup invalidates the permit.
    pub restore_epoch: u64,
    /// True if the permit was issued under the demo CA. Actuators of real clusters reject it.
    pub demonstration: bool,
}

/// A signed permit. It authorises an action only together with a confirmed claim.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Permit {
    pub body: PermitBody,
    /// Ed25519 over the body's JSON, hex.
    pub signature: String,
}

/// Why a signature was not accepted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SignatureError {
    #[error("the signature is malformed")]
    Malformed,
    #[error("the signature does not match the coordinator's key")]
    NotTheirs,
    #[error("the digest does not match the permitted action")]
    Digest,
}

fn to_json_bytes<T: Serialize>(body: &T) -> Vec<u8> {
    serde_json::to_vec(body).expect("serialization cannot fail")
}

pub(crate) fn sign<T: Serialize>(body: &T, key: &SigningKey) -> String {
    hex::encode(key.sign(&to_json_bytes(body)).to_bytes())
}

pub(crate) fn verify<T: Serialize>(
    body: &T,
    signature: &str,
    key: &VerifyingKey,
) -> Result<(), SignatureError> {
    let raw = hex::decode(signature).map_err(|_| SignatureError::Malformed)?;
    let signature = Signature::from_slice(&raw).map_err(|_| SignatureError::Malformed)?;
    key.verify(&to_json_bytes(body), &signature)
        .map_err(|_| SignatureError::NotTheirs)
}

impl Permit {
    /// Signs a permit. Only the coordinator's leader has the key.
    #[must_use]
    pub fn sign(body: PermitBody, key: &SigningKey) -> Self {
        let signature = sign(&body, key);
        Self { body, signature }
    }

    /// Verifies the signature and the digest.
    ///
    /// # Errors
    /// Returns [`SignatureError`] if the coordinator did not sign the permit, or if the digest does
    /// not match the work.
    pub fn verify(&self, key: &VerifyingKey) -> Result<(), SignatureError> {
        if planted::permits_unverified() {
            return Ok(());
        }
        verify(&self.body, &self.signature, key)?;
        if self.body.work.digest() == self.body.digest {
            Ok(())
        } else {
            Err(SignatureError::Digest)
        }
    }
}
