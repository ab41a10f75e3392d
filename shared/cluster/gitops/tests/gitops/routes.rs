//! Tests which executor handles an action, and that later steps use the same one.

use crate::delivery::{application, start_mock_controller};
use crate::repository::{
    CART_MANIFEST_PATH, TestRepository, action_on_service, cart_manifest, scale_action,
};
use picket_core::action::{Action, Remediation};
use picket_core::claim::ClaimedAction;
use picket_core::ids::{EntryId, ServiceId};
use picket_core::outcome::{ObjectRef, Receipt};
use picket_core::ports::{
    ActionEffectStatus, PortError, PortResult, RemediationExecutor, TargetInspector, TargetSnapshot,
};
use picket_core::proposal::Work;
use picket_core::scope::FencingToken;
use picket_core::time::Timestamp;
use picket_executor_conformance::ExecutorSteps as _;
use picket_gitops::{ControllerKind, GitOpsSettings, Merger, Repository, Route, RoutingExecutor};
use serde_json::{Value, json};
use std::sync::Mutex;

/// A mock of the Kubernetes executor that records its calls.
pub struct MockClusterExecutor {
    /// The pod template of the revision to roll back to.
    revision: Value,
    pub owners: Vec<Value>,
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

    async fn inspect(&self, _: &Work) -> PortResult<TargetSnapshot> {
        let target = self.prepares.clone()?;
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

pub fn routed_executor(
    repository: &TestRepository,
    route: Route,
    cluster: MockClusterExecutor,
) -> RoutingExecutor<MockClusterExecutor> {
    let mut settings = repository.settings();
    settings.entries[0].route = route;
    RoutingExecutor::new(cluster, repository.executor_with(&settings, "state"))
}

fn forbidden_error() -> PortError {
    PortError::missing_permission(
        "Deployment shop/cart",
        "the actuator's credentials do not allow `patch`",
    )
}

fn recorded_calls(routed: &RoutingExecutor<MockClusterExecutor>) -> Vec<&'static str> {
    routed.kubernetes_executor().calls.lock().unwrap().clone()
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn git_route_only_reads_the_cluster() {
    let repository = TestRepository::new();
    let routed = routed_executor(
        &repository,
        Route::Git,
        MockClusterExecutor::new(Ok(json!({}))),
    );
    let before = routed.prepare(&scale_action(5)).await.unwrap();
    assert_eq!(before.object.kind, "git/Deployment");
    let receipt = routed
        .execute_first(&scale_action(5), &before)
        .await
        .unwrap();
    assert_eq!(
        routed.prove_first(&scale_action(5), &before).await.unwrap(),
        ActionEffectStatus::Effect(receipt.clone())
    );
    let undo = Work::Undo {
        action: scale_action(5).action().clone(),
        receipt,
    };
    routed.apply("act-2", &undo, 8).await;
    assert_eq!(
        repository.read_file(CART_MANIFEST_PATH).unwrap(),
        cart_manifest(2, 3)
    );
    assert_eq!(recorded_calls(&routed), ["prepare"]);
    routed.fence_all(FencingToken(20)).await.unwrap();
    assert_eq!(recorded_calls(&routed), ["prepare", "fence_all"]);
    assert!(
        repository
            .commit_message("main")
            .contains("ns:east/shop 20"),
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
        let routed = routed_executor(
            &repository,
            Route::Fallback,
            MockClusterExecutor::new(answer),
        );
        let before = routed.prepare(&scale_action(5)).await.unwrap();
        let receipt = routed
            .execute_first(&scale_action(5), &before)
            .await
            .unwrap();
        routed.prove_first(&scale_action(5), &before).await.unwrap();
        let undo = Work::Undo {
            action: scale_action(5).action().clone(),
            receipt,
        };
        routed.prepare(&undo).await.unwrap();
        routed.fence(&undo, FencingToken(30)).await.unwrap();
        let expected: &[&str] = if in_git {
            &["prepare"]
        } else {
            &["prepare", "execute", "prove", "prepare", "fence"]
        };
        assert_eq!(recorded_calls(&routed), expected);
        assert_eq!(
            repository.read_file(CART_MANIFEST_PATH).unwrap(),
            cart_manifest(2, if in_git { 5 } else { 3 })
        );
    }
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn other_errors_do_not_fall_back() {
    let repository = TestRepository::new();
    let refusal = PortError::refused("x", "it has 7 replicas, but had 3");
    for error in [
        refusal,
        PortError::Unavailable {
            what: "x".into(),
            why: "away".into(),
        },
    ] {
        let routed = routed_executor(
            &repository,
            Route::Fallback,
            MockClusterExecutor::new(Err(error.clone())),
        );
        assert_eq!(routed.prepare(&scale_action(5)).await, Err(error));
    }
    let routed = routed_executor(
        &repository,
        Route::Fallback,
        MockClusterExecutor::new(Err(forbidden_error())),
    );
    let answer = routed
        .prepare(&action_on_service("pay", Remediation::RolloutRestart))
        .await;
    assert!(
        matches!(&answer, Err(PortError::Refused { why, .. }) if why.contains("no manifest") && why.contains("direct write is not possible")),
        "{answer:?}"
    );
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
    cluster.fences = Err(PortError::Unavailable {
        what: "the API".into(),
        why: "away".into(),
    });
    let away = routed_executor(&repository, Route::Fallback, cluster);
    assert!(
        away.fence(&scale_action(5), FencingToken(9)).await.is_err(),
        "the fence must fail if the cluster, which the action may have used, is down"
    );
    let elsewhere = Work::Do {
        action: Action {
            service: ServiceId::new("east", "pay", "pay"),
            remediation: Remediation::RolloutRestart,
        },
    };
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
    let prepare = async |error| {
        routed_executor(
            &repository,
            Route::Git,
            MockClusterExecutor::new(Err(error)),
        )
        .prepare(&scale_action(5))
        .await
    };
    let autoscaled = PortError::refused("cart", "an autoscaler sets its replicas");
    assert_eq!(prepare(autoscaled.clone()).await, Err(autoscaled));
    prepare(forbidden_error()).await.unwrap();
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn recognises_label_tracking_without_a_manifest() {
    let repository = TestRepository::new();
    let (_server, _, mut settings) =
        start_mock_controller(&repository, ControllerKind::ArgoCd).await;
    settings.entries[0].route = Route::Fallback;
    settings.entries[0].controller.namespace = "team".into();
    for (setting, key, value, is_tracked) in [
        ("", "app.kubernetes.io/instance", "shop", true),
        ("", "app.kubernetes.io/instance", "team_shop", true),
        ("", "app.kubernetes.io/instance", "a-helm-release", false),
        ("", "argocd.argoproj.io/instance", "other", true),
        ("example.com/app", "example.com/app", "shop", true),
    ] {
        settings.entries[0].controller.tracking_label = setting.into();
        let routed = RoutingExecutor::new(
            MockClusterExecutor::new(Ok(json!({"metadata": {"labels": {key: value}}}))),
            repository.executor_with(&settings, "state"),
        );
        match routed
            .prepare(&action_on_service("pay", Remediation::RolloutRestart))
            .await
        {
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
        let restart = action_on_service("StatefulSet/cart", Remediation::RolloutRestart);
        let error = routed_executor(&repository, route, MockClusterExecutor::new(Ok(managed)))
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
        repository.commit(
            "another bad release",
            &[(CART_MANIFEST_PATH, &cart_manifest(3, 3))],
        );
        let with_revision = |image: &str| {
            let containers =
                ["proxy:1", image].map(|name| json!({"image": format!("registry.local/{name}")}));
            let mut cluster = MockClusterExecutor::new(Ok(json!({})));
            cluster.revision = json!({"spec": {"containers": containers}});
            cluster.is_read_only = is_read_only;
            routed_executor(&repository, route, cluster)
        };
        let rollback = action_on_service("cart", Remediation::Rollback { to_revision: 1 });
        let error = with_revision("cart:v0")
            .prepare(&rollback)
            .await
            .unwrap_err();
        assert!(error.to_string().contains("fits the revision"), "{error}");
        let routed = with_revision("cart:v1");
        routed.apply("act-1", &rollback, 7).await;
        assert_eq!(
            repository.read_file(CART_MANIFEST_PATH).unwrap(),
            cart_manifest(1, 3),
            "{route:?}"
        );
    }
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn git_route_commits_no_quarantine_that_the_cluster_refuses() {
    let repository = TestRepository::new();
    let prepare = async |error| {
        routed_executor(
            &repository,
            Route::Git,
            MockClusterExecutor::new(Err(error)),
        )
        .prepare(&action_on_service("cart", Remediation::Quarantine))
        .await
    };
    let shared = PortError::refused("cart", "its selector also matches other pods");
    assert_eq!(prepare(shared.clone()).await, Err(shared));
    prepare(forbidden_error()).await.unwrap();
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn renews_git_managed_certificate_through_kubernetes_api() {
    let repository = TestRepository::new();
    let managed = json!({"metadata": {"labels": {"kustomize.toolkit.fluxcd.io/name": "a"}}});
    let routed = routed_executor(
        &repository,
        Route::Fallback,
        MockClusterExecutor::new(Ok(managed)),
    );
    let secret = "cart-tls".into();
    let renewal = action_on_service("cart", Remediation::RenewCertificate { secret });
    assert_eq!(
        routed.prepare(&renewal).await.unwrap().object,
        MockClusterExecutor::target_ref()
    );
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn refuses_if_git_has_another_value_than_the_cluster() {
    let repository = TestRepository::new();
    let live = MockClusterExecutor::new(Ok(json!({"spec": {"replicas": 2}})));
    let error = routed_executor(&repository, Route::Git, live)
        .prepare(&scale_action(5))
        .await
        .unwrap_err();
    assert!(
        error
            .to_string()
            .contains("git has 3 for /spec/replicas, but the cluster has 2"),
        "{error}"
    );
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn a_branch_that_is_down_delays_only_the_fence_of_its_own_push() {
    let repository = TestRepository::new();
    let routed = routed_executor(
        &repository,
        Route::Git,
        MockClusterExecutor::new(Ok(json!({}))),
    );
    std::fs::remove_dir_all(repository.bare_path()).unwrap();
    routed.fence_all(FencingToken(9)).await.unwrap();
    let error = routed
        .fence(&scale_action(5), FencingToken(9))
        .await
        .unwrap_err();
    assert!(error.to_string().contains("branch main of"), "{error}");
    assert_eq!(recorded_calls(&routed), ["fence_all", "fence"]);
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn commits_only_for_an_owner_that_would_deploy_the_commit() {
    let repository = TestRepository::new();
    repository.git_bare(&["tag", "v1", "main"]);
    let allowed = Repository {
        url: repository.url(),
        merged_by: Merger::Picket,
        ..Repository::default()
    };
    let settings = GitOpsSettings {
        repositories: vec![allowed],
        ..GitOpsSettings::default()
    };
    let tracked = json!({"metadata": {"annotations": {"argocd.argoproj.io/tracking-id": "shop:apps/Deployment:shop/cart"}}});
    for (pointer, value, expected) in [
        (
            "/spec/source/targetRevision",
            json!("HEAD"),
            "git/Deployment",
        ),
        (
            "/spec/source/targetRevision",
            json!("v1"),
            "pinned to the revision v1",
        ),
        ("/spec/syncPolicy", json!({}), "no automatic sync"),
        (
            "/spec/source/repoURL",
            json!("https://other.test/deploy"),
            "\"Deployment",
        ),
        (
            "/spec/destination/server",
            json!("https://west.test"),
            "\"Deployment",
        ),
        ("/status/resources", json!([]), "\"Deployment"),
    ] {
        let mut owner = application(&repository);
        owner["spec"]["syncPolicy"] = json!({"automated": {}});
        *owner.pointer_mut(pointer).unwrap() = value;
        let cluster = MockClusterExecutor {
            owners: vec![owner],
            ..MockClusterExecutor::new(Ok(tracked.clone()))
        };
        let routed = RoutingExecutor::new(cluster, repository.executor_with(&settings, "state"));
        let answer = routed
            .prepare(&scale_action(5))
            .await
            .map(|before| before.object.kind);
        assert!(
            format!("{answer:?}").contains(expected),
            "{pointer}: {answer:?}"
        );
    }
}
