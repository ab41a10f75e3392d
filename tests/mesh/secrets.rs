//! Follows what other programs send through a whole mesh, to the bus's files and to a webhook.

use crate::gateways::{post, stored_telemetry};
use crate::json::item;
use crate::scripted::ScriptedServers;
use crate::up_run::{DATA_DIR, Workstation};
use picket::roles::gateway::webhook_token_file;
use picket_adapters::clock::wall_clock;
use picket_test_kit::{Run as _, assert_has, assert_lacks, files_below, free_address};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

const SECRETS: [&str; 3] = ["zebra7quilt", "QYLPMN5HHHFPZAM2", "q7Zk2LxV9wRb4TnY"];
const TEXT: &str = "mysql -pzebra7quilt with AKIAQYLPMN5HHHFPZAM2 and q7Zk2LxV9wRb4TnY";
const URL: &str = "https://app:zebra7quilt@stock/items?api_key=q7Zk2LxV9wRb4TnY";

fn read_files(folder: &Path) -> String {
    // The server may remove a file meanwhile.
    let read = |file: PathBuf| std::fs::read(file).unwrap_or_default();
    let bytes: Vec<u8> = files_below(folder).into_iter().flat_map(read).collect();
    String::from_utf8_lossy(&bytes).into_owned()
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
    let webhook = ScriptedServers::start().await;
    let settings = json!({"mesh": {
        "page_url": webhook.slack_url(), "otlp_grpc_listen": free_address(), "otlp_http_listen": free_address(),
    }});
    let run = Workstation::with_objects(Vec::new()).await;
    run.write(&run.config, settings.to_string());
    let wiring = run.up("").await;
    let token = run.read(&webhook_token_file(&wiring.config.mesh.clusters[0]));
    for (path, body) in requests() {
        let send = async || post(&wiring, &token, path, &body).await.error_for_status();
        run.until(path, send).await;
    }
    let all_pages = async || {
        let pages = webhook.slack_messages().await.join("\n");
        let wanted = ["shop/cart", "StatefulSet/db", "prom-main"];
        let has_all = wanted.iter().all(|name| pages.contains(name));
        has_all.then_some(pages)
    };
    let pages = run.until("all three page", all_pages).await;
    assert_has(&pages, &["Grafana cannot query the data source prom-main"]);
    assert_has(&pages, &["10.0.0.90:9090: connect: connection refused"]);
    assert_lacks(&pages, &["wishlist", "reviews"]);

    let records = run.incidents();
    let id = &item(&records, "/incident/service", "lab/shop/cart")["incident"]["id"];
    let note = format!("incident note {id} 'do not \u{202e}evorppa'");
    run.picket(&note).succeeds();
    let mut show = run.picket(&format!("incident show {id}"));
    let shown = show.prints("do not evorppa");
    let as_json = show.arg("--json").prints(r"do not \u202eevorppa");

    // The files hold telemetry compressed, which could hide a secret from the search.
    let deliveries = stored_telemetry(&wiring.connect_bus().await.unwrap(), "lab").await;
    let batches = deliveries.iter().map(|delivery| delivery.batch().unwrap());
    let telemetry: String = batches
        .map(|batch| format!("{:?}", batch.signals))
        .collect();
    assert_has(&telemetry, &["traced", "Leaky", "Shell"]);
    let files = read_files(&run.path(DATA_DIR).join("data/nats"));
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
