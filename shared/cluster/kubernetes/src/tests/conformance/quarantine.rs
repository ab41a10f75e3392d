//! Tests which pods a quarantine isolates.

use super::conditions::refusal_reason;
use super::*;

pub(super) async fn run_suite<W: TestCluster, F: Future<Output = W>>(make: &impl Fn() -> F) {
    a_second_quarantine_uses_the_same_policy(&seed_cluster(make().await)).await;
    excludes_canary_pods_or_is_refused(&seed_cluster(make().await)).await;
    leaves_a_foreign_policy_alone(&seed_cluster(make().await)).await;
}

async fn a_second_quarantine_uses_the_same_policy<W: TestCluster>(world: &W) {
    let (executor, work) = (executor(world), work(Remediation::Quarantine));
    let before = executor.prepare(&work).await.unwrap();
    let receipt = executor.execute_first(&work, &before).await.unwrap();
    let lift = undo_of_action(Remediation::Quarantine, receipt);
    executor.apply("act-2", &lift, 8).await;
    let third = executor.prepare(&work).await.unwrap();
    let receipt = executor
        .execute(&signed_claim("act-3", &work, 9), &third, NOW)
        .await
        .unwrap();
    let made = world.read(&third.object).unwrap();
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
    let why = refusal_reason(world, &Remediation::Quarantine).await;
    assert!(why.unwrap().contains("Deployment cart-canary"));

    let stable = json!({"key": "track", "operator": "NotIn", "values": ["canary"]});
    let mut cart = world.read(&deployment_ref()).unwrap();
    cart["spec"]["selector"]["matchExpressions"] = json!([stable]);
    world.put_external(cart.clone());
    let (executor, work) = (executor(world), work(Remediation::Quarantine));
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
    let why = refusal_reason(world, &Remediation::Quarantine).await;
    assert!(why.unwrap().contains("not created by Picket"));
}
