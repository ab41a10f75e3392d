//! Tests `picket up` from the command line.

use crate::json::{find, text};
use crate::scripted::json_response;
use crate::up_run::{DATA_DIR, Workstation, api_server, simulated_cluster};
use picket::setup::wiring::Wiring;
use picket_test_kit::{Run as _, assert_has};
use serde_json::{Value, json};
use wiremock::matchers::path;
use wiremock::{Mock, MockServer};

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

fn broken_pod() -> Value {
    crashing_pod("broken", "2026-01-05T08:00:00Z", &json!([]))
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
async fn up_prints_the_models_conclusion_under_an_old_problem() {
    let answer = json!({
        "found": true, "cause": "A migration is missing.", "command": "kubectl -n lab logs broken",
        "quotations": [{ "step": 1, "text": "no such table: orders" }],
    });
    let message = json!({ "content": answer.to_string() });
    let reply = json!({ "choices": [{ "message": message, "finish_reason": "stop" }] });
    let server = MockServer::start().await;
    let mock = Mock::given(path("/v1/chat/completions")).respond_with(json_response(&reply));
    server.register(mock).await;
    let url = format!("{}/v1", server.uri());
    let model = format!("--model scripted --model-url {url}");
    let run = Workstation::with_objects(vec![broken_pod()]).await;
    run.up(&model).await;
    let has_conclusion = |text: &str| {
        let lines = text.split_once("lab/Pod/broken").unwrap_or_default().1;
        lines.contains(">> Cause: A migration is missing.")
            && lines.contains(">> The model's command, unchecked: kubectl -n lab logs broken")
    };
    let is_printed = async || has_conclusion(&run.read("up.out"));
    run.until("a conclusion", is_printed).await;
    let notice = format!("Model: scripted at {url}");
    assert!(run.read("up.log").starts_with(&notice));

    let printed = run.on_cluster(&format!("up --once {model}")).succeeds();
    assert!(has_conclusion(&printed), "{printed}");
    // The next run must ask again, and not show the conclusion of the last.
    let mut again = run.on_cluster(&format!("up --once {model}/nowhere"));
    let printed = again.prints(">> No conclusion from scripted");
    assert_has(&printed, &["status 404"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn up_shows_cluster_problems_on_a_dashboard_that_only_its_link_opens() {
    let cluster = simulated_cluster(vec![broken_pod()]);
    let run = Workstation::with_api_server(api_server(&cluster)).await;
    let wiring = run.up("").await;
    admits_only_the_printed_link(&run, &wiring.config.mesh.dashboard_listen).await;
    admits_only_its_own_commands_to_the_bus(&run, wiring).await;
    stores_an_old_problem_as_an_incident(&run).await;

    // A workload that breaks after the start pages a user.
    for object in crashing_deployment() {
        cluster.lock().unwrap().store.create(object).unwrap();
    }
    let read_log = async || {
        let log = run.read(&format!("{DATA_DIR}/logs/observer.log"));
        log.contains("roles::pager").then_some(log)
    };
    let limit = std::time::Duration::from_secs(90);
    let log = picket_test_kit::eventually_within(limit, "a person is paged", read_log).await;
    let pages: Vec<_> = log.lines().filter(|l| l.contains("roles::pager")).collect();
    assert_eq!(pages.len(), 1, "{pages:?}");
    assert_has(pages[0], &["Sev-1 lab/lab/cart"]);
    run.stop("up");
    assert_has(&run.read("up.out"), &["lab/Pod/broken  CrashLoopBackOff"]);
}

async fn admits_only_the_printed_link(run: &Workstation, address: &str) {
    let client = picket_http::client().resolve("picket.localhost", address.parse().unwrap());
    let client = client.no_proxy().build().unwrap();
    let get = |path: &str| client.get(format!("http://{address}{path}"));
    let visit = async || {
        let printed = run.read("up.log");
        let link = printed.split_once("Page: ")?.1.split(' ').next()?;
        Some((link.to_owned(), get("/api/me").send().await.ok()?))
    };
    let (link, stranger) = run.until("the dashboard", visit).await;
    let host = address.replace("127.0.0.1", "picket.localhost");
    assert!(link.starts_with(&format!("http://{host}")), "{link}");
    assert!(get("/").send().await.unwrap().status().is_success());
    assert_eq!(stranger.status(), 401);
    assert_has(&stranger.text().await.unwrap(), &["dashboard/link"]);
    let wrong = client.get(format!("{link}0")).send().await.unwrap();
    assert!(wrong.status() == 401 && !wrong.headers().contains_key("set-cookie"));
    let opened = client.get(link).send().await.unwrap();
    let cookie = opened.headers()["set-cookie"].to_str().unwrap();
    let visitor = get("/api/me").header("cookie", cookie.split(';').next().unwrap());
    assert_eq!(visitor.send().await.unwrap().status(), 200);
}

async fn admits_only_its_own_commands_to_the_bus(run: &Workstation, mut wiring: Wiring) {
    wiring.connect_bus().await.unwrap();
    wiring.config.mesh.nats.password_file.clear();
    assert!(wiring.connect_bus().await.is_err());
    run.picket("ask 'what is broken'").succeeds();
}

async fn stores_an_old_problem_as_an_incident(run: &Workstation) {
    let listed =
        async || find(&run.incidents(), "/incident/service", "lab/lab/Pod/broken").cloned();
    let record = run.until("the broken pod is an incident", listed).await;
    assert_eq!(record["was_there_before"], true);
    assert_has(text(&record["decision"]), &["kubectl -n lab logs broken"]);
    run.picket("incident ls --json --since 1d")
        .eventually_prints(&format!("\"id\": {}", record["incident"]["id"]));
}
