//! Tests that each request and each message counts once, and that probes of a proxy do not.

use super::PrometheusSampleConverter;
use super::tests::sample;
use crate::{DetectionSettings, Detector};
use picket_core::ids::ServiceId;
use picket_core::request_metrics::{
    QUERIED_ATTRIBUTE, RequestTotals, SOURCE_ATTRIBUTE, SeriesPart, request_metrics,
};
use picket_core::signal::{Resource, Signal};
use picket_core::time::Timestamp;

const POD: &str = "cart-7d4b9c6f5-x2x9k";
const SCRAPE_S: i64 = 30;

/// An old pod that serves ten requests a second.
fn total_at(scrape: i64) -> f64 {
    (1_000_000 + 10 * SCRAPE_S * scrape) as f64
}

fn written(name: &str, labels: &str, scrape: i64) -> Vec<Signal> {
    let series =
        |le| format!("{name}_bucket namespace=shop pod={POD} status_code=200 {labels} le={le}");
    let bucket = |le| sample(&series(le), SCRAPE_S * scrape, total_at(scrape));
    ["0.1", "+Inf"].map(bucket).into()
}

/// Returns the point that the adapter makes of a query's result.
fn queried(name: &str, scrape: i64) -> Signal {
    let metrics = request_metrics(&[]);
    let metric = metrics.iter().find(|metric| metric.name == name).unwrap();
    let labels = [("status_code", "200"), ("direction", "inbound")];
    let label = |name: &str| Some(labels.iter().find(|label| label.0 == name)?.1);
    let mut totals = RequestTotals::default();
    for le in ["0.1", "+Inf"] {
        totals.add(SeriesPart::bucket(le).unwrap(), total_at(scrape));
    }
    let resource = Resource {
        service: ServiceId::new("east", "shop", ""),
        pod: Some(POD.to_owned()),
        ..Resource::default()
    };
    let (requests, at) = (
        metric.read_labels(label).unwrap(),
        Timestamp(1_000 * (SCRAPE_S * scrape + 5)),
    );
    let mut point = metric.point(resource, &requests, at, totals.value().unwrap());
    if !metric.is_proxy {
        let source = format!("{name} (routes)");
        point.attributes.insert(SOURCE_ATTRIBUTE.to_owned(), source);
    }
    Signal::Metric(point)
}

/// Returns the rate of requests after each of 30 scrapes.
fn rates(signals: impl Fn(i64) -> Vec<Signal>) -> Vec<f64> {
    let mut converter = PrometheusSampleConverter::default();
    let mut detector = Detector::new(DetectionSettings::default());
    let rate_after = |scrape| {
        for signal in signals(scrape) {
            if !converter.convert(&signal, &mut |point| detector.observe(point)) {
                detector.observe(&signal);
            }
        }
        let now = Timestamp(1_000 * (SCRAPE_S * scrape + 10));
        detector.tick(now);
        let readings = detector.readings(&ServiceId::new("east", "shop", "cart"), now);
        readings.request_rate.unwrap_or_default().round()
    };
    (1..=30).map(rate_after).collect()
}

#[test]
fn probes_of_linkerd_are_no_requests() {
    let rates = rates(|scrape| {
        let of = |labels| {
            written(
                "response_latency_ms",
                &format!("direction=inbound {labels}"),
                scrape,
            )
        };
        let series = [
            "target_port=41910",
            "target_port=4191",
            "target_port=80 route_name=probe",
        ];
        series.map(of).concat()
    });
    assert_eq!(rates.last(), Some(&10.0));
}

#[test]
fn remote_write_beside_queries_counts_requests_once() {
    for name in ["http_request_duration_seconds", "response_latency_ms"] {
        // Either way may begin first, and either may end.
        for (writes, queries) in [(1..31, 1..31), (1..15, 5..31), (5..31, 1..15)] {
            let rates = rates(|scrape| {
                let mut signals = written(name, "direction=inbound", scrape);
                signals.retain(|_| writes.contains(&scrape));
                signals.extend(queries.contains(&scrape).then(|| queried(name, scrape)));
                signals
            });
            assert!(
                rates.iter().all(|rate| *rate <= 10.0) && rates[20..] == [10.0; 10],
                "{name} {writes:?} {queries:?}: {rates:?}"
            );
        }
    }
}

#[test]
fn remote_write_beside_queries_counts_a_queue_once() {
    let series = "rabbitmq_queue_messages_ready namespace=shop pod=mq-0 queue=orders";
    let mut queried = sample(series, 35, 7.0);
    if let Signal::Metric(point) = &mut queried {
        let attributes = &mut point.resource.attributes;
        attributes.insert(QUERIED_ATTRIBUTE.to_owned(), "true".to_owned());
    }
    let written = sample(&format!("{series} region=east"), 30, 7.0);
    let mut converter = PrometheusSampleConverter::default();
    let counts = [written, queried].map(|signal| converter.convert_signal(&signal).unwrap().len());
    assert_eq!(counts, [1, 0]);
}
