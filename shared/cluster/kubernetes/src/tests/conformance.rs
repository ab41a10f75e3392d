//! Tests that every object store must pass with the executor: the one in memory and an API server.

mod certificates;
pub(crate) mod changes;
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
use crate::write::stamp::{self, annotation_value as annotation};
use crate::{ACTION_ID, FENCING_TOKEN, ObjectExecutor, STAMPED_GENERATION};
use picket_core::action::{Remediation, RemediationKind};
use picket_core::hardening::HardeningChange;
use picket_core::ids::ServiceId;
use picket_core::outcome::{ObjectRef, Receipt};
use picket_core::ports::{
    ActionEffectStatus, PortError, RemediationExecutor as _, TargetInspector as _, TargetSnapshot,
};
use picket_core::proposal::Work;
use picket_core::quarantine::lifted_policy_spec;
use picket_core::scope::FencingToken;
use picket_executor_conformance::{
    ExecutorFixture, ExecutorSteps as _, NOW, action_on, assert_landed, assert_refused,
    assert_unknown, cart_action, cpu_request, expand_volume, memory_limit, renew_certificate,
    scale, shop_action, signed_claim, undo_of,
};
use serde_json::{Value, json};
use std::assert_matches;

/// A cluster that the tests can also access without the executor.
pub(crate) trait TestCluster {
    /// The object store under test.
    type Objects: VersionedStore;

    /// Returns the object store with Picket's write credentials.
    fn objects(&self) -> Self::Objects;
    /// Creates or replaces an object without regard to the fence.
    fn put_external(&self, object: Value);
    fn delete_external(&self, at: &ObjectRef);
    /// Returns the current object.
    fn read(&self, at: &ObjectRef) -> Option<Value>;
    /// Returns the number of changes of the object's spec so far.
    fn spec_changes(&self, at: &ObjectRef) -> u64;
}

/// Sets a field of an object as another client.
fn set_field(world: &impl TestCluster, at: &ObjectRef, pointer: &str, value: Value) {
    let fields = FieldsByPointer::from([(pointer.to_owned(), value)]);
    world.put_external(with_fields(&world.read(at).unwrap(), &fields).unwrap());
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
    let seeded = async || seed_cluster(make().await);
    for remediation in sample_remediations()
        .into_iter()
        .chain(containment::steps())
    {
        // The shared suite runs only for actions on the Deployment. The tests below cover the other
        // actions too.
        let work = cart_action(remediation.clone());
        if crate::write::plan::target_object(work.action()) == deployment_ref() {
            picket_executor_conformance::run_suite(|| {
                let (world, work) = (make(), work.clone());
                async move {
                    let world = seed_cluster(world.await);
                    ActionFixture { world, work }
                }
            })
            .await;
        }
        let world = async || seed_for_remediation(make().await, &remediation);
        action_applies_once_and_records_its_id(&world().await, &remediation).await;
        proofs::detects_landed_write_after_lost_response(&world().await, &remediation).await;
        proofs::reports_unsent_write_as_not_landed(&world().await, &remediation).await;
        undo_reverts_action_or_is_refused(&world().await, &remediation).await;
        fences::target_fence_rejects_earlier_writes(&world().await, &remediation).await;
        fences::cluster_fence_rejects_only_lower_tokens(&world().await, &remediation).await;
    }
    fences::a_stale_version_conflicts(&make).await;
    an_undo_is_refused_after_a_foreign_change(&seeded().await).await;
    proofs::reports_write_as_not_landed_unless_spec_changed(&seeded().await).await;
    fences::store_refuses_lower_token(&seeded().await).await;
    refuses_impossible_actions_before_claim(&seeded().await).await;
    kinds::run_suite(&make).await;
    certificates::run_suite(&make).await;
    status_updates::run_suite(&make).await;
    reverts::run_suite(&make).await;
    Box::pin(changes::run_suite(&make)).await;
    conditions::refuses_failed_preconditions(&make).await;
    conditions::respects_limit_ranges_and_quotas(&make).await;
    conditions::refuses_externally_managed_fields(&make).await;
    quarantine::run_suite(&make).await;
    containment::run_suite(&make).await;
    restores_replicas_after_scale_to_zero(&seeded().await).await;
    for forged in ["9", "999999999999", "999999999999999999", "none"] {
        fences::forged_token_blocks_and_proves_nothing(&seeded().await, forged).await;
    }
    fences::fencing_missing_target_succeeds(&seeded().await).await;
}

fn sample_remediations() -> Vec<Remediation> {
    vec![
        Remediation::RolloutRestart,
        Remediation::Rollback { to_revision: 1 },
        scale(3, 5),
        scale(3, 0),
        memory_limit("cart", 1024),
        resources(900, 768),
        cpu_request("cart", 250, 125),
        expand_volume("data-cart", 20),
        renew_certificate("cart-tls"),
        Remediation::Harden {
            changes: vec![
                HardeningChange::NoTokenMount,
                HardeningChange::DefaultSeccomp { container: None },
                HardeningChange::DropAllCapabilities {
                    container: "cart".into(),
                },
            ],
        },
        Remediation::Quarantine,
        raise_bounds(),
    ]
}

fn resources(cpu_request_millicores: u64, mebibytes: u64) -> Remediation {
    Remediation::SetResources {
        container: "cart".into(),
        cpu_request_millicores,
        memory_bytes: mebibytes << 20,
    }
}

fn raise_bounds() -> Remediation {
    Remediation::SetReplicaBounds {
        autoscaler: "cart-scaler".into(),
        min: 2,
        max: 12,
        from_max: 9,
    }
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

fn executor<W: TestCluster>(world: &W) -> ObjectExecutor<W::Objects> {
    ObjectExecutor::new(world.objects()).with_key(changes::key())
}

/// Returns the reason for a refusal, or `None` if the action is possible.
async fn refusal_reason<W: TestCluster>(world: &W, remediation: &Remediation) -> Option<String> {
    match executor(world)
        .prepare(&cart_action(remediation.clone()))
        .await
    {
        Ok(_) => None,
        Err(PortError::Refused { why, .. }) => Some(why),
        Err(other) => panic!("{remediation:?}: {other}"),
    }
}

async fn assert_refuses<W: TestCluster>(world: &W, remediation: Remediation, words: &str) {
    let why = refusal_reason(world, &remediation).await;
    let has_words = why.as_ref().is_some_and(|why| why.contains(words));
    assert!(has_words, "{remediation:?}, `{words}`: {why:?}");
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
    let (executor, work) = (executor(world), cart_action(remediation.clone()));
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
        annotation(&made, ACTION_ID),
        Some("act-1"),
        "{remediation:?}"
    );
    assert_eq!(annotation(&made, FENCING_TOKEN), Some("7"));
    if crate::write::generation::increments_on_spec_change(&before.object) {
        assert_eq!(
            annotation(&made, STAMPED_GENERATION),
            Some(made["metadata"]["generation"].to_string().as_str()),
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
    assert_matches!(again, Err(PortError::Conflict { .. }), "{remediation:?}");
    assert_eq!(
        world.read(&before.object).unwrap(),
        made,
        "a duplicate of the write must not change the object"
    );
}

async fn undo_reverts_action_or_is_refused<W: TestCluster>(world: &W, remediation: &Remediation) {
    let (executor, work) = (executor(world), cart_action(remediation.clone()));
    let before = executor.prepare(&work).await.unwrap();
    let receipt = executor.execute_first(&work, &before).await.unwrap();
    let undo = undo_of(&work, &receipt);
    let prepared = executor.prepare(&undo).await;
    if remediation.kind().reversibility() == picket_core::action::Reversibility::None {
        assert_matches!(prepared, Err(PortError::Refused { .. }), "{remediation:?}");
        return;
    }
    let second = prepared.unwrap();
    let undone = executor
        .execute_as("act-2", &undo, 8, &second)
        .await
        .unwrap();
    let made = world.read(&second.object).unwrap();
    assert_eq!(
        annotation(&made, ACTION_ID),
        Some("act-2"),
        "an undo must annotate the object with its own action id"
    );
    match &before.content["target"] {
        Value::Null => assert_eq!(
            made["spec"],
            lifted_policy_spec(),
            "an undo disables the created policy"
        ),
        target => assert_eq!(made["spec"], target["spec"], "{remediation:?}"),
    }
    let proof = executor.prove_as("act-2", &undo, 8, &second).await.unwrap();
    assert_eq!(proof, ActionEffectStatus::Effect(undone));
    let twice = executor.prepare(&undo).await;
    assert_matches!(
        twice,
        Err(PortError::Refused { .. }),
        "a second undo of the same action must be refused"
    );
}

async fn an_undo_is_refused_after_a_foreign_change<W: TestCluster>(world: &W) {
    let limit = "/spec/template/spec/containers/1/resources/limits/memory";
    let (executor, at) = (executor(world), deployment_ref());
    let work = cart_action(memory_limit("cart", 1024));
    let undo = undo_of(&work, &executor.apply("act-1", &work, 7).await);
    set_field(world, &at, limit, json!("2Gi"));
    assert_refused(&executor.prepare(&undo).await, "another client");
    // The undo keeps the other client's change of another field.
    set_field(world, &at, limit, json!("1Gi"));
    set_field(world, &at, "/spec/replicas", json!(4));
    executor.apply("act-2", &undo, 8).await;
    let made = world.read(&at).unwrap();
    assert_eq!(made["spec"]["replicas"], 4);
    assert_eq!(made.pointer(limit).unwrap(), "512Mi");
}

async fn refuses_impossible_actions_before_claim<W: TestCluster>(world: &W) {
    for remediation in [
        scale(2, 3),
        Remediation::Rollback { to_revision: 9 },
        Remediation::Rollback { to_revision: 2 },
        memory_limit("nobody", 1024),
        memory_limit("cart", 512),
        expand_volume("data-cart", 5),
    ] {
        assert_refuses(world, remediation, "").await;
    }
    assert_refuses(world, renew_certificate("nothing"), "manually").await;
    let managed = "/metadata/labels/picket.dev~1managed";
    set_field(world, &deployment_ref(), managed, json!("false"));
    for remediation in [Remediation::RolloutRestart, Remediation::Quarantine] {
        assert_refuses(world, remediation, "").await;
    }
}

async fn restores_replicas_after_scale_to_zero<W: TestCluster>(world: &W) {
    let executor = executor(world);
    for (entry, token, replicas, from, noted) in
        [("act-1", 7, 0, 3, Some("3")), ("act-2", 8, 3, 0, None)]
    {
        let work = cart_action(scale(from, replicas));
        executor.apply(entry, &work, token).await;
        let made = world.read(&deployment_ref()).unwrap();
        assert_eq!(made["spec"]["replicas"], replicas);
        assert_eq!(annotation(&made, stamp::REPLICAS_BEFORE_ZERO), noted);
    }
}
