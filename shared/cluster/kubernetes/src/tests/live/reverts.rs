//! Tests reverts under the shipped roles and admission policies.

use super::*;
use crate::tests::conformance::reverts::{KINDS, revert_of, sample};

const MANIFEST: &str =
    include_str!("../../../../../../deploy/helm/picket/manifests/config-maps.yaml");

async fn reverts_and_nothing_else(scene: &Fixture) {
    let (admin, namespace) = (scene.admin_objects(), &scene.service.namespace);
    for (token, kind) in (1..).step_by(2).zip(KINDS) {
        let (at, mode) = (kind.object_ref(namespace, "edited"), WriteMode::Commit);
        let broken = sample(kind, namespace, 9);
        let stored = admin.create(&at, &broken, mode).await.unwrap();
        let work = scene.action(revert_of(kind, &stored));
        let receipt = scene.execute_action("act", token, &work).await;
        let undo = undo_of(&work, &receipt);
        scene.execute_action("undo", token + 1, &undo).await;
        let undone = admin.get(&at).await.unwrap();
        for part in ["spec", "data"] {
            assert_eq!(undone[part], stored[part]);
        }
        let other = match kind {
            Kind::Service => json!({"spec": {"externalIPs": ["192.0.2.1"]}}),
            Kind::ConfigMap => json!({"immutable": true}),
            Kind::Ingress => json!({"metadata": {"annotations": {"snippet": "any"}}}),
            _ => continue,
        };
        for patch in [other, json!({"metadata": {"labels": {"team": "a"}}})] {
            scene.wait_for_refusal(&at, patch, "picket-revert").await;
        }
        // Users may replace the object, and `picket uninstall` cleans it.
        let leftover = crate::Leftover::Annotations;
        admin.revert_leftover(&at, leftover).await.unwrap();
    }
    assert!(rollout::is_started_by_picket(&scene.workload().await));
}

#[tokio::test]
async fn in_a_simulated_cluster() {
    reverts_and_nothing_else(&Fixture::simulated(Kind::Deployment).await).await;
}

#[tokio::test]
#[ignore = "runs on request, with a cluster: cargo xtask test --real-cluster"]
async fn in_a_real_cluster() {
    let scene = Fixture::with_real_namespace("reverts", Kind::Deployment).await;
    assert_eq!(scene.apply("512Mi", false).await.0, 201);
    let group = "/apis/rbac.authorization.k8s.io/v1";
    let collections = [
        format!("{group}/clusterroles"),
        scene.namespaced_api_path(group, "rolebindings"),
    ];
    let objects = serde_saphyr::from_multiple::<Value>(MANIFEST).unwrap();
    for (collection, object) in collections.iter().zip(objects) {
        let path = format!("{collection}/picket-actuator-config-maps?fieldManager=test");
        let (code, answer) =
            send_request(&scene.admin, "PATCH", &path, APPLY_CONTENT_TYPE, &object).await;
        assert!(matches!(code, 200 | 201), "{answer}");
    }
    reverts_and_nothing_else(&scene).await;
    scene.clean_up().await;
}
