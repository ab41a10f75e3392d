//! Tests two programs with real OpenTelemetry SDKs, one in Python and one in Node.js. They send
//! telemetry to `picket up` with the settings in `sdk.env`. Both become slow for different reasons,
//! and the dashboard must name the cause of each.

use crate::cached_packages::{NODE_SDK, PYTHON_SDK};
use crate::json::{items, text};
use crate::scripted::http;
use crate::silence::dashboard_snapshot;
use crate::up_run::{DATA_DIR, Workstation};
use picket_test_kit::{command, eventually_within, free_port};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use wiremock::matchers::any;
use wiremock::{Mock, MockServer, ResponseTemplate};

/// Pause between two requests. Requests do not wait for earlier ones.
const REQUEST_INTERVAL: Duration = Duration::from_millis(60);
/// Number of answered requests before a fault begins. They take a little more than a minute.
const REQUESTS_BEFORE_FAULT: u64 = 1_150;
/// Response time of the called services during the fault.
const FAULT_RESPONSE_TIME_MS: u64 = 600;
/// Time in which the dashboard must name the cause.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(60);

/// Starts a program with the variables in `sdk.env`, but with a shorter export interval, so that
/// the test does not take ten minutes.
fn start_instrumented(run: &Workstation, name: &str, command: &mut Command) {
    let file = run.read(&format!("{DATA_DIR}/sdk.env"));
    let lines = file.lines().filter(|line| !line.starts_with('#'));
    // The detectors of cloud providers would request metadata from other hosts.
    let detectors = "env,host,os,process,serviceinstance";
    command
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .envs(lines.filter_map(|line| line.split_once('=')))
        .env("OTEL_SERVICE_NAME", name)
        .env("OTEL_METRIC_EXPORT_INTERVAL", "2000")
        .env("OTEL_NODE_RESOURCE_DETECTORS", detectors);
    run.start(name, command);
}

/// Returns the answer of the called workloads, which send no telemetry.
fn answer_after(delay_ms: u64) -> Mock {
    let answer = ResponseTemplate::new(200).set_body_string("ok");
    Mock::given(any()).respond_with(answer.set_delay(Duration::from_millis(delay_ms)))
}

/// Sends requests until the test ends. Returns the counter of answered requests.
fn send_requests(port: u16) -> Arc<AtomicU64> {
    let answered = Arc::new(AtomicU64::new(0));
    let (client, counter) = (http(), Arc::clone(&answered));
    tokio::spawn(async move {
        let mut beat = tokio::time::interval(REQUEST_INTERVAL);
        loop {
            beat.tick().await;
            let request = client.get(format!("http://127.0.0.1:{port}/items"));
            let counter = Arc::clone(&counter);
            tokio::spawn(async move {
                let answer = request.timeout(Duration::from_secs(10)).send().await;
                if answer.is_ok_and(|answer| answer.status().is_success()) {
                    counter.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
    });
    answered
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, node, python, --thorough"]
async fn diagnoses_slow_services_from_sdk_telemetry() {
    let python = PYTHON_SDK.install().unwrap().join("bin/python");
    let modules = NODE_SDK.install().unwrap().join("node_modules");
    let run = Workstation::with_objects(Vec::new()).await;
    let wiring = run.up("").await;
    let server = MockServer::start().await;
    server.register(answer_after(2)).await;
    let callees = server.address().port();
    let (of_node, of_python) = (free_port(), free_port());

    let storefront = format!("tests/node/storefront.js {of_node} {callees}");
    let mut node = command("node", &storefront);
    start_instrumented(&run, "storefront", node.env("NODE_PATH", modules));
    let shipping = format!("{python:?} tests/python/shipping.py {of_python} {callees}");
    let instrument = python.with_file_name("opentelemetry-instrument");
    start_instrumented(&run, "shipping", &mut command(instrument, &shipping));

    for answered in [send_requests(of_node), send_requests(of_python)] {
        let has_served = async || answered.load(Ordering::Relaxed) >= REQUESTS_BEFORE_FAULT;
        run.until("each has served for a while", has_served).await;
    }
    let slow = answer_after(FAULT_RESPONSE_TIME_MS);
    server.register(slow.with_priority(1)).await;

    for (service, callee) in [("storefront", "search"), ("shipping", "routes-db")] {
        let named = format!("The fault is in {callee} or in the network path to it");
        eventually_within(DIAGNOSIS_TIMEOUT, &named, async || {
            let page = dashboard_snapshot(&wiring).await?;
            let mut sentences = items(&page["incidents"])
                .iter()
                .map(|i| text(&i["sentence"]));
            let is_named = sentences.any(|said| said.contains(&named) && said.contains(service));
            is_named.then_some(())
        })
        .await;
    }
}
