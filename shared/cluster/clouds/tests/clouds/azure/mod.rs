//! Tests with AKS agent pools and VM scale sets on a local mock of the Azure Resource Manager.

mod arm;
mod fixture;

use crate::gate::Fault;
use fixture::{Fixture, RESOURCE_KINDS, ResourceKind};
use picket_clouds::AzureCredentialsFrom;
use picket_core::action::Remediation;
use picket_core::ports::{ActionEffectStatus, PortError, RemediationExecutor as _};
use picket_core::scope::FencingToken;
use picket_executor_conformance::{
    ExecutorFixture as _, ExecutorSteps as _, FixtureSteps as _, NOW, assert_landed,
    assert_refused, assert_unknown, cart_action, scale, signed_claim, undo_of,
};
use serde_json::json;
use std::assert_matches;

const CALLS_MAX: usize = 6;

#[tokio::test]
async fn passes_executor_conformance_suite() {
    for kind in RESOURCE_KINDS {
        picket_executor_conformance::run_suite(|| Fixture::new(kind)).await;
    }
}

#[tokio::test]
async fn reports_correct_outcome_after_crash_at_any_call() {
    for kind in RESOURCE_KINDS {
        for fault in [Fault::Lose, Fault::LoseAnswer, Fault::Hold] {
            let mut crashes = 0;
            for at in 0..CALLS_MAX {
                let fixture = Fixture::new(kind).await;
                let before = fixture.snapshot().await;
                let write = fixture.execute_action(&before);
                if !fixture.arm.gate.crash_at(at, fault, write).await {
                    break;
                }
                crashes += 1;
                let effects = fixture.changes().await;
                for _ in 0..2 {
                    let proof = fixture.prove_action(&before).await.unwrap();
                    let expected = if effects == 1 {
                        matches!(proof, ActionEffectStatus::Effect(_))
                    } else {
                        proof == ActionEffectStatus::Absence
                    };
                    assert!(
                        expected,
                        "{kind:?} {fault:?} at {at}: {effects} effects, {proof:?}"
                    );
                }
                if fault == Fault::Hold {
                    fixture.arm.gate.release_delayed_call().await;
                }
                assert_eq!(
                    fixture.changes().await,
                    effects,
                    "{kind:?} {fault:?} at {at}: no write may land after `prove`"
                );
            }
            assert_eq!(
                crashes, 2,
                "the action must make two calls: the write and one poll of its operation"
            );
        }
    }
}

#[tokio::test]
async fn stale_actuator_gets_conflict() {
    for kind in RESOURCE_KINDS {
        let fixture = Fixture::new(kind).await;
        let (old, act) = (fixture.executor(), fixture.act());
        let before = old.prepare(&act).await.unwrap();
        fixture.arm.gate.schedule_fault(0, Fault::Hold);
        let claim = signed_claim("act-1", &act, 7);
        let waking = tokio::spawn(async move { old.execute(&claim, &before, NOW).await });
        fixture.arm.gate.wait_for_fault().await;
        fixture.fence_action(8).await.unwrap();
        let second = cart_action(scale(3, 7));
        fixture.executor().apply("act-2", &second, 9).await;
        fixture.arm.gate.release_delayed_call().await;
        let woken = waking.await.unwrap();
        assert_matches!(woken, Err(PortError::Conflict { .. }));
        assert_eq!(fixture.observe().await, (json!(7), 1));
        assert_eq!(fixture.tags()["picket.dev.action-id"], "act-2");
        assert_eq!(
            fixture.tags()["owner"],
            "shop",
            "the resource's other tags must be kept"
        );
    }
}

#[tokio::test]
async fn earlier_fence_shows_that_write_did_not_land() {
    for kind in RESOURCE_KINDS {
        let fixture = Fixture::new(kind).await;
        let before = fixture.snapshot().await;
        fixture.fence_action(9).await.unwrap();
        assert_eq!(
            fixture.prove_action(&before).await.unwrap(),
            ActionEffectStatus::Absence
        );
        // After a change by another client, it is unknown whether this action's write took effect
        // before that change.
        let before = fixture.snapshot().await;
        fixture.resize(4);
        let proof = fixture.prove_action(&before).await.unwrap();
        assert_matches!(proof, ActionEffectStatus::Neither(_));
        fixture.arm.remove(&fixture.path());
        let proof = fixture.prove_action(&before).await;
        assert_matches!(proof, Ok(ActionEffectStatus::Neither(_)));
        fixture
            .executor()
            .fence_all(FencingToken(20))
            .await
            .expect("a missing resource needs no fence");
    }
}

#[tokio::test]
async fn running_operation_blocks_further_writes() {
    for kind in RESOURCE_KINDS {
        let fixture = Fixture::new(kind).await;
        fixture.arm.set_operation_outcome(1000, false);
        let mut settings = fixture.settings();
        (settings.timeout_ms, settings.write_timeout_ms) = (1000, 1500);
        let hasty = fixture.executor_with(&settings);
        let before = hasty.prepare(&fixture.act()).await.unwrap();
        let receipt = hasty
            .execute_first(&fixture.act(), &before)
            .await
            .expect("`execute` must succeed while the accepted operation is still running");
        let answer = hasty.prepare(&cart_action(scale(5, 9))).await;
        assert_refused(&answer, "in progress");
        let fence = hasty.fence(&fixture.act(), FencingToken(9)).await;
        assert_matches!(
            fence,
            Err(PortError::Unavailable { .. }),
            "a fence must fail temporarily while an operation is running"
        );
        assert_landed(&hasty.prove_first(&fixture.act(), &before).await, &receipt);
    }
}

#[tokio::test]
async fn failed_operation_makes_write_outcome_unknown() {
    for kind in RESOURCE_KINDS {
        let fixture = Fixture::new(kind).await;
        fixture.arm.set_operation_outcome(2, true);
        let before = fixture.snapshot().await;
        let done = fixture.execute_action(&before).await;
        assert_refused(&done, "QuotaExceeded");
        let proof = fixture.prove_action(&before).await.unwrap();
        assert_unknown(&proof, "failed");
    }
}

#[tokio::test]
async fn prepare_rejects_impossible_actions() {
    for kind in RESOURCE_KINDS {
        let fixture = Fixture::new(kind).await;
        for (remediation, word) in [
            (scale(2, 3), "already"),
            (Remediation::RolloutRestart, "supported action: scale"),
            (Remediation::Quarantine, "supported action: scale"),
        ] {
            let work = cart_action(remediation);
            assert_refused(&fixture.executor().prepare(&work).await, word);
        }
        fixture.arm.set_write_permission(false);
        assert_refused(&fixture.prepare_action().await, "/write");
        fixture.arm.set_write_permission(true);
        fixture.set_tag("picket.dev.managed", "false");
        assert_refused(&fixture.prepare_action().await, "managed");
    }
    let fixture = Fixture::new(ResourceKind::AksPool).await;
    fixture.arm.modify_resource(&fixture.path(), |pool| {
        pool["properties"]["enableAutoScaling"] = json!(true)
    });
    assert_refused(&fixture.prepare_action().await, "autoscaler");
}

#[tokio::test]
async fn undo_requires_unchanged_resource() {
    for kind in RESOURCE_KINDS {
        let fixture = Fixture::new(kind).await;
        let receipt = fixture.executor().apply("act-1", &fixture.act(), 7).await;
        let undo = undo_of(&fixture.act(), &receipt);
        let executor = fixture.executor();
        let before = executor.prepare(&undo).await.unwrap();
        fixture.resize(6);
        let late = executor.execute_as("act-2", &undo, 8, &before).await;
        assert_matches!(late, Err(PortError::Conflict { .. }));
        assert_eq!(fixture.state().await, 6);
    }
}

#[tokio::test]
async fn recovered_receipt_omits_version_written_by_another_client() {
    for kind in RESOURCE_KINDS {
        let fixture = Fixture::new(kind).await;
        let before = fixture.snapshot().await;
        let receipt = fixture.execute_action(&before).await.unwrap();
        let proven = async || match fixture.prove_action(&before).await.unwrap() {
            ActionEffectStatus::Effect(proven) => proven,
            other => panic!("{other:?}"),
        };
        assert_eq!(
            proven().await,
            receipt,
            "{kind:?}: `prove` must return the same receipt as `execute`"
        );
        fixture.set_tag("owner", "platform");
        let later = proven().await;
        assert_eq!(
            (&later.after, later.resource_version_after.as_str()),
            (&receipt.after, ""),
            "{kind:?}: the receipt must omit a version that another client created"
        );
        fixture.resize(6);
        assert_eq!(
            proven().await.after,
            receipt.after,
            "{kind:?}: the receipt must keep the action's size, not the current one"
        );
    }
}

#[tokio::test]
async fn maps_azure_errors() {
    let fixture = Fixture::new(ResourceKind::Vmss).await;
    fixture.arm.set_throttled(true);
    let error = fixture.prepare_action().await.unwrap_err();
    assert_matches!(error, PortError::Full { retry_after_ms, .. } if retry_after_ms == 7000);
    fixture.arm.set_throttled(false);
    let before = fixture.snapshot().await;
    for (status, code, expected) in [
        (500, "InternalServerError", "deadline"),
        (409, "ScopeLocked", "refused"),
        (403, "AuthorizationFailed", "refused"),
    ] {
        let fault = Fault::Answer(status, code);
        fixture.arm.gate.schedule_fault(0, fault);
        let error = fixture.execute_action(&before).await.unwrap_err();
        assert!(
            error.to_string().contains(expected),
            "{status} {code}: {error:?}"
        );
    }
    assert_eq!(fixture.changes().await, 0);
}

#[tokio::test]
async fn tokens_are_cached_renewed_and_not_printed() {
    let fixture = Fixture::new(ResourceKind::AksPool).await;
    let executor = fixture.executor();
    for _ in 0..2 {
        executor.prepare(&fixture.act()).await.unwrap();
    }
    assert_eq!(fixture.arm.login_count(), 1);
    fixture.clock.advance(3400);
    executor.prepare(&fixture.act()).await.unwrap();
    assert_eq!(
        fixture.arm.login_count(),
        2,
        "the token must be renewed before it expires"
    );
    assert!(!format!("{executor:?} {:?}", fixture.settings()).contains("hush"));
    std::fs::write(fixture.secrets.path().join("token"), "wrong").unwrap();
    fixture.clock.advance(3500);
    let answer = executor.prepare(&fixture.act()).await;
    assert!(
        answer.is_ok(),
        "if renewal fails, the old token must be used until it expires: {answer:?}"
    );
    fixture.clock.advance(3500);
    let answer = executor.prepare(&fixture.act()).await;
    assert!(
        matches!(&answer, Err(PortError::Unavailable { what, why }) if what.contains("credentials") && !why.contains("wrong")),
        "{answer:?}"
    );
    let mut settings = fixture.settings();
    let secret_file = fixture.secrets.path().join("secret");
    std::fs::write(&secret_file, "hush").unwrap();
    settings.azure.credentials = AzureCredentialsFrom::ClientSecret {
        tenant: "tenant".into(),
        client: "client".into(),
        secret_file,
    };
    let executor = fixture.executor_with(&settings);
    executor.prepare(&fixture.act()).await.unwrap();
}
