//! Tests a cluster without OpenTelemetry: `picket up` finds its Prometheus and reports faults that
//! are visible only in the exporters' metrics.
//!
//! The API server and the exporters belong to a simulated cluster. Prometheus is the Debian
//! package, and starts with twelve minutes of the cluster's history.

use crate::run::{free_port, picket};
use axum::Router;
use axum::extract::{Path, RawQuery};
use axum::routing::get;
use picket_core::time::Timestamp;
use picket_loadtest::SimCluster;
use picket_loadtest::faults::{FaultKind, FaultPlan, RemedyOutcome};
use picket_loadtest::kubernetes_api::{ApiTokens, router_with_admin};
use picket_loadtest::parameters::SimParameters;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Length of the history that Prometheus has at the start, in seconds.
const HISTORY_LENGTH_S: i64 = 720;
/// Time from the start to the first fault, in seconds. Picket reads the history in this time.
const FIRST_FAULT_AFTER_S: i64 = 40;
const SCRAPE_INTERVAL_S: i64 = 5;
/// Time from the start in which every fault must be reported.
const DETECTION_TIMEOUT: Duration = Duration::from_secs(240);

/// The faults, with their services and the symptoms that may reveal them.
const FAULTS: [(FaultKind, &str, &[&str]); 6] = [
    (
        FaultKind::CrashLoop,
        "insights/events",
        &["crash_loop", "restarts"],
    ),
    (
        FaultKind::OomKill,
        "logistics/tracking",
        &["oom_killed", "memory_high"],
    ),
    (FaultKind::MemoryLeak, "media/images", &["memory_high"]),
    (FaultKind::LatencySpike, "shop/cart", &["latency_high"]),
    (
        FaultKind::ErrorSurge,
        "shop/recommendations",
        &["error_rate_high"],
    ),
    (
        FaultKind::DiskFilling,
        "logistics/routes-db",
        &["disk_filling"],
    ),
];

fn now() -> Timestamp {
    Timestamp(
        SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap()
            .as_millis() as i64,
    )
}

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

/// The folder with the test's files, and the lock that prevents concurrent tests.
struct TestDir {
    folder: tempfile::TempDir,
}

/// Kills its process when it is dropped.
struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        _ = self.0.kill();
        _ = self.0.wait();
    }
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

async fn serve(router: Router) -> u16 {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move { axum::serve(listener, router).await });
    port
}

/// Returns the API server. It forwards requests for the Prometheus Service to Prometheus.
fn api_server(cluster: &Arc<Mutex<SimCluster>>, prometheus: u16) -> Router {
    let tokens = ApiTokens {
        read: "reads".into(),
        write: "writes".into(),
    };
    let client = reqwest::Client::builder().no_proxy().build().unwrap();
    let ask = move |Path((_, path)): Path<(String, String)>, RawQuery(query): RawQuery| async move {
        let url = format!(
            "http://127.0.0.1:{prometheus}/{path}?{}",
            query.unwrap_or_default()
        );
        let answer = client.get(url).send().await.unwrap();
        (answer.status(), answer.text().await.unwrap())
    };
    Router::new()
        .route(
            "/api/v1/namespaces/monitoring/services/{service}/proxy/{*path}",
            get(ask),
        )
        .fallback_service(router_with_admin(cluster.clone(), tokens, "admin".into()))
}

fn service_of_prometheus() -> Value {
    json!({
        "apiVersion": "v1", "kind": "Service",
        "metadata": {"namespace": "monitoring", "name": "prometheus-operated", "labels": {"operated-prometheus": "true"}},
        "spec": {"ports": [{"name": "web", "port": 9090}]},
    })
}

/// Returns the services whose fault was reported by the SRE agent, which reads only telemetry.
fn services_with_detected_fault(config: &std::path::Path) -> Vec<&'static str> {
    let listed = picket()
        .arg("--config")
        .arg(config)
        .args(["incident", "ls", "--json"])
        .output()
        .unwrap();
    let incidents: Vec<Value> = serde_json::from_slice(&listed.stdout).unwrap_or_default();
    let anomalies: Vec<_> = incidents
        .iter()
        .filter(|found| {
            found["incident"]["id"]
                .as_str()
                .is_some_and(|id| id.starts_with("inc-sre-"))
        })
        .flat_map(|found| {
            found["incident"]["anomalies"]
                .as_array()
                .into_iter()
                .flatten()
        })
        .collect();
    let is_told = |service: &str, symptoms: &[&str]| {
        let service = format!("lab/{service}");
        anomalies.iter().any(|one| {
            one["service"] == service.as_str()
                && symptoms.iter().any(|symptom| one["symptom"] == *symptom)
        })
    };
    FAULTS
        .iter()
        .filter(|(_, service, symptoms)| is_told(service, symptoms))
        .map(|(_, service, _)| *service)
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, prometheus"]
async fn detects_faults_through_discovered_prometheus() {
    picket_tls::install();
    let place = TestDir {
        folder: tempfile::tempdir().unwrap(),
    };
    let folder = &place.folder;
    let file = |name: &str| folder.path().join(name);
    let log = |name: &str| std::fs::File::create(folder.path().join(name)).unwrap();
    let output_text =
        |name: &str| std::fs::read_to_string(folder.path().join(name)).unwrap_or_default();

    let start = Timestamp(now().0 / 5_000 * 5_000);
    let plans = FAULTS.map(|planned| fault_plan(&planned));
    let mut cluster = SimCluster::new(
        "lab",
        7,
        start.plus_ms(-HISTORY_LENGTH_S * 1_000),
        SimParameters::default(),
    )
    .with_faults(&plans);
    cluster.store.create(service_of_prometheus()).unwrap();
    let cluster = Arc::new(Mutex::new(cluster));
    let exposed = cluster.clone();
    let metrics = move || {
        let mut cluster = exposed.lock().unwrap();
        cluster.advance(now());
        std::future::ready(
            cluster
                .prometheus_series()
                .into_iter()
                .map(|(series, value)| format!("{series} {value}\n"))
                .collect::<String>(),
        )
    };
    let exporter = format!(
        "127.0.0.1:{}",
        serve(Router::new().route("/metrics", get(metrics))).await
    );
    let target = format!("instance=\"{exporter}\",job=\"lab\"");
    std::fs::write(
        file("past"),
        simulate_history(&mut cluster.lock().unwrap(), start, &target),
    )
    .unwrap();
    let import = ["tsdb", "create-blocks-from", "openmetrics", "past", "data"];
    let imported = Command::new("promtool")
        .args(import)
        .current_dir(folder.path())
        .output()
        .unwrap();
    assert!(
        imported.status.success(),
        "{}",
        String::from_utf8_lossy(&imported.stderr)
    );
    let settings = format!(
        "scrape_configs:\n- job_name: lab\n  honor_labels: true\n  scrape_interval: {SCRAPE_INTERVAL_S}s\n  static_configs: [{{targets: ['{exporter}']}}]\n"
    );
    std::fs::write(file("settings"), settings).unwrap();
    let port = free_port();
    let arguments = [
        "--config.file=settings",
        "--storage.tsdb.path=data",
        &format!("--web.listen-address=127.0.0.1:{port}"),
    ];
    let prometheus = Command::new("prometheus")
        .args(arguments)
        .current_dir(folder.path())
        .stdout(log("prometheus"))
        .stderr(log("prometheus.err"))
        .spawn();
    let _prometheus = KillOnDrop(prometheus.unwrap());

    let api = serve(api_server(&cluster, port)).await;
    let kubeconfig = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "lab",
        "clusters": [{"name": "lab", "cluster": {"server": format!("http://127.0.0.1:{api}")}}],
        "users": [{"name": "me", "user": {"token": "admin"}}],
        "contexts": [{"name": "lab", "context": {"cluster": "lab", "user": "me"}}],
    });
    std::fs::write(file("config"), kubeconfig.to_string()).unwrap();
    let mut beat = tokio::time::interval(Duration::from_millis(500));
    let ready = format!("http://127.0.0.1:{port}/-/ready");
    let client = reqwest::Client::builder().no_proxy().build().unwrap();
    let begun = Instant::now();
    while !client
        .get(&ready)
        .send()
        .await
        .is_ok_and(|answer| answer.status().is_success())
    {
        assert!(
            begun.elapsed() < Duration::from_secs(60),
            "{}",
            output_text("prometheus.err")
        );
        beat.tick().await;
    }
    let mut up = picket()
        .args([
            "up",
            "--listen",
            &format!("127.0.0.1:{}", free_port()),
            "--kubeconfig",
        ])
        .arg(file("config"))
        .env("XDG_DATA_HOME", file("state"))
        .env("XDG_CACHE_HOME", file("cache"))
        .env_remove("PICKET_MODEL_DIR")
        .env("PICKET_SUPERVISED", "1")
        .stdin(Stdio::piped())
        .stdout(log("out"))
        .stderr(log("err"))
        .spawn()
        .unwrap();
    let config = file("state/picket/up/lab/picket.yaml");
    let onset = start.plus_ms(FIRST_FAULT_AFTER_S * 1_000);
    let mut after_s = BTreeMap::new();
    while after_s.len() < FAULTS.len() {
        beat.tick().await;
        for service in services_with_detected_fault(&config) {
            after_s
                .entry(service)
                .or_insert_with(|| now().since_ms(onset) / 1_000);
        }
        let has_ended = up.try_wait().unwrap().is_some();
        let logs = || {
            ["observer", "agents"]
                .map(|part| output_text(&format!("state/picket/up/lab/logs/{part}.log")))
                .join("\n")
        };
        assert!(
            begun.elapsed() < DETECTION_TIMEOUT && !has_ended,
            "told: {after_s:?}\n{}\n{}\n{}",
            output_text("out"),
            output_text("err"),
            logs()
        );
    }
    println!("seconds from the onset of a fault to its incident: {after_s:?}");
    drop(up.stdin.take());
    up.wait().unwrap();
    assert!(
        output_text("err").contains("kubernetes://monitoring/prometheus-operated:9090"),
        "{}",
        output_text("err")
    );
    assert!(
        after_s.values().all(|after_s| *after_s >= 0),
        "an incident was reported before its fault began: {after_s:?}"
    );
}
