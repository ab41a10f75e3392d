//! Tests a containment under the admission policies of `quarantine.yaml`, which only a real API
//! server can evaluate.

use super::*;
use crate::write::executor::empty_object;
use picket_core::isolation::labels_of;
use picket_core::outcome::ObjectRef;
use picket_core::quarantine::{
    LABEL, REMOVED_LABELS_ANNOTATION, cluster_deny_policy_spec, deny_policy_spec,
};

const MANIFEST: &str =
    include_str!("../../../../../../deploy/helm/picket/manifests/quarantine.yaml");

impl Fixture {
    /// Binds the policies to this namespace only, because they refuse the remedy `quarantine`,
    /// which other tests use.
    async fn apply_quarantine_manifest(&self) {
        for mut object in serde_saphyr::from_multiple::<Value>(MANIFEST).unwrap() {
            if object["spec"]["policyName"].is_string() {
                let own = json!({"kubernetes.io/metadata.name": self.service.namespace});
                object["spec"]["matchResources"] =
                    json!({"namespaceSelector": {"matchLabels": own}});
            }
            let text = |pointer| object.pointer(pointer).and_then(Value::as_str).unwrap();
            let plural = (text("/kind").to_lowercase() + "s").replace("policys", "policies");
            let (version, name) = (text("/apiVersion"), text("/metadata/name"));
            let path = format!("/apis/{version}/{plural}/{name}?fieldManager=test&force=true");
            let (code, answer) =
                send_request(&self.admin, "PATCH", &path, APPLY_CONTENT_TYPE, &object).await;
            assert!(matches!(code, 200 | 201), "{answer}");
        }
    }

    /// Tries the write until the server's caches have the policy, and it refuses for this reason.
    pub(super) async fn wait_for_refusal(&self, at: &ObjectRef, mut body: Value, reason: &str) {
        body["metadata"]["annotations"][stamp::FENCING_TOKEN] = json!("1000");
        let mut answer = Ok(Value::Null);
        for attempt in 1..60 {
            answer = match body.get("kind") {
                Some(_) => self.actuator.create(at, &body, WriteMode::DryRun).await,
                None => self.actuator.patch(at, &body, WriteMode::DryRun).await,
            };
            if matches!(&answer, Err(PortError::Refused { why, .. }) if why.contains(reason)) {
                return;
            }
            self.actuator.pause(attempt).await;
        }
        panic!("{body} must be refused with `{reason}`: {answer:?}");
    }

    async fn refuses_other_policies(&self) {
        let (namespace, name) = (self.service.namespace.as_str(), "picket-quarantine.other");
        let local = Kind::NetworkPolicy.object_ref(namespace, name);
        let global = Kind::ClusterNetworkPolicy.object_ref("", name);
        let (mut open, denying) = (
            deny_policy_spec("cart"),
            cluster_deny_policy_spec(namespace, "cart"),
        );
        let (mut accepting, mut broad) = (denying.clone(), denying);
        open["egress"] = json!([{"ports": [{"port": 53}]}]);
        accepting["ingress"][0]["action"] = json!("Accept");
        broad["subject"] = json!({"namespaces": {}});
        let foreign = Kind::NetworkPolicy.object_ref(namespace, "default-deny");
        for (at, spec, reason) in [
            (&local, open, "allow nothing"),
            (&local, json!({"podSelector": {}}), "select only pods"),
            (&global, accepting, "allow nothing"),
            (&global, broad, "select only pods"),
            (&foreign, deny_policy_spec("cart"), "name starts with"),
        ] {
            let mut policy = empty_object(at);
            policy["spec"] = spec;
            self.wait_for_refusal(at, policy, reason).await;
        }
    }

    async fn refuses_other_pod_changes(&self, pod: &ObjectRef) {
        let record = json!({REMOVED_LABELS_ANNOTATION: r#"{"admin":"yes"}"#});
        let only_metadata = "only labels and annotations";
        for metadata in [
            json!({"labels": {"admin": "yes"}}),
            json!({"labels": {"admin": "yes", LABEL: null}}),
            json!({"labels": {"app": null, LABEL: "other"}}),
            json!({"labels": {LABEL: "cart"}, "annotations": record}),
        ] {
            let patch = json!({"metadata": metadata});
            self.wait_for_refusal(pod, patch, "only sets").await;
        }
        let patch = json!({"metadata": {"annotations": {"team": "a"}}});
        self.wait_for_refusal(pod, patch, "its own annotations")
            .await;
        let patch = json!({"metadata": {"finalizers": ["picket.dev/keep"]}});
        self.wait_for_refusal(pod, patch, only_metadata).await;
        let mut patch = json!({"spec": self.actuator.get(pod).await.unwrap()["spec"]});
        patch["spec"]["containers"][0]["image"] = json!("other");
        self.wait_for_refusal(pod, patch, only_metadata).await;
    }
}

#[tokio::test]
#[ignore = "runs on request, with a cluster: cargo xtask test --real-cluster"]
async fn in_a_real_cluster() {
    let scene = Fixture::with_real_namespace("containment", Kind::Deployment).await;
    scene.apply_quarantine_manifest().await;
    scene.install_crd(Kind::ClusterNetworkPolicy).await;
    assert_eq!(scene.apply("512Mi", false).await.0, 201);
    scene.wait_until(|own| own["status"]["replicas"] == 4).await;
    scene.refuses_other_policies().await;
    let original = scene.pods().await.remove(0);
    let pod = original["metadata"]["name"].as_str().unwrap().to_owned();
    let at = Kind::Pod.object_ref(&scene.service.namespace, &pod);
    scene.refuses_other_pod_changes(&at).await;

    let mut undos = Vec::new();
    let steps = [false, true].map(|cluster_wide| Remediation::DenyTraffic { cluster_wide });
    for (token, step) in (1..).zip(
        steps
            .into_iter()
            .chain([Remediation::QuarantinePod { pod }]),
    ) {
        let work = scene.action(step);
        let receipt = scene.execute_action("act", token, &work).await;
        scene
            .executor()
            .fence(&work, FencingToken(token + 1))
            .await
            .unwrap();
        undos.push(undo_of(&work, &receipt));
    }
    for attempt in 1.. {
        let is_released =
            scene.actuator.get(&at).await.unwrap()["metadata"]["ownerReferences"].is_null();
        if is_released && scene.pods().await.len() == 5 {
            break;
        }
        assert!(attempt < 60, "the ReplicaSet must replace the pod");
        scene.actuator.pause(attempt).await;
    }
    scene.refuses_other_pod_changes(&at).await;

    for (token, undo) in (11..).zip(undos.iter().rev()) {
        let receipt = scene.execute_action("undo", token, undo).await;
        // The ReplicaSet now has one pod too many, and may delete this one.
        if receipt.object == at {
            for (key, value) in labels_of(&original) {
                assert_eq!(
                    receipt.after[&crate::write::quarantine::label_pointer(&key)],
                    value
                );
            }
        } else if receipt.object.namespace.is_empty() {
            let leftover = crate::Leftover::LiftedQuarantine;
            let admin = scene.admin_objects();
            admin
                .revert_leftover(&receipt.object, leftover)
                .await
                .unwrap();
        }
    }
    scene.clean_up().await;
}
