//! Tests an action when a controller updates the status between the read and the write.

use super::*;

impl Fixture {
    async fn delete_one_pod(&self) {
        let pods = self.pods().await;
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
        let (code, answer) = self.request("DELETE", &path).await;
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
    let raise = scene.action(memory_limit(scene.service.workload_name(), 768));
    let receipt = scene
        .execute_while_a_pod_is_deleted("act-1", 1, &raise)
        .await;
    let raised = scene.wait_for_rollout().await;
    assert_eq!(raised.pointer(MEMORY_LIMIT_POINTER).unwrap(), "768Mi");

    let undo = undo_of(&raise, &receipt);
    scene
        .execute_while_a_pod_is_deleted("act-2", 2, &undo)
        .await;
    let undone = scene.workload().await;
    assert_eq!(undone.pointer(MEMORY_LIMIT_POINTER).unwrap(), "512Mi");
    assert_eq!(undone["metadata"]["generation"], generation + 2);
}
