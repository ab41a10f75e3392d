//! Tests that a claimed action takes effect once, and only if its target has not changed since
//! `prepare` read it.

use crate::{ExecutorFixture, NOW, prepare, signed_claim};
use picket_core::ports::{PortError, RemediationExecutor as _};

pub(crate) async fn preparing_changes_nothing<S: ExecutorFixture>(sink: &S) {
    let before = (sink.state().await, sink.changes().await);
    let first = prepare(sink).await;
    let again = prepare(sink).await;
    assert_eq!((sink.state().await, sink.changes().await), before);
    assert_eq!(
        first.digest(),
        again.digest(),
        "an unchanged target has the same digest"
    );
}

pub(crate) async fn write_takes_effect_once<S: ExecutorFixture>(sink: &S) {
    let (untouched, changes) = (sink.state().await, sink.changes().await);
    let before = prepare(sink).await;
    let claim = signed_claim("act-1", &sink.act(), 7);
    let receipt = sink
        .executor()
        .execute(&claim, &before, NOW)
        .await
        .expect("execute succeeds");
    let made = sink.state().await;
    assert_ne!(made, untouched);
    assert_eq!(sink.changes().await, changes + 1);
    assert_ne!(
        receipt.before, receipt.after,
        "the receipt must show different values before and after the write"
    );
    assert_eq!(receipt.resource_version_before, before.resource_version);
    assert_eq!(receipt.applied_at, NOW);
    // The same write arrives a second time. Whatever the executor answers, nothing may change.
    match sink.executor().execute(&claim, &before, NOW).await {
        Err(PortError::Conflict { .. } | PortError::Refused { .. }) => {}
        Ok(again) => assert_eq!(
            again, receipt,
            "a successful retry returns the first receipt"
        ),
        Err(other) => panic!(
            "a retry must be refused, conflict or return the first receipt, but got: {other}"
        ),
    }
    assert_eq!(
        (sink.state().await, sink.changes().await),
        (made, changes + 1),
        "a duplicate of the write must not change the target"
    );
}

pub(crate) async fn rejects_no_op<S: ExecutorFixture>(sink: &S) {
    if sink.act().action().kind().reversibility() == picket_core::action::Reversibility::None {
        return; // A restart can always be done again.
    }
    let before = prepare(sink).await;
    sink.executor()
        .execute(&signed_claim("act-1", &sink.act(), 7), &before, NOW)
        .await
        .expect("execute succeeds");
    let answer = sink.executor().prepare(&sink.act()).await;
    assert!(
        matches!(answer, Err(PortError::Refused { .. })),
        "`prepare` must refuse an action that would change nothing: {answer:?}"
    );
}

pub(crate) async fn conflicts_with_concurrent_change<S: ExecutorFixture>(sink: &S) {
    let before = prepare(sink).await;
    sink.change_externally().await;
    let theirs = (sink.state().await, sink.changes().await);
    let answer = sink
        .executor()
        .execute(&signed_claim("act-1", &sink.act(), 7), &before, NOW)
        .await;
    assert!(
        matches!(answer, Err(PortError::Conflict { .. })),
        "{answer:?}"
    );
    assert_eq!((sink.state().await, sink.changes().await), theirs);
}
