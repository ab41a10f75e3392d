//! Tests that every executor must pass, whether it writes to the API of a cluster, a git repository
//! or a cloud.
//!
//! A [`ExecutorFixture`] is a target with one action that can be carried out there. The suite executes the
//! action, drops responses and simulates other writers. After every step it uses a new executor, as
//! after a crash. It checks the result in the sink itself and never relies on the executor.

mod actions;
mod answers;
mod claimed;
mod effects;
mod fences;
mod proofs;
mod undo;

pub use actions::{
    action_on, cart_action, cpu_request, expand_volume, memory_limit, renew_certificate, scale,
    shop_action, undo_of,
};
pub use answers::{assert_landed, assert_refused, assert_unknown};
pub use claimed::{ExecutorSteps, NOW, signed_claim};

use picket_core::outcome::Receipt;
use picket_core::ports::{ActionEffectStatus, PortResult, RemediationExecutor, TargetSnapshot};
use picket_core::proposal::Work;
use picket_core::scope::FencingToken;
use serde_json::Value;

/// An isolated test target, with one action that the executor under test can apply to it.
pub trait ExecutorFixture: Send + Sync {
    /// The executor under test.
    type Executor: RemediationExecutor;

    /// True if a write succeeds only on the version that was read. Otherwise the executor cannot
    /// prove that a write had no effect, and the suite only requires that it reports nothing false.
    const COMPARES_AND_SETS: bool = true;

    /// Returns a new executor with write credentials. It remembers nothing, as after a restart.
    fn executor(&self) -> Self::Executor;

    /// Returns the action under test, which must be the same at every call.
    fn act(&self) -> Work;

    /// Returns the target's fields that the action would change, without Picket's action id and
    /// fencing token. The suite compares the values to detect changes.
    fn state(&self) -> impl Future<Output = Value> + Send;

    /// Returns how often any client has changed the action's fields so far. Writes of only an
    /// action id or a fence do not count.
    fn changes(&self) -> impl Future<Output = u64> + Send;

    /// Simulates another client that sets the action's fields to a value that is neither the
    /// original one nor the action's.
    fn change_externally(&self) -> impl Future<Output = ()> + Send;
}

/// The steps of a fixture's action under the first claim, each with a new executor.
#[expect(async_fn_in_trait, reason = "the only implementation is the one below")]
pub trait FixtureSteps: ExecutorFixture {
    async fn prepare_action(&self) -> PortResult<TargetSnapshot> {
        self.executor().prepare(&self.act()).await
    }

    /// Prepares the action, which must succeed.
    async fn snapshot(&self) -> TargetSnapshot {
        self.prepare_action().await.expect("prepare succeeds")
    }

    async fn execute_action(&self, before: &TargetSnapshot) -> PortResult<Receipt> {
        self.executor().execute_first(&self.act(), before).await
    }

    async fn prove_action(&self, before: &TargetSnapshot) -> PortResult<ActionEffectStatus> {
        self.executor().prove_first(&self.act(), before).await
    }

    async fn fence_action(&self, token: u64) -> PortResult<()> {
        let token = FencingToken(token);
        self.executor().fence(&self.act(), token).await
    }

    /// Returns the action's fields, and how often they have changed.
    async fn observe(&self) -> (Value, u64) {
        (self.state().await, self.changes().await)
    }
}

impl<F: ExecutorFixture> FixtureSteps for F {}

/// Runs the whole suite. `make` creates a new fixture for each test.
///
/// # Panics
/// Panics if the executor does something wrong.
pub async fn run_suite<S: ExecutorFixture, F: Future<Output = S> + Send>(make: impl Fn() -> F) {
    effects::preparing_changes_nothing(&make().await).await;
    effects::write_takes_effect_once(&make().await).await;
    effects::rejects_no_op(&make().await).await;
    effects::conflicts_with_concurrent_change(&make().await).await;
    proofs::detects_landed_write_after_lost_response(&make().await).await;
    proofs::unsent_write_is_not_reported_as_landed(&make().await).await;
    proofs::external_change_is_not_mistaken_for_own_write(&make().await).await;
    undo::restores_previous_state(&make().await).await;
    undo::refuses_after_external_change(&make().await).await;
    fences::fence_rejects_lower_tokens(&make().await).await;
    fences::fence_all_rejects_lower_tokens(&make().await).await;
}
