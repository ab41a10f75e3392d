//! An undo restores the previous state, but only if the values that the action wrote are still
//! there [M5].

use crate::{ExecutorFixture, ExecutorSteps as _, undo_of};
use picket_core::action::Reversibility;
use picket_core::ports::{ActionEffectStatus, PortError, RemediationExecutor as _};
use picket_core::proposal::Work;
use std::assert_matches;

async fn apply_and_get_undo<S: ExecutorFixture>(sink: &S) -> Work {
    let receipt = sink.executor().apply("act-1", &sink.act(), 7).await;
    undo_of(&sink.act(), &receipt)
}

pub(crate) async fn restores_previous_state<S: ExecutorFixture>(sink: &S) {
    let untouched = sink.state().await;
    let undo = apply_and_get_undo(sink).await;
    let prepared = sink.executor().prepare(&undo).await;
    if sink.act().action().kind().reversibility() == Reversibility::None {
        assert_matches!(
            prepared,
            Err(PortError::Refused { .. }),
            "the undo of an irreversible action must be refused"
        );
        return;
    }
    let before = prepared.expect("an undo must be possible while the target is unchanged");
    sink.executor()
        .execute_as("act-2", &undo, 8, &before)
        .await
        .unwrap();
    assert_eq!(sink.state().await, untouched);
    let proof = sink
        .executor()
        .prove_as("act-2", &undo, 8, &before)
        .await
        .unwrap();
    assert_matches!(proof, ActionEffectStatus::Effect(_));
    let twice = sink.executor().prepare(&undo).await;
    assert_matches!(
        twice,
        Err(PortError::Refused { .. }),
        "a second undo of the same action must be refused"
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
    assert_matches!(answer, Err(PortError::Refused { .. }));
    assert_eq!(sink.state().await, theirs);
}
