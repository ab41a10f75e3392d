//! Fences: after a fence, a write with a lower token has no effect, and a write with a higher token
//! does (I3).

use crate::{ExecutorFixture, NOW, prepare, signed_claim};
use picket_core::ports::{PortError, RemediationExecutor as _, TargetSnapshot};
use picket_core::scope::FencingToken;

pub(crate) async fn fence_rejects_lower_tokens<S: ExecutorFixture>(sink: &S) {
    let before = prepare(sink).await;
    let state = (sink.state().await, sink.changes().await);
    for token in [9, 8, 9] {
        sink.executor()
            .fence(&sink.act(), FencingToken(token))
            .await
            .expect("an equal or lower fence is not an error");
    }
    assert_eq!(
        (sink.state().await, sink.changes().await),
        state,
        "raising a fence must not change the action's fields"
    );
    assert_only_higher_token_can_write(sink, &before).await;
}

pub(crate) async fn fence_all_rejects_lower_tokens<S: ExecutorFixture>(sink: &S) {
    let before = prepare(sink).await;
    let state = (sink.state().await, sink.changes().await);
    for _ in 0..2 {
        sink.executor()
            .fence_all(FencingToken(9))
            .await
            .expect("a repeated fence is not an error");
    }
    assert_eq!(
        (sink.state().await, sink.changes().await),
        state,
        "raising a fence must not change the action's fields"
    );
    assert_only_higher_token_can_write(sink, &before).await;
}

async fn assert_only_higher_token_can_write<S: ExecutorFixture>(sink: &S, before: &TargetSnapshot) {
    let state = (sink.state().await, sink.changes().await);
    let refused = |answer: &Result<_, PortError>| {
        matches!(
            answer,
            Err(PortError::Conflict { .. } | PortError::Refused { .. })
        )
    };
    let late = sink
        .executor()
        .execute(&signed_claim("act-1", &sink.act(), 7), before, NOW)
        .await;
    assert!(
        refused(&late),
        "a write prepared before the fence must be rejected: {late:?}"
    );
    let fresh = prepare(sink).await;
    let lower = sink
        .executor()
        .execute(&signed_claim("act-2", &sink.act(), 8), &fresh, NOW)
        .await;
    assert!(
        refused(&lower),
        "a write with a token below the fence must be rejected: {lower:?}"
    );
    assert_eq!((sink.state().await, sink.changes().await), state);
    let fresh = prepare(sink).await;
    sink.executor()
        .execute(&signed_claim("act-3", &sink.act(), 10), &fresh, NOW)
        .await
        .expect("a write with a token above the fence must succeed");
    assert_eq!(sink.changes().await, state.1 + 1);
}
