//! Tests `observability.otel_endpoint`.

use crate::collector::Collector;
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
        let problems = config.problems().len();
        assert_eq!(problems, usize::from(is_refused), "{endpoint}");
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
    let (collector, address) = Collector::start().await;
    let exporter = Exporter::new(&address, "picket-agent").unwrap();
    collector.state().is_down = true;
    record_metric_and_spans(&exporter, 10);
    exporter.export().await.unwrap_err();
    record_metric_and_spans(&exporter, 2041);
    collector.state().is_down = false;
    exporter.export().await.unwrap();
    exporter.export().await.unwrap();

    assert_eq!(collector.spans().len(), 2048);
    let sent = collector.state().metrics.resource_metrics.pop().unwrap();
    let metrics = sent.scope_metrics[0].metrics.iter();
    let data: Vec<_> = metrics.flat_map(|metric| &metric.data).collect();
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
    let (collector, address) = Collector::start().await;
    let exporter = Exporter::new(&address, "picket-agent").unwrap();
    record_metric_and_spans(&exporter, 1);
    exporter.export().await.unwrap();
    let batches = || {
        let (script, cluster) = (collector.state(), "east".into());
        let (traces, _) = normalise_traces(&script.traces, &cluster, wall_clock());
        let (metrics, _) = normalise_metrics(&script.metrics, &cluster, wall_clock());
        (traces.len(), metrics.len())
    };
    assert_eq!(batches(), (0, 0));
    collector.state().traces.resource_spans[0].resource = None;
    collector.state().metrics.resource_metrics[0].resource = None;
    assert_eq!(batches(), (1, 1));
}
