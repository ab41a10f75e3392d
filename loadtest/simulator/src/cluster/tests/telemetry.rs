//! Tests what the telemetry of a simulated cluster shows.

use super::*;

#[test]
fn telemetry_is_deterministic() {
    let run = |seed| {
        let plans = plan_faults(
            Scenario::Demo,
            seed,
            &["east".into(), "west".into()],
            540.0,
            75.0,
        );
        let mut cluster =
            SimCluster::new("east", seed, Timestamp(1_000_000), SimParameters::default())
                .with_faults(&plans);
        let mut bytes = Vec::new();
        while cluster.now() < Timestamp(1_300_000) {
            cluster.advance_until_telemetry_due(Timestamp(1_300_000));
            let telemetry = cluster.export_telemetry();
            bytes.extend(telemetry.metrics.encode_to_vec());
            bytes.extend(telemetry.traces.encode_to_vec());
            bytes.extend(telemetry.logs.encode_to_vec());
            bytes.extend(
                telemetry
                    .falco
                    .iter()
                    .flat_map(|f| f.to_string().into_bytes()),
            );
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
fn max_gauge_value(metrics: &[otlp::ResourceMetrics], service: &str, name: &str) -> Option<f64> {
    let of = |r: &otlp::ResourceMetrics| {
        let named = |a: &opentelemetry_proto::tonic::common::v1::KeyValue| {
            a.key == "service.name" && format!("{:?}", a.value).contains(&format!("\"{service}\""))
        };
        r.resource
            .as_ref()
            .is_some_and(|r| r.attributes.iter().any(named))
    };
    let points = metrics
        .iter()
        .filter(|r| of(r))
        .flat_map(|r| &r.scope_metrics)
        .flat_map(|s| &s.metrics)
        .filter(|m| m.name == name);
    points
        .filter_map(|m| match m.data.as_ref()? {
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
    let mut oldest_h = |name: &str| {
        let until = cluster.now().plus_ms(5_000);
        cluster.advance(until);
        let sent = cluster.export_telemetry().metrics.resource_metrics;
        let metrics = sent
            .iter()
            .flat_map(|r| &r.scope_metrics)
            .flat_map(|s| &s.metrics)
            .filter(|m| m.name == name);
        let times = metrics.flat_map(|m| match m.data.as_ref().unwrap() {
            otlp::metric::Data::Histogram(h) => h
                .data_points
                .iter()
                .map(|p| p.time_unix_nano)
                .collect::<Vec<_>>(),
            otlp::metric::Data::Gauge(g) => {
                g.data_points.iter().map(|p| p.time_unix_nano).collect()
            }
            _ => vec![],
        });
        cluster
            .now()
            .since_ms(Timestamp((times.min().unwrap() / 1_000_000) as i64))
            / 3_600_000
    };
    assert_eq!(
        oldest_h("http.server.duration"),
        359,
        "the idle service should have 15 days of request history"
    );
    assert_eq!(
        oldest_h("http.server.duration"),
        0,
        "the history is sent only once"
    );
}

#[test]
fn faults_are_visible_in_telemetry() {
    let at_s = |kind, service: &str, seconds: i64| {
        let mut cluster = cluster_with(fault_plan(kind, service));
        let mut all = Vec::new();
        while cluster.now() < Timestamp(seconds * 1000) {
            cluster.advance_until_telemetry_due(Timestamp(seconds * 1000));
            all.push(cluster.export_telemetry());
        }
        all
    };
    let text = |all: &[crate::emitters::Telemetry]| {
        all.iter()
            .map(|t| {
                format!(
                    "{:?}{:?}",
                    t.logs,
                    t.metrics
                        .resource_metrics
                        .iter()
                        .map(|r| &r.resource)
                        .collect::<Vec<_>>()
                )
            })
            .collect::<String>()
    };
    let last = |all: &[crate::emitters::Telemetry], service: &str, name: &str| {
        max_gauge_value(&all.last().unwrap().metrics.resource_metrics, service, name).unwrap()
    };

    let oom = at_s(FaultKind::OomKill, "recommendations", 60);
    assert!(last(&oom, "recommendations", "k8s.container.restarts") >= 1.0);
    assert!(text(&oom).contains("OOMKilled") && text(&oom).contains("OOMKilling"));
    let leak = at_s(FaultKind::MemoryLeak, "search", 60);
    let memory: Vec<_> = leak
        .iter()
        .filter_map(|t| {
            max_gauge_value(
                &t.metrics.resource_metrics,
                "search",
                "container.memory.working_set",
            )
        })
        .collect();
    assert!(
        memory[11] > memory[8] && memory[8] > memory[5] && memory[5] > memory[3] * 1.01,
        "{memory:?}"
    );
    let stuck = at_s(FaultKind::LatencySpike, "reports", 60);
    assert!((last(&stuck, "reports", "db.client.connection.count") - 20.0).abs() < 1e-9);
    assert!(last(&stuck, "reports", "container.cpu.usage") < 0.12);
    let crash = at_s(FaultKind::CrashLoop, "events", 60);
    assert!(text(&crash).contains("CrashLoopBackOff") && text(&crash).contains("BackOff"));
    let release = at_s(FaultKind::ErrorSurge, "tracking", 60);
    assert!(
        text(&release).contains("ScalingReplicaSet")
            && text(&release).contains("unhandled exception")
    );
    let disk = at_s(FaultKind::DiskFilling, "stock", 80);
    let share =
        last(&disk, "stock", "k8s.volume.available") / last(&disk, "stock", "k8s.volume.capacity");
    assert!(share < 0.36, "{share}");
    let certificate = at_s(FaultKind::CertificateExpiring, "shipping", 40);
    assert!(last(&certificate, "shipping", "tlscheck.time_left") < 3.0 * 3600.0);
    let intruder = at_s(FaultKind::SuspiciousWorkload, "batch-scorer", 60);
    assert!(
        intruder
            .iter()
            .flat_map(|t| &t.falco)
            .filter(|f| f["output_fields"]["k8s.ns.name"] == "insights")
            .count()
            >= 3
    );
    let surge = at_s(FaultKind::LoadSurge, "thumbnails", 60);
    assert!(last(&surge, "thumbnails", "container.cpu.usage") > 0.4);
    let traced = surge.iter().flat_map(|t| &t.traces.resource_spans).count();
    assert!(
        traced > 20
            && surge
                .iter()
                .all(|t| t.traces.resource_spans.len() <= 12 * 12),
        "{traced}"
    );
}
