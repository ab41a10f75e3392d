//! Runs the conformance suite of all executors in a real cluster, while its controllers work.

use super::*;
use crate::write::executor::resource_version;
use kube::api::WatchEvent;
use picket_core::ids::EntryId;
use picket_core::time::Timestamp;
use picket_executor_conformance::ExecutorFixture;
use std::cell::Cell;

const CONTAINER_NAME: &str = "app";

/// One action on a workload of its own.
struct LiveActionFixture {
    scene: Fixture,
    work: Work,
    /// The workload at the start of the test.
    initial: Value,
}

/// Returns whether the controller has nothing left to write to the status.
fn is_status_stable(workload: &Value) -> bool {
    let status = &workload["status"];
    let available = status
        .get("availableReplicas")
        .or(status.get("numberAvailable"));
    !rollout::is_in_progress(workload)
        && available.is_some_and(|pods| *pods == crate::read::strategy::desired_replicas(workload))
        && status["terminatingReplicas"].as_u64().unwrap_or(0) == 0
        && status["currentRevision"] == status["updateRevision"]
}

fn manifest(scene: &Fixture, memory: &str, replicas: u32) -> Value {
    let mut manifest = scene.manifest(memory, replicas);
    manifest["spec"]["template"]["spec"]["containers"][0]["name"] = json!(CONTAINER_NAME);
    manifest
}

impl LiveActionFixture {
    async fn create(mut scene: Fixture, number: u32, remediation: Remediation) -> Self {
        let (kind, namespace) = (scene.kind(), scene.service.namespace.clone());
        // The workload of the previous test is no longer needed.
        scene
            .request("DELETE", &kind.collection_path(Some(&namespace)))
            .await;
        let name = format!("case-{number}");
        scene.service = ServiceId::of_workload("real", &namespace, kind.as_str(), &name);
        let at = workload::ref_for_service(&scene.service);
        let mut initial = scene
            .admin_objects()
            .create(&at, &manifest(&scene, "64Mi", 1), WriteMode::Commit)
            .await
            .unwrap();
        // The cluster has no controller for Rollouts.
        if kind != Kind::Rollout {
            initial = scene.wait_until(is_status_stable).await;
        }
        if matches!(remediation, Remediation::Rollback { .. }) {
            scene
                .change_spec(manifest(&scene, "80Mi", 1)["spec"].take())
                .await;
            initial = scene.wait_until(is_status_stable).await;
        }
        Self {
            work: scene.action(remediation),
            scene,
            initial,
        }
    }
}

impl ExecutorFixture for LiveActionFixture {
    type Executor = RetryingExecutor;

    fn executor(&self) -> RetryingExecutor {
        RetryingExecutor(self.scene.clone())
    }

    fn act(&self) -> Work {
        self.work.clone()
    }

    async fn state(&self) -> Value {
        self.scene.workload().await["spec"].take()
    }

    /// Counts the changes of the spec in the server's history of the workload.
    async fn changes(&self) -> u64 {
        let (scene, mut last) = (&self.scene, self.initial.clone());
        let newest = resource_version(Some(&scene.workload().await));
        let (namespace, first) = (
            Some(&*scene.service.namespace),
            resource_version(Some(&last)),
        );
        let mut events = scene
            .admin_objects()
            .watch(scene.kind(), namespace, &first, ROLLOUT_TIMEOUT)
            .await
            .unwrap();
        let mut changes = 0;
        while resource_version(Some(&last)) != newest {
            if let WatchEvent::Modified(next) = events.next().await.unwrap().unwrap()
                && next["metadata"]["uid"] == last["metadata"]["uid"]
            {
                changes += u64::from(next["spec"] != last["spec"]);
                last = next;
            }
        }
        changes
    }

    async fn change_externally(&self) {
        self.scene
            .change_spec(manifest(&self.scene, "200Mi", 3)["spec"].take())
            .await;
    }
}

/// The executor with the retries that the actuator makes.
struct RetryingExecutor(Fixture);

impl RemediationExecutor for RetryingExecutor {
    async fn prepare(&self, work: &Work) -> PortResult<TargetSnapshot> {
        self.0.executor().prepare(work).await
    }

    async fn execute(
        &self,
        claim: &ClaimedAction,
        before: &TargetSnapshot,
        _now: Timestamp,
    ) -> PortResult<Receipt> {
        self.0.write(claim, before).await
    }

    async fn prove(
        &self,
        entry: &EntryId,
        token: FencingToken,
        work: &Work,
        before: &TargetSnapshot,
        now: Timestamp,
    ) -> PortResult<ActionEffectStatus> {
        self.0
            .executor()
            .prove(entry, token, work, before, now)
            .await
    }

    async fn fence(&self, work: &Work, token: FencingToken) -> PortResult<()> {
        self.0.executor().fence(work, token).await
    }

    /// Waits until the server's cache has the fence.
    async fn fence_all(&self, token: FencingToken) -> PortResult<Vec<String>> {
        let executor = self.0.executor();
        for attempt in 1..10 {
            match executor.fence_all(token).await {
                Err(PortError::Unavailable { .. }) => self.0.actuator.pause(attempt).await,
                answer => return answer,
            }
        }
        executor.fence_all(token).await
    }
}

/// Deleting a namespace is slow, so the tests share one. Only the last raises the cluster's fence.
async fn run_conformance_suite(name: &str, kind: Kind, remediation: Remediation) {
    let _alone = super::CLUSTER_FENCE.write().await;
    let scene = Fixture::create_real_namespace(&format!("suite-{name}"), kind).await;
    scene.install_crd(kind).await;
    let count = Cell::new(0);
    picket_executor_conformance::run_suite(|| {
        count.set(count.get() + 1);
        LiveActionFixture::create(scene.clone(), count.get(), remediation.clone())
    })
    .await;
    let fence = "/api/v1/namespaces/picket/serviceaccounts/actuator-fence";
    scene.request("DELETE", fence).await;
    scene.clean_up().await;
}

macro_rules! suites {
    ($($name:ident: $kind:ident, $remediation:expr;)*) => {
        mod in_a_real_cluster {
            use super::*;
            $(
                #[tokio::test]
                #[ignore = "runs on request, with a cluster: cargo xtask test --real-cluster"]
                async fn $name() {
                    run_conformance_suite(stringify!($name), Kind::$kind, $remediation).await;
                }
            )*
        }
    };
}

suites! {
    restart: Deployment, Remediation::RolloutRestart;
    rollback: Deployment, Remediation::Rollback { to_revision: 1 };
    scale_up: Deployment, Remediation::Scale { replicas: 2, from: 1 };
    scale_to_zero: Deployment, Remediation::Scale { replicas: 0, from: 1 };
    memory: Deployment, Remediation::SetMemoryLimit {
        container: CONTAINER_NAME.into(),
        limit_bytes: 128 << 20,
    };
    resources: Deployment, Remediation::SetResources {
        container: CONTAINER_NAME.into(),
        cpu_request_millicores: 50,
        memory_bytes: 48 << 20,
    };
    stateful_set: StatefulSet, Remediation::Rollback { to_revision: 1 };
    daemon_set: DaemonSet, Remediation::Rollback { to_revision: 1 };
    argo_rollout: Rollout, Remediation::Scale { replicas: 2, from: 1 };
}
