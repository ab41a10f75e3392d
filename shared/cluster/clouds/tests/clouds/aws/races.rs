//! Tests two competing actuators, and changes made outside Picket.

use super::fixture::{ACTION_KINDS, ActionKind, MockAws};
use crate::gate::Fault;
use picket_core::ports::{ActionEffectStatus, PortError, RemediationExecutor as _};
use picket_core::scope::FencingToken;
use picket_executor_conformance::{
    ExecutorFixture as _, ExecutorSteps as _, FixtureSteps as _, NOW, assert_refused,
    assert_unknown, scale, signed_claim, undo_of,
};
use std::assert_matches;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs python"]
async fn fence_blocks_stale_actuator() {
    let cloud = MockAws::start().await;
    for kind in [ActionKind::EcsScale, ActionKind::AsgScale] {
        for at in 0..=kind.last_call() {
            let fixture = cloud.fixture(kind).await;
            let (old, act) = (fixture.executor(), fixture.act());
            let before = old.prepare(&act).await.unwrap();
            cloud.gate().schedule_fault(at, Fault::Hold);
            let claim = signed_claim("act-1", &act, 7);
            let waking = tokio::spawn(async move { old.execute(&claim, &before, NOW).await });
            cloud.gate().wait_for_fault().await;
            // The fence must not be confirmed while AWS would still accept the
            // old actuator's write.
            let early = fixture
                .non_waiting_executor()
                .fence(&fixture.act(), FencingToken(8))
                .await;
            assert_matches!(early, Err(PortError::Unavailable { .. }));
            fixture.fence_action(8).await.unwrap();
            let second = fixture.action_on_target(scale(3, 7));
            fixture.executor().apply("act-2", &second, 9).await;
            cloud.gate().release_delayed_call().await;
            let woken = waking.await.unwrap();
            assert!(woken.is_err(), "{kind:?} at {at}: {woken:?}");
            assert_eq!(
                fixture.observe().await,
                (serde_json::json!(7), 1),
                "{kind:?} at {at}"
            );
            assert_eq!(fixture.tag("picket.dev/action-id").await.unwrap(), "act-2");
            assert_eq!(fixture.tag("picket.dev/fence").await.as_deref(), Some("8"));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs python"]
async fn delayed_fence_cannot_lower_confirmed_fence() {
    let cloud = MockAws::start().await;
    let fixture = cloud.fixture(ActionKind::EcsScale).await;
    let old = fixture.non_waiting_executor();
    cloud.gate().schedule_fault(1, Fault::Hold);
    let act = fixture.act();
    let late = tokio::spawn(async move { old.fence(&act, FencingToken(8)).await });
    cloud.gate().wait_for_fault().await;
    fixture.fence_action(9).await.unwrap();
    cloud.gate().release_delayed_call().await;
    let _ = late.await.unwrap();
    assert_eq!(fixture.tag("picket.dev/fence").await.as_deref(), Some("9"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs python"]
async fn undo_requires_unchanged_resource() {
    let cloud = MockAws::start().await;
    for kind in [ActionKind::EcsScale, ActionKind::AsgScale] {
        let fixture = cloud.fixture(kind).await;
        let receipt = fixture.executor().apply("act-1", &fixture.act(), 7).await;
        let undo = undo_of(&fixture.act(), &receipt);
        // Another client changes the size between the read and the claim.
        let executor = fixture.executor();
        let before = executor.prepare(&undo).await.unwrap();
        fixture.resize(6).await;
        let late = executor.execute_as("act-2", &undo, 8, &before).await;
        assert_matches!(late, Err(PortError::Conflict { .. }));
        assert_eq!(fixture.state().await, 6);
        // Even with the same size again, the undo is refused, because another action has replaced
        // the action id tag.
        let third = fixture.action_on_target(scale(6, 5));
        fixture.executor().apply("act-3", &third, 9).await;
        assert_refused(&fixture.executor().prepare(&undo).await, "action_id");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs python"]
async fn sender_knows_immediately_that_refused_write_did_not_land() {
    let cloud = MockAws::start().await;
    for kind in ACTION_KINDS {
        // AWS refuses either the request that sets the tags or the one that changes the resource.
        for at in [kind.tagging_call(), kind.last_call()] {
            let fixture = cloud.fixture(kind).await;
            let executor = fixture.non_waiting_executor();
            let before = executor.prepare(&fixture.act()).await.unwrap();
            cloud
                .gate()
                .schedule_fault(at, Fault::Answer(400, "AccessDeniedException"));
            let done = executor.execute_first(&fixture.act(), &before).await;
            assert_refused(&done, "AccessDenied");
            let other = fixture.non_waiting_executor();
            assert!(
                other.prove_first(&fixture.act(), &before).await.is_err(),
                "`prove` must fail in another process, which did not see the refusal"
            );
            assert_eq!(
                executor.prove_first(&fixture.act(), &before).await,
                Ok(ActionEffectStatus::Absence),
                "{kind:?} at {at}"
            );
            assert_eq!(fixture.changes().await, 0);
            let again = executor.execute_first(&fixture.act(), &before).await;
            assert_matches!(again, Err(PortError::Refused { .. }));
            assert_eq!(
                fixture.changes().await,
                0,
                "a write must not be retried after `prove` reported that it did not land"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs python"]
async fn intervening_action_makes_write_outcome_unknown() {
    let cloud = MockAws::start().await;
    let fixture = cloud.fixture(ActionKind::EcsScale).await;
    let before = fixture.snapshot().await;
    let second = fixture.action_on_target(scale(3, 7));
    fixture.executor().apply("act-2", &second, 9).await;
    let proof = fixture.prove_action(&before).await.unwrap();
    assert_unknown(&proof, "another act");
}
