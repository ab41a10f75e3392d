//! Tests the conditions that the executor checks before the claim.

use super::*;

/// Tests that each precondition stops the actions that have it, and no others.
pub(super) async fn refuses_failed_preconditions<W: TestCluster, F: Future<Output = W>>(
    make: &impl Fn() -> F,
) {
    let refused = async |world: &W, why: &str, wanted: &[RemediationKind]| {
        for remediation in sample_remediations() {
            let answer = executor(world).prepare(&work(remediation.clone())).await;
            let is_refused = matches!(&answer, Err(PortError::Refused { why: reason, .. }) if reason.contains(why));
            assert_eq!(
                is_refused,
                wanted.contains(&remediation.kind()),
                "{remediation:?}: {answer:?}"
            );
        }
    };
    let world = seed_cluster(make().await);
    let mut rolling = world.read(&deployment_ref()).unwrap();
    rolling["status"]["updatedReplicas"] = json!(1);
    world.put_external(rolling);
    use RemediationKind as R;
    refused(
        &world,
        "another client's rollout",
        &[
            R::RolloutRestart,
            R::SetMemoryLimit,
            R::SetResources,
            R::SetRequests,
            R::Harden,
        ],
    )
    .await;

    let world = seed_cluster(make().await);
    let mut paused = world.read(&deployment_ref()).unwrap();
    paused["spec"]["paused"] = json!(true);
    world.put_external(paused);
    refused(
        &world,
        "it is paused",
        &[
            R::RolloutRestart,
            R::Rollback,
            R::SetMemoryLimit,
            R::SetResources,
            R::SetRequests,
            R::Harden,
        ],
    )
    .await;

    let world = seed_cluster(make().await);
    for (name, workload) in [("other", "pay"), ("cart-scaler", "cart")] {
        world.put_external(autoscaler(name, workload));
        refused(
            &world,
            "HorizontalPodAutoscaler cart-scaler",
            if workload == "cart" { &[R::Scale] } else { &[] },
        )
        .await;
    }

    let world = seed_cluster(make().await);
    world.put_external(autoscaler("cart-scaler", "pay"));
    refused(
        &world,
        "it does not set the replicas of",
        &[R::SetReplicaBounds],
    )
    .await;

    let world = seed_cluster(make().await);
    world.put_external(json!({"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "team", "namespace": "shop"},
        "spec": {"hard": {"limits.memory": "2Gi"}}, "status": {"used": {"limits.memory": "1536Mi"}}}));
    for (remediation, has_room) in [
        (
            Remediation::Scale {
                replicas: 4,
                from: 3,
            },
            true,
        ),
        (
            Remediation::Scale {
                replicas: 5,
                from: 3,
            },
            false,
        ),
        (
            Remediation::Scale {
                replicas: 1,
                from: 3,
            },
            true,
        ),
        (
            Remediation::SetMemoryLimit {
                container: "cart".into(),
                limit_bytes: 400 << 20,
            },
            true,
        ),
        // The quota has room for 128 MiB more in each of the three pods, but not for the first new
        // pod while the three old ones still run.
        (
            Remediation::SetMemoryLimit {
                container: "cart".into(),
                limit_bytes: 640 << 20,
            },
            false,
        ),
    ] {
        let answer = executor(&world).prepare(&work(remediation.clone())).await;
        let is_refused = matches!(&answer, Err(PortError::Refused { why, .. }) if why.contains("ResourceQuota team allows"));
        assert_eq!(is_refused, !has_room, "{remediation:?}: {answer:?}");
    }

    let (world, container) = (seed_cluster(make().await), || "cart".to_owned());
    for leap in [
        Remediation::SetMemoryLimit {
            container: container(),
            limit_bytes: 3 << 30,
        },
        Remediation::SetResources {
            container: container(),
            cpu_request_millicores: 1001,
            memory_bytes: 512 << 20,
        },
        Remediation::SetResources {
            container: container(),
            cpu_request_millicores: 250,
            memory_bytes: 3 << 30,
        },
        Remediation::ExpandVolume {
            claim: "data-cart".into(),
            size_bytes: 41 << 30,
        },
    ] {
        let answer = executor(&world).prepare(&work(leap.clone())).await;
        assert!(
            matches!(&answer, Err(PortError::Refused { why, .. }) if why.contains("more than 4 times")),
            "{leap:?}: {answer:?}"
        );
    }
}

fn memory_limit_remediation(mebibytes: u64) -> Remediation {
    Remediation::SetMemoryLimit {
        container: "cart".into(),
        limit_bytes: mebibytes << 20,
    }
}

/// Returns the reason for a refusal, or `None` if the action is possible.
pub(super) async fn refusal_reason<W: TestCluster>(
    world: &W,
    remediation: &Remediation,
) -> Option<String> {
    match executor(world).prepare(&work(remediation.clone())).await {
        Ok(_) => None,
        Err(PortError::Refused { why, .. }) => Some(why),
        Err(other) => panic!("{remediation:?}: {other}"),
    }
}

pub(super) async fn respects_limit_ranges_and_quotas<W: TestCluster, F: Future<Output = W>>(
    make: &impl Fn() -> F,
) {
    let world = seed_cluster(make().await);
    world.put_external(json!({"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "team", "namespace": "shop"},
        "spec": {"limits": [{"type": "Container", "max": {"memory": "800Mi"}, "default": {"memory": "300Mi"}, "defaultRequest": {"memory": "300Mi"}}]}}));
    assert_eq!(
        refusal_reason(&world, &memory_limit_remediation(800)).await,
        None
    );
    let why = refusal_reason(&world, &memory_limit_remediation(801))
        .await
        .unwrap();
    assert!(
        why.contains("container cart: the namespace's LimitRange allows at most 800Mi of memory"),
        "{why}"
    );

    // The proxy has no limit of its own and gets 300 MiB, so one more pod takes 812 MiB.
    let quota = |used: &str| {
        json!({"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "team", "namespace": "shop"},
        "spec": {"hard": {"limits.memory": "4Gi"}}, "status": {"used": { "limits.memory": used }}})
    };
    let one_more = Remediation::Scale {
        replicas: 4,
        from: 3,
    };
    for (used, has_room) in [("3284Mi", true), ("3285Mi", false)] {
        world.put_external(quota(used));
        assert_eq!(
            refusal_reason(&world, &one_more).await.is_none(),
            has_room,
            "{used}"
        );
    }

    // A quarter of three pods rounds down to none, so a restart begins with one additional pod.
    let why = refusal_reason(&world, &Remediation::RolloutRestart)
        .await
        .unwrap();
    assert!(why.contains("ResourceQuota team allows"), "{why}");
    let rollback = Remediation::Rollback { to_revision: 1 };
    let why = refusal_reason(&world, &rollback).await.unwrap();
    assert!(why.contains("ResourceQuota team allows"), "{why}");
    let mut replaceable = world.read(&deployment_ref()).unwrap();
    let mut unfinished = replaceable.clone();
    unfinished["status"]["updatedReplicas"] = json!(1);
    world.put_external(unfinished);
    assert_eq!(refusal_reason(&world, &rollback).await, None);
    replaceable["spec"]["strategy"] =
        json!({"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": 1}});
    replaceable["status"]["observedGeneration"] = json!(9);
    world.put_external(replaceable);
    assert_eq!(
        refusal_reason(&world, &Remediation::RolloutRestart).await,
        None
    );
}

pub(super) async fn refuses_externally_managed_fields<W: TestCluster, F: Future<Output = W>>(
    make: &impl Fn() -> F,
) {
    let world = seed_cluster(make().await);
    let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "cart"});
    world.put_external(json!({"apiVersion": "autoscaling.k8s.io/v1", "kind": "VerticalPodAutoscaler",
        "metadata": {"name": "sizes", "namespace": "shop"}, "spec": {"targetRef": target, "updatePolicy": {"updateMode": "Recreate"}}}));
    let why = refusal_reason(&world, &memory_limit_remediation(800))
        .await
        .unwrap();
    assert!(
        why.contains("container cart are set by the VerticalPodAutoscaler sizes"),
        "{why}"
    );
    assert_eq!(
        refusal_reason(&world, &Remediation::RolloutRestart).await,
        None
    );

    let world = seed_cluster(make().await);
    let mut kedas = autoscaler("cart-scaler", "cart");
    kedas["metadata"]["ownerReferences"] = json!([{"apiVersion": "keda.sh/v1alpha1", "kind": "ScaledObject", "name": "cart-queue", "uid": "1", "controller": true}]);
    world.put_external(kedas);
    let why = refusal_reason(
        &world,
        &Remediation::SetReplicaBounds {
            autoscaler: "cart-scaler".into(),
            min: 2,
            max: 12,
            from_max: 9,
        },
    )
    .await
    .unwrap();
    assert_eq!(why, "its bounds are set by the ScaledObject cart-queue");

    let world = seed_cluster(make().await);
    world.put_external(
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "cart-v2-x", "namespace": "shop", "labels": {"app": "cart"},
            "ownerReferences": [{"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "cart-v2", "uid": "1", "controller": true}]},
        "spec": {"containers": [{"name": "cart", "resources": {"limits": {"memory": "16Mi"}}}]}}),
    );
    let why = refusal_reason(&world, &memory_limit_remediation(800))
        .await
        .unwrap();
    assert!(
        why.contains("its pods have a memory limit of 16Mi, but its template specifies 512Mi"),
        "{why}"
    );

    let world = seed_cluster(make().await);
    let mut pending = world
        .read(&Kind::PersistentVolumeClaim.object_ref("shop", "data-cart"))
        .unwrap();
    pending["status"]["phase"] = json!("Pending");
    world.put_external(pending);
    let why = refusal_reason(
        &world,
        &Remediation::ExpandVolume {
            claim: "data-cart".into(),
            size_bytes: 20 << 30,
        },
    )
    .await
    .unwrap();
    assert!(why.contains("not bound to a volume yet"), "{why}");
}
