//! Tests which executor handles an action, and that later steps use the same one.

use crate::controllers::{allowing, automatic_application};
use crate::delivery::MockController;
use crate::repository::{ScaleSteps as _, TestRepository, cart_manifest, scale_action};
use picket_core::action::Remediation;
use picket_core::claim::ClaimedAction;
use picket_core::ids::{EntryId, ServiceId};
use picket_core::outcome::{ObjectRef, Receipt};
use picket_core::ports::{
    ActionEffectStatus, PortError, PortResult, RemediationExecutor, TargetInspector, TargetSnapshot,
};
use picket_core::preview::STEP_DRY_RUN;
use picket_core::proposal::Work;
use picket_core::scope::FencingToken;
use picket_core::time::Timestamp;
use picket_executor_conformance::{
    ExecutorSteps as _, action_on, assert_refused, cart_action, renew_certificate, scale,
    shop_action, undo_of,
};
use picket_gitops::{ControllerKind, Route, RoutingExecutor};
use serde_json::{Value, json};
use std::sync::Mutex;

/// A mock of the Kubernetes executor that records its calls.
pub struct MockClusterExecutor {
    /// The pod template of the revision to roll back to.
    revision: Value,
    pub owners: Vec<Value>,
    /// The objects that the steps of a restore name.
    pub objects: Vec<Value>,
    prepares: PortResult<Value>,
    /// The role can read the target, but not write it.
    is_read_only: bool,
    fences: PortResult<()>,
    calls: Mutex<Vec<&'static str>>,
}

impl MockClusterExecutor {
    pub fn new(prepares: PortResult<Value>) -> Self {
        Self {
            revision: Value::Null,
            owners: Vec::new(),
            objects: Vec::new(),
            prepares,
            is_read_only: false,
            fences: Ok(()),
            calls: Mutex::default(),
        }
    }

    fn target_ref() -> ObjectRef {
        ObjectRef {
            kind: "Deployment".into(),
            namespace: "shop".into(),
            name: "cart".into(),
        }
    }

    fn record_call(&self, what: &'static str) {
        self.calls.lock().unwrap().push(what);
    }
}

impl TargetInspector for MockClusterExecutor {
    async fn delivery_objects(&self) -> PortResult<Vec<Value>> {
        Ok(self.owners.clone())
    }

    async fn workloads(&self) -> PortResult<Vec<Value>> {
        Ok(self.objects.clone())
    }

    async fn inspect(&self, work: &Work) -> PortResult<TargetSnapshot> {
        let target = self.prepares.clone()?;
        if let [step] = work.action().remediation.steps() {
            let (kind, name) = (&step.object.kind, &step.object.name);
            let mut objects = self.objects.iter();
            let target =
                objects.find(|one| one["kind"] == *kind && one["metadata"]["name"] == *name);
            let run =
                json!({"before": {"field": 2}, "after": {"field": 1}, "digest": step.digest()});
            return Ok(TargetSnapshot {
                object: work.action().objects().remove(0),
                resource_version: "12".into(),
                token: None,
                content: json!({ "target": target, STEP_DRY_RUN: run }),
            });
        }
        Ok(TargetSnapshot {
            object: Self::target_ref(),
            resource_version: "12".into(),
            token: None,
            content: json!({ "target": target, "template": self.revision }),
        })
    }
}

impl RemediationExecutor for MockClusterExecutor {
    async fn prepare(&self, work: &Work) -> PortResult<TargetSnapshot> {
        self.record_call("prepare");
        if self.is_read_only {
            return Err(forbidden_error());
        }
        self.inspect(work).await
    }

    async fn execute(
        &self,
        _: &ClaimedAction,
        before: &TargetSnapshot,
        _: Timestamp,
    ) -> PortResult<Receipt> {
        self.record_call("execute");
        Ok(Receipt {
            object: before.object.clone(),
            ..Receipt::default()
        })
    }

    async fn prove(
        &self,
        _: &EntryId,
        _: FencingToken,
        _: &Work,
        _: &TargetSnapshot,
        _: Timestamp,
    ) -> PortResult<ActionEffectStatus> {
        self.record_call("prove");
        Ok(ActionEffectStatus::Absence)
    }

    async fn fence(&self, _: &Work, _: FencingToken) -> PortResult<()> {
        self.record_call("fence");
        self.fences.clone()
    }

    async fn fence_all(&self, _: FencingToken) -> PortResult<Vec<String>> {
        self.record_call("fence_all");
        Ok(Vec::new())
    }
}

fn routed_executor(
    repository: &TestRepository,
    route: Route,
    cluster: MockClusterExecutor,
) -> RoutingExecutor<MockClusterExecutor> {
    let mut settings = repository.settings();
    settings.entries[0].route = route;
    RoutingExecutor::new(cluster, repository.executor_with(&settings, "state"))
}

/// Returns an executor whose cluster gives this answer about the target.
pub fn routed(
    repository: &TestRepository,
    route: Route,
    target: PortResult<Value>,
) -> RoutingExecutor<MockClusterExecutor> {
    routed_executor(repository, route, MockClusterExecutor::new(target))
}

fn unavailable_error() -> PortError {
    PortError::Unavailable {
        what: "the API".into(),
        why: "away".into(),
    }
}

fn forbidden_error() -> PortError {
    PortError::missing_permission(
        "Deployment shop/cart",
        "the actuator's credentials do not allow `patch`",
    )
}

fn recorded_calls(executor: &RoutingExecutor<MockClusterExecutor>) -> Vec<&'static str> {
    executor.kubernetes_executor().calls.lock().unwrap().clone()
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn git_route_only_reads_the_cluster() {
    let repository = TestRepository::new();
    let executor = routed(&repository, Route::Git, Ok(json!({})));
    let before = executor.prepare_scale().await.unwrap();
    assert_eq!(before.object.kind, "git/Deployment");
    let receipt = executor.execute_scale(&before).await.unwrap();
    assert_eq!(
        executor.prove_scale(&before).await.unwrap(),
        ActionEffectStatus::Effect(receipt.clone())
    );
    let undo = undo_of(&scale_action(5), &receipt);
    executor.apply("act-2", &undo, 8).await;
    assert_eq!(repository.cart(), cart_manifest(2, 3));
    assert_eq!(recorded_calls(&executor), ["prepare"]);
    executor.fence_all(FencingToken(20)).await.unwrap();
    assert_eq!(recorded_calls(&executor), ["prepare", "fence_all"]);
    let message = repository.commit_message("main");
    assert!(
        message.contains("ns:east/shop 20"),
        "the fence must also be committed to git"
    );
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn falls_back_to_git_if_forbidden_or_managed() {
    let free = json!({"metadata": {"labels": {"app": "shop"}}});
    let labelled = json!({"metadata": {"labels": {"app.kubernetes.io/instance": "shop"}}});
    let managed = json!({"metadata": {"annotations": {"argocd.argoproj.io/tracking-id": "shop:apps/Deployment:shop/cart"}}});
    for (answer, in_git) in [
        (Ok(free), false),
        (Ok(managed), true),
        (Ok(labelled), true),
        (Err(forbidden_error()), true),
    ] {
        let repository = TestRepository::new();
        let executor = routed(&repository, Route::Fallback, answer);
        let before = executor.prepare_scale().await.unwrap();
        let receipt = executor.execute_scale(&before).await.unwrap();
        executor.prove_scale(&before).await.unwrap();
        let undo = undo_of(&scale_action(5), &receipt);
        executor.prepare(&undo).await.unwrap();
        executor.fence(&undo, FencingToken(30)).await.unwrap();
        let expected: &[&str] = if in_git {
            &["prepare"]
        } else {
            &["prepare", "execute", "prove", "prepare", "fence"]
        };
        assert_eq!(recorded_calls(&executor), expected);
        assert_eq!(
            repository.cart(),
            cart_manifest(2, if in_git { 5 } else { 3 })
        );
    }
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn other_errors_do_not_fall_back() {
    let repository = TestRepository::new();
    let refusal = PortError::refused("x", "it has 7 replicas, but had 3");
    for error in [refusal, unavailable_error()] {
        let executor = routed(&repository, Route::Fallback, Err(error.clone()));
        assert_eq!(executor.prepare_scale().await, Err(error));
    }
    let executor = routed(&repository, Route::Fallback, Err(forbidden_error()));
    let restart = shop_action("pay", Remediation::RolloutRestart);
    let answer = executor.prepare(&restart).await;
    assert_refused(&answer, "no manifest");
    assert_refused(&answer, "direct write is not possible");
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn fences_every_possible_route() {
    let repository = TestRepository::new();
    let mut cluster = MockClusterExecutor::new(Err(forbidden_error()));
    cluster.fences = Err(forbidden_error());
    let routed_there = routed_executor(&repository, Route::Fallback, cluster);
    routed_there
        .fence(&scale_action(5), FencingToken(9))
        .await
        .unwrap();
    assert_eq!(recorded_calls(&routed_there), ["fence"]);
    assert!(repository.commit_message("main").contains("ns:east/shop 9"));
    drop(routed_there);
    let mut cluster = MockClusterExecutor::new(Ok(json!({})));
    cluster.fences = Err(unavailable_error());
    let away = routed_executor(&repository, Route::Fallback, cluster);
    assert!(
        away.fence(&scale_action(5), FencingToken(9)).await.is_err(),
        "the fence must fail if the cluster, which the action may have used, is down"
    );
    let elsewhere = action_on(
        ServiceId::new("east", "pay", "pay"),
        Remediation::RolloutRestart,
    );
    assert_eq!(
        away.prepare(&elsewhere).await.unwrap().object,
        MockClusterExecutor::target_ref(),
        "a namespace without a GitOps entry must use the Kubernetes API"
    );
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn git_route_respects_cluster_preconditions() {
    let repository = TestRepository::new();
    for (remediation, why) in [
        (scale(3, 5), "an autoscaler sets its replicas"),
        (
            Remediation::Quarantine,
            "its selector also matches other pods",
        ),
    ] {
        let work = cart_action(remediation);
        let prepare = async |error| {
            let executor = routed(&repository, Route::Git, Err(error));
            executor.prepare(&work).await
        };
        let refusal = PortError::refused("cart", why);
        assert_eq!(prepare(refusal.clone()).await, Err(refusal));
        prepare(forbidden_error()).await.expect(why);
    }
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn recognises_label_tracking_without_a_manifest() {
    let mut mock = MockController::start(ControllerKind::ArgoCd).await;
    let restart = shop_action("pay", Remediation::RolloutRestart);
    mock.settings.entries[0].route = Route::Fallback;
    mock.settings.entries[0].controller.namespace = "team".into();
    for (setting, key, value, is_tracked) in [
        ("", "app.kubernetes.io/instance", "shop", true),
        ("", "app.kubernetes.io/instance", "team_shop", true),
        ("", "app.kubernetes.io/instance", "a-helm-release", false),
        ("", "argocd.argoproj.io/instance", "other", true),
        ("example.com/app", "example.com/app", "shop", true),
    ] {
        mock.settings.entries[0].controller.tracking_label = setting.into();
        let executor = RoutingExecutor::new(
            MockClusterExecutor::new(Ok(json!({"metadata": {"labels": {key: value}}}))),
            mock.executor(),
        );
        match executor.prepare(&restart).await {
            Ok(before) if !is_tracked => {
                assert_eq!(before.object, MockClusterExecutor::target_ref())
            }
            Err(error) if is_tracked => assert!(error.to_string().contains("Argo CD"), "{error}"),
            other => panic!("{key}={value}: {other:?}"),
        }
    }
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn stateful_set_is_not_confused_with_deployment_of_same_name() {
    let repository = TestRepository::new();
    for route in [Route::Git, Route::Fallback] {
        let managed = json!({"metadata": {"labels": {"kustomize.toolkit.fluxcd.io/name": "a"}}});
        let restart = shop_action("StatefulSet/cart", Remediation::RolloutRestart);
        let error = routed(&repository, route, Ok(managed))
            .prepare(&restart)
            .await
            .unwrap_err();
        assert!(error.to_string().contains("no manifest"), "{error}");
    }
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn rolls_back_to_the_proposed_revision() {
    for (route, is_read_only) in [
        (Route::Git, false),
        (Route::Git, true),
        (Route::Fallback, true),
    ] {
        let repository = TestRepository::new();
        repository.commit_cart(&cart_manifest(3, 3));
        let with_revision = |image: &str| {
            let containers =
                ["proxy:1", image].map(|name| json!({"image": format!("registry.local/{name}")}));
            let mut cluster = MockClusterExecutor::new(Ok(json!({})));
            cluster.revision = json!({"spec": {"containers": containers}});
            cluster.is_read_only = is_read_only;
            routed_executor(&repository, route, cluster)
        };
        let rollback = shop_action("cart", Remediation::Rollback { to_revision: 1 });
        let error = with_revision("cart:v0")
            .prepare(&rollback)
            .await
            .unwrap_err();
        assert!(error.to_string().contains("fits the revision"), "{error}");
        let executor = with_revision("cart:v1");
        executor.apply("act-1", &rollback, 7).await;
        assert_eq!(repository.cart(), cart_manifest(1, 3), "{route:?}");
    }
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn renews_git_managed_certificate_through_kubernetes_api() {
    let repository = TestRepository::new();
    let managed = json!({"metadata": {"labels": {"kustomize.toolkit.fluxcd.io/name": "a"}}});
    let executor = routed(&repository, Route::Fallback, Ok(managed));
    let renewal = cart_action(renew_certificate("cart-tls"));
    assert_eq!(
        executor.prepare(&renewal).await.unwrap().object,
        MockClusterExecutor::target_ref()
    );
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn refuses_if_git_has_another_value_than_the_cluster() {
    let repository = TestRepository::new();
    let live = json!({"spec": {"replicas": 2}});
    let executor = routed(&repository, Route::Git, Ok(live));
    let error = executor.prepare_scale().await.unwrap_err().to_string();
    let expected = "git has 3 for /spec/replicas, but the cluster has 2";
    assert!(error.contains(expected), "{error}");
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn a_branch_that_is_down_delays_only_the_fence_of_its_own_push() {
    let repository = TestRepository::new();
    let executor = routed(&repository, Route::Git, Ok(json!({})));
    std::fs::remove_dir_all(repository.bare_path()).unwrap();
    executor.fence_all(FencingToken(9)).await.unwrap();
    let error = executor
        .fence(&scale_action(5), FencingToken(9))
        .await
        .unwrap_err();
    assert!(error.to_string().contains("branch main of"), "{error}");
    assert_eq!(recorded_calls(&executor), ["fence_all", "fence"]);
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn commits_only_for_an_owner_that_would_deploy_the_commit() {
    let repository = TestRepository::new();
    repository.git_bare(&["tag", "v1", "main"]);
    let settings = allowing(&[repository.url()]);
    let tracked = json!({"metadata": {"annotations": {"argocd.argoproj.io/tracking-id": "shop:apps/Deployment:shop/cart"}}});
    let (in_git, direct) = ("git/Deployment", "\"Deployment");
    let revision = "/spec/source/targetRevision";
    let (other, west) = ("https://other.test/deploy", "https://west.test");
    for (pointer, value, expected) in [
        (revision, json!("HEAD"), in_git),
        (revision, json!("v1"), "pinned to the revision v1"),
        ("/spec/syncPolicy", json!({}), "no automatic sync"),
        ("/spec/source/repoURL", json!(other), direct),
        ("/spec/destination/server", json!(west), direct),
        ("/status/resources", json!([]), direct),
    ] {
        let mut owner = automatic_application(&repository);
        *owner.pointer_mut(pointer).unwrap() = value;
        let cluster = MockClusterExecutor {
            owners: vec![owner],
            ..MockClusterExecutor::new(Ok(tracked.clone()))
        };
        let executor = RoutingExecutor::new(cluster, repository.executor_with(&settings, "state"));
        let answer = executor
            .prepare_scale()
            .await
            .map(|before| before.object.kind);
        assert!(
            format!("{answer:?}").contains(expected),
            "{pointer}: {answer:?}"
        );
    }
}
