//! Tests an actuator that crashes between any two calls, or whose calls are lost or delayed. The
//! action takes effect at most once, and `prove` never reports a wrong outcome.

use super::fixture::{ACTION_KINDS, ActionKind, Fixture, MockAws};
use crate::gate::Fault;
use picket_core::ports::{ActionEffectStatus, PortError, PortResult, TargetSnapshot};
use picket_executor_conformance::{
    ExecutorFixture as _, ExecutorSteps as _, FixtureSteps as _, scale,
};
use std::assert_matches;

const CALLS_MAX: usize = 12;

/// Proves in a new process that does not wait for signatures to expire.
async fn prove_at_once(
    fixture: &Fixture<'_>,
    before: &TargetSnapshot,
) -> PortResult<ActionEffectStatus> {
    let executor = fixture.non_waiting_executor();
    executor.prove_first(&fixture.act(), before).await
}

fn reported_outcome_matches_change_count(proof: &ActionEffectStatus, effects: u64) -> bool {
    match proof {
        ActionEffectStatus::Effect(_) => effects == 1,
        ActionEffectStatus::Absence => effects == 0,
        ActionEffectStatus::Neither(_) => true,
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs python"]
async fn reports_correct_outcome_after_crash_at_any_call() {
    let cloud = MockAws::start().await;
    for kind in ACTION_KINDS {
        let mut proofs = Vec::new();
        for fault in [Fault::Lose, Fault::LoseAnswer] {
            let mut crashes = 0;
            for at in 0..CALLS_MAX {
                let fixture = cloud.fixture(kind).await;
                let before = fixture.snapshot().await;
                let write = fixture.execute_action(&before);
                if !cloud.gate().crash_at(at, fault, write).await {
                    break;
                }
                crashes += 1;
                let effects = fixture.changes().await;
                assert!(effects <= 1);
                // Before the signatures expire, a new process can confirm that a write landed, but
                // not that it did not.
                match prove_at_once(&fixture, &before).await {
                    Ok(ActionEffectStatus::Effect(_)) => {
                        assert_eq!(effects, 1, "{kind:?} {fault:?} at {at}")
                    }
                    Err(PortError::Refused { why, .. }) => {
                        assert!(why.contains("is not known yet"), "{why}")
                    }
                    other => panic!("{kind:?} {fault:?} at {at}: {other:?}"),
                }
                for _ in 0..2 {
                    let proof = fixture.prove_action(&before).await.unwrap();
                    assert!(
                        reported_outcome_matches_change_count(&proof, effects),
                        "{kind:?} {fault:?} at {at}: {proof:?}, {effects} effects"
                    );
                    proofs.push(proof);
                }
                assert_eq!(
                    fixture.changes().await,
                    effects,
                    "`prove` must not resize or restart the resource"
                );
                // The next action must be possible.
                let next = fixture.action_on_target(scale(3, 6));
                fixture.executor().apply("act-2", &next, 9).await;
            }
            assert_eq!(crashes, kind.last_call() + 1, "{kind:?}");
        }
        // The outcomes that docs/guides/clouds.md lists. Only a group restart is always conclusive.
        let has = |is_wanted: fn(&ActionEffectStatus) -> bool| proofs.iter().any(is_wanted);
        assert!(
            has(|proof| matches!(proof, ActionEffectStatus::Effect(_))),
            "{kind:?}"
        );
        assert!(proofs.contains(&ActionEffectStatus::Absence), "{kind:?}");
        let is_unknown = has(|proof| matches!(proof, ActionEffectStatus::Neither(_)));
        assert_eq!(is_unknown, kind != ActionKind::AsgRestart, "{kind:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs python"]
async fn delayed_call_cannot_land_after_outcome_is_determined() {
    let cloud = MockAws::start().await;
    for kind in ACTION_KINDS {
        for at in 0..CALLS_MAX {
            let fixture = cloud.fixture(kind).await;
            let before = fixture.snapshot().await;
            let write = fixture.execute_action(&before);
            if !cloud.gate().crash_at(at, Fault::Hold, write).await {
                break;
            }
            assert_matches!(
                prove_at_once(&fixture, &before).await,
                Err(PortError::Refused { .. }),
                "{kind:?} at {at}"
            );
            let proof = fixture.prove_action(&before).await.unwrap();
            assert!(
                !matches!(proof, ActionEffectStatus::Effect(_)),
                "{kind:?} at {at}: a delayed call must not be reported as landed"
            );
            let state = fixture.observe().await;
            assert_eq!(state.1, 0);
            cloud.gate().release_delayed_call().await;
            assert_eq!(
                fixture.observe().await,
                state,
                "{kind:?} at {at}: no call may land after `prove` returned {proof:?}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs python"]
async fn detects_delayed_call_that_landed() {
    let cloud = MockAws::start().await;
    for kind in ACTION_KINDS {
        let last = kind.last_call();
        let fixture = cloud.fixture(kind).await;
        let before = fixture.snapshot().await;
        let write = fixture.execute_action(&before);
        assert!(cloud.gate().crash_at(last, Fault::Hold, write).await);
        assert!(
            prove_at_once(&fixture, &before).await.is_err(),
            "`prove` must fail while the delayed write can still land"
        );
        cloud.gate().release_delayed_call().await;
        assert_eq!(
            fixture.changes().await,
            1,
            "the delayed write must land while its signature is valid"
        );
        let proof = prove_at_once(&fixture, &before).await.unwrap();
        assert_matches!(proof, ActionEffectStatus::Effect(_), "{kind:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs python"]
async fn reports_correct_outcome_after_lost_response_or_server_error() {
    let cloud = MockAws::start().await;
    for kind in ACTION_KINDS {
        let last = kind.last_call();
        for fault in [
            Fault::LoseAnswer,
            Fault::Lose,
            Fault::Answer(500, "InternalFailure"),
        ] {
            let fixture = cloud.fixture(kind).await;
            let before = fixture.snapshot().await;
            cloud.gate().schedule_fault(last, fault);
            let executor = fixture.executor_with_short_timeouts();
            let done = executor.execute_first(&fixture.act(), &before).await;
            assert_matches!(
                done,
                Err(PortError::Timeout { .. }),
                "{kind:?} {fault:?}: the outcome must be unknown"
            );
            let effects = fixture.changes().await;
            let proof = executor.prove_first(&fixture.act(), &before).await.unwrap();
            assert!(
                reported_outcome_matches_change_count(&proof, effects),
                "{kind:?} {fault:?}: {proof:?}"
            );
            assert_eq!(
                matches!(proof, ActionEffectStatus::Effect(_)),
                effects == 1,
                "{kind:?} {fault:?}: `prove` must report exactly the writes that landed"
            );
            let again = executor.execute_first(&fixture.act(), &before).await;
            assert_matches!(
                again,
                Err(PortError::Refused { .. }),
                "a second attempt to execute a claim must be refused"
            );
            assert_eq!(fixture.changes().await, effects);
        }
    }
}
