//! Sends metrics, traces and logs with the OpenTelemetry Python SDK over gRPC and HTTP and checks
//! that they arrive in JetStream.

use crate::cached_packages::PYTHON_SDK;
use crate::gateways::{Gateways, stored_telemetry};
use crate::scripted::http;
use picket_core::signal::{MetricValue, Signal, SpanKind};
use picket_test_kit::{Run as _, assert_lacks, command, free_address};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, python"]
async fn the_python_sdks_telemetry_is_found_in_jetstream() {
    let python = PYTHON_SDK.install().unwrap().join("bin/python");
    let (run, metrics) = (Gateways::new(), free_address());
    let gateway = run.start("a", &format!("--metrics-listen {metrics}")).await;
    let mesh = &gateway.config.mesh;
    let bus = gateway.connect_bus().await.unwrap();
    for (protocol, address, compression) in [
        ("grpc", &mesh.otlp_grpc_listen, "none"),
        ("grpc", &mesh.otlp_grpc_listen, "gzip"),
        ("http", &mesh.otlp_http_listen, "none"),
        ("http", &mesh.otlp_http_listen, "gzip"),
    ] {
        let service = format!("{protocol}-{compression}");
        let options = format!("{protocol} http://{address} secret {service} {compression}");
        command(&python, &format!("tests/python/send_otlp.py {options}"))
            .current_dir(env!("CARGO_MANIFEST_DIR"))
            .succeeds();
        let deliveries = stored_telemetry(&bus, "east.shop").await.into_iter();
        let signals: Vec<_> = deliveries
            .flat_map(|delivery| delivery.batch().unwrap().signals.clone())
            .filter(|signal| signal.resource().service.name == service)
            .collect();
        println!("checking {service}");
        assert_signals_arrived(&signals);
    }
    let answer = http().get(format!("http://{metrics}/metrics")).send().await;
    let counters = answer.unwrap().text().await.unwrap();
    assert!(counters.contains("picket_gateway_batches_total"));
    assert_lacks(&counters, &["picket_gateway_rejected_total{"]);
}

fn assert_signals_arrived(signals: &[Signal]) {
    let (mut metrics, mut spans, mut logs) = (Vec::new(), Vec::new(), Vec::new());
    for signal in signals {
        match signal {
            Signal::Metric(metric) => metrics.push(metric),
            Signal::Span(span) => spans.push(span),
            Signal::Log(log) => logs.push(log),
            _ => {}
        }
    }
    let metric = |name: &str| *metrics.iter().find(|m| m.name == name).expect(name);
    let requests = metric("requests");
    let MetricValue::Sum {
        value, monotonic, ..
    } = requests.value
    else {
        panic!("{requests:?}")
    };
    assert_eq!((value, monotonic), (5.0, true));
    assert_eq!(requests.attributes["route"].as_str(), "/");
    assert_eq!(requests.resource.service.cluster.as_str(), "east");
    // The first name is mapped from that of the semantic conventions.
    for (name, value) in [("k8s.container.restarts", 3.0), ("queue.length", 7.5)] {
        assert_eq!(metric(name).value, MetricValue::Gauge { value }, "{name}");
    }
    for (name, observations) in [
        ("http.server.request.duration", 1),
        ("exponential.duration", 4),
    ] {
        let MetricValue::Histogram {
            bounds,
            counts,
            count,
            ..
        } = &metric(name).value
        else {
            panic!("{name} is no histogram")
        };
        assert_eq!([*count, counts.iter().sum()], [observations; 2], "{name}");
        assert_eq!(counts.len(), bounds.len() + 1, "{name}");
    }

    let span = |kind| *spans.iter().find(|span| span.kind == kind).unwrap();
    let client = span(SpanKind::Client);
    assert_eq!(client.parent_span_id, span(SpanKind::Server).span_id);
    assert_eq!(client.peer_service.as_deref(), Some("stock"));
    assert!(client.error);

    let [log] = logs[..] else { panic!("{logs:?}") };
    assert_eq!((log.body.as_str(), log.severity), ("stock is away", 17));
    assert_eq!(log.attributes["k8s.event.reason"].as_str(), "BackOff");
}
