//! Tests that outdated writes do not land.

use super::*;

/// Tests that the write does not overwrite a change that another client makes after the claim.
pub(super) async fn a_stale_version_conflicts<W: TestCluster, F: Future<Output = W>>(
    make: &impl Fn() -> F,
) {
    for (field, value) in [
        ("/spec/replicas", json!(4)),
        ("/metadata/labels/picket.dev~1managed", json!("false")),
        ("/metadata/annotations/team", json!("shop")),
    ] {
        let world = seed_cluster(make().await);
        let (executor, work) = (executor(&world), cart_action(scale(3, 5)));
        let before = executor.prepare(&work).await.unwrap();
        set_field(&world, &before.object, field, value);
        let stands = world.read(&before.object);
        let answer = executor.execute_first(&work, &before).await;
        assert_matches!(answer, Err(PortError::Conflict { .. }), "{field}");
        assert_eq!(world.read(&before.object), stands);
    }
}

pub(super) async fn store_refuses_lower_token<W: TestCluster>(world: &W) {
    let (executor, first) = (executor(world), cart_action(scale(3, 5)));
    let before = executor.prepare(&first).await.unwrap();
    executor.execute_first(&first, &before).await.unwrap();
    let stands = world.read(&before.object);
    let objects = world.objects();
    for annotations in [
        json!({ FENCING_TOKEN: "6" }),
        json!({ FENCING_TOKEN: null }),
    ] {
        let patch = json!({"metadata": {"annotations": annotations}, "spec": {"replicas": 9}});
        let answer = objects
            .patch(&before.object, &patch, WriteMode::Commit)
            .await;
        assert_matches!(answer, Err(PortError::Refused { .. }));
    }
    let bare = json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy",
        "metadata": {"name": "new", "namespace": "shop"},
        "spec": {"podSelector": {}}});
    let at = Kind::NetworkPolicy.object_ref("shop", "new");
    let answer = objects.create(&at, &bare, WriteMode::Commit).await;
    assert_matches!(answer, Err(PortError::Refused { .. }));
    let second = cart_action(scale(5, 6));
    let before = executor.prepare(&second).await.unwrap();
    assert_eq!(before.token, Some(FencingToken(7)));
    let answer = executor.execute_as("act-0", &second, 6, &before).await;
    assert_matches!(answer, Err(PortError::Refused { .. }));
    assert_eq!(world.read(&before.object), stands);
}

/// Tests a fence for a claim whose actuator does not respond and whose journal is not available.
pub(super) async fn target_fence_rejects_earlier_writes<W: TestCluster>(
    world: &W,
    remediation: &Remediation,
) {
    let (executor, work) = (executor(world), cart_action(remediation.clone()));
    let before = executor.prepare(&work).await.unwrap();
    let untouched = world.read(&before.object);
    executor.fence(&work, FencingToken(9)).await.unwrap();
    let fenced = world.read(&before.object).unwrap();
    let stamps = [FENCING_TOKEN, ACTION_ID].map(|key| annotation(&fenced, key));
    assert_eq!(stamps, [Some("9"), None], "{remediation:?}");
    assert_eq!(
        fenced["spec"],
        untouched.map_or_else(lifted_policy_spec, |object| object["spec"].clone()),
        "raising a fence must not change the spec"
    );
    executor.fence(&work, FencingToken(8)).await.unwrap();
    executor.fence(&work, FencingToken(9)).await.unwrap();
    assert_eq!(
        world.read(&before.object).unwrap(),
        fenced,
        "{remediation:?}: an existing fence is not written again"
    );
    let late = executor.execute_first(&work, &before).await;
    assert_matches!(late, Err(PortError::Conflict { .. }), "{remediation:?}");
    let proof = executor.prove_first(&work, &before).await.unwrap();
    assert_eq!(
        proof,
        ActionEffectStatus::Absence,
        "{remediation:?}: `prove` must still report that the write did not land"
    );
    executor.apply("act-2", &work, 10).await;
}

pub(super) async fn cluster_fence_rejects_only_lower_tokens<W: TestCluster>(
    world: &W,
    remediation: &Remediation,
) {
    let (executor, work) = (executor(world), cart_action(remediation.clone()));
    let before = executor.prepare(&work).await.unwrap();
    for _ in 0..2 {
        executor.fence_all(FencingToken(9)).await.unwrap();
    }
    let fence = world.read(&crate::write::fences::default_fence_ref());
    assert_eq!(annotation(&fence.unwrap(), FENCING_TOKEN), Some("9"));
    let stands = world.read(&before.object);
    let late = executor.execute_as("act-1", &work, 8, &before).await;
    assert_matches!(late, Err(PortError::Refused { .. }), "{remediation:?}");
    assert_eq!(world.read(&before.object), stands);
    // After the fencing token was raised, the executor can still show that the earlier action had
    // no effect. An action with a higher token can run.
    let proof = executor.prove_as("act-1", &work, 8, &before).await.unwrap();
    assert_eq!(proof, ActionEffectStatus::Absence, "{remediation:?}");
    executor.apply("act-2", &work, 10).await;
}

/// `forged` may be the very token of the fence, far above it, or no token at all.
pub(super) async fn forged_token_blocks_and_proves_nothing<W: TestCluster>(
    world: &W,
    forged: &str,
) {
    let executor = executor(world);
    let (first, second) = (cart_action(scale(3, 4)), cart_action(scale(4, 5)));
    let at = executor.prepare(&first).await.unwrap().object;
    let read_forged = async |work| {
        let mut object = world.read(&at).unwrap();
        object["metadata"]["annotations"][FENCING_TOKEN] = json!(forged);
        world.put_external(object);
        executor.prepare(work).await.unwrap()
    };
    let write = async |work, token, before| {
        let claim = signed_claim(&format!("act-{token}"), work, token);
        executor.execute(&claim, &before, NOW).await
    };
    write(&first, 5, read_forged(&first).await).await.unwrap();
    let before = read_forged(&second).await;
    executor.fence(&second, FencingToken(9)).await.unwrap();
    let late = write(&second, 7, before).await;
    assert_matches!(late, Err(PortError::Conflict { .. }), "{forged}");
    write(&second, 10, read_forged(&second).await)
        .await
        .unwrap();
}

pub(super) async fn fencing_missing_target_succeeds<W: TestCluster>(world: &W) {
    let gone = shop_action("gone", Remediation::RolloutRestart);
    executor(world).fence(&gone, FencingToken(9)).await.unwrap();
    assert_eq!(
        world.read(&Kind::Deployment.object_ref("shop", "gone")),
        None
    );
}
