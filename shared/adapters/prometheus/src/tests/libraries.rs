//! Follows the default metrics of each library to incidents, by queries and by remote write.

use super::library_defaults::{LIBRARIES, Metric, Shape};
use super::program::start_prometheus;
use super::{OpenMetrics, published_batches};
use crate::{PastReader, Prometheus, PrometheusPoller};
use picket_adapters::in_memory::InMemoryBus;
use picket_core::anomaly::Symptom;
use picket_core::graph::ServiceGraph;
use picket_core::ids::ServiceId;
use picket_core::signal::{MetricPoint, Signal, SignalBatch};
use picket_core::time::Timestamp;
use picket_detection::exporters::{PrometheusSampleConverter, supported_series_names};
use picket_detection::{CorrelationSettings, Correlator, DetectionSettings, Detector};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

const FIRST_S: i64 = 1_797_987_600;
/// They are 30 s apart.
const SCRAPES: i64 = 30;
const FAULT: Range<i64> = 18..26;
/// Each route's name, its requests between two scrapes, and their usual duration in seconds.
const ROUTES: [(&str, u32, f64); 2] = [("items", 58, 0.02), ("export", 2, 0.7)];
const REQUESTS_PER_SCRAPE: f64 = 60.0;
const DELAY_S: f64 = 1.3;

/// The name of a service, whether its fault fails half of the requests, and whether it delays all.
type Fate = (&'static str, bool, bool);
const FATES: [Fate; 4] = [
    ("healthy", false, false),
    ("failing", true, false),
    ("slow", false, true),
    ("both", true, true),
];

/// The name of a series, and its labels as `NAME=VALUE …`.
type Series = (String, String);

fn time_of(scrape: i64) -> Timestamp {
    Timestamp((FIRST_S + 30 * scrape) * 1_000)
}

/// Returns the route, the failure and the duration of each request before a scrape.
fn requests((_, fails, is_slow): Fate, scrape: i64) -> Vec<(&'static str, bool, f64)> {
    let is_faulty = FAULT.contains(&scrape);
    let delay_s = if is_faulty && is_slow { DELAY_S } else { 0.0 };
    let of_route = |(route, count, usual_s): (&'static str, u32, f64)| {
        (0..count).map(move |n| {
            let spread = 0.6 + 0.1 * ((i64::from(n) + scrape) % 9) as f64;
            (
                route,
                is_faulty && fails && n % 2 == 0,
                usual_s * spread + delay_s,
            )
        })
    };
    ROUTES.into_iter().flat_map(of_route).collect()
}

/// Returns what requests of these durations add to a metric, by suffix and bound.
fn increases(shape: &Shape, durations_s: &[f64]) -> Vec<(&'static str, String, f64)> {
    let count = durations_s.len() as f64;
    let (bounds, scale) = match *shape {
        Shape::Counter => return vec![("", String::new(), count)],
        Shape::Summary => (&[][..], 1.0),
        Shape::Histogram(bounds) => (bounds, 1.0),
        Shape::HistogramOfMs(bounds) => (bounds, 1_000.0),
    };
    let mut all = Vec::from_iter(bounds.iter().map(|bound| {
        let below = durations_s.iter().filter(|s| **s * scale <= *bound);
        ("_bucket", format!("le={bound}"), below.count() as f64)
    }));
    all.extend((!bounds.is_empty()).then(|| ("_bucket", "le=+Inf".to_owned(), count)));
    all.push(("_count", String::new(), count));
    all.push((
        "_sum",
        String::new(),
        durations_s.iter().sum::<f64>() * scale,
    ));
    all
}

/// Returns the samples of each scrape. A series appears with its first request.
fn scrapes(
    library: &str,
    (name, shape, labels): &Metric,
    fate: Fate,
) -> Vec<BTreeMap<Series, f64>> {
    let target = format!("namespace={library} pod={}-7d4b9c6f5-x2x9k", fate.0);
    let mut totals = BTreeMap::new();
    let scrape = |scrape| {
        let mut durations: BTreeMap<_, Vec<f64>> = BTreeMap::new();
        for (route, has_failed, seconds) in requests(fate, scrape) {
            durations
                .entry((route, has_failed))
                .or_default()
                .push(seconds);
        }
        for ((route, has_failed), durations) in durations {
            let mut labels = labels.replace("ROUTE", route);
            for (word, good, bad) in [
                ("CODE", "200", "500"),
                ("CLASS", "2", "5"),
                ("GRPC", "OK", "Internal"),
                ("OUTCOME", "SUCCESS", "SERVER_ERROR"),
            ] {
                labels = labels.replace(word, if has_failed { bad } else { good });
            }
            for (suffix, le, more) in increases(shape, &durations) {
                let series = (format!("{name}{suffix}"), format!("{target} {labels} {le}"));
                *totals.entry(series).or_default() += more;
            }
        }
        totals.clone()
    };
    (0..SCRAPES).map(scrape).collect()
}

/// Returns the samples of all services, metric by metric, each in the order of time.
fn samples() -> Vec<(Series, Timestamp, f64)> {
    let mut all = Vec::new();
    for (library, metrics) in LIBRARIES {
        for (metric, fate) in metrics
            .iter()
            .flat_map(|metric| FATES.map(|fate| (metric, fate)))
        {
            for (scrape, totals) in (0..).zip(scrapes(library, metric, fate)) {
                all.extend(
                    totals
                        .into_iter()
                        .map(|(series, value)| (series, time_of(scrape), value)),
                );
            }
        }
    }
    all
}

fn pairs(labels: &str) -> impl Iterator<Item = (&str, &str)> {
    labels
        .split_whitespace()
        .map(|pair| pair.split_once('=').unwrap())
}

fn series() -> OpenMetrics {
    let mut all = OpenMetrics::default();
    for ((name, labels), at, value) in samples() {
        let labels = pairs(&labels).map(|(name, value)| format!("{name}='{value}'"));
        let series = format!("{name}{{{}}}", labels.collect::<Vec<_>>().join(","));
        all.add(&series, [(at.0 / 1_000, value)]);
    }
    all
}

/// Plays one service's points, and returns what differs from its fate.
fn mistakes(
    service: &ServiceId,
    (_, fails, is_slow): Fate,
    points: &[&MetricPoint],
) -> Vec<String> {
    let mut detector = Detector::new(DetectionSettings::default());
    let mut correlator = Correlator::new(CorrelationSettings::default(), service.cluster.clone());
    let (graph, mut harms, mut mistakes) = (ServiceGraph::default(), BTreeMap::new(), Vec::new());
    for scrape in 0..SCRAPES {
        let now = time_of(scrape);
        for point in points.iter().filter(|point| point.at == now) {
            detector.observe(&Signal::Metric(MetricPoint::clone(point)));
        }
        let anomalies = detector.tick(now);
        correlator.ingest(&anomalies, &graph, None, now, now);
        let mut expect = |what: &str, seen: f64, expected: f64| {
            // A histogram without routes takes a little lateness for that of the export.
            if !(0.9 * expected..=1.001 * expected).contains(&seen) {
                mistakes.push(format!(
                    "{service}, scrape {scrape}: {what} is {seen}, not {expected}"
                ));
            }
        };
        let (is_faulty, is_last) = (FAULT.contains(&scrape), scrape == FAULT.end - 1);
        let incidents = correlator.open_incidents().count() as f64;
        if scrape < FAULT.start || is_last || !(fails || is_slow) {
            expect(
                "the number of incidents",
                incidents,
                f64::from(is_last && (fails || is_slow)),
            );
        }
        if is_last {
            let confirmed = anomalies
                .iter()
                .filter_map(|one| Some((one.symptom, one.confirmed_harm()?)));
            harms = confirmed
                .map(|(symptom, harm)| (symptom, harm.bad))
                .collect();
            let first = detector.clues(service, &graph, now).pods[0].first;
            expect(
                "the number of the pod's first requests",
                first.all,
                REQUESTS_PER_SCRAPE,
            );
        }
        // Remote write may deliver a new series of failures after the others, one report too late.
        let has_new_series = fails && (FAULT.start..FAULT.start + 2).contains(&scrape);
        if scrape >= FAULT.start - 1 && !has_new_series {
            let rate = detector.readings(service, now).request_rate;
            expect(
                "the rate",
                rate.unwrap_or(f64::NAN),
                REQUESTS_PER_SCRAPE / 30.0,
            );
            // The observer grades a repair by these two shares.
            let [failed, late] = detector.recent_harm(service).unwrap_or([f64::NAN; 2]);
            expect(
                "the failing share",
                failed,
                f64::from(is_faulty && fails) / 2.0,
            );
            expect("the late share", late, f64::from(is_faulty && is_slow));
        }
    }
    let all = REQUESTS_PER_SCRAPE * FAULT.count() as f64;
    let failed = fails.then_some((Symptom::ErrorRateHigh, all / 2.0));
    let late = is_slow.then_some((Symptom::LatencyHigh, all));
    let expected = BTreeMap::from_iter(failed.into_iter().chain(late));
    // Without buckets, a request to the export must take twice as long to be late.
    let is_near = |(seen, all): (&f64, &f64)| (0.99 * all..=*all).contains(&seen.round());
    if !harms.keys().eq(expected.keys()) || !harms.values().zip(expected.values()).all(is_near) {
        mistakes.push(format!("{service}: the bad requests are {harms:?}"));
    }
    mistakes
}

/// Judges each service alone, because their faults would otherwise share one incident.
fn assert_each_service_meets_its_fate(batches: impl IntoIterator<Item = SignalBatch>) {
    let (mut converter, mut points) = (PrometheusSampleConverter::default(), Vec::new());
    for signal in batches.into_iter().flat_map(|batch| batch.signals) {
        match (converter.convert_signal(&signal), signal) {
            (Some(converted), _) => points.extend(converted),
            (None, Signal::Metric(point)) => points.push(point),
            (None, other) => panic!("{other:?}"),
        }
    }
    let mut all = Vec::new();
    for (library, _) in LIBRARIES {
        for fate in FATES {
            let own = Vec::from_iter(points.iter().filter(|MetricPoint { resource, .. }| {
                resource.service.namespace == *library
                    && resource.pod.as_ref().unwrap().starts_with(fate.0)
            }));
            all.extend(mistakes(
                &ServiceId::new("east", library, fate.0),
                fate,
                &own,
            ));
        }
    }
    assert!(all.is_empty(), "{}", all.join("\n"));
}

#[test]
fn every_metric_of_the_guide_is_tested() {
    let guide = include_str!("../../../../../docs/guides/prometheus.md");
    let rows = guide
        .lines()
        .skip_while(|line| !line.starts_with("| library |"));
    let cells = rows
        .take_while(|line| line.starts_with('|'))
        .flat_map(|row| row.split('|').skip(2));
    let listed = BTreeSet::from_iter(cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)));
    let metrics = LIBRARIES.iter().flat_map(|(_, metrics)| *metrics);
    let tested = BTreeSet::from_iter(metrics.map(|metric| metric.0));
    assert!(!listed.is_empty());
    assert_eq!(&listed - &tested, BTreeSet::new());
}

#[test]
fn remote_write_shows_slow_and_failing_requests_of_each_library() {
    let (kept, mut samples) = (supported_series_names(&[]), samples());
    samples.retain(|((name, _), ..)| kept.binary_search(name).is_ok());
    samples.sort_by_key(|(_, at, _)| *at);
    let samples = samples.iter().map(|((name, labels), at, value)| {
        let labels = pairs(labels).chain([("__name__", name.as_str())]);
        let labels = labels.map(|(name, value)| (name.to_owned(), value.to_owned()));
        (labels.collect(), *at, *value)
    });
    assert_each_service_meets_its_fate(picket_otlp::normalise_samples(samples, &"east".into()));
}

#[tokio::test]
#[ignore = "needs prometheus"]
async fn queries_show_slow_and_failing_requests_of_each_library() {
    let (_child, transport) = start_prometheus(series()).await;
    let transport = Arc::new(transport);
    let server = || Prometheus::new(transport.clone());
    let end = time_of(SCRAPES - 1).plus_ms(5_000);

    let bus = InMemoryBus::default();
    let mut poller = PrometheusPoller::new(server(), bus.clone(), "east".into(), "");
    while poller.step(end).await.unwrap() < Duration::from_secs(1) {}
    assert_each_service_meets_its_fate(published_batches(&bus).await);

    let reader = PastReader::open(server(), "east".into(), "", &[], &[], &[], time_of(0)..end);
    let (mut reader, mut past) = (reader.await.unwrap(), Vec::new());
    while let Some((_, batches)) = reader.next().await.unwrap() {
        past.extend(batches);
    }
    assert_each_service_meets_its_fate(past);
}
