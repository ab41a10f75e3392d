//! Tests `prove`, which determines whether a write landed after its actuator crashed or its
//! response was lost. The result must be correct, and no delayed write may invalidate it.

use crate::{ExecutorFixture, ExecutorSteps as _, NOW, prepare, signed_claim};
use picket_core::ports::{ActionEffectStatus, PortError, RemediationExecutor as _, TargetSnapshot};

async fn prove_with_new_executor<S: ExecutorFixture>(
    sink: &S,
    before: &TargetSnapshot,
) -> ActionEffectStatus {
    sink.executor()
        .prove_first(&sink.act(), before)
        .await
        .expect("prove succeeds")
}

pub(crate) async fn detects_landed_write_after_lost_response<S: ExecutorFixture>(sink: &S) {
    let before = prepare(sink).await;
    let receipt = sink
        .executor()
        .execute_first(&sink.act(), &before)
        .await
        .expect("execute succeeds");
    let made = (sink.state().await, sink.changes().await);
    for _ in 0..2 {
        match prove_with_new_executor(sink, &before).await {
            ActionEffectStatus::Effect(proven) => assert_eq!(
                (proven.before, proven.after),
                (receipt.before.clone(), receipt.after.clone())
            ),
            other => panic!("`prove` must report that the write landed: {other:?}"),
        }
    }
    assert_eq!(
        (sink.state().await, sink.changes().await),
        made,
        "`prove` must not change the target after a write has landed"
    );
}

pub(crate) async fn unsent_write_is_not_reported_as_landed<S: ExecutorFixture>(sink: &S) {
    let before = prepare(sink).await;
    let untouched = (sink.state().await, sink.changes().await);
    for _ in 0..2 {
        match prove_with_new_executor(sink, &before).await {
            ActionEffectStatus::Absence => {}
            ActionEffectStatus::Neither(_) if !S::COMPARES_AND_SETS => {}
            other => panic!("`prove` must report that an unsent write did not land: {other:?}"),
        }
    }
    assert_eq!(
        (sink.state().await, sink.changes().await),
        untouched,
        "`prove` must not change the action's fields"
    );
    // The write was delayed and arrives now.
    let late = sink.executor().execute_first(&sink.act(), &before).await;
    assert!(
        matches!(
            late,
            Err(PortError::Conflict { .. } | PortError::Refused { .. })
        ),
        "a write that arrives after `prove` has returned must be rejected: {late:?}"
    );
    assert_eq!((sink.state().await, sink.changes().await), untouched);
    // The next claim has a higher token and succeeds.
    let before = prepare(sink).await;
    sink.executor()
        .execute(&signed_claim("act-2", &sink.act(), 9), &before, NOW)
        .await
        .expect("a write with a token above the fence must succeed");
    assert_eq!(sink.changes().await, untouched.1 + 1);
}

pub(crate) async fn external_change_is_not_mistaken_for_own_write<S: ExecutorFixture>(sink: &S) {
    let before = prepare(sink).await;
    sink.change_externally().await;
    let theirs = (sink.state().await, sink.changes().await);
    let proof = prove_with_new_executor(sink, &before).await;
    assert!(!matches!(proof, ActionEffectStatus::Effect(_)), "{proof:?}");
    assert_eq!((sink.state().await, sink.changes().await), theirs);
    let late = sink.executor().execute_first(&sink.act(), &before).await;
    assert!(
        late.is_err(),
        "a write must fail after `prove`, whatever outcome it reported: {late:?}"
    );
    assert_eq!((sink.state().await, sink.changes().await), theirs);
}
