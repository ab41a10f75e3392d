//! Creates confirmed claims, signed like those of the coordinator's leader.

use ed25519_dalek::SigningKey;
use picket_core::claim::{ClaimBody, ClaimConfirmation, ClaimedAction};
use picket_core::outcome::Receipt;
use picket_core::permit::{Permit, PermitBody};
use picket_core::ports::{ActionEffectStatus, PortResult, RemediationExecutor, TargetSnapshot};
use picket_core::proposal::Work;
use picket_core::scope::{FencingToken, Scope};
use picket_core::time::Timestamp;

/// The fixed current time in all tests.
pub const NOW: Timestamp = Timestamp(1_700_000_000_000);

/// Returns a confirmed claim of `work` for the ledger entry `entry` with the fencing token `token`,
/// signed with the suite's own key.
///
/// # Panics
/// Never: the signatures are valid.
#[must_use]
pub fn signed_claim(entry: &str, work: &Work, token: u64) -> ClaimedAction {
    let key = SigningKey::from_bytes(&[7; 32]);
    let service = &work.action().service;
    let token = FencingToken(token);
    let permit = PermitBody {
        entry: entry.into(),
        cluster: service.cluster.clone(),
        work: work.clone(),
        digest: work.digest(),
        tokens: [(Scope::of(service), token)].into(),
        reserved_pods: 1,
        issued_at: NOW,
        expires_at: NOW.plus_ms(20_000),
        stop_epoch: 0,
        restore_epoch: 0,
        demonstration: false,
    };
    let claim = ClaimBody {
        entry: entry.into(),
        digest: work.digest(),
        actuator_epoch: 1,
        claimed_at: NOW,
        act_deadline: NOW.plus_ms(30_000),
        token,
    };
    ClaimedAction::confirm(
        &Permit::sign(permit, &key),
        &ClaimConfirmation::sign(claim, &key),
        1,
        &key.verifying_key(),
    )
    .expect("signed with one key")
}

/// The steps that tests take with an executor. The first claim is `act-1` with the token 7.
#[expect(async_fn_in_trait, reason = "the only implementation is the one below")]
pub trait ExecutorSteps: RemediationExecutor {
    /// Prepares `work` and executes it under a claim. Both must succeed.
    async fn apply(&self, entry: &str, work: &Work, token: u64) -> Receipt {
        let before = self.prepare(work).await.expect("prepare succeeds");
        let done = self.execute_as(entry, work, token, &before).await;
        done.expect("execute succeeds")
    }

    /// Executes `work` under a claim with this entry and token.
    async fn execute_as(
        &self,
        entry: &str,
        work: &Work,
        token: u64,
        before: &TargetSnapshot,
    ) -> PortResult<Receipt> {
        let claim = signed_claim(entry, work, token);
        self.execute(&claim, before, NOW).await
    }

    /// Finds out whether the write of a claim with this entry and token has landed.
    async fn prove_as(
        &self,
        entry: &str,
        work: &Work,
        token: u64,
        before: &TargetSnapshot,
    ) -> PortResult<ActionEffectStatus> {
        let token = FencingToken(token);
        self.prove(&entry.into(), token, work, before, NOW).await
    }

    /// Executes `work` under the first claim.
    async fn execute_first(&self, work: &Work, before: &TargetSnapshot) -> PortResult<Receipt> {
        self.execute_as("act-1", work, 7, before).await
    }

    /// Finds out whether the write of the first claim has landed.
    async fn prove_first(
        &self,
        work: &Work,
        before: &TargetSnapshot,
    ) -> PortResult<ActionEffectStatus> {
        self.prove_as("act-1", work, 7, before).await
    }
}

impl<E: RemediationExecutor> ExecutorSteps for E {}
