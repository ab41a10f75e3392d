//! Fences: after a fence, a write with a lower token has no effect, and a write with a higher token
//! does (I3).

use crate::{ExecutorFixture, ExecutorSteps as _, FixtureSteps as _};
use picket_core::ports::{PortError, RemediationExecutor as _, TargetSnapshot};
use picket_core::scope::FencingToken;

pub(crate) async fn fence_rejects_lower_tokens<S: ExecutorFixture>(sink: &S) {
    let before = sink.snapshot().await;
    let state = sink.observe().await;
    for token in [9, 8, 9] {
        sink.fence_action(token)
            .await
            .expect("an equal or lower fence is not an error");
    }
    assert_eq!(
        sink.observe().await,
        state,
        "raising a fence must not change the action's fields"
    );
    assert_only_higher_token_can_write(sink, &before).await;
}

pub(crate) async fn fence_all_rejects_lower_tokens<S: ExecutorFixture>(sink: &S) {
    let before = sink.snapshot().await;
    let state = sink.observe().await;
    for _ in 0..2 {
        sink.executor()
            .fence_all(FencingToken(9))
            .await
            .expect("a repeated fence is not an error");
    }
    assert_eq!(
        sink.observe().await,
        state,
        "raising a fence must not change the action's fields"
    );
    assert_only_higher_token_can_write(sink, &before).await;
}

async fn assert_only_higher_token_can_write<S: ExecutorFixture>(sink: &S, before: &TargetSnapshot) {
    let state = sink.observe().await;
    let refused = |answer: &Result<_, PortError>| {
        matches!(
            answer,
            Err(PortError::Conflict { .. } | PortError::Refused { .. })
        )
    };
    let late = sink.execute_action(before).await;
    assert!(
        refused(&late),
        "a write prepared before the fence must be rejected: {late:?}"
    );
    let fresh = sink.snapshot().await;
    let lower = sink
        .executor()
        .execute_as("act-2", &sink.act(), 8, &fresh)
        .await;
    assert!(
        refused(&lower),
        "a write with a token below the fence must be rejected: {lower:?}"
    );
    assert_eq!(sink.observe().await, state);
    // A write with a token above the fence succeeds.
    sink.executor().apply("act-3", &sink.act(), 10).await;
    assert_eq!(sink.changes().await, state.1 + 1);
}
