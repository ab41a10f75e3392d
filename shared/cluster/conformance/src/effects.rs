//! Tests that a claimed action takes effect once, and only if its target has not changed since
//! `prepare` read it.

use crate::{ExecutorFixture, FixtureSteps as _, NOW};
use picket_core::ports::PortError;
use std::assert_matches;

pub(crate) async fn preparing_changes_nothing<S: ExecutorFixture>(sink: &S) {
    let before = sink.observe().await;
    let first = sink.snapshot().await;
    let again = sink.snapshot().await;
    assert_eq!(sink.observe().await, before);
    assert_eq!(
        first.digest(),
        again.digest(),
        "an unchanged target has the same digest"
    );
}

pub(crate) async fn write_takes_effect_once<S: ExecutorFixture>(sink: &S) {
    let (untouched, changes) = sink.observe().await;
    let before = sink.snapshot().await;
    let receipt = sink.execute_action(&before).await.unwrap();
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
    match sink.execute_action(&before).await {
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
        sink.observe().await,
        (made, changes + 1),
        "a duplicate of the write must not change the target"
    );
}

pub(crate) async fn rejects_no_op<S: ExecutorFixture>(sink: &S) {
    if sink.act().action().kind().reversibility() == picket_core::action::Reversibility::None {
        return; // A restart can always be done again.
    }
    let before = sink.snapshot().await;
    sink.execute_action(&before).await.unwrap();
    let answer = sink.prepare_action().await;
    assert_matches!(
        answer,
        Err(PortError::Refused { .. }),
        "`prepare` must refuse an action that would change nothing"
    );
}

pub(crate) async fn conflicts_with_concurrent_change<S: ExecutorFixture>(sink: &S) {
    let before = sink.snapshot().await;
    sink.change_externally().await;
    let theirs = sink.observe().await;
    let answer = sink.execute_action(&before).await;
    assert_matches!(answer, Err(PortError::Conflict { .. }));
    assert_eq!(sink.observe().await, theirs);
}
