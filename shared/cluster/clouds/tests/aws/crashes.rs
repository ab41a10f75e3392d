//! Tests an actuator that crashes between any two calls, or whose calls are lost or delayed. The
//! action takes effect at most once, and `prove` never reports a wrong outcome.

use crate::fixture::{ACTION_KINDS, ActionKind, Fixture, MockAws};
use crate::gate::Fault;
use picket_clouds::CloudExecutor;
use picket_core::ports::{ActionEffectStatus, PortError, RemediationExecutor as _, TargetSnapshot};
use picket_executor_conformance::{ExecutorFixture as _, ExecutorSteps as _};

const CALLS_MAX: usize = 12;

async fn prove(
    executor: &CloudExecutor,
    fixture: &Fixture<'_>,
    before: &TargetSnapshot,
) -> Result<ActionEffectStatus, PortError> {
    executor.prove_first(&fixture.act(), before).await
}

/// Injects the fault into the action's call number `at`, and cancels the action there to simulate a
/// crash. Returns `false` if the action makes fewer calls.
async fn crash_at_call(
    fixture: &Fixture<'_>,
    before: &TargetSnapshot,
    at: usize,
    fault: Fault,
) -> bool {
    let gate = &fixture.cloud.proxy.gate;
    gate.schedule_fault(at, fault);
    let (executor, work) = (fixture.executor(), fixture.act());
    let ended = gate
        .run_until_fault(executor.execute_first(&work, before))
        .await;
    gate.clear_fault();
    match ended {
        None => true,
        Some(done) => {
            done.expect("the action succeeds without a fault");
            false
        }
    }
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
    let mut outcomes = std::collections::BTreeMap::<String, usize>::new();
    for kind in ACTION_KINDS {
        for fault in [Fault::Lose, Fault::LoseAnswer] {
            let mut crashes = 0;
            for at in 0..CALLS_MAX {
                let fixture = cloud.fixture(kind).await;
                let before = fixture.executor().prepare(&fixture.act()).await.unwrap();
                if !crash_at_call(&fixture, &before, at, fault).await {
                    break;
                }
                crashes += 1;
                let effects = fixture.changes().await;
                assert!(effects <= 1);
                // Before the signatures expire, a new process can confirm that a write landed, but
                // not that it did not.
                match prove(&fixture.non_waiting_executor(), &fixture, &before).await {
                    Ok(ActionEffectStatus::Effect(_)) => {
                        assert_eq!(effects, 1, "{kind:?} {fault:?} at {at}")
                    }
                    Err(PortError::Refused { why, .. }) => {
                        assert!(why.contains("is not known yet"), "{why}")
                    }
                    other => panic!("{kind:?} {fault:?} at {at}: {other:?}"),
                }
                for _ in 0..2 {
                    let proof = prove(&fixture.executor(), &fixture, &before).await.unwrap();
                    assert!(
                        reported_outcome_matches_change_count(&proof, effects),
                        "{kind:?} {fault:?} at {at}: {proof:?}, {effects} effects"
                    );
                    let name = format!(
                        "{kind:?} {}",
                        format!("{proof:?}").split('(').next().unwrap()
                    );
                    *outcomes.entry(name).or_default() += 1;
                }
                assert_eq!(
                    fixture.changes().await,
                    effects,
                    "`prove` must not resize or restart the resource"
                );
                // The next action must be possible.
                let next = fixture.action_on_target(picket_core::action::Remediation::Scale {
                    replicas: 6,
                    from: 3,
                });
                fixture.executor().apply("act-2", &next, 9).await;
            }
            // The executor reads, tags, reads again and changes the resource. Each read of an Auto
            // Scaling group takes two calls.
            let calls = if matches!(kind, ActionKind::EcsScale | ActionKind::EcsRestart) {
                4
            } else {
                6
            };
            assert_eq!(crashes, calls, "{kind:?}");
        }
    }
    // Each kind of action must have produced the outcomes that docs/guides/clouds.md lists for it.
    for kind in ACTION_KINDS {
        assert!(
            outcomes.contains_key(&format!("{kind:?} Effect"))
                && outcomes.contains_key(&format!("{kind:?} Absence")),
            "{outcomes:?}"
        );
        assert_eq!(
            outcomes.contains_key(&format!("{kind:?} Neither")),
            kind != ActionKind::AsgRestart,
            "only a group restart must always have a conclusive outcome: {outcomes:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs python"]
async fn delayed_call_cannot_land_after_outcome_is_determined() {
    let cloud = MockAws::start().await;
    for kind in ACTION_KINDS {
        for at in 0..CALLS_MAX {
            let fixture = cloud.fixture(kind).await;
            let before = fixture.executor().prepare(&fixture.act()).await.unwrap();
            if !crash_at_call(&fixture, &before, at, Fault::Hold).await {
                break;
            }
            assert!(
                matches!(
                    prove(&fixture.non_waiting_executor(), &fixture, &before).await,
                    Err(PortError::Refused { .. })
                ),
                "{kind:?} at {at}"
            );
            let proof = prove(&fixture.executor(), &fixture, &before).await.unwrap();
            assert!(
                !matches!(proof, ActionEffectStatus::Effect(_)),
                "{kind:?} at {at}: a delayed call must not be reported as landed"
            );
            let state = (fixture.state().await, fixture.changes().await);
            assert_eq!(state.1, 0);
            cloud.proxy.gate.release_delayed_call().await;
            assert_eq!(
                (fixture.state().await, fixture.changes().await),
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
        let last = if matches!(kind, ActionKind::EcsScale | ActionKind::EcsRestart) {
            3
        } else {
            5
        };
        let fixture = cloud.fixture(kind).await;
        let before = fixture.executor().prepare(&fixture.act()).await.unwrap();
        assert!(crash_at_call(&fixture, &before, last, Fault::Hold).await);
        assert!(
            prove(&fixture.non_waiting_executor(), &fixture, &before)
                .await
                .is_err(),
            "`prove` must fail while the delayed write can still land"
        );
        cloud.proxy.gate.release_delayed_call().await;
        assert_eq!(
            fixture.changes().await,
            1,
            "the delayed write must land while its signature is valid"
        );
        let proof = prove(&fixture.non_waiting_executor(), &fixture, &before)
            .await
            .unwrap();
        assert!(
            matches!(proof, ActionEffectStatus::Effect(_)),
            "{kind:?}: {proof:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs python"]
async fn reports_correct_outcome_after_lost_response_or_server_error() {
    let cloud = MockAws::start().await;
    for kind in ACTION_KINDS {
        let last = if matches!(kind, ActionKind::EcsScale | ActionKind::EcsRestart) {
            3
        } else {
            5
        };
        for fault in [
            Fault::LoseAnswer,
            Fault::Lose,
            Fault::Answer(500, "InternalFailure"),
        ] {
            let fixture = cloud.fixture(kind).await;
            let before = fixture.executor().prepare(&fixture.act()).await.unwrap();
            cloud.proxy.gate.schedule_fault(last, fault);
            let executor = fixture.executor_with_short_timeouts();
            let done = executor.execute_first(&fixture.act(), &before).await;
            assert!(
                matches!(done, Err(PortError::Timeout { .. })),
                "{kind:?} {fault:?}: {done:?}: the outcome must be unknown"
            );
            let effects = fixture.changes().await;
            let proof = prove(&executor, &fixture, &before).await.unwrap();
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
            assert!(
                matches!(again, Err(PortError::Refused { .. })),
                "a second attempt to execute a claim must be refused: {again:?}"
            );
            assert_eq!(fixture.changes().await, effects);
        }
    }
}
