//! An undo restores the previous state, but only if the values that the action wrote are still
//! there [M5].

use crate::{ExecutorFixture, ExecutorSteps as _, NOW, signed_claim};
use picket_core::action::Reversibility;
use picket_core::ports::{ActionEffectStatus, PortError, RemediationExecutor as _};
use picket_core::proposal::Work;
use picket_core::scope::FencingToken;

async fn apply_and_get_undo<S: ExecutorFixture>(sink: &S) -> Work {
    Work::Undo {
        action: sink.act().action().clone(),
        receipt: sink.executor().apply("act-1", &sink.act(), 7).await,
    }
}

pub(crate) async fn restores_previous_state<S: ExecutorFixture>(sink: &S) {
    let untouched = sink.state().await;
    let undo = apply_and_get_undo(sink).await;
    let prepared = sink.executor().prepare(&undo).await;
    if sink.act().action().kind().reversibility() == Reversibility::None {
        assert!(
            matches!(prepared, Err(PortError::Refused { .. })),
            "the undo of an irreversible action must be refused: {prepared:?}"
        );
        return;
    }
    let before = prepared.expect("an undo must be possible while the target is unchanged");
    sink.executor()
        .execute(&signed_claim("act-2", &undo, 8), &before, NOW)
        .await
        .expect("execute succeeds");
    assert_eq!(sink.state().await, untouched);
    let proof = sink
        .executor()
        .prove(&"act-2".into(), FencingToken(8), &undo, &before, NOW)
        .await
        .expect("prove succeeds");
    assert!(matches!(proof, ActionEffectStatus::Effect(_)), "{proof:?}");
    let twice = sink.executor().prepare(&undo).await;
    assert!(
        matches!(twice, Err(PortError::Refused { .. })),
        "a second undo of the same action must be refused: {twice:?}"
    );
}

pub(crate) async fn refuses_after_external_change<S: ExecutorFixture>(sink: &S) {
    if sink.act().action().kind().reversibility() == Reversibility::None {
        return;
    }
    let undo = apply_and_get_undo(sink).await;
    sink.change_externally().await;
    let theirs = sink.state().await;
    let answer = sink.executor().prepare(&undo).await;
    assert!(
        matches!(answer, Err(PortError::Refused { .. })),
        "{answer:?}"
    );
    assert_eq!(sink.state().await, theirs);
}
