//! Tests with the controllers of StatefulSets and DaemonSets.

use super::*;
use crate::KubernetesReader;
use picket_core::facts::ServiceFacts;
use picket_core::ports::{ClusterReader as _, Readings};

impl Fixture {
    pub(super) async fn change_spec(&self, spec: Value) {
        self.patch(json!({"spec": spec})).await;
    }

    async fn read_service_facts(&self) -> (ServiceFacts, Readings) {
        let reader = KubernetesReader::new(self.service.cluster.clone(), self.admin_objects())
            .limited_to_namespaces(vec![self.service.namespace.clone()]);
        let all = reader
            .read(&Default::default(), &Default::default())
            .await
            .unwrap();
        let (_, facts, readings) = all
            .into_iter()
            .find(|(id, ..)| *id == self.service)
            .unwrap();
        (facts, readings)
    }

    async fn assert_pod_limits(&self, expected: &str) {
        let workload = self.wait_for_rollout().await;
        let pods = self.pods().await;
        let mut limits: Vec<_> = pods
            .iter()
            .filter(|pod| crate::read::reader::is_owned_by(pod, &workload))
            .map(|pod| &pod["spec"]["containers"][0]["resources"]["limits"]["memory"])
            .collect();
        limits.dedup();
        assert_eq!(limits, [expected]);
    }
}

fn updated_pods(workload: &Value) -> Option<u64> {
    let status = &workload["status"];
    status["updatedReplicas"]
        .as_u64()
        .or(status["updatedNumberScheduled"].as_u64())
}

pub(super) async fn changes_reach_pods_and_are_undone(scene: &Fixture) {
    let (facts, readings) = scene.read_service_facts().await;
    assert_eq!(
        (facts.ready, facts.kept_ready, facts.foreign_rollout),
        (facts.desired, Some(facts.desired - 1), false)
    );
    let raise = scene.action(memory_limit(&readings.container.unwrap(), 768));
    let receipt = scene.execute_action("act-1", 1, &raise).await;
    scene.assert_pod_limits("768Mi").await;
    let undo = undo_of(&raise, &receipt);
    scene.execute_action("act-2", 2, &undo).await;
    scene.assert_pod_limits("512Mi").await;
    assert_eq!(
        scene.apply("600Mi", false).await.0,
        200,
        "server-side apply must succeed without force"
    );

    let at = workload::ref_for_service(&scene.service);
    for (client, token, is_refused) in [
        (scene.actuator.clone(), "1", true),
        (scene.admin_objects(), "99", false),
    ] {
        assert_eq!(
            crate::write::fences::is_token_refused(&client, &at, json!(token)).await,
            Ok(is_refused)
        );
    }
}

pub(super) async fn rolls_back_stuck_release(scene: &Fixture) {
    let good = scene.workload().await["spec"]["template"].take();
    // No pod of this release is ever scheduled. A node selector would remove a DaemonSet's pods.
    scene
        .change_spec(json!({"template": {"spec": {"schedulerName": "absent"}}}))
        .await;
    scene
        .wait_until(|workload| updated_pods(workload) == Some(1) && unready_pods(workload) == 1)
        .await;
    let (facts, readings) = scene.read_service_facts().await;
    assert_eq!(facts.disrupted_by_others, 1);
    let (_, to_revision) = readings.revision.unwrap();
    let rollback = Remediation::Rollback { to_revision };
    scene.act("act-1", 1, rollback).await;
    if scene.kind() == Kind::StatefulSet {
        scene.wait_until(|set| updated_pods(set) == Some(3)).await;
        let (_, readings) = scene.read_service_facts().await;
        let pod = readings.circumstances.blocking_pod.unwrap();
        assert_eq!(pod, format!("{}-3", scene.service.workload_name()));
        scene
            .assert_refused(Remediation::RolloutRestart, &format!("delete pod {pod}"))
            .await;
        let path = scene.namespaced_api_path("/api/v1", &format!("pods/{pod}"));
        scene.request("DELETE", &path).await;
    }
    assert_eq!(scene.wait_for_rollout().await["spec"]["template"], good);
}

pub(super) async fn respects_partition_and_on_delete(scene: &Fixture) {
    let canary = json!({
        "updateStrategy": {"rollingUpdate": {"partition": 3}},
        "template": {"metadata": {"annotations": {"release": "2"}}},
    });
    scene.change_spec(canary).await;
    assert_eq!(updated_pods(&scene.wait_for_rollout().await), Some(1));
    scene
        .assert_refused(
            Remediation::RolloutRestart,
            "3 of its pods would not change",
        )
        .await;
    let (_, to_revision) = scene.read_service_facts().await.1.revision.unwrap();
    let rollback = Remediation::Rollback { to_revision };
    scene.act("act-1", 1, rollback).await;
    scene
        .wait_until(|set| updated_pods(set) == Some(4) && unready_pods(set) == 0)
        .await;

    scene
        .change_spec(json!({"updateStrategy": {"type": "OnDelete", "rollingUpdate": null}}))
        .await;
    scene
        .assert_refused(Remediation::RolloutRestart, "OnDelete")
        .await;
    scene.act("act-2", 2, scale(4, 5)).await;
    assert_eq!(scene.wait_for_rollout().await["status"]["readyReplicas"], 5);
}
