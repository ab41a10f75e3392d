//! Tests with the controllers of a cluster: always in a simulated one, and also in a real one if
//! `PICKET_TEST_KUBECONFIG` names an administrator's kubeconfig. The real cluster needs Picket's
//! manifests. The tests create their own namespaces there and delete them.

mod add_ons;
mod bounds;
mod conformance;
mod containment;
mod kinds;
mod quarantine;
mod real;
mod reverts;
mod status_updates;

use super::server_tests::SimulatedServer;
use crate::client::objects::{Kind, VersionedStore as _, WriteMode};
use crate::read::{rollout, workload};
use crate::write::stamp;
use crate::{ApiObjects, ObjectExecutor};
use axum::http::Request;
use futures::StreamExt as _;
use picket_core::action::Remediation;
use picket_core::claim::ClaimedAction;
use picket_core::ids::ServiceId;
use picket_core::outcome::Receipt;
use picket_core::ports::{
    ActionEffectStatus, PortError, PortResult, RemediationExecutor, TargetSnapshot,
};
use picket_core::proposal::Work;
use picket_core::scope::FencingToken;
use picket_executor_conformance::{
    ExecutorSteps as _, NOW, action_on, assert_refused, memory_limit, scale, signed_claim, undo_of,
};
use picket_loadtest::SimCluster;
use serde_json::{Value, json};
use std::assert_matches;
use std::sync::{Arc, Mutex};
use std::time::Duration;

const KUBECONFIG_ENV_VAR: &str = "PICKET_TEST_KUBECONFIG";
const APPLY_CONTENT_TYPE: &str = "application/apply-patch+yaml";
const JSON_CONTENT_TYPE: &str = "application/json";
const MEMORY_LIMIT_POINTER: &str = "/spec/template/spec/containers/0/resources/limits/memory";
const TIMEOUT_MS: u64 = 5000;
const ROLLOUT_TIMEOUT: Duration = Duration::from_secs(60);

/// A test that raises the cluster's fence runs alone, because it would stop the others.
static CLUSTER_FENCE: tokio::sync::RwLock<()> = tokio::sync::RwLock::const_new(());

/// A workload applied by the manager `helm`, with the clients that change it.
#[derive(Clone)]
struct Fixture {
    admin: kube::Client,
    actuator: ApiObjects,
    service: ServiceId,
    /// The simulated cluster, whose time the test must advance; `None` for a real one.
    simulated: Option<Arc<Mutex<SimCluster>>>,
    _unfenced: Option<Arc<tokio::sync::RwLockReadGuard<'static, ()>>>,
}

impl Fixture {
    async fn simulated(kind: Kind) -> Self {
        let (world, name) = match kind {
            Kind::StatefulSet => (SimulatedServer::with_mixed_workloads(), "stock"),
            _ => (SimulatedServer::new(), "cart"),
        };
        let cluster = world.cluster();
        let ids = cluster.lock().unwrap().service_ids();
        let mut service = ids
            .into_iter()
            .find(|id| id.workload_name() == name)
            .unwrap();
        if kind == Kind::DaemonSet {
            service = ServiceId::of_workload("east", &service.namespace, kind.as_str(), "agent");
        }
        let scene = Self {
            admin: world.admin_client(),
            actuator: world.objects("writes"),
            service,
            simulated: Some(cluster),
            _unfenced: None,
        };
        let (code, answer) = scene.apply("512Mi", true).await;
        assert!(matches!(code, 200 | 201), "{answer}");
        scene.wait_for_rollout().await;
        scene
    }

    fn namespaced_api_path(&self, group: &str, rest: &str) -> String {
        format!("{group}/namespaces/{}/{rest}", self.service.namespace)
    }

    fn manifest(&self, memory: &str, replicas: u32) -> Value {
        let (name, kind) = (self.service.workload_name(), self.kind());
        let container = json!({
            "name": name, "image": "registry.k8s.io/pause:3.10",
            "resources": {"limits": {"memory": memory}, "requests": {"memory": "16Mi"}},
        });
        let labels = json!({"app": name});
        let mut manifest = json!({
            "apiVersion": kind.api_version(), "kind": kind.as_str(), "metadata": {"name": name},
            "spec": {
                "selector": {"matchLabels": labels},
                "template": {"metadata": {"labels": labels}, "spec": {"containers": [container]}},
            },
        });
        if kind != Kind::DaemonSet {
            manifest["spec"]["replicas"] = json!(replicas);
        }
        manifest
    }

    /// Applies the workload as Helm 4 applies a chart.
    async fn apply(&self, memory: &str, force: bool) -> (u16, Value) {
        let (name, kind) = (self.service.workload_name(), self.kind());
        let manifest = self.manifest(memory, 4);
        let path = format!(
            "{}/{name}?fieldManager=helm&force={force}",
            kind.collection_path(Some(&self.service.namespace))
        );
        send_request(&self.admin, "PATCH", &path, APPLY_CONTENT_TYPE, &manifest).await
    }

    /// Sends a request without a body, as an administrator.
    async fn request(&self, method: &str, path: &str) -> (u16, Value) {
        send_request(&self.admin, method, path, JSON_CONTENT_TYPE, &Value::Null).await
    }

    async fn create(&self, path: &str, object: &Value) {
        let (code, answer) =
            send_request(&self.admin, "POST", path, JSON_CONTENT_TYPE, object).await;
        assert_eq!(code, 201, "{answer}");
    }

    /// Changes the workload as an administrator.
    async fn patch(&self, patch: Value) {
        let admin = self.admin_objects();
        let at = workload::ref_for_service(&self.service);
        admin.patch(&at, &patch, WriteMode::Commit).await.unwrap();
    }

    async fn pods(&self) -> Vec<Value> {
        let namespace = Some(self.service.namespace.as_str());
        self.actuator.list(Kind::Pod, namespace).await.unwrap()
    }

    fn kind(&self) -> Kind {
        Kind::from_name(&workload::ref_for_service(&self.service).kind).unwrap()
    }

    fn admin_objects(&self) -> ApiObjects {
        ApiObjects::new(self.admin.clone(), TIMEOUT_MS)
    }

    async fn assert_refused(&self, remediation: Remediation, reason: &str) {
        let work = self.action(remediation);
        assert_refused(&self.executor().prepare(&work).await, reason);
    }

    async fn workload(&self) -> Value {
        self.actuator
            .get(&workload::ref_for_service(&self.service))
            .await
            .unwrap()
    }

    /// Waits until the rollout is complete.
    async fn wait_for_rollout(&self) -> Value {
        self.wait_until(|workload| {
            unready_pods(workload) == 0 && !rollout::is_in_progress(workload)
        })
        .await
    }

    /// Waits until the controller has seen the newest spec and the condition holds.
    async fn wait_until(&self, holds: impl Fn(&Value) -> bool) -> Value {
        let admin = self.admin_objects();
        let done = async {
            loop {
                if let Some(cluster) = &self.simulated {
                    let mut cluster = cluster.lock().unwrap();
                    let next = cluster.store.now().plus_ms(1000);
                    cluster.advance(next);
                }
                let workload = self.workload().await;
                let is_seen =
                    workload["status"]["observedGeneration"] == workload["metadata"]["generation"];
                if is_seen && holds(&workload) {
                    return workload;
                }
                if self.simulated.is_none() {
                    let version = workload["metadata"]["resourceVersion"].as_str().unwrap();
                    let mut events = admin
                        .watch(
                            self.kind(),
                            Some(&self.service.namespace),
                            version,
                            ROLLOUT_TIMEOUT,
                        )
                        .await
                        .unwrap();
                    drop(events.next().await);
                }
            }
        };
        tokio::time::timeout(ROLLOUT_TIMEOUT, done)
            .await
            .expect("the rollout must finish before the timeout")
    }

    fn executor(&self) -> ObjectExecutor<ApiObjects> {
        ObjectExecutor::new(self.actuator.clone())
    }

    fn action(&self, remediation: Remediation) -> Work {
        action_on(self.service.clone(), remediation)
    }

    async fn execute_action(&self, entry: &str, token: u64, work: &Work) -> Receipt {
        let before = self.executor().prepare(work).await.unwrap();
        self.write(&signed_claim(entry, work, token), &before)
            .await
            .unwrap()
    }

    async fn act(&self, entry: &str, token: u64, remediation: Remediation) {
        let work = self.action(remediation);
        self.execute_action(entry, token, &work).await;
    }

    /// Executes the write as the actuator does, with a retry after each status update.
    async fn write(&self, claim: &ClaimedAction, before: &TargetSnapshot) -> PortResult<Receipt> {
        let (executor, mut target) = (self.executor(), before.clone());
        for conflicts in 1..=10 {
            let conflict = match executor.execute(claim, &target, NOW).await {
                Err(conflict @ PortError::Conflict { .. }) => conflict,
                answer => return answer,
            };
            target = executor
                .refresh(claim.work(), before, conflicts)
                .await?
                .ok_or(conflict)?;
        }
        panic!("{}: the status kept changing", claim.entry())
    }

    async fn clean_up(self) {
        if self.simulated.is_none() {
            let path = format!("/api/v1/namespaces/{}", self.service.namespace);
            self.request("DELETE", &path).await;
        }
    }
}

fn unready_pods(workload: &Value) -> u32 {
    let ready = ["/status/readyReplicas", "/status/numberReady"]
        .iter()
        .find_map(|field| crate::read::reader::count_at(workload, field));
    crate::read::strategy::desired_replicas(workload).abs_diff(ready.unwrap_or(0))
}

/// Returns a client for the kubeconfig, optionally with another token.
async fn client_from_kubeconfig(kubeconfig: &str, token: Option<String>) -> kube::Client {
    let read = kube::config::Kubeconfig::read_from(kubeconfig).unwrap();
    let mut config = kube::Config::from_custom_kubeconfig(read, &Default::default())
        .await
        .unwrap();
    config.default_retry = false;
    if let Some(token) = token {
        config.auth_info = kube::config::AuthInfo {
            token: Some(token.into()),
            ..Default::default()
        };
    }
    kube::Client::try_from(config).unwrap()
}

async fn send_request(
    client: &kube::Client,
    method: &str,
    path: &str,
    content_type: &str,
    body: &Value,
) -> (u16, Value) {
    let body = if body.is_null() {
        Vec::new()
    } else {
        body.to_string().into_bytes()
    };
    let request = Request::builder()
        .method(method)
        .uri(path)
        .header("content-type", content_type)
        .body(body.into())
        .unwrap();
    let response = client.send(request).await.unwrap();
    let code = response.status().as_u16();
    let text = response.into_body().collect_bytes().await.unwrap();
    (
        code,
        serde_json::from_slice(&text).unwrap_or_else(|_| json!(String::from_utf8_lossy(&text))),
    )
}

async fn fence_allows_later_actions(scene: &Fixture) {
    let executor = scene.executor();
    let restart = scene.action(Remediation::RolloutRestart);
    let before = executor.prepare(&restart).await.unwrap();
    executor.fence(&restart, FencingToken(5)).await.unwrap();
    let proof = executor
        .prove_as("act-1", &restart, 4, &before)
        .await
        .unwrap();
    assert_eq!(
        proof,
        ActionEffectStatus::Absence,
        "a fence must not be mistaken for a change of the workload"
    );
    scene.execute_action("act-2", 6, &restart).await;
    executor.fence(&restart, FencingToken(7)).await.unwrap();
    assert!(
        !rollout::is_in_progress_by_other_client(&scene.workload().await),
        "after a fence, the rollout must still be attributed to Picket"
    );
    let rolled_out = scene.wait_for_rollout().await;
    let cause = stamp::annotation_value(&rolled_out, "kubernetes.io/change-cause");
    assert!(cause.unwrap().ends_with("(act-2)"), "{rolled_out}");
}

async fn helm_and_kubectl_still_work(scene: &Fixture) {
    let limit = |deployment: &Value| deployment.pointer(MEMORY_LIMIT_POINTER).cloned().unwrap();
    scene.act("act-1", 11, memory_limit("cart", 768)).await;
    let made = scene.wait_for_rollout().await;
    assert_eq!(limit(&made), "768Mi");
    let (code, applied) = scene.apply("512Mi", false).await;
    assert_eq!(
        (code, limit(&applied)),
        (200, json!("512Mi")),
        "server-side apply must succeed without force after an action: {applied}"
    );
    scene.wait_for_rollout().await;

    let raise = scene.action(memory_limit("cart", 640));
    let receipt = scene.execute_action("act-2", 12, &raise).await;
    scene.wait_for_rollout().await;
    let undo = undo_of(&raise, &receipt);
    scene.execute_action("act-3", 13, &undo).await;
    assert_eq!(limit(&scene.wait_for_rollout().await), "512Mi");
    assert_eq!(
        scene.apply("600Mi", false).await.0,
        200,
        "server-side apply must succeed without force after an undo"
    );
    scene.wait_for_rollout().await;

    // This is the request of `kubectl rollout undo`: it restores the template and the annotations
    // of the previous revision, including the token.
    let sets = scene.namespaced_api_path("/apis/apps/v1", "replicasets");
    let (_, sets) = scene.request("GET", &sets).await;
    let is_older = |set: &&Value| set.pointer(MEMORY_LIMIT_POINTER) == Some(&json!("768Mi"));
    let mut sets = sets["items"].as_array().unwrap().iter();
    let older = sets.find(is_older).unwrap();
    let mut template = older["spec"]["template"].clone();
    let annotations = &older["metadata"]["annotations"];
    template["metadata"]["labels"]
        .as_object_mut()
        .unwrap()
        .remove("pod-template-hash");
    let undo = json!([{"op": "replace", "path": "/spec/template", "value": template},
        {"op": "replace", "path": "/metadata/annotations", "value": annotations}]);
    let path = scene.namespaced_api_path(
        "/apis/apps/v1",
        &format!("deployments/{}", scene.service.name),
    );
    let json_patch = "application/json-patch+json";
    let (code, undone) = send_request(&scene.admin, "PATCH", &path, json_patch, &undo).await;
    assert_eq!(code, 200, "{undone}");
    assert!(
        !rollout::is_started_by_picket(&undone),
        "`kubectl rollout undo` must not be attributed to Picket"
    );
    scene.wait_for_rollout().await;
    scene.act("act-4", 14, Remediation::RolloutRestart).await;
}

async fn action_creates_event(scene: &Fixture) {
    scene.act("act-1", 21, scale(4, 5)).await;
    let path = scene.namespaced_api_path("/api/v1", "events");
    let (_, events) = scene.request("GET", &path).await;
    let mut events = events["items"].as_array().unwrap().iter();
    let recorded = events
        .find(|event| event["reason"] == "PicketActed")
        .unwrap();
    let message = recorded["message"].as_str().unwrap();
    assert!(
        message.ends_with("from 4 to 5 replicas (act-1)"),
        "{message}"
    );
    assert_eq!(recorded["involvedObject"]["name"], "cart");
}

/// The server accepts these changes but would start no pods for them.
async fn refuses_rollouts_that_would_hang(scene: &Fixture) {
    let refused = async |remediation, reason| scene.assert_refused(remediation, reason).await;
    let range = json!({"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "team"}, "spec": {"limits": [{"type": "Container", "max": {"memory": "600Mi"}}]}});
    let path = scene.namespaced_api_path("/api/v1", "limitranges");
    scene.create(&path, &range).await;
    refused(memory_limit("cart", 700), "at most 600Mi").await;
    let with_notes = |length| json!({"metadata": {"annotations": {"notes": "x".repeat(length)}}});
    let full = 262_144 - 1500;
    scene.patch(with_notes(full)).await;
    scene.wait_for_rollout().await;
    let restart = scene.action(Remediation::RolloutRestart);
    let answer = scene.executor().prepare(&restart).await;
    assert!(
        answer.is_ok(),
        "the restart must be allowed while the namespace has room: {answer:?}"
    );
    scene.patch(with_notes(full + 1000)).await;
    scene.wait_for_rollout().await;
    refused(Remediation::RolloutRestart, "Too long").await;
    let paused = json!({"metadata": {"annotations": {"notes": null}}, "spec": {"paused": true}});
    scene.patch(paused).await;
    refused(Remediation::RolloutRestart, "it is paused").await;
}

macro_rules! scenes {
    ($($name:ident: $kind:ident, $scene:path;)*) => {
        $(mod $name {
            use super::*;

            #[tokio::test]
            async fn in_a_simulated_cluster() {
                $scene(&Fixture::simulated(Kind::$kind).await).await;
            }

            #[tokio::test]
            #[ignore = "runs on request, with a cluster: cargo xtask test --real-cluster"]
            async fn in_a_real_cluster() {
                let scene = Fixture::real(stringify!($name), Kind::$kind).await;
                $scene(&scene).await;
                scene.clean_up().await;
            }
        })*
    };
}

scenes! {
    deployment_fence: Deployment, fence_allows_later_actions;
    deployment_status: Deployment, status_updates::action_and_undo_land;
    deployment_tools: Deployment, helm_and_kubectl_still_work;
    deployment_event: Deployment, action_creates_event;
    deployment_refusals: Deployment, refuses_rollouts_that_would_hang;
    deployment_quarantine: Deployment, quarantine::spares_other_workloads_and_is_lifted;
    stateful_set_fence: StatefulSet, fence_allows_later_actions;
    stateful_set_status: StatefulSet, status_updates::action_and_undo_land;
    stateful_set_undo: StatefulSet, kinds::changes_reach_pods_and_are_undone;
    stateful_set_rollback: StatefulSet, kinds::rolls_back_stuck_release;
    stateful_set_strategy: StatefulSet, kinds::respects_partition_and_on_delete;
    daemon_set_fence: DaemonSet, fence_allows_later_actions;
    daemon_set_status: DaemonSet, status_updates::action_and_undo_land;
    daemon_set_undo: DaemonSet, kinds::changes_reach_pods_and_are_undone;
    daemon_set_rollback: DaemonSet, kinds::rolls_back_stuck_release;
    certificate: Deployment, add_ons::renews_without_access_to_secrets;
    argo_rollout: Deployment, add_ons::restarts_rollout_without_a_release;
}
