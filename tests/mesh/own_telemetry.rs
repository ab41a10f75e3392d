//! Tests `observability.otel_endpoint`.

use crate::scripted::ScriptedServers;
use opentelemetry_proto::tonic::metrics::v1::{metric::Data, number_data_point::Value};
use picket_adapters::clock::wall_clock;
use picket_core::config::Config;
use picket_otlp::export::{Exporter, FinishedSpan, TracePosition};
use picket_otlp::{normalise_metrics, normalise_traces};
use std::time::SystemTime;

#[test]
fn refuses_own_gateway_and_malformed_addresses() {
    assert_eq!(Config::default().observability.collector(), None);
    for (endpoint, listener, is_refused) in [
        ("otel-collector:4317", "0.0.0.0:4317", false),
        ("http://localhost:4317/", "127.0.0.1:14317", false),
        ("[::1]:4317", "10.0.0.7:4317", false),
        ("127.0.0.1:4317", "127.0.0.1:4317", true),
        ("http://LocalHost:4317", "0.0.0.0:4317", true),
        ("[::1]:4317", "[::]:4317", true),
        ("10.0.0.7:4317", "10.0.0.7:4317", true),
        ("localhost:4318", "127.0.0.1:4317", true),
        ("https://otel-collector:4317", "127.0.0.1:4317", true),
        ("otel-collector", "127.0.0.1:4317", true),
    ] {
        let mut config = Config::default();
        config.observability.otel_endpoint = endpoint.into();
        config.mesh.otlp_grpc_listen = listener.into();
        assert_eq!(
            config.problems().len(),
            usize::from(is_refused),
            "{endpoint}"
        );
    }
}

fn record_metric_and_spans(exporter: &Exporter, spans: usize) {
    metrics::with_local_recorder(&exporter.recorder, || {
        metrics::histogram!("picket_diagnosis_seconds").record(0.25);
        for _ in 0..spans {
            exporter.spans.push(FinishedSpan {
                name: "diagnose",
                position: TracePosition::Alone,
                started: SystemTime::now(),
                ended: SystemTime::now(),
                attributes: Vec::new(),
                has_failed: false,
            });
        }
    });
}

#[tokio::test]
async fn collector_outage_drops_only_spans_over_the_queue_limit() {
    let (servers, address) = ScriptedServers::start().await;
    let exporter = Exporter::new(&address.to_string(), "picket-agent").unwrap();
    servers.lock_state().is_collector_down = true;
    record_metric_and_spans(&exporter, 10);
    exporter.export().await.unwrap_err();
    record_metric_and_spans(&exporter, 2041);
    servers.lock_state().is_collector_down = false;
    exporter.export().await.unwrap();
    exporter.export().await.unwrap();

    assert_eq!(servers.spans().len(), 2048);
    let sent = servers.lock_state().metrics.resource_metrics.pop().unwrap();
    let data = Vec::from_iter(
        sent.scope_metrics[0]
            .metrics
            .iter()
            .flat_map(|one| &one.data),
    );
    let [Data::Sum(dropped), Data::Histogram(seconds)] = data[..] else {
        panic!("{data:?}")
    };
    assert_eq!(dropped.data_points[0].value, Some(Value::AsInt(3)));
    let point = &seconds.data_points[0];
    assert_eq!((point.count, point.sum), (2, Some(0.5)));
    assert_eq!(
        (point.explicit_bounds[5], point.bucket_counts[5]),
        (0.25, 2)
    );
}

#[tokio::test]
async fn gateway_ignores_own_telemetry_that_a_collector_forwards() {
    let (servers, address) = ScriptedServers::start().await;
    let exporter = Exporter::new(&address.to_string(), "picket-agent").unwrap();
    record_metric_and_spans(&exporter, 1);
    exporter.export().await.unwrap();
    let batches = || {
        let (script, cluster) = (servers.lock_state(), "east".into());
        let (traces, _) = normalise_traces(&script.traces, &cluster, wall_clock());
        let (metrics, _) = normalise_metrics(&script.metrics, &cluster, wall_clock());
        (traces.len(), metrics.len())
    };
    assert_eq!(batches(), (0, 0));
    servers.lock_state().traces.resource_spans[0].resource = None;
    servers.lock_state().metrics.resource_metrics[0].resource = None;
    assert_eq!(batches(), (1, 1));
}
