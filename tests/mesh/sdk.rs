//! Tests two programs with real OpenTelemetry SDKs, one in Python and one in Node.js. They send
//! telemetry to `picket up` with the settings in `sdk.env`. Both become slow for different reasons,
//! and the dashboard must name the cause of each.

use crate::cached_packages::{NODE_SDK, PYTHON_SDK};
use crate::run::free_port;
use crate::up_run::UpRun;
use serde_json::Value;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

const PYTHON_TESTS_DIR: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/python");
/// Pause between two requests. Requests do not wait for earlier ones.
const REQUEST_INTERVAL: Duration = Duration::from_millis(60);
/// Number of answered requests before a fault begins. They take a little more than a minute.
const REQUESTS_BEFORE_FAULT: u64 = 1_150;
/// Response time of the called services during the fault.
const FAULT_RESPONSE_TIME_MS: u64 = 600;
/// Time in which the dashboard must name the cause.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(60);

/// Kills its process when it is dropped.
struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        // Use SIGKILL, because the SDKs catch SIGTERM and continue.
        _ = self.0.kill();
        _ = self.0.wait();
    }
}

/// Starts a program with the variables in `sdk.env`, but with a shorter export interval, so that
/// the test does not take ten minutes.
fn start_instrumented_program(
    mut command: Command,
    variables: &str,
    name: &str,
    log: &Path,
) -> KillOnDrop {
    let variables = variables
        .lines()
        .filter(|line| !line.starts_with('#'))
        .filter_map(|line| line.split_once('='));
    let log = std::fs::File::create(log).unwrap();
    let child = command
        .envs(variables)
        .env("OTEL_SERVICE_NAME", name)
        .env("OTEL_METRIC_EXPORT_INTERVAL", "2000")
        // Disable the detectors of cloud providers, because they would request metadata from other
        // hosts.
        .env(
            "OTEL_NODE_RESOURCE_DETECTORS",
            "env,host,os,process,serviceinstance",
        )
        .stdin(Stdio::null())
        .stdout(log.try_clone().unwrap())
        .stderr(log)
        .spawn();
    KillOnDrop(child.unwrap())
}

/// Serves the called workloads, which send no telemetry. `takes_ms` is their response time.
async fn serve_callees(takes_ms: Arc<AtomicU64>) -> u16 {
    let answer = move || {
        let took = tokio::time::sleep(Duration::from_millis(takes_ms.load(Ordering::Relaxed)));
        async move {
            took.await;
            "ok"
        }
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move { axum::serve(listener, axum::Router::new().fallback(answer)).await });
    port
}

/// Sends requests until the test ends. Returns the counter of answered requests.
fn send_requests(port: u16) -> Arc<AtomicU64> {
    let answered = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&answered);
    tokio::spawn(async move {
        let client = reqwest::Client::builder()
            .no_proxy()
            .timeout(Duration::from_secs(10))
            .build()
            .unwrap();
        let mut beat = tokio::time::interval(REQUEST_INTERVAL);
        loop {
            beat.tick().await;
            let (request, counter) = (
                client.get(format!("http://127.0.0.1:{port}/items")),
                Arc::clone(&counter),
            );
            tokio::spawn(async move {
                if request
                    .send()
                    .await
                    .is_ok_and(|answer| answer.status().is_success())
                {
                    counter.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
    });
    answered
}

/// Returns the dashboard's text about each incident.
async fn incident_summaries(up: &UpRun) -> Vec<String> {
    let token = std::fs::read_to_string(up.data_dir().join("data/dashboard/token")).unwrap();
    let request = reqwest::Client::new().get(format!("http://{}/api/snapshot", up.listen));
    let Ok(answer) = request.bearer_auth(token.trim()).send().await else {
        return Vec::new();
    };
    let snapshot: Value = answer.json().await.unwrap();
    snapshot["incidents"]
        .as_array()
        .unwrap()
        .iter()
        .map(|incident| incident["sentence"].as_str().unwrap().to_owned())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, node, python, --thorough"]
async fn diagnoses_slow_services_from_sdk_telemetry() {
    let (python, modules) = tokio::task::spawn_blocking(|| {
        (
            PYTHON_SDK.install().unwrap().join("bin/python"),
            NODE_SDK.install().unwrap().join("node_modules"),
        )
    })
    .await
    .unwrap();
    let up = UpRun::start(Vec::new()).await;
    let variables = up
        .wait_until("sdk.env is written", Duration::from_secs(60), async || {
            std::fs::read_to_string(up.data_dir().join("sdk.env")).ok()
        })
        .await;
    let takes_ms = Arc::new(AtomicU64::new(2));
    let callees = serve_callees(Arc::clone(&takes_ms)).await.to_string();
    let (of_node, of_python) = (free_port(), free_port());

    let mut storefront = Command::new("node");
    storefront
        .arg(concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/tests/node/storefront.js"
        ))
        .args([&of_node.to_string(), &callees]);
    storefront.env("NODE_PATH", modules);
    let mut shipping = Command::new(python.with_file_name("opentelemetry-instrument"));
    shipping
        .arg(&python)
        .arg(format!("{PYTHON_TESTS_DIR}/shipping.py"))
        .args([&of_python.to_string(), &callees]);
    let logs = up.data_dir().join("logs");
    let _programs = [
        start_instrumented_program(
            storefront,
            &variables,
            "storefront",
            &logs.join("storefront"),
        ),
        start_instrumented_program(shipping, &variables, "shipping", &logs.join("shipping")),
    ];

    let answered = [send_requests(of_node), send_requests(of_python)];
    up.wait_until(
        "both have served for a while",
        Duration::from_secs(120),
        async || {
            answered
                .iter()
                .all(|answered| answered.load(Ordering::Relaxed) >= REQUESTS_BEFORE_FAULT)
                .then_some(())
        },
    )
    .await;
    takes_ms.store(FAULT_RESPONSE_TIME_MS, Ordering::Relaxed);

    for (service, callee) in [("storefront", "search"), ("shipping", "routes-db")] {
        let named = format!("The fault is in {callee} or in the network path to it");
        up.wait_until(&named, DIAGNOSIS_TIMEOUT, async || {
            incident_summaries(&up)
                .await
                .into_iter()
                .find(|sentence| sentence.contains(&named) && sentence.contains(service))
        })
        .await;
    }
}
