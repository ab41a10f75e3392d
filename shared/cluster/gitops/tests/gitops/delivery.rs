//! Tests the sync requests to Argo CD and Flux, and the interpretation of their status.

use crate::repository::{NOW, ScaleSteps as _, TestRepository, cart_manifest, scale_action};
use crate::server::{all_requests, body, json_response, query, requests, start_server};
use axum::http::{Method, Uri};
use picket_core::action::Remediation;
use picket_core::ports::PortError;
use picket_core::time::Timestamp;
use picket_executor_conformance::{ExecutorSteps as _, assert_refused, cart_action};
use picket_gitops::{
    ArgoCdClient, ControllerKind, DeliveryController as _, FluxClient, GitOpsExecutor,
    GitOpsSettings,
};
use picket_test_kit::eventually;
use serde_json::{Value, json};
use std::assert_matches;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use wiremock::{MockServer, Request};

const TIMEOUT: Duration = Duration::from_secs(5);
const APPLICATION_PATH: &str = "/api/v1/applications/shop";
const KUSTOMIZATION_PATH: &str =
    "/apis/kustomize.toolkit.fluxcd.io/v1/namespaces/flux-system/kustomizations/shop";
const GIT_REPOSITORY_PATH: &str =
    "/apis/source.toolkit.fluxcd.io/v1/namespaces/flux-system/gitrepositories/deploy";

/// Returns an Application without automatic sync that has deployed the branch's head.
pub fn application(repository: &TestRepository) -> Value {
    json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "Application", "metadata": {"name": "shop", "namespace": "argocd"},
        "spec": {"source": {"repoURL": repository.url(), "path": "clusters/east/shop", "targetRevision": "main"},
            "destination": {"server": "https://kubernetes.default.svc", "namespace": "shop"}},
        "status": {"sync": {"status": "Synced", "revision": repository.head()},
            "resources": [{"kind": "Deployment", "namespace": "shop", "name": "cart"}]}})
}

/// A repository, and a controller that answers every request with one object.
pub struct MockController {
    pub repository: TestRepository,
    pub settings: GitOpsSettings,
    server: MockServer,
    response: Arc<Mutex<(u16, Value)>>,
}

impl MockController {
    pub async fn start(kind: ControllerKind) -> Self {
        let repository = TestRepository::new();
        let response = Arc::new(Mutex::new((200, application(&repository))));
        let shown = response.clone();
        let server = start_server(move |asked| {
            assert_eq!(asked.headers["authorization"], "Bearer t0ken");
            let (status, object) = &*shown.lock().unwrap();
            match asked.url.path() {
                GIT_REPOSITORY_PATH => json_response(*status, &json!({})),
                _ => json_response(*status, object),
            }
        })
        .await;
        let token_file = repository.path().join("token");
        std::fs::write(&token_file, "t0ken").unwrap();
        let mut settings = repository.settings();
        let controller = &mut settings.entries[0].controller;
        controller.kind = kind;
        controller.url = server.uri();
        controller.token_file = token_file.display().to_string();
        controller.application = "shop".into();
        if kind == ControllerKind::Flux {
            controller.namespace = "flux-system".into();
        }
        Self {
            repository,
            settings,
            server,
            response,
        }
    }

    pub fn executor(&self) -> GitOpsExecutor {
        self.repository.executor_with(&self.settings, "state")
    }

    fn argocd(&self) -> ArgoCdClient {
        ArgoCdClient::new(&self.settings.entries[0].controller, TIMEOUT).unwrap()
    }

    /// Replaces top-level fields of the object.
    fn show(&self, fields: Value) {
        let (_, object) = &mut *self.response.lock().unwrap();
        for (name, value) in fields.as_object().unwrap() {
            object[name] = value.clone();
        }
    }

    fn fail_with(&self, status: u16) {
        *self.response.lock().unwrap() = (status, json!({"error": "away"}));
    }

    async fn wait_for(&self, is_wanted: impl Fn(&Request) -> bool) {
        let has_arrived = async || all_requests(&self.server).await.iter().any(&is_wanted);
        eventually("the request arrives", has_arrived).await;
        for asked in all_requests(&self.server).await {
            assert_eq!(asked.headers["authorization"], "Bearer t0ken", "{asked:?}");
        }
    }
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn syncs_argo_cd_and_reads_status() {
    let mock = MockController::start(ControllerKind::ArgoCd).await;
    let executor = mock.executor();
    let before = executor.prepare_scale().await.unwrap();
    let receipt = executor.execute_scale(&before).await.unwrap();
    let commit = receipt.resource_version_after;
    mock.wait_for(|asked| asked.method == "POST").await;
    let synced = requests(&mock.server, "POST", &format!("{APPLICATION_PATH}/sync")).await;
    assert_eq!(synced.len(), 1);
    assert_eq!(body(&synced[0])["revision"], commit);
    assert_eq!(body(&synced[0])["prune"], false);
    for asked in all_requests(&mock.server).await {
        assert!(!asked.url.path().contains("rollback"), "{asked:?}");
    }

    let argocd = mock.argocd();
    let operation = |phase: &str| {
        let state = json!({"phase": phase, "message": "one or more objects failed", "syncResult": {"revision": commit}});
        json!({"operationState": state})
    };
    let old = before.resource_version.as_str();
    let new = commit.as_str();
    // Argo CD's health status must not affect the result, because the observer evaluates health
    // itself.
    let [healthy, degraded] =
        ["Healthy", "Degraded"].map(|status| json!({"health": {"status": status}}));
    for (sync, revision, mut status, applied, has_failed) in [
        ("OutOfSync", new, healthy, None, false),
        ("OutOfSync", new, operation("Failed"), None, true),
        ("Synced", new, operation("Running"), Some(new), false),
        ("Synced", old, operation("Succeeded"), Some(old), false),
        ("Synced", new, degraded, Some(new), false),
    ] {
        status["sync"] = json!({"status": sync, "revision": revision});
        mock.show(json!({ "status": status }));
        let is = argocd.delivery().await.unwrap();
        assert_eq!(
            (is.applied.as_deref(), is.has_failed),
            (applied, has_failed),
            "{status}"
        );
        assert!(
            !has_failed || is.why.contains("objects failed"),
            "{}",
            is.why
        );
    }
    mock.fail_with(503);
    assert_matches!(argocd.delivery().await, Err(PortError::Unavailable { .. }));
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn reports_delivery_problem_once() {
    let mock = MockController::start(ControllerKind::ArgoCd).await;
    let mut watch = mock.executor().sync_status_poller();
    let heals = json!({"syncPolicy": {"automated": {"selfHeal": true}}});
    let cart = |status: &str| {
        json!({"spec": heals, "status": {"sync": {"status": status, "revision": "c"},
            "operationState": {"phase": "Succeeded", "syncResult": {"revision": "c"}},
            "resources": [{"kind": "Deployment", "namespace": "shop", "name": "cart", "status": status}]}})
    };
    let mut reported = Vec::new();
    for turn in 0..10 {
        mock.show(cart(if turn % 2 == 0 { "OutOfSync" } else { "Synced" }));
        reported.extend(watch.poll(Timestamp(turn * 30_000)).await);
    }
    assert_eq!(reported.len(), 1, "{reported:?}");
    assert!(
        reported[0]
            .contains("Deployment shop/cart keeps being changed in the cluster and reverted"),
        "{reported:?}"
    );
    mock.show(
        json!({"status": {"operationState": {"phase": "Failed", "message": "no such image"}}}),
    );
    let mut look = async || watch.poll(Timestamp(400_000)).await;
    assert!(matches!(&look().await[..], [failed] if failed.contains("no such image")));
    assert_eq!(look().await, Vec::<String>::new());
    mock.fail_with(503);
    assert_eq!((look().await.len(), look().await.len()), (1, 0));
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn auto_sync_only_refreshes_and_sync_failure_keeps_merge() {
    let mock = MockController::start(ControllerKind::ArgoCd).await;
    mock.show(json!({"spec": {"syncPolicy": {"automated": {"selfHeal": true}}}, "status": {
        "sync": {"status": "OutOfSync"}, "resources": [{"kind": "Deployment", "namespace": "shop", "name": "cart", "status": "OutOfSync"},
        {"kind": "Service", "namespace": "shop", "name": "cart", "status": "Synced"}]}}));
    let executor = mock.executor();
    executor.apply("act-1", &scale_action(5), 7).await;
    let is_refresh = |asked: &Request| query(asked).ends_with("refresh=normal");
    mock.wait_for(is_refresh).await;
    let sent = all_requests(&mock.server).await;
    assert!(sent.iter().all(|asked| asked.method == "GET"), "{sent:?}");
    let argocd = mock.argocd();
    let delivery = argocd.delivery().await.unwrap();
    assert!(delivery.self_heals);
    assert_eq!(delivery.out_of_sync, ["Deployment shop/cart"]);
    mock.fail_with(500);
    let second = cart_action(Remediation::RolloutRestart);
    executor.apply("act-2", &second, 8).await;
    assert_ne!(
        mock.repository.cart(),
        cart_manifest(2, 5),
        "the commit must stay on the branch although the sync request failed"
    );
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn syncs_flux_and_reads_status() {
    let mock = MockController::start(ControllerKind::Flux).await;
    mock.show(json!({"spec": {"sourceRef": {"kind": "GitRepository", "name": "deploy"}}}));
    let executor = mock.executor();
    let before = executor.prepare_scale().await.unwrap();
    let receipt = executor.execute_scale(&before).await.unwrap();
    let commit = receipt.resource_version_after;
    let is_last =
        |asked: &Request| asked.method == "PATCH" && asked.url.path() == KUSTOMIZATION_PATH;
    mock.wait_for(is_last).await;
    for path in [GIT_REPOSITORY_PATH, KUSTOMIZATION_PATH] {
        let asked = requests(&mock.server, "PATCH", path).await;
        assert_eq!(asked.len(), 1, "{path}");
        let content_type = &asked[0].headers["content-type"];
        assert_eq!(content_type, "application/merge-patch+json");
        let patch = body(&asked[0]);
        let mark = &patch["metadata"]["annotations"]["reconcile.fluxcd.io/requestedAt"];
        assert!(mark.as_str().unwrap().contains(&commit), "{mark}");
        assert_eq!(patch.as_object().unwrap().len(), 1);
    }
    let flux = FluxClient::new(&mock.settings.entries[0].controller, TIMEOUT).unwrap();
    let status = |status: &str, applied: &str| {
        json!({"status": {"lastAppliedRevision": format!("main@sha1:{applied}"),
            "conditions": [{"type": "Ready", "status": status, "reason": "Because", "message": "of this"}]}})
    };
    let old = &before.resource_version;
    let mut suspended = status("True", &commit);
    suspended["spec"] = json!({"suspend": true});
    let mut waiting = status("False", old);
    waiting["status"]["conditions"][0]["reason"] = json!("DependencyNotReady");
    let cases = [
        (waiting, old, false, "DependencyNotReady"),
        (status("True", old), old, false, ""),
        (status("False", old), old, true, "Because: of this"),
        (status("True", &commit), &commit, false, ""),
        (suspended, &commit, true, "suspended"),
    ];
    for (shown, applied, has_failed, why) in cases {
        mock.show(shown.clone());
        let is = flux.delivery().await.unwrap();
        assert_eq!(
            (is.applied.as_ref(), is.has_failed),
            (Some(applied), has_failed),
            "{shown}"
        );
        assert!(is.why.contains(why), "{}", is.why);
        assert_eq!(is.is_waiting, why == "DependencyNotReady");
    }
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn a_slow_argo_cd_neither_delays_the_action_nor_loses_the_sync() {
    let mut mock = MockController::start(ControllerKind::ArgoCd).await;
    let [action_ended, synced] = [(); 2].map(|()| Arc::new(tokio::sync::Notify::new()));
    let (ended, answered) = (action_ended.clone(), synced.clone());
    let owner = application(&mock.repository);
    // Unlike wiremock, axum drops a request whose client has given up.
    let answer = move |method: Method, uri: Uri| async move {
        if uri.query().is_some_and(|query| query.contains("refresh")) {
            std::future::pending::<()>().await;
        } else if method == Method::POST {
            ended.notified().await;
            answered.notify_one();
        }
        axum::Json(owner)
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    mock.settings.entries[0].controller.url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, axum::Router::new().fallback(answer)).into_future());
    let executor = mock.executor();
    executor.apply("act-1", &scale_action(5), 7).await;
    action_ended.notify_one();
    let synced = tokio::time::timeout(Duration::from_secs(20), synced.notified());
    synced.await.expect("the sync is answered");
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn commits_only_while_sync_windows_allow_it() {
    let mock = MockController::start(ControllerKind::ArgoCd).await;
    let executor = mock.executor();
    let argocd = mock.argocd();
    let [allow, deny] = ["allow", "deny"].map(|kind| {
        json!({"kind": kind, "schedule": "0 22 * * *", "duration": "8h", "manualSync": true})
    });
    for (assigned, active, reason) in [
        (json!([deny]), json!(null), None),
        (json!([allow, deny]), json!([allow]), None),
        (
            json!([allow]),
            json!(null),
            Some("outside its allow window"),
        ),
        (
            json!([allow, deny]),
            json!([allow, deny]),
            Some("during its deny window (`0 22 * * *` for 8h)"),
        ),
    ] {
        mock.show(json!({"assignedWindows": assigned, "activeWindows": active, "canSync": true}));
        match (executor.prepare_scale().await, reason) {
            (Ok(_), None) => {}
            (Err(PortError::Refused { why, .. }), Some(reason)) if why.contains(reason) => {}
            other => panic!("{other:?}"),
        }
        assert_eq!(argocd.request_sync("c", "").await.is_ok(), reason.is_none());
    }
    mock.show(json!({"operation": {"sync": {}}, "assignedWindows": null, "activeWindows": null}));
    let busy = executor.prepare_scale().await.unwrap_err();
    assert_matches!(busy, PortError::Unavailable { .. });
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn commits_nothing_while_flux_is_suspended() {
    let mut mock = MockController::start(ControllerKind::Flux).await;
    for suspended in [KUSTOMIZATION_PATH, GIT_REPOSITORY_PATH] {
        let server = start_server(move |asked| {
            let source = json!({"kind": "GitRepository", "name": "deploy"});
            let spec = json!({"sourceRef": source, "suspend": asked.url.path() == suspended});
            json_response(200, &json!({"spec": spec}))
        })
        .await;
        mock.settings.entries[0].controller.url = server.uri();
        assert_refused(&mock.executor().prepare_scale().await, "is suspended");
    }
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn notices_self_heal_between_two_polls() {
    let mock = MockController::start(ControllerKind::ArgoCd).await;
    let cart = json!([{"kind": "Deployment", "namespace": "shop", "name": "cart"}]);
    for (automated, expected) in [(true, [0, 0, 0, 0, 1]), (false, [0; 5])] {
        let mut watch = mock.executor().sync_status_poller();
        for (minute, expected) in [1, 1, 1, 2, 3].into_iter().zip(expected) {
            let operation = json!({
                "operation": {"initiatedBy": {"automated": automated}, "sync": {"resources": cart}},
                "phase": "Succeeded",
                "startedAt": format!("2023-11-14T22:0{minute}:00Z"),
                "syncResult": {"revision": "c", "resources": cart},
            });
            let sync = json!({"status": "Synced", "revision": "c"});
            let application = json!({
                "spec": {"syncPolicy": {"automated": {"selfHeal": true}}},
                "status": {"sync": sync, "operationState": operation},
            });
            mock.show(application);
            assert_eq!(
                watch.poll(NOW.plus_ms(minute * 60_000)).await.len(),
                expected
            );
        }
    }
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn syncs_no_other_application_and_no_commit_that_waits() {
    let mock = MockController::start(ControllerKind::ArgoCd).await;
    let executor = mock.executor();
    mock.repository
        .commit("elsewhere", &[("README.md", "two carts\n")]);
    let before = executor.prepare_scale().await.unwrap();
    assert_eq!(before.content["syncs"], json!([["argocd", "shop"]]));
    mock.repository.commit_cart(&cart_manifest(3, 3));
    let error = executor.prepare_scale().await.unwrap_err();
    assert!(error.to_string().contains("nobody has synced"), "{error}");
    mock.show(json!({"status": {"resources": []}}));
    let before = executor.prepare_scale().await.unwrap();
    assert_eq!(before.content["syncs"], json!([]));
}
