//! Tests when certificates are renewed, and what `prove` reports after each of a renewal's two
//! writes.

use super::conditions::refusal_reason;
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

fn renew_remediation() -> Remediation {
    Remediation::RenewCertificate {
        secret: "cart-tls".into(),
    }
}

async fn renews_only_after_the_cause_of_a_failure_is_gone<W: TestCluster>(world: &W) {
    let mut certificate = world.read(&certificate_ref()).unwrap();
    certificate["status"]["conditions"] = json!([{"type": "Issuing", "status": "True"}]);
    world.put_external(certificate.clone());
    let why = refusal_reason(world, &renew_remediation()).await.unwrap();
    assert!(why.contains("issuing it already"), "{why}");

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
            let why = refusal_reason(world, &renew_remediation()).await;
            assert_eq!(why.is_none(), renews, "{kind} {ready}: {why:?}");
            assert!(why.is_none_or(|why| why.contains("rateLimited")));
        }
    }
}

async fn outcome_check_blocks_delayed_status_write<W: TestCluster>(world: &W) {
    let (executor, work, objects) = (executor(world), work(renew_remediation()), world.objects());
    let before = executor.prepare(&work).await.unwrap();
    let first = json!({"metadata": {"annotations": {ACTION_ID: "act-1", FENCING_TOKEN: "7"}}});
    let stamped = objects
        .patch(&certificate_ref(), &first, WriteMode::Commit)
        .await
        .unwrap();
    let proof = executor.prove_first(&work, &before).await;
    assert!(
        matches!(proof, Ok(ActionEffectStatus::Neither(_))),
        "{proof:?}"
    );
    let late = request_issuance(
        &objects,
        &certificate_ref(),
        &stamped,
        NOW,
        WriteMode::Commit,
    )
    .await;
    assert!(matches!(late, Err(PortError::Conflict { .. })), "{late:?}");
}

async fn detects_renewal_after_issuance_has_ended<W: TestCluster>(world: &W) {
    let (executor, work) = (executor(world), work(renew_remediation()));
    let before = executor.prepare(&work).await.unwrap();
    executor.execute_first(&work, &before).await.unwrap();
    let mut issued = world.read(&certificate_ref()).unwrap();
    issued["status"] = json!({"revision": 2});
    world.put_external(issued);
    let proof = executor.prove_first(&work, &before).await;
    assert!(
        matches!(proof, Ok(ActionEffectStatus::Effect(_))),
        "{proof:?}"
    );
}
