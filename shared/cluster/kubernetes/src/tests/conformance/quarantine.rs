//! Tests which pods a quarantine isolates.

use super::*;

pub(super) async fn run_suite<W: TestCluster, F: Future<Output = W>>(make: &impl Fn() -> F) {
    a_second_quarantine_uses_the_same_policy(&seed_cluster(make().await)).await;
    excludes_canary_pods_or_is_refused(&seed_cluster(make().await)).await;
    leaves_a_foreign_policy_alone(&seed_cluster(make().await)).await;
}

async fn a_second_quarantine_uses_the_same_policy<W: TestCluster>(world: &W) {
    let (executor, work) = (executor(world), cart_action(Remediation::Quarantine));
    let receipt = executor.apply("act-1", &work, 7).await;
    let lift = undo_of(&work, &receipt);
    executor.apply("act-2", &lift, 8).await;
    let receipt = executor.apply("act-3", &work, 9).await;
    let made = world.read(&receipt.object).unwrap();
    assert_eq!(
        made["spec"]["podSelector"]["matchLabels"],
        json!({"app": "cart"})
    );
    assert_eq!(receipt.before["/spec"], lifted_policy_spec());
}

async fn excludes_canary_pods_or_is_refused<W: TestCluster>(world: &W) {
    let (labels, mut pod) = (
        json!({"app": "cart", "track": "canary"}),
        pod_template("v3"),
    );
    pod["metadata"]["labels"] = labels.clone();
    world.put_external(json!({
        "apiVersion": "apps/v1", "kind": "Deployment",
        "metadata": {"name": "cart-canary", "namespace": "shop"},
        "spec": {"replicas": 1, "selector": {"matchLabels": labels}, "template": pod},
    }));
    assert_refuses(world, Remediation::Quarantine, "Deployment cart-canary").await;

    let stable = json!({"key": "track", "operator": "NotIn", "values": ["canary"]});
    let mut cart = world.read(&deployment_ref()).unwrap();
    cart["spec"]["selector"]["matchExpressions"] = json!([stable]);
    world.put_external(cart.clone());
    let (executor, work) = (executor(world), cart_action(Remediation::Quarantine));
    let before = executor.prepare(&work).await.unwrap();
    executor.execute_first(&work, &before).await.unwrap();
    let policy = world.read(&before.object).unwrap();
    assert_eq!(policy["spec"]["podSelector"], cart["spec"]["selector"]);
}

async fn leaves_a_foreign_policy_alone<W: TestCluster>(world: &W) {
    world.put_external(json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy",
        "metadata": {"name": "picket-quarantine-cart", "namespace": "shop"},
        "spec": {"podSelector": {}},
    }));
    assert_refuses(world, Remediation::Quarantine, "not created by Picket").await;
}
