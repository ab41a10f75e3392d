//! Tests `prove`, which determines whether a write landed after its actuator crashed or its
//! response was lost. The result must be correct, and no delayed write may invalidate it.

use crate::{ExecutorFixture, ExecutorSteps as _, FixtureSteps as _, assert_landed};
use picket_core::ports::{ActionEffectStatus, PortError};
use std::assert_matches;

pub(crate) async fn detects_landed_write_after_lost_response<S: ExecutorFixture>(sink: &S) {
    let before = sink.snapshot().await;
    let receipt = sink.execute_action(&before).await.unwrap();
    let made = sink.observe().await;
    for _ in 0..2 {
        assert_landed(&sink.prove_action(&before).await, &receipt);
    }
    assert_eq!(
        sink.observe().await,
        made,
        "`prove` must not change the target after a write has landed"
    );
}

pub(crate) async fn unsent_write_is_not_reported_as_landed<S: ExecutorFixture>(sink: &S) {
    let before = sink.snapshot().await;
    let untouched = sink.observe().await;
    for _ in 0..2 {
        match sink.prove_action(&before).await.unwrap() {
            ActionEffectStatus::Absence => {}
            ActionEffectStatus::Neither(_) if !S::COMPARES_AND_SETS => {}
            other => panic!("`prove` must report that an unsent write did not land: {other:?}"),
        }
    }
    assert_eq!(
        sink.observe().await,
        untouched,
        "`prove` must not change the action's fields"
    );
    // The write was delayed and arrives now.
    let late = sink.execute_action(&before).await;
    assert_matches!(
        late,
        Err(PortError::Conflict { .. } | PortError::Refused { .. }),
        "a write that arrives after `prove` has returned must be rejected"
    );
    assert_eq!(sink.observe().await, untouched);
    // A write with a token above the fence succeeds.
    sink.executor().apply("act-2", &sink.act(), 9).await;
    assert_eq!(sink.changes().await, untouched.1 + 1);
}

pub(crate) async fn external_change_is_not_mistaken_for_own_write<S: ExecutorFixture>(sink: &S) {
    let before = sink.snapshot().await;
    sink.change_externally().await;
    let theirs = sink.observe().await;
    let proof = sink.prove_action(&before).await.unwrap();
    assert!(!matches!(proof, ActionEffectStatus::Effect(_)), "{proof:?}");
    assert_eq!(sink.observe().await, theirs);
    let late = sink.execute_action(&before).await;
    assert!(
        late.is_err(),
        "a write must fail after `prove`, whatever outcome it reported: {late:?}"
    );
    assert_eq!(sink.observe().await, theirs);
}
