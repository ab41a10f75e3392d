//! Tests a cluster without OpenTelemetry: `picket up` finds its Prometheus and reports faults that
//! are visible only in the exporters' metrics.
//!
//! The API server and the exporters belong to a simulated cluster. Prometheus is the Debian
//! package, and starts with twelve minutes of the cluster's history.

use crate::json::{items, text};
use crate::scripted::{http, serve};
use crate::up_run::{SharedCluster, Workstation, api_server};
use axum::Router;
use axum::extract::{Path, RawQuery};
use axum::routing::get;
use picket_adapters::clock::wall_clock;
use picket_core::time::Timestamp;
use picket_loadtest::SimCluster;
use picket_loadtest::faults::FaultKind::{
    CrashLoop, DiskFilling, ErrorSurge, LatencySpike, MemoryLeak, OomKill,
};
use picket_loadtest::faults::{FaultKind, FaultPlan, RemedyOutcome};
use picket_test_kit::{Launcher, Run as _, assert_has, eventually, free_address};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::{Arc, Mutex};

/// Length of the history that Prometheus has at the start, in seconds.
const HISTORY_LENGTH_S: i64 = 720;
/// Time from the start to the first fault, in seconds. Picket reads the history in this time.
const FIRST_FAULT_AFTER_S: i64 = 40;
const SCRAPE_INTERVAL_S: i64 = 5;
/// Time from the start in which every fault must be reported.
const DETECTION_TIMEOUT_MS: i64 = 240_000;

/// The faults, with their services and the symptoms that may reveal them.
const FAULTS: [(FaultKind, &str, &[&str]); 6] = [
    (CrashLoop, "insights/events", &["crash_loop", "restarts"]),
    (
        OomKill,
        "logistics/tracking",
        &["oom_killed", "memory_high"],
    ),
    (MemoryLeak, "media/images", &["memory_high"]),
    (LatencySpike, "shop/cart", &["latency_high"]),
    (ErrorSurge, "shop/recommendations", &["error_rate_high"]),
    (DiskFilling, "logistics/routes-db", &["disk_filling"]),
];

fn fault_plan((kind, service, _): &(FaultKind, &str, &[&str])) -> FaultPlan {
    FaultPlan {
        id: format!("{kind:?}"),
        kind: *kind,
        cluster: "lab".into(),
        service: service.rsplit('/').next().unwrap().to_owned(),
        onset_s: (HISTORY_LENGTH_S + FIRST_FAULT_AFTER_S) as f64,
        natural_s: 3_600.0,
        luck: RemedyOutcome::Works,
        slow_s: 0.0,
        person_after_s: 3_600.0,
        strength: 1.0,
        wrong_hides_s: 0.0,
    }
}

/// Starts a server that imports `series` in the OpenMetrics format, and waits until it is ready.
pub async fn start_prometheus(launcher: &Launcher, address: &str, series: &str, settings: &Value) {
    launcher.write("past", series);
    launcher.write("prometheus.yaml", settings.to_string());
    let import = "tsdb create-blocks-from openmetrics past tsdb";
    launcher.command("promtool", import).succeeds();
    let options = "--config.file=prometheus.yaml --storage.tsdb.path=tsdb --web.listen-address";
    launcher.start(
        "prometheus",
        launcher.command("prometheus", options).arg(address),
    );
    let ready = format!("http://{address}/-/ready");
    let ask = async || http().get(&ready).send().await?.error_for_status();
    eventually("Prometheus is ready", ask).await;
}

/// Simulates the cluster's history and returns it in the format that Prometheus imports.
fn simulate_history(cluster: &mut SimCluster, until: Timestamp, target: &str) -> String {
    let mut text = String::new();
    while cluster.now() < until {
        let next = cluster.now().plus_ms(SCRAPE_INTERVAL_S * 1_000);
        cluster.advance(next);
        for (series, value) in cluster.prometheus_series() {
            let series = series.replacen('{', &format!("{{{target},"), 1);
            writeln!(text, "{series} {value} {}", cluster.now().0 / 1_000).unwrap();
        }
    }
    text + "# EOF\n"
}

/// Returns an exporter of the cluster's present state.
fn exporter(cluster: SharedCluster) -> Router {
    let metrics = move || {
        let mut cluster = cluster.lock().unwrap();
        cluster.advance(wall_clock());
        let series = cluster.prometheus_series().into_iter();
        let lines = series.map(|(series, value)| format!("{series} {value}\n"));
        std::future::ready(lines.collect::<String>())
    };
    Router::new().route("/metrics", get(metrics))
}

/// Returns the route with which the API server forwards requests to the Service of Prometheus.
fn service_proxy(prometheus: String) -> Router {
    let ask = move |Path((_, path)): Path<(String, String)>, RawQuery(query): RawQuery| async move {
        let url = format!("http://{prometheus}/{path}?{}", query.unwrap_or_default());
        let answer = http().get(url).send().await.unwrap();
        (answer.status(), answer.text().await.unwrap())
    };
    let path = "/api/v1/namespaces/monitoring/services/{service}/proxy/{*path}";
    Router::new().route(path, get(ask))
}

fn service_of_prometheus() -> Value {
    json!({
        "apiVersion": "v1", "kind": "Service",
        "metadata": {"namespace": "monitoring", "name": "prometheus-operated", "labels": {"operated-prometheus": "true"}},
        "spec": {"ports": [{"name": "web", "port": 9090}]},
    })
}

/// Returns true if the SRE agent, which reads only telemetry, has reported one of the symptoms.
fn is_detected(records: &Value, service: &str, symptoms: &[&str]) -> bool {
    let records = records.as_array().into_iter().flatten();
    records
        .map(|record| &record["incident"])
        .filter(|incident| text(&incident["id"]).starts_with("inc-sre-"))
        .flat_map(|incident| items(&incident["anomalies"]))
        .filter(|anomaly| anomaly["service"] == format!("lab/{service}"))
        .any(|anomaly| symptoms.contains(&text(&anomaly["symptom"])))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, prometheus, --thorough"]
async fn detects_faults_through_discovered_prometheus() {
    let start = Timestamp(wall_clock().0 / 5_000 * 5_000);
    let past = start.plus_ms(-HISTORY_LENGTH_S * 1_000);
    let plans = FAULTS.map(|planned| fault_plan(&planned));
    let mut cluster = SimCluster::new("lab", 7, past, Default::default()).with_faults(&plans);
    cluster.store.create(service_of_prometheus()).unwrap();
    let cluster = Arc::new(Mutex::new(cluster));
    let instance = serve(exporter(cluster.clone()))
        .await
        .replace("http://", "");
    let target = format!("instance=\"{instance}\",job=\"lab\"");
    let history = simulate_history(&mut cluster.lock().unwrap(), start, &target);
    let settings = json!({"scrape_configs": [{
        "job_name": "lab", "honor_labels": true, "scrape_interval": format!("{SCRAPE_INTERVAL_S}s"),
        "static_configs": [{"targets": [instance]}],
    }]});
    let address = free_address();
    let routes = service_proxy(address.clone()).fallback_service(api_server(&cluster));
    let run = Workstation::with_api_server(routes).await;
    start_prometheus(&run, &address, &history, &settings).await;
    let begun = wall_clock();
    run.up("").await;

    let onset = start.plus_ms(FIRST_FAULT_AFTER_S * 1_000);
    let mut after_s = BTreeMap::new();
    run.until("every fault is reported", async || {
        let (records, now) = (run.incidents(), wall_clock());
        for (_, service, symptoms) in FAULTS {
            if is_detected(&records, service, symptoms) {
                assert!(now >= onset, "{service} is reported before its fault");
                after_s
                    .entry(service)
                    .or_insert(now.since_ms(onset) / 1_000);
            }
        }
        assert!(now.since_ms(begun) < DETECTION_TIMEOUT_MS, "{after_s:?}");
        after_s.len() == FAULTS.len()
    })
    .await;
    println!("seconds from the onset of a fault to its incident: {after_s:?}");
    let found = "kubernetes://monitoring/prometheus-operated:9090";
    assert_has(&run.read("up.log"), &[found]);
}
