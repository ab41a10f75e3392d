//! Tests a quarantine when two Deployments share the label that one of them selects by.

use super::*;

pub(super) async fn spares_other_workloads_and_is_lifted(scene: &Fixture) {
    let mut canary = scene.manifest("512Mi", 1);
    let selector = json!({
        "matchLabels": {"app": "cart"},
        "matchExpressions": [{"key": "track", "operator": "In", "values": ["canary"]}],
    });
    canary["metadata"]["name"] = json!("cart-canary");
    canary["spec"]["selector"] = selector.clone();
    canary["spec"]["template"]["metadata"]["labels"]["track"] = json!("canary");
    let path = scene.namespaced_api_path("/apis/apps/v1", "deployments");
    scene.create(&path, &canary).await;
    scene
        .assert_refused(Remediation::Quarantine, "Deployment cart-canary")
        .await;

    let service = ServiceId {
        name: "cart-canary".into(),
        ..scene.service.clone()
    };
    let isolate = action_on(service, Remediation::Quarantine);
    let receipt = scene.execute_action("act-1", 1, &isolate).await;
    let policy = receipt.object.clone();
    let selected =
        async || scene.actuator.get(&policy).await.unwrap()["spec"]["podSelector"].take();
    assert_eq!(selected().await, selector);

    let lift = undo_of(&isolate, &receipt);
    scene.execute_action("act-2", 2, &lift).await;
    assert_eq!(
        selected().await,
        json!({"matchLabels": {"picket.dev/quarantine": "lifted"}})
    );
}
