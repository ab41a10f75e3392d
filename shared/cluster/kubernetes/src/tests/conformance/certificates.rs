//! Tests when certificates are renewed, and what `prove` reports after each of a renewal's two
//! writes.

use super::*;
use crate::write::certificate::request_issuance;

pub(super) async fn run_suite<W: TestCluster, F: Future<Output = W>>(make: &impl Fn() -> F) {
    renews_only_after_the_cause_of_a_failure_is_gone(&seed_cluster(make().await)).await;
    outcome_check_blocks_delayed_status_write(&seed_cluster(make().await)).await;
    detects_renewal_after_issuance_has_ended(&seed_cluster(make().await)).await;
}

pub(super) fn certificate_ref() -> ObjectRef {
    Kind::Certificate.object_ref("shop", "cart")
}

async fn renews_only_after_the_cause_of_a_failure_is_gone<W: TestCluster>(world: &W) {
    let mut certificate = world.read(&certificate_ref()).unwrap();
    certificate["status"]["conditions"] = json!([{"type": "Issuing", "status": "True"}]);
    world.put_external(certificate.clone());
    assert_refuses(world, renew_certificate("cart-tls"), "issuing it already").await;

    certificate["status"] = json!({
        "lastFailureTime": "2026-01-05T08:00:00Z",
        "conditions": [{"type": "Issuing", "status": "False", "message": "rateLimited"}],
    });
    for (kind, namespace) in [("Issuer", Some("shop")), ("ClusterIssuer", None)] {
        certificate["spec"]["issuerRef"]["kind"] = json!(kind);
        world.put_external(certificate.clone());
        for (ready, hour, renews) in [("True", 7, false), ("False", 9, false), ("True", 9, true)] {
            let since = format!("2026-01-05T0{hour}:00:00Z");
            let ready = json!({"type": "Ready", "status": ready, "lastTransitionTime": since});
            world.put_external(json!({
                "apiVersion": "cert-manager.io/v1", "kind": kind,
                "metadata": {"name": "ca", "namespace": namespace},
                "status": {"conditions": [ready]},
            }));
            let why = refusal_reason(world, &renew_certificate("cart-tls")).await;
            assert_eq!(why.is_none(), renews, "{kind} {ready}: {why:?}");
            assert!(why.is_none_or(|why| why.contains("rateLimited")));
        }
    }
}

async fn outcome_check_blocks_delayed_status_write<W: TestCluster>(world: &W) {
    let (executor, objects) = (executor(world), world.objects());
    let work = cart_action(renew_certificate("cart-tls"));
    let before = executor.prepare(&work).await.unwrap();
    let first = json!({"metadata": {"annotations": {ACTION_ID: "act-1", FENCING_TOKEN: "7"}}});
    let at = certificate_ref();
    let stamped = objects.patch(&at, &first, WriteMode::Commit).await.unwrap();
    let proof = executor.prove_first(&work, &before).await;
    assert_matches!(proof, Ok(ActionEffectStatus::Neither(_)));
    let late = request_issuance(&objects, &at, &stamped, NOW, WriteMode::Commit).await;
    assert_matches!(late, Err(PortError::Conflict { .. }));
}

async fn detects_renewal_after_issuance_has_ended<W: TestCluster>(world: &W) {
    let (executor, work) = (executor(world), cart_action(renew_certificate("cart-tls")));
    let before = executor.prepare(&work).await.unwrap();
    executor.execute_first(&work, &before).await.unwrap();
    let mut issued = world.read(&certificate_ref()).unwrap();
    issued["status"] = json!({"revision": 2});
    world.put_external(issued);
    let proof = executor.prove_first(&work, &before).await;
    assert_matches!(proof, Ok(ActionEffectStatus::Effect(_)));
}
