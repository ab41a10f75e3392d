//! Tests changes of Helm values whose chart Picket cannot fetch.

use crate::repository::{NOW, TestRepository, scale_action};
use crate::routes::MockClusterExecutor;
use picket_core::action::Remediation;
use picket_core::outcome::Receipt;
use picket_core::ports::{ActionEffectStatus, RemediationExecutor as _};
use picket_core::proposal::Work;
use picket_executor_conformance::{cart_action, memory_limit, signed_claim, undo_of};
use picket_gitops::{GitOpsSettings, HelmValues, Route, RoutingExecutor};
use serde_json::json;

const RELEASE_PATH: &str = "clusters/east/shop/release.yaml";
const RELEASE_YAML: &str = "\
kind: HelmRepository
---
kind: HelmRelease
spec:
  values:
    replicaCount: 3 # see the capacity plan
    listen: &port 80
    service: {port: *port}
    apps: [{limits: {memory: 4Gi}}]
    podAnnotations: {}
    resources:
      limits:
        memory: 512Mi
";

fn settings(repository: &TestRepository, change: fn(&mut HelmValues)) -> GitOpsSettings {
    let values = json!({
        "file": "release.yaml",
        "replicas": "/spec/values/replicaCount",
        "pod_annotations": "/spec/values/podAnnotations",
        "containers": [{"name": "proxy"}, {"name": "cart", "resources": "/spec/values/resources"}],
    });
    let mut values = serde_json::from_value(values).unwrap();
    change(&mut values);
    let mut settings = repository.settings();
    settings.entries[0].route = Route::Fallback;
    settings.entries[0].helm.insert("shop/cart".into(), values);
    settings
}

fn routed_executor(
    repository: &TestRepository,
    change: fn(&mut HelmValues),
) -> RoutingExecutor<MockClusterExecutor> {
    let settings = settings(repository, change);
    let cart = json!({"name": "cart", "resources": {"limits": {"memory": "512Mi"}}});
    let pod = json!({"containers": [{"name": "proxy"}, cart]});
    RoutingExecutor::new(
        MockClusterExecutor::new(Ok(
            json!({"spec": {"replicas": 3, "template": {"spec": pod}}}),
        )),
        repository.executor_with(&settings, "state"),
    )
}

async fn prepare_and_execute(repository: &TestRepository, token: u64, work: &Work) -> Receipt {
    let executor = routed_executor(repository, |_| {});
    let claim = signed_claim(&format!("act-{token}"), work, token);
    let before = executor.prepare(work).await.unwrap();
    let receipt = executor.execute(&claim, &before, NOW).await.unwrap();
    let proof = executor.prove(claim.entry(), claim.token(), work, &before, NOW);
    assert_eq!(proof.await, Ok(ActionEffectStatus::Effect(receipt.clone())));
    receipt
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn changes_values_and_undoes_the_change() {
    let repository = TestRepository::new();
    repository.commit("a release", &[(RELEASE_PATH, RELEASE_YAML)]);
    let shown = || repository.file(RELEASE_PATH);
    let receipt = prepare_and_execute(&repository, 1, &scale_action(5)).await;
    assert_eq!(shown(), RELEASE_YAML.replace("Count: 3", "Count: 5"));
    prepare_and_execute(&repository, 2, &undo_of(&scale_action(5), &receipt)).await;
    assert_eq!(shown(), RELEASE_YAML);

    let limit = cart_action(memory_limit("cart", 1024));
    let receipt = prepare_and_execute(&repository, 3, &limit).await;
    assert_eq!(shown(), RELEASE_YAML.replace("512Mi", "1Gi"));
    assert_eq!(
        receipt.after["/spec/template/spec/containers/1/resources/limits/memory"],
        "1Gi"
    );
    repository.commit_file(RELEASE_PATH, &shown().replace("Count: 3", "Count: 4"));
    prepare_and_execute(&repository, 4, &undo_of(&limit, &receipt)).await;
    assert_eq!(shown(), RELEASE_YAML.replace("Count: 3", "Count: 4"));

    prepare_and_execute(&repository, 5, &cart_action(Remediation::RolloutRestart)).await;
    assert!(shown().contains("podAnnotations: {kubectl.kubernetes.io/restartedAt: "));
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn refuses_a_limit_above_that_of_the_pod() {
    let repository = TestRepository::new();
    repository.commit("a release", &[(RELEASE_PATH, RELEASE_YAML)]);
    let resources = json!({"limits": {"memory": "512Mi"}});
    let containers = json!([{"name": "proxy"}, {"name": "cart", "resources": resources}]);
    let pod = json!({"resources": resources, "containers": containers});
    let executor = RoutingExecutor::new(
        MockClusterExecutor::new(Ok(json!({"spec": {"template": {"spec": pod}}}))),
        repository.executor_with(&settings(&repository, |_| {}), "state"),
    );
    let limit = cart_action(memory_limit("cart", 1024));
    let error = executor.prepare(&limit).await.unwrap_err().to_string();
    assert!(
        error.contains("no value for /spec/template/spec/resources"),
        "{error}"
    );
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn refuses_actions_without_a_configured_helm_value() {
    let repository = TestRepository::new();
    repository.commit("a release", &[(RELEASE_PATH, RELEASE_YAML)]);
    let refuses = async |work: Work, change: fn(&mut HelmValues), reason: &str| {
        let error = routed_executor(&repository, change)
            .prepare(&work)
            .await
            .unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
    };
    let rollback = cart_action(Remediation::Rollback { to_revision: 1 });
    refuses(rollback, |_| {}, "cannot render").await;
    let unset = |v: &mut HelmValues| v.replicas.clear();
    refuses(scale_action(5), unset, "no value for /spec/replicas").await;
    refuses(scale_action(5), |v| v.replicas.push('s'), "replicaCounts").await;
    refuses(scale_action(5), |v| v.file.push('s'), "does not exist").await;
    let limit = cart_action(memory_limit("cart", 1024));
    let swapped = |v: &mut HelmValues| v.containers.reverse();
    refuses(limit.clone(), swapped, "but the cluster has").await;
    let of_another = |v: &mut HelmValues| v.containers[1].resources = "/spec/values/apps/0".into();
    refuses(limit, of_another, "git has \"4Gi\"").await;
    let problems = settings(&repository, |v| v.replicas = "cart.replicas".into()).problems();
    assert!(problems[0].why.contains("JSON pointer"));
}
