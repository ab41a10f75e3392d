//! Tests with the custom resources of cert-manager and Argo Rollouts. They cover the API server,
//! the roles and the admission policies. The controllers of these add-ons must not be installed.

use super::*;
use picket_core::outcome::ObjectRef;

const CRD_PATH: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";

impl Fixture {
    /// Defines the kind in a real cluster, unless an earlier run has done so.
    pub(super) async fn install_crd(&self, kind: Kind) {
        if self.actuator.serves(kind).await.unwrap() {
            return;
        }
        let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
        let scope = if kind.is_namespaced() {
            "Namespaced"
        } else {
            "Cluster"
        };
        let definition = json!({
            "metadata": {"name": format!("{}.{}", kind.plural(), kind.group()),
                "annotations": {"api-approved.kubernetes.io": "unapproved, for tests"}},
            "spec": {
                "group": kind.group(), "scope": scope,
                "names": {"kind": kind.as_str(), "plural": kind.plural()},
                "versions": [{
                    "name": kind.api_version().rsplit('/').next(), "served": true, "storage": true,
                    "schema": {"openAPIV3Schema": schema}, "subresources": {"status": {}},
                }],
            },
        });
        let (code, answer) = send_request(
            &self.admin,
            "POST",
            CRD_PATH,
            JSON_CONTENT_TYPE,
            &definition,
        )
        .await;
        // Another test may define it at the same time.
        assert!(matches!(code, 201 | 409), "{answer}");
        let admin = self.admin_objects();
        let served = async { while admin.list(kind, None).await.is_err() {} };
        tokio::time::timeout(ROLLOUT_TIMEOUT, served).await.unwrap();
    }

    async fn create_custom_resource(&self, kind: Kind, spec: Value, status: Value) -> ObjectRef {
        self.install_crd(kind).await;
        let (at, admin) = (
            kind.object_ref(&self.service.namespace, "web"),
            self.admin_objects(),
        );
        let mut object = crate::write::executor::empty_object(&at);
        object["spec"] = spec;
        admin.create(&at, &object, WriteMode::Commit).await.unwrap();
        admin
            .patch_status(&at, &json!({"status": status}), WriteMode::Commit)
            .await
            .unwrap();
        at
    }
}

pub(super) async fn renews_without_access_to_secrets(scene: &Fixture) {
    let spec = json!({"secretName": "web-tls", "issuerRef": {"name": "ca"}});
    let at = scene
        .create_custom_resource(Kind::Certificate, spec, json!({"revision": 1}))
        .await;
    let secret = Kind::Secret.object_ref(&at.namespace, "web-tls");
    assert_eq!(scene.actuator.may("get", &secret).await, Ok(false));
    let patch = json!({"status": {"revision": 2}});
    let unstamped = scene
        .actuator
        .patch_status(&at, &patch, WriteMode::Commit)
        .await;
    assert_matches!(unstamped, Err(PortError::Refused { .. }));

    let renew = Remediation::RenewCertificate {
        secret: secret.name,
    };
    scene.act("act-1", 1, renew.clone()).await;
    let certificate = scene.actuator.get(&at).await.unwrap();
    assert!(stamp::is_stamped_by(&certificate, &"act-1".into()));
    assert_eq!(certificate["status"]["conditions"][0]["type"], "Issuing");
    scene.assert_refused(renew, "issuing it already").await;
}

pub(super) async fn restarts_rollout_without_a_release(scene: &Fixture) {
    let template = scene.workload().await["spec"]["template"].take();
    let spec = json!({"replicas": 2, "strategy": {"canary": {}}, "template": template});
    let status = json!({
        "observedGeneration": "1", "replicas": 2, "updatedReplicas": 2,
        "currentPodHash": "new", "stableRS": "old",
    });
    let at = scene
        .create_custom_resource(Kind::Rollout, spec, status)
        .await;
    let service = ServiceId::of_workload("any", &at.namespace, &at.kind, &at.name);
    let work = action_on(service, Remediation::RolloutRestart);
    let error = scene.executor().prepare(&work).await.unwrap_err();
    assert!(error.to_string().contains("is in progress"), "{error}");

    let promoted = json!({"status": {"stableRS": "new"}});
    scene
        .admin_objects()
        .patch_status(&at, &promoted, WriteMode::Commit)
        .await
        .unwrap();
    scene.execute_action("act-1", 1, &work).await;
    scene
        .executor()
        .fence(&work, FencingToken(2))
        .await
        .unwrap();
    let restarted = scene.actuator.get(&at).await.unwrap();
    assert!(
        restarted["spec"]["restartAt"].is_string() && rollout::is_started_by_picket(&restarted)
    );
    assert_eq!(restarted["spec"]["template"], template);
}
