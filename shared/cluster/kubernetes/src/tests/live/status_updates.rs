//! Tests an action when a controller updates the status between the read and the write.

use super::*;

const MEMORY_LIMIT_POINTER: &str = "/spec/template/spec/containers/0/resources/limits/memory";

impl Fixture {
    async fn delete_one_pod(&self) {
        let pods = self
            .actuator
            .list(Kind::Pod, Some(&self.service.namespace))
            .await
            .unwrap();
        let pod = pods
            .iter()
            .map(|pod| &pod["metadata"])
            .filter(|pod| pod["deletionTimestamp"].is_null())
            .find(|pod| pod["labels"]["app"] == self.service.workload_name())
            .unwrap();
        let path = self.namespaced_api_path(
            "/api/v1",
            &format!("pods/{}", pod["name"].as_str().unwrap()),
        );
        let (code, answer) = send_request(
            &self.admin,
            "DELETE",
            &path,
            JSON_CONTENT_TYPE,
            &Value::Null,
        )
        .await;
        assert_eq!(code, 200, "{answer}");
    }

    async fn execute_while_a_pod_is_deleted(
        &self,
        entry: &str,
        token: u64,
        work: &Work,
    ) -> Receipt {
        let before = self.executor().prepare(work).await.unwrap();
        self.delete_one_pod().await;
        self.wait_until(|now| now["metadata"]["resourceVersion"] != before.resource_version)
            .await;
        let receipt = self
            .write(&signed_claim(entry, work, token), &before)
            .await
            .unwrap();
        assert_ne!(receipt.resource_version_before, before.resource_version);
        receipt
    }
}

pub(super) async fn action_and_undo_land(scene: &Fixture) {
    let generation = scene.workload().await["metadata"]["generation"]
        .as_u64()
        .unwrap();
    let raise = scene.action_on_workload(Remediation::SetMemoryLimit {
        container: scene.service.workload_name().into(),
        limit_bytes: 768 << 20,
    });
    let receipt = scene
        .execute_while_a_pod_is_deleted("act-1", 1, &raise)
        .await;
    assert_eq!(
        scene
            .wait_for_rollout()
            .await
            .pointer(MEMORY_LIMIT_POINTER)
            .unwrap(),
        "768Mi"
    );

    let action = raise.action().clone();
    scene
        .execute_while_a_pod_is_deleted("act-2", 2, &Work::Undo { action, receipt })
        .await;
    let undone = scene.workload().await;
    assert_eq!(undone.pointer(MEMORY_LIMIT_POINTER).unwrap(), "512Mi");
    assert_eq!(undone["metadata"]["generation"], generation + 2);
}
