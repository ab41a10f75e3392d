//! Tests actions on StatefulSets, DaemonSets and Argo Rollouts.

use super::*;
use picket_core::action::Reversibility;

pub(super) async fn run_suite<W: TestCluster + Send + Sync, F: Future<Output = W> + Send>(
    make: &impl Fn() -> F,
) {
    let rollback = Remediation::Rollback { to_revision: 1 };
    for (kind, remediation) in [
        (Kind::StatefulSet, rollback.clone()),
        (Kind::DaemonSet, rollback),
        (Kind::Rollout, scale(3, 5)),
    ] {
        picket_executor_conformance::run_suite(|| {
            let (world, work) = (make(), action_on_workload_kind(kind, remediation.clone()));
            async move {
                ActionFixture {
                    world: with_workload(world.await, kind),
                    work,
                }
            }
        })
        .await;
        let world = with_workload(seed_cluster(make().await), kind);
        leaves_deployment_of_same_name_alone(&world, kind).await;
        quarantine_selects_its_pods(&with_workload(make().await, kind), kind).await;
    }
    unready_pods_block_a_rollouts_restart(&with_workload(make().await, Kind::Rollout)).await;
    undo_does_not_delete_volumes(&with_workload(make().await, Kind::StatefulSet)).await;
    for (kind, hash) in [(Kind::StatefulSet, "cart-r2"), (Kind::DaemonSet, "r2")] {
        detects_rewritten_pods(&with_workload(make().await, kind), kind, hash).await;
    }
}

fn action_on_workload_kind(kind: Kind, remediation: Remediation) -> Work {
    let service = ServiceId::of_workload("east", "shop", kind.as_str(), "cart");
    action_on(service, remediation)
}

fn owned_metadata<W: TestCluster>(world: &W, kind: Kind, name: &str, hash: &str) -> Value {
    let uid = &world.read(&kind.object_ref("shop", "cart")).unwrap()["metadata"]["uid"];
    json!({
        "name": name, "namespace": "shop", "labels": {"controller-revision-hash": hash},
        "ownerReferences": [{"kind": kind.as_str(), "name": "cart", "uid": uid}],
    })
}

fn with_workload<W: TestCluster>(world: W, kind: Kind) -> W {
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}});
    world.put_external(namespace);
    let mut workload = json!({
        "apiVersion": kind.api_version(), "kind": kind.as_str(),
        "metadata": {"name": "cart", "namespace": "shop"},
        "spec": {"selector": {"matchLabels": {"app": "cart"}}, "template": pod_template("v2")},
        "status": {"observedGeneration": 1},
    });
    if kind == Kind::DaemonSet {
        workload["status"]["desiredNumberScheduled"] = json!(3);
        workload["status"]["updatedNumberScheduled"] = json!(3);
    } else {
        workload["spec"]["replicas"] = json!(3);
        workload["status"]["updatedReplicas"] = json!(3);
    }
    world.put_external(workload);
    for revision in [1, 2] {
        let (mut template, hash) = (
            pod_template(&format!("v{revision}")),
            format!("r{revision}"),
        );
        template["$patch"] = json!("replace");
        world.put_external(json!({
            "apiVersion": "apps/v1", "kind": "ControllerRevision", "revision": revision,
            "metadata": owned_metadata(&world, kind, &format!("cart-{hash}"), &hash),
            "data": {"spec": {"template": template}},
        }));
    }
    world
}

pub(super) async fn prepare_and_execute<W: TestCluster>(
    world: &W,
    work: &Work,
    token: u64,
) -> Result<Receipt, PortError> {
    let before = executor(world).prepare(work).await?;
    let claim = signed_claim(&format!("act-{token}"), work, token);
    executor(world).execute(&claim, &before, NOW).await
}

async fn leaves_deployment_of_same_name_alone<W: TestCluster>(world: &W, kind: Kind) {
    use RemediationKind as R;
    world.put_external(autoscaler("cart-scaler", "cart"));
    let deployment = world.read(&deployment_ref());
    let spec = || world.read(&kind.object_ref("shop", "cart")).unwrap()["spec"].take();
    for (token, remediation) in (1..).step_by(2).zip(sample_remediations()) {
        // The autoscaler belongs to the Deployment, and a quarantine would select its pods too.
        let is_refused = matches!(
            (kind, remediation.kind()),
            (_, R::SetReplicaBounds | R::Quarantine)
                | (Kind::DaemonSet, R::Scale)
                | (
                    Kind::Rollout,
                    R::Rollback | R::SetMemoryLimit | R::SetResources | R::SetRequests | R::Harden
                )
        );
        let (work, before) = (action_on_workload_kind(kind, remediation), spec());
        let answer = prepare_and_execute(world, &work, token).await;
        assert_eq!(answer.is_err(), is_refused, "{work:?}: {answer:?}");
        if let Ok(receipt) = answer
            && work.action().kind().reversibility() != Reversibility::None
        {
            assert_ne!(spec(), before, "{work:?}");
            prepare_and_execute(world, &undo_of(&work, &receipt), token + 1)
                .await
                .unwrap();
            assert_eq!(spec(), before, "{work:?}");
        }
    }
    assert_eq!(world.read(&deployment_ref()), deployment);
}

async fn quarantine_selects_its_pods<W: TestCluster>(world: &W, kind: Kind) {
    let work = action_on_workload_kind(kind, Remediation::Quarantine);
    let receipt = prepare_and_execute(world, &work, 1).await.unwrap();
    let policy = receipt.object.clone();
    let spec = || world.read(&policy).unwrap()["spec"].take();
    assert_eq!(spec()["podSelector"]["matchLabels"], json!({"app": "cart"}));
    prepare_and_execute(world, &undo_of(&work, &receipt), 2)
        .await
        .unwrap();
    assert_eq!(spec(), lifted_policy_spec());
}

async fn unready_pods_block_a_rollouts_restart<W: TestCluster>(world: &W) {
    let set = owned_metadata(world, Kind::Rollout, "cart-5f", "5f");
    world.put_external(json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": set}));
    for (name, ready) in [("a", "True"), ("b", "False"), ("c", "True")] {
        world.put_external(json!({
            "apiVersion": "v1", "kind": "Pod",
            "metadata": {"name": format!("cart-5f-{name}"), "namespace": "shop",
                "ownerReferences": [{"kind": "ReplicaSet", "name": "cart-5f"}]},
            "status": {"conditions": [{"type": "Ready", "status": ready}]},
        }));
    }
    let restart = action_on_workload_kind(Kind::Rollout, Remediation::RolloutRestart);
    for (max_unavailable, is_blocked) in [(1, true), (2, false)] {
        let at = Kind::Rollout.object_ref("shop", "cart");
        let mut rollout = world.read(&at).unwrap();
        rollout["spec"]["strategy"] = json!({"canary": {"maxUnavailable": max_unavailable}});
        rollout["status"]["observedGeneration"] = json!(100);
        world.put_external(rollout);
        let refusal = executor(world).prepare(&restart).await.err();
        let names_pod = refusal.map(|why| why.to_string().contains("delete pod cart-5f-b"));
        assert_eq!(names_pod, is_blocked.then_some(true));
    }
}

async fn undo_does_not_delete_volumes<W: TestCluster>(world: &W) {
    let set = Kind::StatefulSet.object_ref("shop", "cart");
    let retention = "/spec/persistentVolumeClaimRetentionPolicy";
    set_field(world, &set, retention, json!({"whenScaled": "Delete"}));
    let work = action_on_workload_kind(Kind::StatefulSet, scale(3, 5));
    let receipt = prepare_and_execute(world, &work, 1).await.unwrap();
    let error = prepare_and_execute(world, &undo_of(&work, &receipt), 2)
        .await
        .unwrap_err();
    assert!(error.to_string().contains("delete volumes"), "{error}");
}

async fn detects_rewritten_pods<W: TestCluster>(world: &W, kind: Kind, hash: &str) {
    world.put_external(json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": owned_metadata(world, kind, "cart-0", hash),
        "spec": {"containers": [{"name": "cart", "resources": {"limits": {"memory": "16Mi"}}}]},
    }));
    let raise = memory_limit("cart", 1024);
    let error = prepare_and_execute(world, &action_on_workload_kind(kind, raise), 1)
        .await
        .unwrap_err();
    assert!(error.to_string().contains("limit of 16Mi"), "{error}");
}
