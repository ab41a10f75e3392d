//! Tests the conditions that the executor checks before the claim.

use super::*;

fn quota(hard: &str, used: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "team", "namespace": "shop"},
        "spec": {"hard": {"limits.memory": hard}}, "status": {"used": {"limits.memory": used}}})
}

/// Tests that each precondition stops the actions that have it, and no others.
pub(super) async fn refuses_failed_preconditions<W: TestCluster, F: Future<Output = W>>(
    make: &impl Fn() -> F,
) {
    use RemediationKind as R;
    let refused = async |world: &W, words: &str, wanted: &[RemediationKind]| {
        for remediation in sample_remediations() {
            let work = cart_action(remediation.clone());
            let answer = executor(world).prepare(&work).await;
            let is_refused =
                matches!(&answer, Err(PortError::Refused { why, .. }) if why.contains(words));
            let is_wanted = wanted.contains(&remediation.kind());
            assert_eq!(is_refused, is_wanted, "{remediation:?}: {answer:?}");
        }
    };
    let at = deployment_ref();
    let mut rollouts = vec![
        R::RolloutRestart,
        R::SetMemoryLimit,
        R::SetResources,
        R::SetRequests,
        R::Harden,
    ];
    let world = seed_cluster(make().await);
    set_field(&world, &at, "/status/updatedReplicas", json!(1));
    refused(&world, "another client's rollout", &rollouts).await;

    let world = seed_cluster(make().await);
    set_field(&world, &at, "/spec/paused", json!(true));
    rollouts.push(R::Rollback);
    refused(&world, "it is paused", &rollouts).await;

    let world = seed_cluster(make().await);
    world.put_external(autoscaler("other", "pay"));
    refused(&world, "HorizontalPodAutoscaler cart-scaler", &[]).await;
    world.put_external(autoscaler("cart-scaler", "cart"));
    refused(&world, "HorizontalPodAutoscaler cart-scaler", &[R::Scale]).await;

    let world = seed_cluster(make().await);
    world.put_external(autoscaler("cart-scaler", "pay"));
    let words = "it does not set the replicas of";
    refused(&world, words, &[R::SetReplicaBounds]).await;

    let world = seed_cluster(make().await);
    world.put_external(quota("2Gi", "1536Mi"));
    for remediation in [scale(3, 4), scale(3, 1), memory_limit("cart", 400)] {
        let why = refusal_reason(&world, &remediation).await;
        let why = why.unwrap_or_default();
        assert!(!why.contains("ResourceQuota"), "{remediation:?}: {why}");
    }
    assert_refuses(&world, scale(3, 5), "ResourceQuota team allows").await;
    // The quota has room for 128 MiB more in each of the three pods, but not for the first new pod
    // while the three old ones still run.
    let larger = memory_limit("cart", 640);
    assert_refuses(&world, larger, "ResourceQuota team allows").await;

    let world = seed_cluster(make().await);
    for leap in [
        memory_limit("cart", 3072),
        resources(1001, 512),
        resources(250, 3072),
        expand_volume("data-cart", 41),
    ] {
        assert_refuses(&world, leap, "more than 4 times").await;
    }
}

pub(super) async fn respects_limit_ranges_and_quotas<W: TestCluster, F: Future<Output = W>>(
    make: &impl Fn() -> F,
) {
    let world = seed_cluster(make().await);
    world.put_external(json!({"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "team", "namespace": "shop"},
        "spec": {"limits": [{"type": "Container", "max": {"memory": "800Mi"}, "default": {"memory": "300Mi"}, "defaultRequest": {"memory": "300Mi"}}]}}));
    let why = refusal_reason(&world, &memory_limit("cart", 800)).await;
    assert_eq!(why, None);
    let words = "container cart: the namespace's LimitRange allows at most 800Mi of memory";
    assert_refuses(&world, memory_limit("cart", 801), words).await;

    // The proxy has no limit of its own and gets 300 MiB, so one more pod takes 812 MiB.
    for (used, has_room) in [("3284Mi", true), ("3285Mi", false)] {
        world.put_external(quota("4Gi", used));
        let why = refusal_reason(&world, &scale(3, 4)).await;
        assert_eq!(why.is_none(), has_room, "{used}: {why:?}");
    }

    // A quarter of three pods rounds down to none, so a restart begins with one additional pod.
    let rollback = Remediation::Rollback { to_revision: 1 };
    for remediation in [Remediation::RolloutRestart, rollback.clone()] {
        assert_refuses(&world, remediation, "ResourceQuota team allows").await;
    }
    let mut replaceable = world.read(&deployment_ref()).unwrap();
    let mut unfinished = replaceable.clone();
    unfinished["status"]["updatedReplicas"] = json!(1);
    world.put_external(unfinished);
    assert_eq!(refusal_reason(&world, &rollback).await, None);
    replaceable["spec"]["strategy"] =
        json!({"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": 1}});
    replaceable["status"]["observedGeneration"] = json!(9);
    world.put_external(replaceable);
    let why = refusal_reason(&world, &Remediation::RolloutRestart).await;
    assert_eq!(why, None);
}

pub(super) async fn refuses_externally_managed_fields<W: TestCluster, F: Future<Output = W>>(
    make: &impl Fn() -> F,
) {
    let world = seed_cluster(make().await);
    let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "cart"});
    world.put_external(json!({"apiVersion": "autoscaling.k8s.io/v1", "kind": "VerticalPodAutoscaler",
        "metadata": {"name": "sizes", "namespace": "shop"}, "spec": {"targetRef": target, "updatePolicy": {"updateMode": "Recreate"}}}));
    let words = "container cart are set by the VerticalPodAutoscaler sizes";
    assert_refuses(&world, memory_limit("cart", 800), words).await;
    let why = refusal_reason(&world, &Remediation::RolloutRestart).await;
    assert_eq!(why, None);

    let world = seed_cluster(make().await);
    let mut kedas = autoscaler("cart-scaler", "cart");
    kedas["metadata"]["ownerReferences"] = json!([{"apiVersion": "keda.sh/v1alpha1", "kind": "ScaledObject", "name": "cart-queue", "uid": "1", "controller": true}]);
    world.put_external(kedas);
    let why = refusal_reason(&world, &raise_bounds()).await.unwrap();
    assert_eq!(why, "its bounds are set by the ScaledObject cart-queue");

    let world = seed_cluster(make().await);
    world.put_external(
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "cart-v2-x", "namespace": "shop", "labels": {"app": "cart"},
            "ownerReferences": [{"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "cart-v2", "uid": "1", "controller": true}]},
        "spec": {"containers": [{"name": "cart", "resources": {"limits": {"memory": "16Mi"}}}]}}),
    );
    let words = "its pods have a memory limit of 16Mi, but its template specifies 512Mi";
    assert_refuses(&world, memory_limit("cart", 800), words).await;

    let world = seed_cluster(make().await);
    let claim = Kind::PersistentVolumeClaim.object_ref("shop", "data-cart");
    set_field(&world, &claim, "/status/phase", json!("Pending"));
    let expand = expand_volume("data-cart", 20);
    assert_refuses(&world, expand, "not bound to a volume yet").await;
}
