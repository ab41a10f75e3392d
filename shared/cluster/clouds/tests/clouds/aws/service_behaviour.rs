//! Tests documented behaviour of AWS: mutable tags, outdated reads, busy groups, deleted keys.

use super::fixture::{ActionKind, MockAws};
use crate::gate::Fault;
use picket_clouds::AwsCredentialsFrom;
use picket_core::ports::{ActionEffectStatus, PortError, RemediationExecutor as _};
use picket_core::scope::FencingToken;
use picket_executor_conformance::{
    ExecutorFixture as _, ExecutorSteps as _, FixtureSteps as _, assert_refused,
};
use serde_json::json;
use std::assert_matches;

/// The cases share one server, because it takes seconds to start.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs python"]
async fn handles_documented_aws_behaviour() {
    let cloud = MockAws::start().await;
    restarts_only_pinned_images(&cloud).await;
    write_refused_by_busy_group_has_no_effect(&cloud).await;
    reloads_credentials_after_key_is_deleted(&cloud).await;
    waits_for_outdated_reads(&cloud).await;
    sends_no_change_until_action_tags_are_visible(&cloud).await;
}

async fn restarts_only_pinned_images(cloud: &MockAws) {
    let fixture = cloud.fixture(ActionKind::EcsRestart).await;
    let container = json!({"name": "c", "image": "registry.local:5000/cart:stable", "memory": 64});
    let definition = json!({"family": "tagged", "containerDefinitions": [container]});
    cloud
        .moto
        .call_ecs("RegisterTaskDefinition", &definition)
        .await;
    let update = json!({"cluster": "shop", "service": fixture.name, "taskDefinition": "tagged:1"});
    cloud.moto.call_ecs("UpdateService", &update).await;
    let prepare = async |immutable: &str| {
        let mut settings = fixture.settings();
        settings.aws.immutable_repositories = vec![immutable.into()];
        fixture
            .executor_with(&settings)
            .prepare(&fixture.act())
            .await
    };
    assert_refused(&prepare("registry.local:5000/car").await, "cart:stable");
    prepare("registry.local:5000/cart").await.unwrap();
}

async fn write_refused_by_busy_group_has_no_effect(cloud: &MockAws) {
    let fixture = cloud.fixture(ActionKind::AsgScale).await;
    let (executor, act) = (fixture.non_waiting_executor(), fixture.act());
    let before = executor.prepare(&act).await.unwrap();
    // The sixth request is the one that changes the group.
    cloud
        .gate()
        .schedule_fault(5, Fault::Answer(500, "ResourceContention"));
    let error = executor.execute_first(&act, &before).await.unwrap_err();
    assert_matches!(error, PortError::Unavailable { .. });
    let proof = executor.prove_first(&act, &before);
    assert_eq!(proof.await, Ok(ActionEffectStatus::Absence));
}

async fn reloads_credentials_after_key_is_deleted(cloud: &MockAws) {
    *cloud.proxy.deleted_key.lock().unwrap() = Some("DELETED");
    for kind in [ActionKind::EcsScale, ActionKind::AsgScale] {
        let fixture = cloud.fixture(kind).await;
        let file = tempfile::NamedTempFile::new().unwrap();
        let store = |id: &str| {
            let keys = format!("[default]\naws_access_key_id = {id}\naws_secret_access_key = x\n");
            std::fs::write(file.path(), keys).unwrap();
        };
        let mut settings = fixture.settings();
        settings.aws.credentials = AwsCredentialsFrom::File {
            path: file.path().into(),
            profile: "default".into(),
        };
        store("DELETED");
        let executor = fixture.executor_with(&settings);
        let error = executor.prepare(&fixture.act()).await.unwrap_err();
        assert_matches!(error, PortError::Refused { .. });
        store("ROTATED");
        executor.prepare(&fixture.act()).await.unwrap();
    }
}

async fn waits_for_outdated_reads(cloud: &MockAws) {
    let fixture = cloud.fixture(ActionKind::EcsScale).await;
    let (executor, act) = (fixture.executor(), fixture.act());
    let before = executor.prepare(&act).await.unwrap();
    *cloud.proxy.read_lag.lock().unwrap() = 2;
    executor.execute_first(&act, &before).await.unwrap();
    assert_eq!(fixture.observe().await, (json!(5), 1));
    let tagged = cloud.proxy.successful_calls("TagResource");
    executor.fence(&act, FencingToken(8)).await.unwrap();
    assert_eq!(
        cloud.proxy.successful_calls("TagResource") - tagged,
        2,
        "the fence tag and the fence-seen tag must be written once each"
    );
}

async fn sends_no_change_until_action_tags_are_visible(cloud: &MockAws) {
    let fixture = cloud.fixture(ActionKind::EcsScale).await;
    let (executor, act) = (fixture.executor_with_short_timeouts(), fixture.act());
    let before = executor.prepare(&act).await.unwrap();
    *cloud.proxy.read_lag.lock().unwrap() = u32::MAX;
    let error = executor.execute_first(&act, &before).await.unwrap_err();
    assert_matches!(error, PortError::Unavailable { .. });
    assert_eq!(fixture.changes().await, 0);
}
