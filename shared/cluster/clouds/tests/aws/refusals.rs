//! Tests requests that are refused before they are sent, and requests that AWS refuses.

use crate::fixture::{ActionKind, MockAws};
use crate::gate::Fault;
use picket_core::action::Remediation;
use picket_core::ports::{PortError, RemediationExecutor as _};
use picket_executor_conformance::{ExecutorFixture as _, NOW, signed_claim};
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs python"]
async fn prepare_rejects_impossible_actions() {
    let cloud = MockAws::start().await;
    let (ecs, group) = (
        cloud.fixture(ActionKind::EcsScale).await,
        cloud.fixture(ActionKind::AsgScale).await,
    );
    for fixture in [&ecs, &group] {
        for (remediation, word) in [
            (
                Remediation::Scale {
                    replicas: 3,
                    from: 2,
                },
                "already",
            ),
            (
                Remediation::Scale {
                    replicas: 2,
                    from: 1,
                },
                "but had 1",
            ),
            (
                Remediation::Rollback { to_revision: 1 },
                "supported actions: scale",
            ),
            (Remediation::Quarantine, "supported actions: scale"),
        ] {
            let answer = fixture
                .executor()
                .prepare(&fixture.action_on_target(remediation.clone()))
                .await;
            assert!(
                matches!(&answer, Err(PortError::Refused { why, .. }) if why.contains(word)),
                "{remediation:?}: {answer:?}"
            );
        }
        let mut stranger = fixture.act();
        if let picket_core::proposal::Work::Do { action } = &mut stranger {
            action.service.name = "other".into();
        }
        assert!(
            !fixture.executor().has_target_for(&stranger)
                && fixture.executor().has_target_for(&fixture.act())
        );
        assert!(matches!(
            fixture.executor().prepare(&stranger).await,
            Err(PortError::Refused { .. })
        ));
        let mut settings = fixture.settings();
        for target in settings.targets.values_mut() {
            match target {
                picket_clouds::CloudTarget::Ecs { service: name, .. }
                | picket_clouds::CloudTarget::Asg { group: name, .. } => *name = "none".into(),
                _ => unreachable!(),
            }
        }
        let gone = fixture.executor_with(&settings);
        assert!(matches!(
            gone.prepare(&fixture.act()).await,
            Err(PortError::NotFound { .. })
        ));
        gone.fence(&fixture.act(), picket_core::scope::FencingToken(9))
            .await
            .expect("a missing resource needs no fence");
    }
    let answer = group
        .executor()
        .prepare(&group.action_on_target(Remediation::Scale {
            replicas: 11,
            from: 3,
        }))
        .await;
    assert!(
        matches!(&answer, Err(PortError::Refused { why, .. }) if why.contains("1 to 10")),
        "{answer:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs python"]
async fn rejects_busy_and_unmanaged_resources() {
    let cloud = MockAws::start().await;
    let group = cloud.fixture(ActionKind::AsgScale).await;
    let before = group.executor().prepare(&group.act()).await.unwrap();
    cloud
        .proxy
        .start_instance_refresh(&group.name, "InProgress")
        .unwrap();
    let answer = group.executor().prepare(&group.act()).await;
    assert!(
        matches!(&answer, Err(PortError::Refused { why, .. }) if why.contains("in progress")),
        "{answer:?}"
    );
    let late = group
        .executor()
        .execute(&signed_claim("act-1", &group.act(), 7), &before, NOW)
        .await;
    assert!(matches!(late, Err(PortError::Conflict { .. })), "{late:?}");
    let ecs = cloud.fixture(ActionKind::EcsScale).await;
    let service = json!({"cluster": "shop", "services": [ecs.name]});
    let arn = cloud.moto.call_ecs("DescribeServices", &service).await["services"][0]["serviceArn"]
        .clone();
    let tags = json!([{"key": "picket.dev/managed", "value": "false"}]);
    cloud
        .moto
        .call_ecs("TagResource", &json!({"resourceArn": arn, "tags": tags}))
        .await;
    let answer = ecs.executor().prepare(&ecs.act()).await;
    assert!(
        matches!(&answer, Err(PortError::Refused { why, .. }) if why.contains("managed")),
        "{answer:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs python"]
async fn clock_skew_prevents_writes() {
    let cloud = MockAws::start().await;
    for skew_s in [-120, 120] {
        let fixture = cloud.fixture(ActionKind::EcsScale).await;
        let before = fixture.executor().prepare(&fixture.act()).await.unwrap();
        *cloud.proxy.skew_s.lock().unwrap() = skew_s;
        let answer = fixture
            .executor()
            .execute(&signed_claim("act-1", &fixture.act(), 7), &before, NOW)
            .await;
        let fence = fixture
            .executor()
            .fence(&fixture.act(), picket_core::scope::FencingToken(9))
            .await;
        *cloud.proxy.skew_s.lock().unwrap() = 0;
        assert!(
            matches!(&answer, Err(PortError::Refused { why, .. }) if why.contains("clock")),
            "{answer:?}"
        );
        assert!(fence.is_err());
        assert_eq!(
            (
                fixture.changes().await,
                fixture.tag("picket.dev/action-id").await,
                fixture.tag("picket.dev/fence").await
            ),
            (0, None, None)
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs python"]
async fn maps_aws_errors() {
    let cloud = MockAws::start().await;
    let fixture = cloud.fixture(ActionKind::EcsScale).await;
    let prepare = |status, code| {
        cloud
            .proxy
            .gate
            .schedule_fault(0, Fault::Answer(status, code));
        let executor = fixture.executor();
        let act = fixture.act();
        async move { executor.prepare(&act).await.unwrap_err() }
    };
    assert!(matches!(
        prepare(400, "ThrottlingException").await,
        PortError::Full {
            retry_after_ms: 1..,
            ..
        }
    ));
    assert!(matches!(
        prepare(400, "AccessDeniedException").await,
        PortError::Refused { .. }
    ));
    assert!(matches!(
        prepare(400, "ClusterNotFoundException").await,
        PortError::NotFound { .. }
    ));
    assert!(matches!(
        prepare(503, "ServiceUnavailable").await,
        PortError::Unavailable { .. }
    ));
    assert!(matches!(
        prepare(403, "ExpiredTokenException").await,
        PortError::Unavailable { .. }
    ));
    fixture
        .executor()
        .prepare(&fixture.act())
        .await
        .expect("the next call succeeds");
}
