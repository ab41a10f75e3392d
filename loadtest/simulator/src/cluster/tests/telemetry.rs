//! Tests what the telemetry of a simulated cluster shows.

use super::*;
use crate::emitters::Telemetry;

fn exports_until(mut cluster: SimCluster, end: Timestamp) -> Vec<Telemetry> {
    let mut all = Vec::new();
    while cluster.now() < end {
        cluster.advance_until_telemetry_due(end);
        all.push(cluster.export_telemetry());
    }
    all
}

fn metrics_named<'a>(
    resources: impl Iterator<Item = &'a otlp::ResourceMetrics>,
    name: &str,
) -> impl Iterator<Item = &'a otlp::metric::Data> {
    let scopes = resources.flat_map(|resource| &resource.scope_metrics);
    let metrics = scopes.flat_map(|scope| &scope.metrics);
    let named = metrics.filter(move |metric| metric.name == name);
    named.map(|metric| metric.data.as_ref().unwrap())
}

#[test]
fn telemetry_is_deterministic() {
    let run = |seed| {
        let clusters = ["east".into(), "west".into()];
        let plans = plan_faults(Scenario::Demo, seed, &clusters, 540.0, 75.0);
        let cluster = SimCluster::new("east", seed, Timestamp(1_000_000), SimParameters::default());
        let mut bytes = Vec::new();
        for telemetry in exports_until(cluster.with_faults(&plans), Timestamp(1_300_000)) {
            bytes.extend(telemetry.metrics.encode_to_vec());
            bytes.extend(telemetry.traces.encode_to_vec());
            bytes.extend(telemetry.logs.encode_to_vec());
            bytes.extend(serde_json::to_vec(&telemetry.falco).unwrap());
        }
        bytes
    };
    let first = run(11);
    assert!(first.len() > 100_000);
    assert!(
        first == run(11),
        "the same seed produced different telemetry"
    );
    assert!(first != run(12));
}

/// Returns the maximum of a gauge over the pods of a service.
fn max_gauge_value(telemetry: &Telemetry, service: &str, name: &str) -> Option<f64> {
    let is_own = |r: &&otlp::ResourceMetrics| {
        let named = |a: &opentelemetry_proto::tonic::common::v1::KeyValue| {
            a.key == "service.name" && format!("{:?}", a.value).contains(&format!("\"{service}\""))
        };
        r.resource
            .as_ref()
            .is_some_and(|r| r.attributes.iter().any(named))
    };
    let own = telemetry.metrics.resource_metrics.iter().filter(is_own);
    metrics_named(own, name)
        .filter_map(|data| match data {
            otlp::metric::Data::Gauge(g) => match g.data_points[0].value? {
                otlp::number_data_point::Value::AsDouble(v) => Some(v),
                otlp::number_data_point::Value::AsInt(v) => Some(v as f64),
            },
            _ => None,
        })
        .reduce(f64::max)
}

#[test]
fn backfills_metrics_for_initial_waste() {
    let now = Timestamp(1_767_600_000_000);
    let plans = plan_faults(Scenario::Quiet, 1, &["east".into()], 540.0, 75.0);
    let mut cluster = SimCluster::new("east", 1, now, SimParameters::default()).with_faults(&plans);
    let mut oldest_h = || {
        let until = cluster.now().plus_ms(5_000);
        cluster.advance(until);
        let sent = cluster.export_telemetry().metrics.resource_metrics;
        let points =
            metrics_named(sent.iter(), "http.server.duration").flat_map(|data| match data {
                otlp::metric::Data::Histogram(histogram) => &histogram.data_points,
                other => panic!("{other:?}"),
            });
        let oldest_ns = points.map(|point| point.time_unix_nano).min().unwrap();
        until.since_ms(Timestamp((oldest_ns / 1_000_000) as i64)) / 3_600_000
    };
    assert_eq!(oldest_h(), 359, "the idle service has 15 days of history");
    assert_eq!(oldest_h(), 0, "the history is sent only once");
}

fn exports_of(kind: FaultKind, service: &str, seconds: i64) -> Vec<Telemetry> {
    exports_until(faulty_until(kind, service, 0), Timestamp(seconds * 1000))
}

#[test]
fn faults_are_visible_in_logs_and_resources() {
    for (kind, service, words) in [
        (OomKill, "recommendations", ["OOMKilled", "OOMKilling"]),
        (CrashLoop, "events", ["CrashLoopBackOff", "BackOff"]),
        (
            ErrorSurge,
            "tracking",
            ["ScalingReplicaSet", "unhandled exception"],
        ),
    ] {
        let mut text = String::new();
        for telemetry in exports_of(kind, service, 60) {
            text += &format!("{:?}", telemetry.logs);
            for metrics in telemetry.metrics.resource_metrics {
                text += &format!("{:?}", metrics.resource);
            }
        }
        assert!(words.iter().all(|word| text.contains(word)), "{kind:?}");
    }
    let exports = exports_of(SuspiciousWorkload, "batch-scorer", 60);
    let events = exports.iter().flat_map(|telemetry| &telemetry.falco);
    let own = events.filter(|event| event["output_fields"]["k8s.ns.name"] == "insights");
    assert!(own.count() >= 3);
}

#[test]
fn faults_are_visible_in_metrics_and_traces() {
    let last = |all: &[Telemetry], service: &str, name: &str| {
        max_gauge_value(all.last().unwrap(), service, name).unwrap()
    };
    let oom = exports_of(OomKill, "recommendations", 60);
    assert!(last(&oom, "recommendations", "k8s.container.restarts") >= 1.0);
    let leak = exports_of(MemoryLeak, "search", 60);
    let working_set = |sent| max_gauge_value(sent, "search", "container.memory.working_set");
    let memory: Vec<_> = leak.iter().filter_map(working_set).collect();
    assert!(
        memory[11] > memory[8] && memory[8] > memory[5] && memory[5] > memory[3] * 1.01,
        "{memory:?}"
    );
    let stuck = exports_of(LatencySpike, "reports", 60);
    assert!((last(&stuck, "reports", "db.client.connection.count") - 20.0).abs() < 1e-9);
    assert!(last(&stuck, "reports", "container.cpu.usage") < 0.12);
    let disk = exports_of(DiskFilling, "stock", 80);
    let share =
        last(&disk, "stock", "k8s.volume.available") / last(&disk, "stock", "k8s.volume.capacity");
    assert!(share < 0.36, "{share}");
    let certificate = exports_of(CertificateExpiring, "shipping", 40);
    assert!(last(&certificate, "shipping", "tlscheck.time_left") < 3.0 * 3600.0);
    let surge = exports_of(LoadSurge, "thumbnails", 60);
    assert!(last(&surge, "thumbnails", "container.cpu.usage") > 0.4);
    let traced = surge.iter().map(|sent| sent.traces.resource_spans.len());
    assert!(traced.clone().sum::<usize>() > 20);
    assert!(traced.max() <= Some(12 * 12));
}
