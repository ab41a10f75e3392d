//! Tests the sync requests to Argo CD and Flux, and the interpretation of their status.

use crate::repository::{CART_MANIFEST_PATH, NOW, TestRepository, cart_manifest, scale_action};
use crate::server::{MockServer, json_response};
use picket_core::ports::{PortError, RemediationExecutor as _};
use picket_executor_conformance::ExecutorSteps as _;
use picket_gitops::{
    ControllerKind, ControllerSettings, DeliveryController as _, FluxClient, GitOpsSettings,
};
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const APPLICATION_PATH: &str = "/api/v1/applications/shop";
const KUSTOMIZATION_PATH: &str =
    "/apis/kustomize.toolkit.fluxcd.io/v1/namespaces/flux-system/kustomizations/shop";
const GIT_REPOSITORY_PATH: &str =
    "/apis/source.toolkit.fluxcd.io/v1/namespaces/flux-system/gitrepositories/deploy";

type SharedResponse = Arc<Mutex<(u16, Value)>>;

/// Returns an Application without automatic sync that has deployed the branch's head.
pub fn application(repository: &TestRepository) -> Value {
    json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "Application", "metadata": {"name": "shop", "namespace": "argocd"},
        "spec": {"source": {"repoURL": repository.url(), "path": "clusters/east/shop", "targetRevision": "main"},
            "destination": {"server": "https://kubernetes.default.svc", "namespace": "shop"}},
        "status": {"sync": {"status": "Synced", "revision": repository.head()},
            "resources": [{"kind": "Deployment", "namespace": "shop", "name": "cart"}]}})
}

pub async fn start_mock_controller(
    repository: &TestRepository,
    kind: ControllerKind,
) -> (MockServer, SharedResponse, GitOpsSettings) {
    let object: SharedResponse = Arc::new(Mutex::new((200, application(repository))));
    let shown = object.clone();
    let server = MockServer::start(move |asked| {
        assert_eq!(asked.header("authorization"), "Bearer t0ken");
        let (status, object) = shown.lock().unwrap().clone();
        (
            status,
            if asked.path == GIT_REPOSITORY_PATH {
                json!({})
            } else {
                object
            },
        )
    })
    .await;
    let token_file = repository.path().join("token");
    std::fs::write(&token_file, "t0ken").unwrap();
    let mut settings = repository.settings();
    settings.entries[0].controller = ControllerSettings {
        kind,
        url: server.url.clone(),
        token_file: token_file.display().to_string(),
        application: "shop".into(),
        namespace: if kind == ControllerKind::Flux {
            "flux-system".into()
        } else {
            String::new()
        },
        ..ControllerSettings::default()
    };
    (server, object, settings)
}

/// Replaces top-level fields of the response.
fn set_response(object: &SharedResponse, value: Value) {
    let mut response = object.lock().unwrap();
    response.0 = 200;
    response
        .1
        .as_object_mut()
        .unwrap()
        .extend(value.as_object().unwrap().clone());
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn syncs_argo_cd_and_reads_status() {
    let repository = TestRepository::new();
    let (server, object, settings) =
        start_mock_controller(&repository, ControllerKind::ArgoCd).await;
    let executor = repository.executor_with(&settings, "state");
    let before = executor.prepare(&scale_action(5)).await.unwrap();
    let commit = executor
        .execute_first(&scale_action(5), &before)
        .await
        .unwrap()
        .resource_version_after;
    server
        .wait_until_answered(|asked| asked.method == "POST")
        .await;
    let synced = server.requests("POST", &format!("{APPLICATION_PATH}/sync"));
    assert_eq!(synced.len(), 1);
    assert_eq!(
        (&synced[0].body["revision"], &synced[0].body["prune"]),
        (&json!(commit), &json!(false))
    );
    assert!(
        server
            .all_requests()
            .iter()
            .all(|asked| !asked.path.contains("rollback"))
    );

    let argocd =
        picket_gitops::ArgoCdClient::new(&settings.entries[0].controller, Duration::from_secs(5))
            .unwrap();
    let operation = |phase: &str| json!({"phase": phase, "message": "one or more objects failed", "syncResult": {"revision": commit}});
    let old = before.resource_version.as_str();
    // The reported status, the applied commit, and whether the delivery is stuck.
    let cases = [
        (
            json!({"sync": {"status": "OutOfSync", "revision": commit}, "health": {"status": "Healthy"}}),
            None,
            false,
        ),
        (
            json!({"sync": {"status": "OutOfSync", "revision": commit}, "operationState": operation("Failed")}),
            None,
            true,
        ),
        (
            json!({"sync": {"status": "Synced", "revision": commit}, "operationState": operation("Running")}),
            Some(commit.as_str()),
            false,
        ),
        (
            json!({"sync": {"status": "Synced", "revision": old}, "operationState": operation("Succeeded")}),
            Some(old),
            false,
        ),
        // Argo CD's health status must not affect the result, because the observer evaluates health
        // itself.
        (
            json!({"sync": {"status": "Synced", "revision": commit}, "health": {"status": "Degraded"}}),
            Some(commit.as_str()),
            false,
        ),
    ];
    for (status, applied, has_failed) in cases {
        set_response(&object, json!({ "status": status }));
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
    *object.lock().unwrap() = (503, json!({"error": "away"}));
    assert!(matches!(
        argocd.delivery().await,
        Err(PortError::Unavailable { .. })
    ));
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn reports_delivery_problem_once() {
    let repository = TestRepository::new();
    let (_server, object, settings) =
        start_mock_controller(&repository, ControllerKind::ArgoCd).await;
    let mut watch = repository
        .executor_with(&settings, "state")
        .sync_status_poller();
    let heals = json!({"syncPolicy": {"automated": {"selfHeal": true}}});
    let cart = |status: &str| {
        json!({"spec": heals, "status": {"sync": {"status": status, "revision": "c"},
            "operationState": {"phase": "Succeeded", "syncResult": {"revision": "c"}},
            "resources": [{"kind": "Deployment", "namespace": "shop", "name": "cart", "status": status}]}})
    };
    let mut reported = Vec::new();
    for turn in 0..10 {
        set_response(
            &object,
            cart(if turn % 2 == 0 { "OutOfSync" } else { "Synced" }),
        );
        reported.extend(
            watch
                .poll(picket_core::time::Timestamp(turn * 30_000))
                .await,
        );
    }
    assert_eq!(reported.len(), 1, "{reported:?}");
    assert!(
        reported[0]
            .contains("Deployment shop/cart keeps being changed in the cluster and reverted"),
        "{reported:?}"
    );
    set_response(
        &object,
        json!({"status": {"operationState": {"phase": "Failed", "message": "no such image"}}}),
    );
    let mut look = async || watch.poll(picket_core::time::Timestamp(400_000)).await;
    assert!(matches!(&look().await[..], [failed] if failed.contains("no such image")));
    assert_eq!(look().await, Vec::<String>::new());
    *object.lock().unwrap() = (503, json!({"error": "away"}));
    assert_eq!((look().await.len(), look().await.len()), (1, 0));
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn auto_sync_only_refreshes_and_sync_failure_keeps_merge() {
    let repository = TestRepository::new();
    let (server, object, settings) =
        start_mock_controller(&repository, ControllerKind::ArgoCd).await;
    set_response(
        &object,
        json!({"spec": {"syncPolicy": {"automated": {"selfHeal": true}}}, "status": {
        "sync": {"status": "OutOfSync"}, "resources": [{"kind": "Deployment", "namespace": "shop", "name": "cart", "status": "OutOfSync"},
        {"kind": "Service", "namespace": "shop", "name": "cart", "status": "Synced"}]}}),
    );
    let executor = repository.executor_with(&settings, "state");
    executor.apply("act-1", &scale_action(5), 7).await;
    server
        .wait_until_answered(|asked| asked.query.ends_with("refresh=normal"))
        .await;
    assert!(
        server
            .all_requests()
            .iter()
            .all(|asked| asked.method == "GET")
    );
    let argocd =
        picket_gitops::ArgoCdClient::new(&settings.entries[0].controller, Duration::from_secs(5))
            .unwrap();
    let delivery = argocd.delivery().await.unwrap();
    assert!(delivery.self_heals);
    assert_eq!(delivery.out_of_sync, ["Deployment shop/cart"]);
    *object.lock().unwrap() = (500, json!({"error": "away"}));
    let second = picket_core::proposal::Work::Do {
        action: picket_core::action::Action {
            remediation: picket_core::action::Remediation::RolloutRestart,
            ..scale_action(5).action().clone()
        },
    };
    executor.apply("act-2", &second, 8).await;
    assert_ne!(
        repository.read_file(CART_MANIFEST_PATH).unwrap(),
        cart_manifest(2, 5),
        "the commit must stay on the branch although the sync request failed"
    );
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn syncs_flux_and_reads_status() {
    let repository = TestRepository::new();
    let (server, object, settings) = start_mock_controller(&repository, ControllerKind::Flux).await;
    set_response(
        &object,
        json!({"spec": {"sourceRef": {"kind": "GitRepository", "name": "deploy"}}}),
    );
    let executor = repository.executor_with(&settings, "state");
    let before = executor.prepare(&scale_action(5)).await.unwrap();
    let commit = executor
        .execute_first(&scale_action(5), &before)
        .await
        .unwrap()
        .resource_version_after;
    server
        .wait_until_answered(|asked| asked.matches("PATCH", KUSTOMIZATION_PATH))
        .await;
    for path in [GIT_REPOSITORY_PATH, KUSTOMIZATION_PATH] {
        let asked = server.requests("PATCH", path);
        assert_eq!(asked.len(), 1, "{path}");
        assert_eq!(
            asked[0].header("content-type"),
            "application/merge-patch+json"
        );
        let mark = asked[0].body["metadata"]["annotations"]["reconcile.fluxcd.io/requestedAt"]
            .as_str()
            .unwrap()
            .to_owned();
        assert!(mark.contains(&commit), "{mark}");
        assert_eq!(asked[0].body.as_object().unwrap().len(), 1);
    }
    let flux = FluxClient::new(&settings.entries[0].controller, Duration::from_secs(5)).unwrap();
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
        set_response(&object, shown.clone());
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
    let repository = TestRepository::new();
    let (_, _, mut settings) = start_mock_controller(&repository, ControllerKind::ArgoCd).await;
    let action_ended = Arc::new(tokio::sync::Notify::new());
    let ended = action_ended.clone();
    let owner = application(&repository);
    let server = MockServer::start_async(move |asked| {
        let (ended, owner) = (ended.clone(), owner.clone());
        async move {
            if asked.query.contains("refresh") {
                std::future::pending::<()>().await;
            } else if asked.method == "POST" {
                ended.notified().await;
            }
            json_response(200, &owner)
        }
    })
    .await;
    settings.entries[0].controller.url.clone_from(&server.url);
    let executor = repository.executor_with(&settings, "state");
    executor.apply("act-1", &scale_action(5), 7).await;
    action_ended.notify_one();
    server
        .wait_until_answered(|asked| asked.method == "POST")
        .await;
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn commits_only_while_sync_windows_allow_it() {
    let repository = TestRepository::new();
    let (_server, object, settings) =
        start_mock_controller(&repository, ControllerKind::ArgoCd).await;
    let executor = repository.executor_with(&settings, "state");
    let argocd =
        picket_gitops::ArgoCdClient::new(&settings.entries[0].controller, Duration::from_secs(5))
            .unwrap();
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
        set_response(
            &object,
            json!({"assignedWindows": assigned, "activeWindows": active, "canSync": true}),
        );
        match (executor.prepare(&scale_action(5)).await, reason) {
            (Ok(_), None) => {}
            (Err(PortError::Refused { why, .. }), Some(reason)) if why.contains(reason) => {}
            other => panic!("{other:?}"),
        }
        assert_eq!(argocd.request_sync("c", "").await.is_ok(), reason.is_none());
    }
    set_response(
        &object,
        json!({"operation": {"sync": {}}, "assignedWindows": null, "activeWindows": null}),
    );
    let busy = executor.prepare(&scale_action(5)).await.unwrap_err();
    assert!(matches!(busy, PortError::Unavailable { .. }), "{busy}");
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn commits_nothing_while_flux_is_suspended() {
    let repository = TestRepository::new();
    let (_, _, mut settings) = start_mock_controller(&repository, ControllerKind::Flux).await;
    for suspended in [KUSTOMIZATION_PATH, GIT_REPOSITORY_PATH] {
        let server = MockServer::start(move |asked| {
            let source = json!({"kind": "GitRepository", "name": "deploy"});
            let spec = json!({"sourceRef": source, "suspend": asked.path == suspended});
            (200, json!({"spec": spec}))
        })
        .await;
        settings.entries[0].controller.url.clone_from(&server.url);
        let executor = repository.executor_with(&settings, "state");
        let error = executor.prepare(&scale_action(5)).await.unwrap_err();
        assert!(
            matches!(&error, PortError::Refused { why, .. } if why.contains("is suspended")),
            "{error}"
        );
    }
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn notices_self_heal_between_two_polls() {
    let repository = TestRepository::new();
    let (_server, object, settings) =
        start_mock_controller(&repository, ControllerKind::ArgoCd).await;
    let cart = json!([{"kind": "Deployment", "namespace": "shop", "name": "cart"}]);
    for (automated, expected) in [(true, [0, 0, 0, 0, 1]), (false, [0; 5])] {
        let mut watch = repository
            .executor_with(&settings, "state")
            .sync_status_poller();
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
            set_response(&object, application);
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
    let repository = TestRepository::new();
    let (_server, object, settings) =
        start_mock_controller(&repository, ControllerKind::ArgoCd).await;
    let executor = repository.executor_with(&settings, "state");
    repository.commit("elsewhere", &[("README.md", "two carts\n")]);
    let before = executor.prepare(&scale_action(5)).await.unwrap();
    assert_eq!(before.content["sync"], json!(["argocd", "shop"]));
    repository.commit("held back", &[(CART_MANIFEST_PATH, &cart_manifest(3, 3))]);
    let error = executor.prepare(&scale_action(5)).await.unwrap_err();
    assert!(error.to_string().contains("nobody has synced"), "{error}");
    set_response(&object, json!({"status": {"resources": []}}));
    assert!(executor.prepare(&scale_action(5)).await.unwrap().content["sync"].is_null());
}
