//! Tests that a detector sees the requests in the default metrics of common libraries, once.

use super::PrometheusSampleConverter;
use super::tests::sample;
use crate::{DetectionSettings, Detector};
use picket_core::anomaly::Symptom;
use picket_core::config::{OwnRequestMetric, RequestMetricUnit};
use picket_core::ids::ServiceId;
use picket_core::request_metrics::{RequestTotals, SeriesPart};
use picket_core::signal::{MetricValue, Signal};
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

const POD: &str = "cart-7d4b9c6f5-x2x9k";
const SCRAPES_BEFORE_FAULT: i64 = 30;

#[derive(Copy, Clone, PartialEq)]
enum Shape {
    Counter,
    Summary,
    Histogram,
}
use Shape::{Counter, Histogram, Summary};

/// A metric, with its labels for successes and for failures.
type Exposed = (&'static str, Shape, [&'static str; 2]);

const STATUS: [&str; 2] = ["status=200", "status=500"];
const STATUS_CODE: [&str; 2] = ["status_code=200", "status_code=500"];
const CODE: [&str; 2] = ["code=200", "code=500"];
const NONE: [&str; 2] = ["", ""];
const SPRING: &[Exposed] = &[("http_server_requests_seconds", Summary, STATUS)];
const GRPC: Exposed = (
    "grpc_server_handled_total",
    Counter,
    ["grpc_code=OK", "grpc_code=Unavailable"],
);

const LIBRARIES: [&[Exposed]; 14] = [
    SPRING,
    &[
        ("flask_http_request_duration_seconds", Histogram, STATUS),
        ("flask_http_request_total", Counter, STATUS),
    ],
    &[
        (
            "django_http_requests_latency_including_middlewares_seconds",
            Histogram,
            NONE,
        ),
        (
            "django_http_responses_total_by_status_total",
            Counter,
            STATUS,
        ),
    ],
    &[
        ("http_request_duration_seconds", Histogram, NONE),
        ("http_requests_total", Counter, ["status=2xx", "status=5xx"]),
        ("http_request_duration_highr_seconds", Histogram, NONE),
    ],
    &[("starlette_request_duration_seconds", Histogram, STATUS_CODE)],
    &[
        ("starlette_responses_total", Counter, STATUS_CODE),
        (
            "starlette_requests_processing_time_seconds",
            Histogram,
            NONE,
        ),
    ],
    &[
        ("http_requests_total", Counter, STATUS_CODE),
        ("http_request_duration_seconds", Histogram, STATUS_CODE),
    ],
    &[("rails_request_duration_seconds", Histogram, STATUS)],
    &[
        ("ruby_http_requests_total", Counter, STATUS),
        ("ruby_http_request_duration_seconds", Summary, NONE),
    ],
    &[
        ("http_server_requests_total", Counter, CODE),
        ("http_server_request_duration_seconds", Histogram, NONE),
    ],
    &[
        (
            "microsoft_aspnetcore_hosting_http_server_request_duration",
            Histogram,
            [
                "http_response_status_code=200",
                "http_response_status_code=500",
            ],
        ),
        ("http_request_duration_seconds", Histogram, CODE),
    ],
    &[
        GRPC,
        (
            "grpc_server_handling_seconds",
            Histogram,
            ["grpc_type=unary"; 2],
        ),
    ],
    &[
        (
            "envoy_http_downstream_rq_xx",
            Counter,
            ["envoy_response_code_class=2", "envoy_response_code_class=5"],
        ),
        ("envoy_http_downstream_rq_time", Histogram, NONE),
    ],
    &[("shop_latency", Summary, ["result=200", "result=500"])],
];

/// Returns the totals of a metric by labels. Each scrape has 300 requests of 50 ms. During the
/// fault, 120 of them fail and all take 550 ms.
fn totals_at(&(name, shape, labels): &Exposed, scrape: i64) -> BTreeMap<(&str, &str, &str), f64> {
    let bad = (scrape - SCRAPES_BEFORE_FAULT).max(0) as f64;
    let good = scrape as f64 - bad;
    let is_ms = name.starts_with("envoy");
    let bounds = if is_ms { ["100", "1000"] } else { ["0.1", "1"] };
    let mut totals = BTreeMap::new();
    for (labels, fast, slow) in [
        (labels[0], 300.0 * good, 180.0 * bad),
        (labels[1], 0.0, 120.0 * bad),
    ] {
        let parts = [
            ("", "", fast + slow),
            ("_count", "", fast + slow),
            (
                "_sum",
                "",
                (0.05 * fast + 0.55 * slow) * if is_ms { 1e3 } else { 1.0 },
            ),
            ("_bucket", bounds[0], fast),
            ("_bucket", bounds[1], fast + slow),
            ("_bucket", "+Inf", fast + slow),
        ];
        let parts = match shape {
            Counter => &parts[..1],
            Summary => &parts[1..3],
            Histogram => &parts[1..],
        };
        // A series appears with its first request.
        for (suffix, le, value) in parts.iter().filter(|_| fast + slow > 0.0) {
            *totals.entry((labels, *suffix, *le)).or_default() += value;
        }
    }
    totals
}

fn by_remote_write(metric: &Exposed, scrape: i64) -> Vec<Signal> {
    let samples = totals_at(metric, scrape)
        .into_iter()
        .map(|((labels, suffix, le), value)| {
            let series = format!(
                "{}{suffix} namespace=shop pod={POD} {labels} le={le}",
                metric.0
            );
            sample(&series, 30 * scrape, value)
        });
    samples.collect()
}

fn by_otlp(metric: &Exposed, scrape: i64) -> Vec<Signal> {
    let mut series: BTreeMap<_, RequestTotals> = BTreeMap::new();
    for ((labels, suffix, le), value) in totals_at(metric, scrape) {
        let plain = if suffix == "_sum" {
            SeriesPart::Sum
        } else {
            SeriesPart::Count
        };
        series
            .entry(labels)
            .or_default()
            .add(SeriesPart::bucket(le).unwrap_or(plain), value);
    }
    let points = series.into_iter().map(|(labels, totals)| {
        let mut signal = sample(&format!("{} {labels}", metric.0), 30 * scrape, 0.0);
        if let Signal::Metric(point) = &mut signal {
            point.attributes.remove("__name__");
            point.resource.service.namespace = "shop".to_owned();
            point.resource.pod = Some(POD.to_owned());
            point.value = totals.value().unwrap();
        }
        signal
    });
    points.collect()
}

/// Checks the rate of requests, and returns the series and value of each symptom of the fault.
fn detect(signals: impl Fn(i64) -> Vec<Signal>) -> BTreeMap<Symptom, (String, f64)> {
    let mut converter = PrometheusSampleConverter::new(&[OwnRequestMetric {
        name: "shop_latency".to_owned(),
        unit: RequestMetricUnit::Seconds,
        status_label: "result".to_owned(),
    }]);
    let mut detector = Detector::new(DetectionSettings::default());
    let mut found = BTreeMap::new();
    for scrape in 1..=SCRAPES_BEFORE_FAULT + 6 {
        for signal in signals(scrape) {
            if !converter.convert(&signal, &mut |point| detector.observe(point)) {
                detector.observe(&signal);
            }
        }
        let now = Timestamp(30_000 * scrape);
        for anomaly in detector.tick(now) {
            assert!(scrape > SCRAPES_BEFORE_FAULT, "{anomaly:?}");
            if !anomaly.is_harmless() {
                found.insert(anomaly.symptom, (anomaly.series, anomaly.value));
            }
        }
        if scrape == SCRAPES_BEFORE_FAULT {
            let readings = detector.readings(&ServiceId::new("east", "shop", "cart"), now);
            assert_eq!(readings.request_rate, Some(10.0), "{:?}", signals(1));
            assert!(readings.requests_reported.is_some());
        }
    }
    found
}

#[test]
fn sees_rate_failures_and_latency_of_each_library() {
    for library in LIBRARIES {
        for send in [by_remote_write, by_otlp] {
            let found = detect(|scrape| library.iter().flat_map(|one| send(one, scrape)).collect());
            let context = format!("{}: {found:?}", library[0].0);
            let value = |symptom| found.get(&symptom).expect(&context);
            assert!(
                (value(Symptom::ErrorRateHigh).1 - 0.4).abs() < 1e-6,
                "{context}"
            );
            let is_mean = library.iter().all(|(_, shape, _)| *shape != Histogram);
            let (word, expected_ms) = if is_mean {
                (" mean ", 550.0)
            } else {
                (" p95 ", 955.0)
            };
            let (series, ms) = value(Symptom::LatencyHigh);
            assert!(
                series.contains(word) && (ms - expected_ms).abs() < 1.0,
                "{context}"
            );
        }
    }
}

/// A large cluster's buckets are read in turns, and then cover several intervals.
#[test]
fn buckets_of_several_intervals_time_each_request_once() {
    let mut converter = PrometheusSampleConverter::default();
    let mut detector = Detector::new(DetectionSettings::default());
    let mut anomalies = Vec::new();
    for scrape in 1..=SCRAPES_BEFORE_FAULT + 14 {
        let shape = if scrape % 4 == 0 { Histogram } else { Summary };
        for metric in [
            ("http_requests_total", Counter, CODE),
            ("http_request_duration_seconds", shape, NONE),
        ] {
            for signal in by_otlp(&metric, scrape) {
                converter.convert(&signal, &mut |point| detector.observe(point));
            }
        }
        anomalies = detector.tick(Timestamp(30_000 * scrape));
    }
    let slow = anomalies
        .iter()
        .find(|one| one.symptom == Symptom::LatencyHigh);
    let harm = slow.unwrap().confirmed_harm().unwrap();
    // Four reports of the fault had buckets, and each stands for the requests of one interval.
    assert_eq!(harm.all.round(), 4.0 * 300.0);
}

#[test]
fn counter_alone_shows_failures() {
    let found = detect(|scrape| by_remote_write(&GRPC, scrape));
    assert!(found.contains_key(&Symptom::ErrorRateHigh), "{found:?}");
}

#[test]
fn requests_that_an_sdk_also_reports_count_once() {
    let of_sdk = ("http.server.request.duration", Histogram, STATUS);
    detect(|scrape| {
        [
            by_otlp(&of_sdk, scrape),
            by_remote_write(&SPRING[0], scrape),
        ]
        .concat()
    });
}

#[test]
fn a_waypoint_reports_for_both_ends_and_never_doubles_a_count() {
    let labels = ["200", "503"].map(|code| {
        &*format!(
            "reporter=waypoint response_code={code} source_workload=web source_workload_namespace=shop \
             destination_workload=cart destination_workload_namespace=shop destination_service_name=cart"
        )
        .leak()
    });
    let waypoint = ("istio_request_duration_milliseconds", Histogram, labels);
    let found = detect(|scrape| by_remote_write(&waypoint, scrape));
    for symptom in [Symptom::ErrorRateHigh, Symptom::DependencyErrorsHigh] {
        assert!(found.contains_key(&symptom), "{found:?}");
    }
    assert!(detect(|scrape| by_otlp(&waypoint, scrape)).contains_key(&Symptom::ErrorRateHigh));
    detect(|scrape| {
        [&waypoint, &SPRING[0]]
            .map(|one| by_remote_write(one, scrape))
            .concat()
    });
}

#[test]
fn remote_write_sums_routes_beyond_the_limit_but_keeps_probes_apart() {
    let paths = (0..110).map(|n| format!("/page{n}"));
    let paths = Vec::from_iter(paths.chain(["/healthz".to_owned()]));
    let (mut converter, mut points) = (PrometheusSampleConverter::default(), Vec::new());
    for (at_s, value) in [(30, 1.0), (60, 2.0)] {
        for path in &paths {
            let series = format!("http_requests_total pod={POD} endpoint=http path={path}");
            points.extend(
                converter
                    .convert_signal(&sample(&series, at_s, value))
                    .unwrap(),
            );
        }
    }
    assert_eq!(points.len(), 102);
    for (route, count) in [(Some("/page0"), 1.0), (Some("/healthz"), 1.0), (None, 10.0)] {
        let point = points
            .iter()
            .find(|one| one.attributes.value("http.route") == route);
        assert!(matches!(point.unwrap().value, MetricValue::Sum { value, .. } if value == count));
    }
}
