use super::super::{Rejected, normalise_logs, normalise_metrics, normalise_traces};
use super::CLOCK_START;
use super::requests::{
    SIGNAL_TIME_NANOS, gauge, key_values, metric, metrics_request, number_point,
    request_with_one_log, request_with_one_span, resource, sum,
};
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::metrics::v1::exponential_histogram_data_point::Buckets;
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use opentelemetry_proto::tonic::metrics::v1::summary_data_point::ValueAtQuantile;
use opentelemetry_proto::tonic::metrics::v1::{
    ExponentialHistogram, ExponentialHistogramDataPoint, Histogram, HistogramDataPoint, Metric,
    NumberDataPoint, Summary, SummaryDataPoint,
};
use picket_core::ids::ServiceId;
use picket_core::signal::{MetricPoint, MetricValue, Signal, SignalKind, SpanKind, Temporality};
use picket_core::time::Timestamp;

fn normalise_request(sent: &ExportMetricsServiceRequest) -> (Vec<Signal>, Rejected) {
    let (batches, rejected) = normalise_metrics(sent, &"east".into(), CLOCK_START);
    (
        batches
            .into_iter()
            .flat_map(|batch| batch.signals)
            .collect(),
        rejected,
    )
}

fn convert_points(of: Vec<Metric>) -> (Vec<MetricPoint>, Rejected) {
    let (signals, rejected) = normalise_request(&metrics_request(of));
    let point = |signal| {
        if let Signal::Metric(point) = signal {
            Some(point)
        } else {
            None
        }
    };
    (signals.into_iter().filter_map(point).collect(), rejected)
}

fn convert_single_point(of: Metric) -> MetricPoint {
    let (mut points, rejected) = convert_points(vec![of]);
    assert_eq!((points.len(), rejected.count), (1, 0));
    points.remove(0)
}

fn rejection_reasons(of: Metric) -> Vec<(&'static str, u64)> {
    let (points, rejected) = convert_points(vec![of]);
    assert_eq!(points, vec![]);
    rejected.reasons.into_iter().collect()
}

fn point_with_start_time(value: f64) -> NumberDataPoint {
    NumberDataPoint {
        start_time_unix_nano: SIGNAL_TIME_NANOS - 60_000_000_000,
        ..number_point(value, &[])
    }
}

fn histogram_metric(bounds: &[f64], counts: &[u64], count: u64) -> Metric {
    let point = HistogramDataPoint {
        explicit_bounds: bounds.to_vec(),
        bucket_counts: counts.to_vec(),
        count,
        sum: Some(1.5),
        time_unix_nano: SIGNAL_TIME_NANOS,
        start_time_unix_nano: SIGNAL_TIME_NANOS - 1_000_000,
        ..HistogramDataPoint::default()
    };
    metric(
        "http.server.request.duration",
        Data::Histogram(Histogram {
            data_points: vec![point],
            aggregation_temporality: 2,
        }),
    )
}

#[test]
fn converts_gauges_and_sums() {
    let point = convert_single_point(gauge(
        "container.memory.working_set",
        vec![number_point(5.0, &[("a", "b")])],
    ));
    assert_eq!(
        point.resource.service,
        ServiceId::new("east", "shop", "cart")
    );
    assert_eq!(
        (point.at, point.value.clone()),
        (
            Timestamp(1_700_000_005_000),
            MetricValue::Gauge { value: 5.0 }
        )
    );
    let start = Timestamp(1_699_999_945_000);
    let counter = |temporality| MetricValue::Sum {
        value: 9.0,
        monotonic: true,
        temporality,
        start,
    };
    for (name, temporality, monotonic, value) in [
        ("requests", 2, true, counter(Temporality::Cumulative)),
        ("requests", 1, true, counter(Temporality::Delta)),
        // An up-down counter's total is its value now.
        (
            "db.client.connection.count",
            2,
            false,
            MetricValue::Gauge { value: 9.0 },
        ),
    ] {
        let sent = sum(
            name,
            temporality,
            monotonic,
            vec![point_with_start_time(9.0)],
        );
        assert_eq!(convert_single_point(sent).value, value, "{name}");
    }
    let untimed = NumberDataPoint {
        time_unix_nano: 0,
        ..number_point(1.0, &[])
    };
    assert_eq!(
        convert_single_point(gauge("x", vec![untimed])).at,
        CLOCK_START
    );
}

#[test]
fn preserves_counter_resets() {
    let later = NumberDataPoint {
        start_time_unix_nano: SIGNAL_TIME_NANOS,
        ..number_point(1.0, &[])
    };
    let (points, rejected) = convert_points(vec![sum(
        "requests",
        2,
        true,
        vec![point_with_start_time(9.0), later],
    )]);
    assert_eq!(rejected.count, 0);
    let starts: Vec<_> = points
        .iter()
        .map(|p| {
            if let MetricValue::Sum { start, .. } = p.value {
                start.0
            } else {
                0
            }
        })
        .collect();
    assert_eq!(starts, [1_699_999_945_000, 1_700_000_005_000]);
}

#[test]
fn converts_histograms_and_summaries() {
    let explicit = |bounds: &[f64], counts: &[u64]| MetricValue::Histogram {
        bounds: bounds.to_vec(),
        counts: counts.to_vec(),
        sum: 1.5,
        count: 3,
        temporality: Temporality::Cumulative,
        start: Timestamp(1_700_000_004_999),
    };
    let point = convert_single_point(histogram_metric(&[0.1, 0.5], &[1, 2, 0], 3));
    assert_eq!(point.value, explicit(&[0.1, 0.5], &[1, 2, 0]));
    let point = convert_single_point(histogram_metric(&[], &[], 3));
    assert_eq!(point.value, explicit(&[], &[3]));
    let exponential = ExponentialHistogramDataPoint {
        scale: 0,
        zero_count: 1,
        count: 4,
        sum: Some(2.0),
        positive: Some(Buckets {
            offset: -1,
            bucket_counts: vec![2, 1],
        }),
        time_unix_nano: SIGNAL_TIME_NANOS,
        ..Default::default()
    };
    match convert_single_point(metric(
        "h",
        Data::ExponentialHistogram(ExponentialHistogram {
            data_points: vec![exponential],
            aggregation_temporality: 1,
        }),
    ))
    .value
    {
        MetricValue::Histogram {
            bounds,
            counts,
            temporality,
            ..
        } => {
            assert_eq!(
                (bounds, counts, temporality),
                (
                    vec![0.0, 0.5, 1.0, 2.0],
                    vec![1, 0, 2, 1, 0],
                    Temporality::Delta
                )
            )
        }
        other => panic!("{other:?}"),
    }
    let quantiles = [0.5, 0.99]
        .map(|quantile| ValueAtQuantile {
            quantile,
            value: quantile * 10.0,
        })
        .to_vec();
    let summary = Summary {
        data_points: vec![SummaryDataPoint {
            quantile_values: quantiles,
            count: 4,
            sum: 2.0,
            time_unix_nano: SIGNAL_TIME_NANOS,
            ..Default::default()
        }],
    };
    let (points, _) = convert_points(vec![metric("rpc", Data::Summary(summary))]);
    assert!(matches!(
        points[0].value,
        MetricValue::Histogram {
            count: 4,
            sum: 2.0,
            ..
        }
    ));
    assert_eq!(
        points[1..]
            .iter()
            .map(|p| p.attributes["quantile"].as_str())
            .collect::<Vec<_>>(),
        ["0.5", "0.99"]
    );
}

#[test]
fn rejects_only_invalid_points() {
    let gauge_of = |name, value| gauge(name, vec![number_point(value, &[])]);
    let counter =
        |temporality, value| sum("x", temporality, true, vec![point_with_start_time(value)]);
    let histogram = histogram_metric;
    let empty = NumberDataPoint {
        value: None,
        ..number_point(0.0, &[])
    };
    let without_data = Metric {
        name: "x".into(),
        ..Metric::default()
    };
    let many_bounds: Vec<_> = (0..300).map(f64::from).collect();
    let inconsistent = "inconsistent_histogram";
    for (sent, reason) in [
        (gauge_of("x", f64::NAN), "not_finite"),
        (gauge_of("x", f64::INFINITY), "not_finite"),
        (gauge("x", vec![empty.clone()]), "no_value"),
        (gauge_of("", 1.0), "bad_name"),
        (counter(0, 1.0), "no_temporality"),
        (counter(2, -1.0), "negative_counter"),
        (histogram(&[0.5, 0.1], &[1, 2, 0], 3), inconsistent),
        (histogram(&[0.1], &[1, 2, 0], 3), inconsistent),
        (histogram(&[0.1, 0.5], &[1, 2, 0], 9), inconsistent),
        (histogram(&[0.1, 0.5], &[u64::MAX, 2, 0], 1), inconsistent),
        (histogram(&[0.1, f64::NAN], &[1, 2, 0], 3), "not_finite"),
        (histogram(&many_bounds, &[0; 301], 0), "too_many_buckets"),
        (without_data, "no_data"),
    ] {
        let name = format!("{reason}: {sent:?}");
        assert_eq!(rejection_reasons(sent), [(reason, 1)], "{name}");
    }
    let (points, rejected) = convert_points(vec![gauge(
        "x",
        vec![number_point(f64::NAN, &[]), number_point(1.0, &[])],
    )]);
    assert_eq!(
        (points.len(), rejected.message()),
        (1, "1 not_finite".to_owned())
    );
    let marker = NumberDataPoint { flags: 1, ..empty };
    assert_eq!(
        rejection_reasons(gauge("x", vec![marker])),
        [],
        "an end-of-series marker is no rejection"
    );
}

#[test]
fn maps_names_to_collector_names() {
    for (sent, name) in [
        ("k8s.container.restart.count", "k8s.container.restarts"),
        ("k8s.pod.volume.available", "k8s.volume.available"),
        ("k8s.volume.available", "k8s.volume.available"),
        ("k8s.deployment.pod.desired", "k8s.deployment.desired"),
        ("rpc.server.call.duration", "rpc.server.duration"),
        (
            "container.memory.working_set",
            "container.memory.working_set",
        ),
    ] {
        assert_eq!(
            convert_single_point(gauge(sent, vec![number_point(1.0, &[])])).name,
            name
        );
    }
    let point = convert_single_point(gauge(
        "http.client.request.duration",
        vec![number_point(1.0, &[("service.peer.name", "stock")])],
    ));
    assert_eq!(point.attributes["peer.service"], "stock");
    let phases = ["Pending", "Running"].map(|phase| {
        number_point(
            f64::from(u8::from(phase == "Running")),
            &[("k8s.pod.status.phase", phase)],
        )
    });
    let phase = convert_single_point(gauge("k8s.pod.status.phase", phases.to_vec()));
    assert_eq!(
        (phase.name.as_str(), phase.value),
        ("k8s.pod.phase", MetricValue::Gauge { value: 2.0 })
    );
}

#[test]
fn copies_container_reason_to_resource() {
    let reason =
        |reason: &str, value| number_point(value, &[("k8s.container.status.reason", reason)]);
    let restarts = gauge("k8s.container.restart.count", vec![number_point(3.0, &[])]);
    let (points, _) = convert_points(vec![
        restarts,
        gauge(
            "k8s.container.status.reason",
            vec![
                reason("OOMKilled", 1.0),
                reason("Error", 0.0),
                reason("CrashLoopBackOff", 1.0),
            ],
        ),
    ]);
    assert_eq!(
        points.iter().map(|p| p.name.as_str()).collect::<Vec<_>>(),
        [
            "k8s.container.restarts",
            "k8s.container.status.reason",
            "k8s.container.ready"
        ]
    );
    for point in &points {
        assert_eq!(
            point.resource.attributes["k8s.container.status.last_terminated_reason"],
            "OOMKilled"
        );
        assert_eq!(
            point.resource.attributes["k8s.container.status.waiting_reason"],
            "CrashLoopBackOff"
        );
    }
    assert_eq!(points[2].value, MetricValue::Gauge { value: 0.0 });
}

#[test]
fn converts_flow_metrics() {
    let sides = [
        ("k8s.src.owner.name", "web"),
        ("k8s.src.namespace", "front"),
        ("k8s.dst.owner.name", "cart"),
        ("k8s.dst.namespace", "shop"),
        ("k8s.cluster.name", "west"),
    ];
    for name in [
        "obi.network.flow.bytes",
        "otel_ebpf.network.flow.bytes",
        "beyla.network.flow.bytes",
    ] {
        let (batches, rejected) = normalise_metrics(
            &metrics_request(vec![sum(name, 1, true, vec![number_point(640.0, &sides)])]),
            &"east".into(),
            CLOCK_START,
        );
        assert_eq!(
            (
                rejected.count,
                batches[0].kind,
                batches[0].namespace.as_str()
            ),
            (0, SignalKind::Flows, "front")
        );
        match &batches[0].signals[0] {
            Signal::Flow(flow) => {
                assert_eq!(
                    (
                        flow.resource.service.to_string(),
                        flow.peer.to_string(),
                        flow.bytes
                    ),
                    ("east/front/web".into(), "east/shop/cart".into(), 640.0)
                );
            }
            other => panic!("{other:?}"),
        }
    }
    let total = NumberDataPoint {
        start_time_unix_nano: SIGNAL_TIME_NANOS - 60_000_000_000,
        ..number_point(640.0, &sides)
    };
    let (signals, rejected) = normalise_request(&metrics_request(vec![sum(
        "obi.network.flow.bytes",
        2,
        true,
        vec![total],
    )]));
    let Signal::Flow(total) = &signals[0] else {
        panic!("{signals:?}")
    };
    assert_eq!(
        (rejected.count, total.bytes, total.total_since),
        (0, 640.0, Some(Timestamp(1_699_999_945_000))),
        "since its start"
    );
    assert_eq!(
        rejection_reasons(sum(
            "obi.network.flow.bytes",
            1,
            true,
            vec![number_point(1.0, &[])]
        )),
        [("flow_without_sides", 1)]
    );
}

#[test]
fn converts_spans_and_logs() {
    let (batches, rejected) =
        normalise_traces(&request_with_one_span(), &"east".into(), CLOCK_START);
    assert_eq!(
        (rejected.count, batches[0].subject().as_str()),
        (0, "telemetry.east.shop.traces")
    );
    let Signal::Span(span) = &batches[0].signals[0] else {
        panic!("expected a span")
    };
    assert_eq!(
        (span.trace_id.as_str(), span.parent_span_id.as_str()),
        ("01".repeat(16).as_str(), "03".repeat(8).as_str())
    );
    assert_eq!(
        (
            span.kind,
            span.error,
            span.peer_service.as_deref(),
            span.end.since_ms(span.start)
        ),
        (SpanKind::Client, true, Some("stock"), 20)
    );
    assert!(!span.attributes.contains_key("peer.service"));
    let mut failed = request_with_one_span();
    let status = &mut failed.resource_spans[0].scope_spans[0].spans[0].status;
    status.as_mut().unwrap().message = "no such host".into();
    let (batches, _) = normalise_traces(&failed, &"east".into(), CLOCK_START);
    assert!(matches!(&batches[0].signals[0], Signal::Span(span)
        if span.attributes.value("otel.status_description") == Some("no such host")));
    let mut wrong = request_with_one_span();
    wrong.resource_spans[0].scope_spans[0].spans[0].trace_id = vec![0; 16];
    assert_eq!(
        normalise_traces(&wrong, &"east".into(), CLOCK_START)
            .1
            .message(),
        "1 bad_trace_id"
    );

    let (batches, _) = normalise_logs(&request_with_one_log(), &"east".into(), CLOCK_START);
    let Signal::Log(log) = &batches[0].signals[0] else {
        panic!("expected a log record")
    };
    assert_eq!(
        (
            log.body.len(),
            log.severity,
            log.attributes["k8s.event.reason"].as_str()
        ),
        (4_096, 17, "BackOff")
    );
    let mut wrong = request_with_one_log();
    wrong.resource_logs[0].scope_logs[0].log_records[0].severity_number = 99;
    assert_eq!(
        normalise_logs(&wrong, &"east".into(), CLOCK_START)
            .1
            .message(),
        "1 bad_severity"
    );
}

#[test]
fn payload_cannot_set_cluster() {
    let mut sent = metrics_request(vec![gauge("x", vec![number_point(1.0, &[])])]);
    sent.resource_metrics[0].resource = resource(&[("k8s.cluster.name", "west")]);
    let (signals, _) = normalise_request(&sent);
    assert_eq!(signals[0].resource().service.cluster.as_str(), "east");
    assert!(signals[0].resource().attributes.is_empty());
    let nobody = ExportMetricsServiceRequest {
        resource_metrics: {
            let mut r = sent.resource_metrics;
            r[0].resource = Some(opentelemetry_proto::tonic::resource::v1::Resource {
                attributes: key_values(&[]),
                ..Default::default()
            });
            r
        },
    };
    let (batches, _) = normalise_metrics(&nobody, &"east".into(), CLOCK_START);
    assert_eq!(batches[0].subject(), "telemetry.east._.metrics");
}
