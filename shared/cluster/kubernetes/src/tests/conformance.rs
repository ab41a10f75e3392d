//! Tests that every object store must pass with the executor: the one in memory and an API server.

mod certificates;
mod conditions;
mod containment;
mod fences;
mod kinds;
mod proofs;
mod quarantine;
pub(crate) mod reverts;
mod status_updates;

use self::kinds::prepare_and_execute;
use crate::client::objects::{Kind, VersionedStore, WriteMode};
use crate::write::patch::{FieldsByPointer, with_fields};
use crate::write::stamp;
use crate::{ACTION_ID, FENCING_TOKEN, ObjectExecutor, STAMPED_GENERATION};
use picket_core::action::{Action, Remediation, RemediationKind};
use picket_core::hardening::HardeningChange;
use picket_core::ids::ServiceId;
use picket_core::outcome::{ObjectRef, Receipt};
use picket_core::ports::{
    ActionEffectStatus, PortError, RemediationExecutor as _, TargetInspector as _, TargetSnapshot,
};
use picket_core::proposal::Work;
use picket_core::quarantine::lifted_policy_spec;
use picket_core::requests::{RequestChange, Requested};
use picket_core::scope::FencingToken;
use picket_executor_conformance::{ExecutorFixture, ExecutorSteps as _, NOW, signed_claim};
use serde_json::{Value, json};

/// A cluster that the tests can also access without the executor.
pub(crate) trait TestCluster {
    /// The object store under test.
    type Objects: VersionedStore;

    /// Returns the object store with Picket's write credentials.
    fn objects(&self) -> Self::Objects;
    /// Creates or replaces an object without regard to the fence.
    fn put_external(&self, object: Value);
    /// Returns the current object.
    fn read(&self, at: &ObjectRef) -> Option<Value>;
    /// Returns the number of changes of the object's spec so far.
    fn spec_changes(&self, at: &ObjectRef) -> u64;
}

/// A test cluster with one action for the shared executor test suite to apply to it.
struct ActionFixture<W> {
    world: W,
    work: Work,
}

impl<W> ActionFixture<W> {
    fn target(&self) -> ObjectRef {
        crate::write::plan::target_object(self.work.action())
    }
}

impl<W: TestCluster<Objects: Send + Sync> + Send + Sync> ExecutorFixture for ActionFixture<W> {
    type Executor = ObjectExecutor<W::Objects>;

    fn executor(&self) -> Self::Executor {
        executor(&self.world)
    }

    fn act(&self) -> Work {
        self.work.clone()
    }

    async fn state(&self) -> Value {
        self.world.read(&self.target()).unwrap()["spec"].clone()
    }

    async fn changes(&self) -> u64 {
        self.world.spec_changes(&self.target())
    }

    async fn change_externally(&self) {
        let mut theirs = self.world.read(&self.target()).unwrap();
        theirs["spec"]["replicas"] = json!(4);
        theirs["spec"]["template"]["spec"]["automountServiceAccountToken"] = json!(true);
        let resources = &mut theirs["spec"]["template"]["spec"]["containers"][1]["resources"];
        resources["limits"]["memory"] = json!("2Gi");
        resources["requests"] = json!({"cpu": "750m", "memory": "2Gi"});
        self.world.put_external(theirs);
    }
}

/// Runs the common suite for all executors and the tests for this one, each in a separate cluster.
pub(crate) async fn run_suite<
    W: TestCluster<Objects: Send + Sync> + Send + Sync,
    F: Future<Output = W> + Send,
>(
    make: impl Fn() -> F,
) {
    for remediation in sample_remediations()
        .into_iter()
        .chain(containment::steps())
    {
        // The shared suite runs only for actions on the Deployment. The tests below cover the other
        // actions too.
        if crate::write::plan::target_object(work(remediation.clone()).action()) == deployment_ref()
        {
            picket_executor_conformance::run_suite(|| {
                let (world, remediation) = (make(), remediation.clone());
                async move {
                    ActionFixture {
                        world: seed_cluster(world.await),
                        work: work(remediation),
                    }
                }
            })
            .await;
        }
        action_applies_once_and_records_its_id(
            &seed_for_remediation(make().await, &remediation),
            &remediation,
        )
        .await;
        proofs::detects_landed_write_after_lost_response(
            &seed_for_remediation(make().await, &remediation),
            &remediation,
        )
        .await;
        proofs::reports_unsent_write_as_not_landed(
            &seed_for_remediation(make().await, &remediation),
            &remediation,
        )
        .await;
        undo_reverts_action_or_is_refused(
            &seed_for_remediation(make().await, &remediation),
            &remediation,
        )
        .await;
    }
    fences::a_stale_version_conflicts(&make).await;
    an_undo_is_refused_after_a_foreign_change(&seed_cluster(make().await)).await;
    proofs::reports_write_as_not_landed_unless_spec_changed(&seed_cluster(make().await)).await;
    fences::store_refuses_lower_token(&seed_cluster(make().await)).await;
    refuses_impossible_actions_before_claim(&seed_cluster(make().await)).await;
    kinds::run_suite(&make).await;
    certificates::run_suite(&make).await;
    status_updates::run_suite(&make).await;
    reverts::run_suite(&make).await;
    conditions::refuses_failed_preconditions(&make).await;
    conditions::respects_limit_ranges_and_quotas(&make).await;
    conditions::refuses_externally_managed_fields(&make).await;
    quarantine::run_suite(&make).await;
    containment::run_suite(&make).await;
    restores_replicas_after_scale_to_zero(&seed_cluster(make().await)).await;
    for remediation in sample_remediations()
        .into_iter()
        .chain(containment::steps())
    {
        fences::target_fence_rejects_earlier_writes(
            &seed_for_remediation(make().await, &remediation),
            &remediation,
        )
        .await;
        fences::cluster_fence_rejects_only_lower_tokens(
            &seed_for_remediation(make().await, &remediation),
            &remediation,
        )
        .await;
    }
    for forged in ["9", "999999999999", "999999999999999999", "none"] {
        fences::forged_token_blocks_and_proves_nothing(&seed_cluster(make().await), forged).await;
    }
    fences::fencing_missing_target_succeeds(&seed_cluster(make().await)).await;
}

fn sample_remediations() -> Vec<Remediation> {
    let container = || "cart".to_owned();
    vec![
        Remediation::RolloutRestart,
        Remediation::Rollback { to_revision: 1 },
        Remediation::Scale {
            replicas: 5,
            from: 3,
        },
        Remediation::Scale {
            replicas: 0,
            from: 3,
        },
        Remediation::SetMemoryLimit {
            container: container(),
            limit_bytes: 1 << 30,
        },
        Remediation::SetResources {
            container: container(),
            cpu_request_millicores: 900,
            memory_bytes: 768 << 20,
        },
        Remediation::SetRequests {
            changes: vec![RequestChange {
                container: container(),
                resource: Requested::Cpu,
                from: 250,
                to: 125,
            }],
        },
        Remediation::ExpandVolume {
            claim: "data-cart".into(),
            size_bytes: 20 << 30,
        },
        Remediation::RenewCertificate {
            secret: "cart-tls".into(),
        },
        Remediation::Harden {
            changes: vec![
                HardeningChange::NoTokenMount,
                HardeningChange::DefaultSeccomp { container: None },
                HardeningChange::DropAllCapabilities {
                    container: container(),
                },
            ],
        },
        Remediation::Quarantine,
        Remediation::SetReplicaBounds {
            autoscaler: "cart-scaler".into(),
            min: 2,
            max: 12,
            from_max: 9,
        },
    ]
}

/// Returns a HorizontalPodAutoscaler for this workload. The suite adds one only for the action that
/// needs it, because an autoscaler makes the executor refuse scaling actions.
fn autoscaler(name: &str, workload: &str) -> Value {
    json!({"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", "metadata": {"name": name, "namespace": "shop"},
        "spec": {"minReplicas": 2, "maxReplicas": 9, "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": workload}}})
}

/// Adds the suite's objects, and those that only this action needs.
fn seed_for_remediation<W: TestCluster>(world: W, remediation: &Remediation) -> W {
    let world = seed_cluster(world);
    if let Remediation::SetReplicaBounds {
        autoscaler: name, ..
    } = remediation
    {
        world.put_external(autoscaler(name, "cart"));
    }
    if remediation.kind() == RemediationKind::QuarantinePod {
        containment::seed(&world);
    }
    world
}

fn deployment_ref() -> ObjectRef {
    Kind::Deployment.object_ref("shop", "cart")
}

fn pod_template(version: &str) -> Value {
    json!({
        "metadata": {"labels": {"app": "cart"}},
        "spec": {"containers": [
            {"name": "proxy", "image": "registry.local/proxy:1"},
            {"name": "cart", "image": format!("registry.local/cart:{version}"), "resources": {
                "requests": {"cpu": "250m", "memory": "512Mi"}, "limits": {"memory": "512Mi"},
            }},
        ]},
    })
}

fn seed_cluster<W: TestCluster>(world: W) -> W {
    world.put_external(
        json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}}),
    );
    world.put_external(json!({
        "apiVersion": "apps/v1", "kind": "Deployment",
        "metadata": {"name": "cart", "namespace": "shop", "labels": {"app": "cart"}, "annotations": {"deployment.kubernetes.io/revision": "2"}},
        "spec": {"replicas": 3, "selector": {"matchLabels": {"app": "cart"}}, "template": pod_template("v2")},
        "status": {"observedGeneration": 1, "replicas": 3, "readyReplicas": 3, "updatedReplicas": 3},
    }));
    let uid = world.read(&deployment_ref()).unwrap()["metadata"]["uid"].clone();
    for (revision, version) in [("1", "v1"), ("2", "v2")] {
        let mut template = pod_template(version);
        template["metadata"]["labels"]["pod-template-hash"] = json!(version);
        world.put_external(json!({
            "apiVersion": "apps/v1", "kind": "ReplicaSet",
            "metadata": {"name": format!("cart-{version}"), "namespace": "shop", "annotations": {"deployment.kubernetes.io/revision": revision},
                "ownerReferences": [{"apiVersion": "apps/v1", "kind": "Deployment", "name": "cart", "uid": uid, "controller": true}]},
            "spec": {"selector": {"matchLabels": {"app": "cart"}}, "template": template},
        }));
    }
    world.put_external(json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data-cart", "namespace": "shop"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "10Gi"}}}, "status": {"phase": "Bound"},
    }));
    world.put_external(json!({
        "apiVersion": "cert-manager.io/v1", "kind": "Certificate",
        "metadata": {"name": "cart", "namespace": "shop"},
        "spec": {"secretName": "cart-tls", "issuerRef": {"name": "ca"}},
        "status": {"revision": 1, "conditions": [{"type": "Ready", "status": "True"}]},
    }));
    world
}

fn work(remediation: Remediation) -> Work {
    Work::Do {
        action: Action {
            service: ServiceId::new("east", "shop", "cart"),
            remediation,
        },
    }
}

fn undo_of_action(remediation: Remediation, receipt: Receipt) -> Work {
    let Work::Do { action } = work(remediation) else {
        unreachable!("`work` returns `Work::Do`")
    };
    Work::Undo { action, receipt }
}

fn executor<W: TestCluster>(world: &W) -> ObjectExecutor<W::Objects> {
    ObjectExecutor::new(world.objects())
}

fn annotation(object: &Value, key: &str) -> Option<String> {
    stamp::annotation_value(object, key).map(ToOwned::to_owned)
}

fn has_fields(object: &Value, fields: &std::collections::BTreeMap<String, Value>) -> bool {
    fields
        .iter()
        .filter(|(pointer, _)| !pointer.starts_with(picket_core::masking::MASKED))
        .all(|(pointer, value)| object.pointer(pointer).unwrap_or(&Value::Null) == value)
}

async fn action_applies_once_and_records_its_id<W: TestCluster>(
    world: &W,
    remediation: &Remediation,
) {
    let (executor, work) = (executor(world), work(remediation.clone()));
    let untouched = world.read(&match remediation {
        Remediation::RenewCertificate { .. } => certificates::certificate_ref(),
        _ => crate::write::plan::target_object(work.action()),
    });
    let before = executor.prepare(&work).await.unwrap();
    let inspected = executor.inspect(&work).await.unwrap();
    for part in ["target", "template"] {
        assert_eq!(inspected.content[part], before.content[part], "{part}");
    }
    assert_eq!(
        world.read(&before.object),
        untouched,
        "{remediation:?}: preparing changes nothing"
    );

    let claim = signed_claim("act-1", &work, 7);
    let receipt = executor.execute(&claim, &before, NOW).await.unwrap();
    let made = world.read(&before.object).unwrap();
    assert_eq!(
        annotation(&made, ACTION_ID).as_deref(),
        Some("act-1"),
        "{remediation:?}"
    );
    assert_eq!(annotation(&made, FENCING_TOKEN).as_deref(), Some("7"));
    if crate::write::generation::increments_on_spec_change(&before.object) {
        assert_eq!(
            annotation(&made, STAMPED_GENERATION),
            Some(made["metadata"]["generation"].to_string()),
            "{remediation:?}"
        );
    }
    assert_eq!(
        receipt.resource_version_after,
        made["metadata"]["resourceVersion"].as_str().unwrap()
    );
    assert_eq!(receipt.resource_version_before, before.resource_version);
    assert!(
        receipt.after.len() > 1 && has_fields(&made, &receipt.after),
        "{remediation:?}: {receipt:?}"
    );
    assert_ne!(receipt.before, receipt.after);
    if let Some(untouched) = untouched {
        assert!(
            has_fields(&untouched, &receipt.before),
            "{remediation:?}: {receipt:?}"
        );
    }
    if remediation.kind() == RemediationKind::RenewCertificate {
        let conditions = &made["status"]["conditions"];
        assert_eq!(
            [
                &conditions[0]["type"],
                &conditions[1]["type"],
                &conditions[1]["status"]
            ],
            ["Ready", "Issuing", "True"]
        );
    }
    if matches!(remediation, Remediation::Rollback { .. }) {
        assert_eq!(made["spec"]["template"], pod_template("v1"));
    }
    let again = executor.execute(&claim, &before, NOW).await;
    assert!(
        matches!(again, Err(PortError::Conflict { .. })),
        "{remediation:?}: {again:?}"
    );
    assert_eq!(
        world.read(&before.object).unwrap(),
        made,
        "a duplicate of the write must not change the object"
    );
}

fn target_in_snapshot(before: &TargetSnapshot) -> &Value {
    &before.content
}

async fn undo_reverts_action_or_is_refused<W: TestCluster>(world: &W, remediation: &Remediation) {
    let (executor, work) = (executor(world), work(remediation.clone()));
    let before = executor.prepare(&work).await.unwrap();
    let receipt = executor.execute_first(&work, &before).await.unwrap();
    let undo = undo_of_action(remediation.clone(), receipt.clone());
    let prepared = executor.prepare(&undo).await;
    if remediation.kind().reversibility() == picket_core::action::Reversibility::None {
        assert!(
            matches!(prepared, Err(PortError::Refused { .. })),
            "{remediation:?}: {prepared:?}"
        );
        return;
    }
    let second = prepared.unwrap();
    let undone = executor
        .execute(&signed_claim("act-2", &undo, 8), &second, NOW)
        .await
        .unwrap();
    let made = world.read(&second.object).unwrap();
    assert_eq!(
        annotation(&made, ACTION_ID).as_deref(),
        Some("act-2"),
        "an undo must annotate the object with its own action id"
    );
    match &target_in_snapshot(&before)["target"] {
        Value::Null => assert_eq!(
            made["spec"],
            lifted_policy_spec(),
            "an undo disables the created policy"
        ),
        target => assert_eq!(made["spec"], target["spec"], "{remediation:?}"),
    }
    let proof = executor
        .prove(&"act-2".into(), FencingToken(8), &undo, &second, NOW)
        .await
        .unwrap();
    assert_eq!(proof, ActionEffectStatus::Effect(undone));
    let twice = executor.prepare(&undo).await;
    assert!(
        matches!(twice, Err(PortError::Refused { .. })),
        "a second undo of the same action must be refused: {twice:?}"
    );
}

async fn an_undo_is_refused_after_a_foreign_change<W: TestCluster>(world: &W) {
    let remediation = Remediation::SetMemoryLimit {
        container: "cart".into(),
        limit_bytes: 1 << 30,
    };
    let (executor, work) = (executor(world), work(remediation.clone()));
    let before = executor.prepare(&work).await.unwrap();
    let receipt = executor.execute_first(&work, &before).await.unwrap();
    let undo = undo_of_action(remediation, receipt);
    let mut theirs = world.read(&before.object).unwrap();
    theirs["spec"]["template"]["spec"]["containers"][1]["resources"]["limits"]["memory"] =
        json!("2Gi");
    world.put_external(theirs.clone());
    let answer = executor.prepare(&undo).await;
    assert!(
        matches!(&answer, Err(PortError::Refused { why, .. }) if why.contains("another client")),
        "{answer:?}"
    );
    // The undo keeps the other client's change of another field.
    theirs["spec"]["template"]["spec"]["containers"][1]["resources"]["limits"]["memory"] =
        json!("1Gi");
    theirs["spec"]["replicas"] = json!(4);
    theirs["metadata"]
        .as_object_mut()
        .unwrap()
        .remove("resourceVersion");
    world.put_external(theirs.clone());
    let second = executor.prepare(&undo).await.unwrap();
    executor
        .execute(&signed_claim("act-2", &undo, 8), &second, NOW)
        .await
        .unwrap();
    let made = world.read(&second.object).unwrap();
    assert_eq!(made["spec"]["replicas"], 4);
    assert_eq!(
        made["spec"]["template"]["spec"]["containers"][1]["resources"]["limits"]["memory"],
        "512Mi"
    );
}

async fn refuses_impossible_actions_before_claim<W: TestCluster>(world: &W) {
    let executor = executor(world);
    for remediation in [
        Remediation::Scale {
            replicas: 3,
            from: 2,
        },
        Remediation::Rollback { to_revision: 9 },
        Remediation::Rollback { to_revision: 2 },
        Remediation::SetMemoryLimit {
            container: "nobody".into(),
            limit_bytes: 1 << 30,
        },
        Remediation::SetMemoryLimit {
            container: "cart".into(),
            limit_bytes: 512 << 20,
        },
        Remediation::ExpandVolume {
            claim: "data-cart".into(),
            size_bytes: 5 << 30,
        },
    ] {
        let answer = executor.prepare(&work(remediation.clone())).await;
        assert!(
            matches!(answer, Err(PortError::Refused { .. })),
            "{remediation:?}: {answer:?}"
        );
    }
    let answer = executor
        .prepare(&work(Remediation::RenewCertificate {
            secret: "nothing".into(),
        }))
        .await;
    assert!(
        matches!(&answer, Err(PortError::Refused { why, .. }) if why.contains("manually")),
        "{answer:?}"
    );
    let mut theirs = world.read(&deployment_ref()).unwrap();
    theirs["metadata"]["labels"]["picket.dev/managed"] = json!("false");
    world.put_external(theirs);
    for remediation in [Remediation::RolloutRestart, Remediation::Quarantine] {
        let answer = executor.prepare(&work(remediation.clone())).await;
        assert!(
            matches!(answer, Err(PortError::Refused { .. })),
            "{remediation:?}: {answer:?}"
        );
    }
}

async fn restores_replicas_after_scale_to_zero<W: TestCluster>(world: &W) {
    let executor = executor(world);
    for (entry, token, replicas, from, noted) in
        [("act-1", 7, 0, 3, Some("3")), ("act-2", 8, 3, 0, None)]
    {
        let work = work(Remediation::Scale { replicas, from });
        let before = executor.prepare(&work).await.unwrap();
        executor
            .execute(&signed_claim(entry, &work, token), &before, NOW)
            .await
            .unwrap();
        let made = world.read(&before.object).unwrap();
        assert_eq!(made["spec"]["replicas"], replicas);
        assert_eq!(
            annotation(&made, stamp::REPLICAS_BEFORE_ZERO).as_deref(),
            noted
        );
    }
}
