//! Tests the two steps of a containment: the policies, and the labels of the pod.

use super::*;
use crate::write::quarantine::{is_lifted, label_pointer};
use picket_core::quarantine::{
    LABEL, REMOVED_LABELS_ANNOTATION, cluster_deny_policy_spec, deny_policy_spec,
};

const POD: &str = "cart-v2-a";

pub(super) fn quarantine_pod() -> Remediation {
    Remediation::QuarantinePod { pod: POD.into() }
}

pub(super) fn steps() -> [Remediation; 2] {
    let cluster_wide = false;
    [Remediation::DenyTraffic { cluster_wide }, quarantine_pod()]
}

pub(super) async fn run_suite<W: TestCluster, F: Future<Output = W>>(make: &impl Fn() -> F) {
    pod_loses_and_regains_its_labels(&seed_for_remediation(make().await, &quarantine_pod())).await;
    refuses_pod_without_policy_or_of_another_workload(&seed_cluster(make().await)).await;
    lifting_succeeds_after_the_pod_was_deleted(make).await;
    cluster_policy_is_fenced_written_and_lifted(&seed_cluster(make().await)).await;
}

fn pod_ref() -> ObjectRef {
    Kind::Pod.object_ref("shop", POD)
}

fn put_policy<W: TestCluster>(world: &W, name: &str, spec: &Value) {
    world.put_external(
        json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy",
        "metadata": {"name": name, "namespace": "shop"}, "spec": spec}),
    );
}

fn put_pod<W: TestCluster>(world: &W) {
    let set = world.read(&Kind::ReplicaSet.object_ref("shop", "cart-v2"));
    let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "cart-v2",
        "uid": set.unwrap()["metadata"]["uid"], "controller": true});
    let labels = json!({"app": "cart", "pod-template-hash": "v2", "role": "web", "zone": "dmz", "team": "a"});
    world.put_external(json!({"apiVersion": "v1", "kind": "Pod", "spec": pod_template("v2")["spec"],
        "metadata": {"name": POD, "namespace": "shop", "labels": labels, "ownerReferences": [owner]}}));
}

/// Adds a pod that can be quarantined.
pub(super) fn seed<W: TestCluster>(world: &W) {
    put_pod(world);
    put_policy(
        world,
        "picket-quarantine.pods.cart",
        &deny_policy_spec("cart"),
    );
}

async fn pod_loses_and_regains_its_labels<W: TestCluster>(world: &W) {
    world.put_external(json!({"apiVersion": "v1", "kind": "Service",
        "metadata": {"name": "web", "namespace": "shop"},
        "spec": {"selector": {"role": "web"}, "ports": [{"port": 80}]}}));
    let allowing = json!({"podSelector": {"matchLabels": {"zone": "dmz"}}, "ingress": [{}]});
    put_policy(world, "dmz", &allowing);
    let original = world.read(&pod_ref()).unwrap();
    let receipt = prepare_and_execute(world, &cart_action(quarantine_pod()), 1).await;
    let pod = world.read(&pod_ref()).unwrap();
    assert_eq!(
        pod["metadata"]["labels"],
        json!({LABEL: "cart", "team": "a"})
    );
    assert_eq!(
        annotation(&pod, REMOVED_LABELS_ANNOTATION).unwrap(),
        r#"{"app":"cart","pod-template-hash":"v2","role":"web","zone":"dmz"}"#
    );
    assert_refuses(world, quarantine_pod(), "already").await;

    let by_user = FieldsByPointer::from([(label_pointer("role"), json!("web"))]);
    world.put_external(with_fields(&pod, &by_user).unwrap());
    let lift = undo_of(&cart_action(quarantine_pod()), &receipt.unwrap());
    prepare_and_execute(world, &lift, 2).await.unwrap();
    let pod = world.read(&pod_ref()).unwrap();
    assert_eq!(pod["metadata"]["labels"], original["metadata"]["labels"]);
    assert_eq!(annotation(&pod, REMOVED_LABELS_ANNOTATION), None);
}

async fn lifting_succeeds_after_the_pod_was_deleted<W: TestCluster, F: Future<Output = W>>(
    make: &impl Fn() -> F,
) {
    let earlier = seed_for_remediation(make().await, &quarantine_pod());
    let receipt = prepare_and_execute(&earlier, &cart_action(quarantine_pod()), 1).await;
    let lift = undo_of(&cart_action(quarantine_pod()), &receipt.unwrap());
    let world = seed_cluster(make().await);
    prepare_and_execute(&world, &lift, 2).await.unwrap();
    assert_eq!(world.read(&pod_ref()), None);
}

async fn refuses_pod_without_policy_or_of_another_workload<W: TestCluster>(world: &W) {
    put_pod(world);
    assert_refuses(world, quarantine_pod(), "`deny_traffic` comes first").await;
    let mut pod = world.read(&pod_ref()).unwrap();
    pod["metadata"]["ownerReferences"][0]["name"] = json!("pay-v1");
    world.put_external(pod);
    assert_refuses(world, quarantine_pod(), "does not belong to").await;
}

async fn cluster_policy_is_fenced_written_and_lifted<W: TestCluster>(world: &W) {
    let deny = Remediation::DenyTraffic { cluster_wide: true };
    let (executor, work) = (executor(world), cart_action(deny));
    let before = executor.prepare(&work).await.unwrap();
    let spec = || world.read(&before.object).unwrap()["spec"].take();
    executor.fence(&work, FencingToken(9)).await.unwrap();
    let claim = signed_claim("act-7", &work, 7);
    let late = executor.execute(&claim, &before, NOW).await;
    assert_matches!(late, Err(PortError::Conflict { .. }));
    assert!(is_lifted(&spec()));

    let receipt = prepare_and_execute(world, &work, 10).await.unwrap();
    assert_eq!(spec(), cluster_deny_policy_spec("shop", "cart"));
    let lift = undo_of(&work, &receipt);
    prepare_and_execute(world, &lift, 11).await.unwrap();
    assert!(is_lifted(&spec()));
}
