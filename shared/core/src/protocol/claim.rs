//! Claims: an actuator announces that it will carry out a permitted action, and the coordinator
//! confirms it.

use crate::action::Digest;
use crate::ids::EntryId;
use crate::permit::{Permit, PermitBody, SignatureError};
use crate::proposal::Work;
use crate::scope::FencingToken;
use crate::time::Timestamp;
use ed25519_dalek::{SigningKey, VerifyingKey};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An actuator's request to claim a permit. The actuator sends it before its first write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClaimRequest {
    /// The ledger entry that the permit was issued for.
    pub entry: EntryId,
    /// Digest of the permitted action or undo.
    pub digest: Digest,
    /// The epoch that the actuator received when it registered. It identifies the running instance.
    pub actuator_epoch: u64,
    /// Digest of the Kubernetes object as read before the claim. The write succeeds only on that
    /// version [M3], or on a later one that differs only in its status.
    pub before_digest: Digest,
    /// Hash of this action's audit record, which must be stored durably before the claim (I8).
    pub audit_hash: Digest,
}

/// The coordinator's reply to a claim, sent once the claim is committed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClaimBody {
    pub entry: EntryId,
    /// Digest of the permitted action or undo.
    pub digest: Digest,
    /// Epoch of the claiming actuator.
    pub actuator_epoch: u64,
    /// When the claim was committed, on the coordinator's clock.
    pub claimed_at: Timestamp,
    /// The time by which the actuator must report the result, on the coordinator's clock. The
    /// actuator stops writing earlier than this.
    pub act_deadline: Timestamp,
    /// The fencing token that every write of this action must carry.
    pub token: FencingToken,
}

/// A committed claim, signed by the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClaimConfirmation {
    pub body: ClaimBody,
    /// Ed25519 over the body's JSON, hex.
    pub signature: String,
}

impl ClaimConfirmation {
    /// Signs a confirmation. Only the coordinator's leader has the key.
    #[must_use]
    pub fn sign(body: ClaimBody, key: &SigningKey) -> Self {
        let signature = crate::permit::sign(&body, key);
        Self { body, signature }
    }
}

/// Why a claim does not allow the action.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClaimError {
    /// The signature of the permit or of the confirmation is wrong.
    #[error(transparent)]
    Signature(#[from] SignatureError),
    /// The confirmation is for another entry, digest, epoch or token.
    #[error("the confirmation is for {0} and does not match this permit")]
    Other(EntryId),
}

/// Permission to act. It is the only thing that an executor accepts.
///
/// It can only be created from a permit and a confirmation that both have the coordinator's
/// signature.
///
/// ```compile_fail
/// # use picket_core::claim::ClaimedAction;
/// let forged = ClaimedAction { permit: todo!(), claim: todo!() }; // private fields
/// ```
/// ```compile_fail
/// # use picket_core::claim::ClaimedAction;
/// let forged: ClaimedAction = serde_json::from_str("{}").unwrap(); // no Deserialize
/// ```
#[derive(Debug)]
pub struct ClaimedAction {
    permit: PermitBody,
    claim: ClaimBody,
}

impl ClaimedAction {
    /// Verifies both signatures, and that the confirmation is for this permit and this actuator.
    ///
    /// # Errors
    /// Returns [`ClaimError`] if a check fails.
    pub fn confirm(
        permit: &Permit,
        confirmation: &ClaimConfirmation,
        actuator_epoch: u64,
        key: &VerifyingKey,
    ) -> Result<Self, ClaimError> {
        permit.verify(key)?;
        crate::permit::verify(&confirmation.body, &confirmation.signature, key)?;
        let claim = &confirmation.body;
        let same = claim.entry == permit.body.entry
            && claim.digest == permit.body.digest
            && claim.actuator_epoch == actuator_epoch;
        let token_known = permit
            .body
            .tokens
            .values()
            .any(|token| *token == claim.token);
        if !same || !token_known {
            return Err(ClaimError::Other(claim.entry.clone()));
        }
        Ok(Self {
            permit: permit.body.clone(),
            claim: claim.clone(),
        })
    }

    #[must_use]
    pub const fn entry(&self) -> &EntryId {
        &self.permit.entry
    }

    #[must_use]
    pub const fn work(&self) -> &Work {
        &self.permit.work
    }

    /// Returns the fencing token that every write must carry.
    #[must_use]
    pub const fn token(&self) -> FencingToken {
        self.claim.token
    }

    /// Returns when the action was claimed (coordinator time).
    #[must_use]
    pub const fn claimed_at(&self) -> Timestamp {
        self.claim.claimed_at
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::action::{Action, Remediation};
    use crate::ids::ServiceId;
    use crate::scope::Scope;

    fn signed_permit(key: &SigningKey) -> Permit {
        let work = Work::Do {
            action: Action {
                service: ServiceId::new("east", "shop", "cart"),
                remediation: Remediation::RolloutRestart,
            },
        };
        let scope = Scope::of(&work.action().service);
        Permit::sign(
            PermitBody {
                entry: "act-1".into(),
                cluster: "east".into(),
                digest: work.digest(),
                work,
                tokens: [(scope, FencingToken::new(0, 7))].into(),
                reserved_pods: 1,
                issued_at: Timestamp(0),
                expires_at: Timestamp(20_000),
                stop_epoch: 0,
                restore_epoch: 0,
                demonstration: false,
            },
            key,
        )
    }

    fn signed_confirmation(permit: &Permit, key: &SigningKey) -> ClaimConfirmation {
        let body = ClaimBody {
            entry: permit.body.entry.clone(),
            digest: permit.body.digest.clone(),
            actuator_epoch: 2,
            claimed_at: Timestamp(1),
            act_deadline: Timestamp(30_001),
            token: FencingToken::new(0, 7),
        };
        ClaimConfirmation::sign(body, key)
    }

    #[test]
    fn confirm_requires_both_signatures_and_matching_permit() {
        let key = SigningKey::from_bytes(&[7; 32]);
        let other = SigningKey::from_bytes(&[8; 32]);
        let permit = signed_permit(&key);
        let good = signed_confirmation(&permit, &key);
        let is_confirmed = |permit: &Permit, confirmation: &ClaimConfirmation, epoch| {
            ClaimedAction::confirm(permit, confirmation, epoch, &key.verifying_key()).is_ok()
        };
        assert!(is_confirmed(&permit, &good, 2));
        assert!(!is_confirmed(&permit, &good, 3), "another actuator epoch");
        let foreign = signed_confirmation(&permit, &other);
        assert!(!is_confirmed(&permit, &foreign, 2), "another key");
        let mut changed = permit.clone();
        changed.body.reserved_pods = 0;
        assert!(!is_confirmed(&changed, &good, 2), "changed after signing");
        let mut swapped = permit.body.clone();
        swapped.work = Work::Do {
            action: Action {
                service: ServiceId::new("east", "shop", "pay"),
                remediation: Remediation::RolloutRestart,
            },
        };
        let swapped = Permit::sign(swapped, &key);
        assert_eq!(
            swapped.verify(&key.verifying_key()),
            Err(SignatureError::Digest)
        );
    }
}
