//! Tests `picket up` from the command line.

use crate::up_run::UpRun;
use serde_json::{Value, json};
use std::time::Duration;

fn crashing_pod(name: &str, since: &str, owner: &Value) -> Value {
    let ended = json!({"exitCode": 1, "message": "no such table: orders", "finishedAt": "2026-01-05T08:59:00Z"});
    let container = json!({"name": "app", "ready": false, "restartCount": 7, "lastState": {"terminated": ended},
        "state": {"waiting": {"reason": "CrashLoopBackOff"}}});
    json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"namespace": "lab", "name": name, "ownerReferences": owner},
        "spec": {"nodeName": "node-1", "containers": [{"name": "app", "image": "app:2"}]},
        "status": {"phase": "Running", "containerStatuses": [container],
            "conditions": [{"type": "Ready", "status": "False", "lastTransitionTime": since}]},
    })
}

/// Returns an important Deployment whose only pod has just started to crash.
fn crashing_deployment() -> [Value; 3] {
    let since = picket_adapters::clock::wall_clock().to_rfc3339();
    let owned_by = |kind: &str, name: &str| json!([{"apiVersion": "apps/v1", "kind": kind, "name": name, "uid": name, "controller": true}]);
    let spec = json!({"replicas": 1, "selector": {"matchLabels": {"app": "cart"}}, "template": {
        "metadata": {"labels": {"app": "cart"}}, "spec": {"containers": [{"name": "app", "image": "app:2"}]}}});
    [
        json!({"apiVersion": "apps/v1", "kind": "Deployment", "spec": spec,
            "metadata": {"namespace": "lab", "name": "cart", "labels": {"picket.dev/tier": "1"}}}),
        json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "spec": spec,
            "metadata": {"namespace": "lab", "name": "cart-1", "ownerReferences": owned_by("Deployment", "cart")}}),
        crashing_pod("cart-1-a", &since, &owned_by("ReplicaSet", "cart-1")),
    ]
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn up_admits_only_the_printed_link_and_its_own_commands() {
    let up = UpRun::start(Vec::new()).await;
    let client = reqwest::Client::builder().redirect(reqwest::redirect::Policy::none());
    let client = client.resolve("picket.localhost", up.listen.parse().unwrap());
    let client = client.no_proxy().build().unwrap();
    let me = || client.get(format!("http://{}/api/me", up.listen));
    let (link, stranger) = up
        .wait_until("the dashboard", Duration::from_secs(90), async || {
            let printed = up.output_text("err");
            let link = printed.split_once("Page: ")?.1.split(' ').next()?;
            Some((link.to_owned(), me().send().await.ok()?))
        })
        .await;
    assert_eq!(stranger.status(), 401);
    assert!(stranger.text().await.unwrap().contains("dashboard/link"));
    let wrong = client.get(format!("{link}0")).send().await.unwrap();
    assert!(wrong.status() == 401 && !wrong.headers().contains_key("set-cookie"));
    let opened = client.get(link).send().await.unwrap();
    let cookie = opened.headers()["set-cookie"].to_str().unwrap();
    let visitor = me().header("cookie", cookie.split(';').next().unwrap());
    assert_eq!(visitor.send().await.unwrap().status(), 200);

    let file = up.data_dir().join("picket.yaml");
    let mut wiring = picket::setup::wiring::Wiring::load(&file).unwrap();
    wiring.connect_bus().await.unwrap();
    wiring.config.mesh.nats.password_file.clear();
    assert!(wiring.connect_bus().await.is_err());
    let mut ask = crate::run::picket();
    crate::run::run_successfully(
        ask.arg("--config")
            .arg(file)
            .args(["ask", "what is broken"]),
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn up_prints_the_models_conclusion_under_an_old_problem() {
    let answer = json!({
        "found": true, "cause": "A migration is missing.", "command": "kubectl -n lab logs broken",
        "quotations": [{ "step": 1, "text": "no such table: orders" }],
    });
    let message = json!({ "content": answer.to_string() });
    let reply = json!({ "choices": [{ "message": message, "finish_reason": "stop" }] });
    let route = axum::routing::post(axum::Json(reply));
    let server = crate::scripted::serve(axum::Router::new().route("/v1/chat/completions", route));
    let url = format!("http://{}/v1", server.await);
    let model = ["--model", "scripted", "--model-url", &url];
    let pod = crashing_pod("broken", "2026-01-05T08:00:00Z", &json!([]));
    let up = UpRun::start_with(vec![pod], &model).await;
    let has_conclusion = |text: &str| {
        let lines = text.split_once("lab/Pod/broken").unwrap_or_default().1;
        lines.contains(">> Cause: A migration is missing.")
            && lines.contains(">> The model's command, unchecked: kubectl -n lab logs broken")
    };
    let printed = async || has_conclusion(&up.output_text("out")).then_some(());
    up.wait_until("a conclusion", Duration::from_secs(90), printed)
        .await;
    let notice = format!("Model: scripted at {url}");
    assert!(up.output_text("err").starts_with(&notice));

    let printed = crate::run::run_successfully(up.once().args(model));
    assert!(has_conclusion(&printed), "{printed}");
    // The next run must ask again, and not show the conclusion of the last.
    let nowhere = format!("{url}/nowhere");
    let printed = crate::run::run_successfully(up.once().args(&model[..3]).arg(nowhere));
    assert!(
        printed.contains(">> No conclusion from scripted") && printed.contains("status 404"),
        "{printed}"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn up_shows_cluster_problems_on_the_dashboard() {
    let up = UpRun::start(vec![crashing_pod(
        "broken",
        "2026-01-05T08:00:00Z",
        &json!([]),
    )])
    .await;
    let incident = up
        .wait_until(
            "the broken pod is an incident",
            Duration::from_secs(90),
            async || {
                let found = up
                    .incidents()
                    .into_iter()
                    .find(|found| found["incident"]["service"] == "lab/lab/Pod/broken");
                found.filter(|_| {
                    let host = up.listen.replace("127.0.0.1", "picket.localhost");
                    up.output_text("err")
                        .contains(&format!("Page: http://{host}"))
                })
            },
        )
        .await;
    assert_eq!(incident["was_there_before"], true);
    assert!(
        incident["decision"]
            .as_str()
            .unwrap()
            .contains("kubectl -n lab logs broken"),
        "{incident:#}"
    );
    let id = &incident["incident"]["id"];
    up.wait_until(
        "the store has the incident",
        Duration::from_secs(30),
        async || {
            up.list_incidents(&["--since", "1d"])
                .into_iter()
                .find(|kept| kept["incident"]["id"] == *id)
        },
    )
    .await;
    let page = reqwest::get(format!("http://{}/", up.listen))
        .await
        .unwrap();
    assert!(page.status().is_success());

    // A workload that breaks after the start pages a user.
    crashing_deployment()
        .into_iter()
        .for_each(|object| up.create_object(object));
    let log = up.data_dir().join("logs/observer.log");
    let pages = up
        .wait_until("a person is paged", Duration::from_secs(90), async || {
            let text = std::fs::read_to_string(&log).unwrap();
            let pages: Vec<String> = text
                .lines()
                .filter(|line| line.contains("roles::pager"))
                .map(ToOwned::to_owned)
                .collect();
            Some(pages).filter(|pages| !pages.is_empty())
        })
        .await;
    assert!(
        pages.len() == 1 && pages[0].contains("Sev-1 lab/lab/cart"),
        "{pages:?}"
    );
    let printed = up.stop_and_read_output();
    assert!(
        printed.contains("lab/Pod/broken  CrashLoopBackOff"),
        "{printed}"
    );
}
