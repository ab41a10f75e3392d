//! Reads the past from a real server.

use super::OpenMetrics;
use super::program::start_prometheus;
use crate::{PastReader, Prometheus, RequestSurvey, Transport};
use picket_core::config::Cluster;
use picket_core::route::route_of;
use picket_core::signal::{MetricValue, Signal};
use picket_core::time::Timestamp;
use std::collections::BTreeMap;
use std::sync::Arc;

const FIRST_S: i64 = 1_797_987_600;
const LAST: i64 = 30;

fn series() -> OpenMetrics {
    let few = ["/a/1", "/a/2", "/healthz"].map(|path| ("shop", path.to_owned()));
    let many = (0..2_001).map(|n| ("ids", format!("/a/{n}/status")));
    let mut all = OpenMetrics::default();
    for (namespace, path) in many.chain(few).chain([("ids", "/healthz".to_owned())]) {
        let labels =
            format!("namespace='{namespace}',pod='web-0',endpoint='metrics',path='{path}'");
        // One of the series of a route expires.
        let last = if path == "/a/2" { 10 } else { LAST };
        let samples = (0..=last).map(|n| (FIRST_S + 30 * n, n));
        all.add(&format!("http_requests_total{{{labels}}}"), samples);
    }
    all
}

/// Returns each counter's namespace and route, the number of its values, and the last one.
async fn counters<T: Transport>(mut reader: PastReader<T>) -> Vec<String> {
    let mut all: BTreeMap<_, Vec<f64>> = BTreeMap::new();
    while let Some((_, batches)) = reader.next().await.unwrap() {
        for signal in batches.iter().flat_map(|batch| &batch.signals) {
            if let Signal::Metric(point) = signal
                && let MetricValue::Sum { value, .. } = point.value
            {
                let route = route_of(&point.attributes).unwrap_or_default();
                let name = format!("{}{route}", point.resource.service.namespace);
                all.entry((name, point.attributes.packed().to_owned()))
                    .or_default()
                    .push(value);
            }
        }
    }
    assert!(reader.blind_spots().iter().all(|spot| spot.is_notice));
    let mut lines = Vec::from_iter(all.into_iter().map(|((name, _), mut values)| {
        assert!(values.is_sorted(), "{name}: {values:?}");
        values.dedup();
        format!("{name} {} {}", values.len(), values.last().unwrap())
    }));
    lines.sort();
    lines
}

#[tokio::test]
#[ignore = "needs prometheus"]
async fn finds_a_short_lived_metric_and_keeps_the_routes_that_fit() {
    let (_child, transport) = start_prometheus(series()).await;
    let transport = Arc::new(transport);
    let server = || Prometheus::new(transport.clone());
    let last = Timestamp((FIRST_S + 30 * LAST) * 1_000);
    let period = last.plus_ms(-4 * 86_400_000)..last.plus_ms(3 * 86_400_000);
    let all = PastReader::open(server(), "east".into(), "", &[], &[], &[], period.clone()).await;
    assert_eq!(
        counters(all.unwrap()).await,
        [
            "ids 31 60030",
            "ids/healthz 31 30",
            "shop/a/{id} 11 10",
            "shop/a/{id} 31 30",
            "shop/healthz 31 30"
        ]
    );

    let survey = RequestSurvey::take(&server(), &Cluster::default(), &[], last)
        .await
        .unwrap();
    assert_eq!(
        counters(survey.past_of(server(), "ids", period)).await,
        ["ids 16 60030", "ids/healthz 16 30"]
    );
}
