//! Tests requests that are refused before they are sent, and requests that AWS refuses.

use super::fixture::{ActionKind, MockAws};
use crate::gate::Fault;
use picket_core::action::Remediation;
use picket_core::ports::{PortError, RemediationExecutor as _};
use picket_executor_conformance::{
    ExecutorFixture as _, FixtureSteps as _, assert_refused, scale, shop_action,
};
use serde_json::json;
use std::assert_matches;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs python"]
async fn prepare_rejects_impossible_actions() {
    let cloud = MockAws::start().await;
    let ecs = cloud.fixture(ActionKind::EcsScale).await;
    let group = cloud.fixture(ActionKind::AsgScale).await;
    for fixture in [&ecs, &group] {
        let supported = "supported actions: scale";
        for (remediation, word) in [
            (scale(2, 3), "already"),
            (scale(1, 2), "but had 1"),
            (Remediation::Rollback { to_revision: 1 }, supported),
            (Remediation::Quarantine, supported),
            (Remediation::Change { steps: Vec::new() }, supported),
        ] {
            let work = fixture.action_on_target(remediation);
            assert_refused(&fixture.executor().prepare(&work).await, word);
        }
        let stranger = shop_action("other", scale(3, 5));
        assert!(
            !fixture.executor().has_target_for(&stranger)
                && fixture.executor().has_target_for(&fixture.act())
        );
        let answer = fixture.executor().prepare(&stranger).await;
        assert_matches!(answer, Err(PortError::Refused { .. }));
        let mut settings = fixture.settings();
        for target in settings.targets.values_mut() {
            match target {
                picket_clouds::CloudTarget::Ecs { service: name, .. }
                | picket_clouds::CloudTarget::Asg { group: name, .. } => *name = "none".into(),
                _ => unreachable!(),
            }
        }
        let gone = fixture.executor_with(&settings);
        let answer = gone.prepare(&fixture.act()).await;
        assert_matches!(answer, Err(PortError::NotFound { .. }));
        gone.fence(&fixture.act(), picket_core::scope::FencingToken(9))
            .await
            .expect("a missing resource needs no fence");
    }
    let too_many = group.action_on_target(scale(3, 11));
    assert_refused(&group.executor().prepare(&too_many).await, "1 to 10");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs python"]
async fn rejects_busy_and_unmanaged_resources() {
    let cloud = MockAws::start().await;
    let group = cloud.fixture(ActionKind::AsgScale).await;
    let before = group.snapshot().await;
    cloud
        .proxy
        .start_instance_refresh(&group.name, "InProgress")
        .unwrap();
    assert_refused(&group.prepare_action().await, "in progress");
    let late = group.execute_action(&before).await;
    assert_matches!(late, Err(PortError::Conflict { .. }));
    let ecs = cloud.fixture(ActionKind::EcsScale).await;
    let service = json!({"cluster": "shop", "services": [ecs.name]});
    let arn = cloud.moto.call_ecs("DescribeServices", &service).await["services"][0]["serviceArn"]
        .clone();
    let tags = json!([{"key": "picket.dev/managed", "value": "false"}]);
    cloud
        .moto
        .call_ecs("TagResource", &json!({"resourceArn": arn, "tags": tags}))
        .await;
    assert_refused(&ecs.prepare_action().await, "managed");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs python"]
async fn clock_skew_prevents_writes() {
    let cloud = MockAws::start().await;
    for skew_s in [-120, 120] {
        let fixture = cloud.fixture(ActionKind::EcsScale).await;
        let before = fixture.snapshot().await;
        *cloud.proxy.skew_s.lock().unwrap() = skew_s;
        let answer = fixture.execute_action(&before).await;
        let fence = fixture.fence_action(9).await;
        *cloud.proxy.skew_s.lock().unwrap() = 0;
        assert_refused(&answer, "clock");
        assert!(fence.is_err());
        assert_eq!(fixture.changes().await, 0);
        assert_eq!(fixture.tag("picket.dev/action-id").await, None);
        assert_eq!(fixture.tag("picket.dev/fence").await, None);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs python"]
async fn maps_aws_errors() {
    use PortError::{Full, NotFound, Refused, Unavailable};
    let cloud = MockAws::start().await;
    let fixture = cloud.fixture(ActionKind::EcsScale).await;
    let error = async |status, code| {
        cloud.gate().schedule_fault(0, Fault::Answer(status, code));
        fixture.prepare_action().await.unwrap_err()
    };
    let throttled = error(400, "ThrottlingException").await;
    assert_matches!(throttled, Full { retry_after_ms, .. } if retry_after_ms > 0);
    assert_matches!(error(400, "AccessDeniedException").await, Refused { .. });
    assert_matches!(
        error(400, "ClusterNotFoundException").await,
        NotFound { .. }
    );
    assert_matches!(error(503, "ServiceUnavailable").await, Unavailable { .. });
    assert_matches!(
        error(403, "ExpiredTokenException").await,
        Unavailable { .. }
    );
    fixture.snapshot().await;
}
