//! Follows what other programs send through a whole mesh, to the bus's files and to a webhook.

use crate::run::{picket, run_successfully};
use crate::up_run::UpRun;
use picket::roles::gateway::webhook_token_file;
use picket::setup::wiring::Wiring;
use picket_adapters::clock::wall_clock;
use picket_core::ports::{Bus as _, Subscription};
use serde_json::{Value, json};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Allows for a slow machine.
const WAIT_TIMEOUT: Duration = Duration::from_secs(180);
const SECRETS: [&str; 3] = ["zebra7quilt", "QYLPMN5HHHFPZAM2", "q7Zk2LxV9wRb4TnY"];
const TEXT: &str = "mysql -pzebra7quilt with AKIAQYLPMN5HHHFPZAM2 and q7Zk2LxV9wRb4TnY";
const URL: &str = "https://app:zebra7quilt@stock/items?api_key=q7Zk2LxV9wRb4TnY";

/// Returns the address of a webhook, and what it has received.
async fn start_webhook() -> (String, Arc<Mutex<Vec<String>>>) {
    let pages = Arc::<Mutex<Vec<String>>>::default();
    let received = Arc::clone(&pages);
    let receive = move |page: String| {
        received.lock().unwrap().push(page);
        std::future::ready(())
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let router = axum::Router::new().fallback(receive);
    tokio::spawn(async move { axum::serve(listener, router).await });
    (url, pages)
}

fn read_files(folder: &Path) -> String {
    let read = |entry: std::fs::DirEntry| {
        let path = entry.path();
        if path.is_dir() {
            return read_files(&path);
        }
        // The server may remove a file meanwhile.
        String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).into_owned()
    };
    let entries = std::fs::read_dir(folder).into_iter().flatten();
    entries.flatten().map(read).collect()
}

/// Returns the path and the body of each request.
fn requests() -> [(&'static str, Value); 4] {
    let attribute = |key: &str, text: &str| json!({"key": key, "value": {"stringValue": text}});
    let span = json!({
        "traceId": "01".repeat(16), "spanId": "02".repeat(8), "name": TEXT, "kind": 3,
        "attributes": [attribute("url.full", URL), attribute("db.query.text", TEXT)],
        "status": {"code": 2, "message": TEXT},
    });
    let resource = [attribute("service.name", "traced"), attribute("note", TEXT)];
    let alert = json!({
        "labels": {
            "alertname": "Leaky", "severity": "critical", "namespace": "shop", "dsn": URL,
            "deployment": "ca\u{202e}rt",
        },
        "annotations": {"summary": TEXT},
    });
    let event = json!({
        "rule": "Shell", "priority": "Critical", "output": TEXT, "time": wall_clock().to_rfc3339(),
        "output_fields": {"proc.cmdline": TEXT, "k8s.ns.name": "shop", "k8s.pod.name": "db-0"},
    });
    let case = include_str!("../fixtures/cases/74-grafana-loses-its-data-source/alert.json");
    let of_grafana = ["wishlist", "reviews"].map(|service| {
        serde_json::from_str::<Value>(&case.replace("SERVICE", service)).unwrap()["alert"].take()
    });
    let spans = json!({"resource": {"attributes": resource}, "scopeSpans": [{"spans": [span]}]});
    [
        ("/v1/traces", json!({"resourceSpans": [spans]})),
        ("/alertmanager", json!({"alerts": [alert]})),
        ("/falco", event),
        ("/grafana", json!({"alerts": of_grafana})),
    ]
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn pages_and_the_bus_get_no_secret_no_invisible_mark_and_no_blame_from_a_data_source() {
    let (page_url, pages) = start_webhook().await;
    let settings = json!({"mesh": {
        "page_url": page_url, "otlp_grpc_listen": "127.0.0.1:14317", "otlp_http_listen": "127.0.0.1:14318",
    }});
    let run = UpRun::start_configured(Vec::new(), &[], Some(settings)).await;
    let has_gateway = async || run.process_id("gateway").and(run.config());
    let config = run
        .wait_until("the gateway runs", WAIT_TIMEOUT, has_gateway)
        .await;
    let token = std::fs::read_to_string(webhook_token_file(&config.mesh.clusters[0])).unwrap();
    let client = picket_http::client().no_proxy().build().unwrap();
    for (path, body) in requests() {
        let url = format!("http://{}{path}", config.mesh.otlp_http_listen);
        let post = async || {
            let request = client.post(&url).bearer_auth(token.trim()).json(&body);
            request.send().await.ok()?.error_for_status().ok()
        };
        run.wait_until(path, WAIT_TIMEOUT, post).await;
    }
    let all_pages = async || {
        let pages = pages.lock().unwrap().join("\n");
        let wanted = ["shop/cart", "StatefulSet/db", "prom-main"];
        wanted
            .iter()
            .all(|name| pages.contains(name))
            .then_some(pages)
    };
    let pages = run
        .wait_until("all three page", WAIT_TIMEOUT, all_pages)
        .await;
    assert!(
        pages.contains("Grafana cannot query the data source prom-main"),
        "{pages}"
    );
    assert!(
        pages.contains("10.0.0.90:9090: connect: connection refused"),
        "{pages}"
    );
    assert!(
        !pages.contains("wishlist") && !pages.contains("reviews"),
        "{pages}"
    );

    let file = run.data_dir().join("picket.yaml");
    let incidents = run.incidents();
    let mut incidents = incidents.iter().map(|record| &record["incident"]);
    let of_alert = incidents.find(|incident| incident["service"] == "lab/shop/cart");
    let id = of_alert.unwrap()["id"].as_str().unwrap();
    let command =
        |words: &[&str]| run_successfully(picket().arg("--config").arg(&file).args(words));
    command(&["incident", "note", id, "do not \u{202e}evorppa"]);
    let shown = command(&["incident", "show", id]);
    assert!(shown.contains("do not evorppa"), "{shown}");
    let as_json = command(&["incident", "show", id, "--json"]);
    assert!(as_json.contains(r"do not \u202eevorppa"), "{as_json}");

    // The files hold telemetry compressed, which could hide a secret from the search.
    let bus = Wiring::load(&file).unwrap().connect_bus().await.unwrap();
    let all = Subscription {
        durable: "test".to_owned(),
        filter: "telemetry.lab.>".to_owned(),
    };
    let deliveries = bus.pull(&all, 1_000, 2_000).await.unwrap();
    let batches = deliveries.iter().map(|delivery| delivery.batch().unwrap());
    let telemetry: String = batches
        .map(|batch| format!("{:?}", batch.signals))
        .collect();
    for sent in ["traced", "Leaky", "Shell"] {
        assert!(telemetry.contains(sent), "{sent}");
    }
    let files = read_files(&run.data_dir().join("data/nats"));
    assert!(files.contains("Leaky"));
    for (place, text) in [
        ("a page", pages),
        ("the command line", shown + &as_json),
        ("the telemetry", telemetry),
        ("a file of the bus", files),
    ] {
        for secret in SECRETS {
            assert!(!text.contains(secret), "{secret} is in {place}");
        }
    }
}
