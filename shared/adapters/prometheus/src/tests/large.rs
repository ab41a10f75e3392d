//! Reads 1,200 histograms from a real server, behind a proxy that has limits.

use super::program::start_prometheus;
use super::{OpenMetrics, published_points, reply};
use crate::answer::series_from_reply;
use crate::{HttpTransport, Prometheus, PrometheusPoller, Reply, Transport};
use picket_adapters::in_memory::InMemoryBus;
use picket_core::ports::PortResult;
use picket_core::signal::MetricValue;
use picket_core::time::Timestamp;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

const FIRST_S: i64 = 1_797_987_600;
const NAMESPACES: [&str; 6] = ["a", "a-1", "a-10", "big", "z", "zz"];
const LAST: i64 = 23;
/// From this scrape on, the namespace `z` is slow.
const SLOW_FROM: i64 = 17;

fn series() -> OpenMetrics {
    let mut all = OpenMetrics::default();
    for namespace in NAMESPACES {
        let pods = if namespace == "big" { 90 } else { 6 };
        for (pod, method) in (0..pods).flat_map(|pod| (0..10).map(move |method| (pod, method))) {
            for (part, le) in [
                ("count", ""),
                ("sum", ""),
                ("bucket", r#",le="1""#),
                ("bucket", r#",le="+Inf""#),
            ] {
                let labels =
                    format!("namespace='{namespace}',pod='web-{pod}',method='{method}'{le}");
                let samples = (0..=LAST).map(|n| {
                    let is_slow = (namespace, part) == ("z", "sum") && n >= SLOW_FROM;
                    let value = n + if is_slow { 5 * (n + 1 - SLOW_FROM) } else { 0 };
                    (FIRST_S + 30 * n, value)
                });
                let series = format!("http_request_duration_seconds_{part}{{{labels}}}");
                all.add(&series, samples);
            }
        }
    }
    all
}

struct Limits {
    server: HttpTransport,
    refuses_a_namespace: AtomicBool,
}

impl Transport for Limits {
    async fn get(&self, path: &str, parameters: &[(&str, String)]) -> PortResult<Reply> {
        let answer = self.server.get(path, parameters).await?;
        let series = series_from_reply(&answer, true).unwrap();
        let is_barred = self.refuses_a_namespace.load(Ordering::Relaxed)
            && series.iter().any(|one| one.label("namespace") == "a-1");
        let points: usize = series.iter().map(|one| one.points.len()).sum();
        Ok(match series.len() > 100 || points > 150 || is_barred {
            true => reply(422, r#"{"error":"over the limit"}"#),
            false => answer,
        })
    }
}

#[tokio::test]
#[ignore = "needs prometheus"]
async fn splits_queries_reads_missed_periods_and_follows_trouble() {
    let (_child, server) = start_prometheus(series()).await;
    let limits = Arc::new(Limits {
        server,
        refuses_a_namespace: AtomicBool::new(false),
    });
    let bus = InMemoryBus::default();
    let server = Prometheus::new(limits.clone());
    let mut poller = PrometheusPoller::new(server, bus.clone(), "east".into(), "");
    for n in 8..=LAST {
        let is_refusing = (10..13).contains(&n);
        limits
            .refuses_a_namespace
            .store(is_refusing, Ordering::Relaxed);
        let now = Timestamp((FIRST_S + 30 * n + 5) * 1_000);
        while poller.step(now).await.unwrap().as_secs() < 1 {}
        let mut spots = poller.blind_spots(now);
        spots.retain(|spot| !spot.is_notice);
        assert_eq!(spots.len(), usize::from(is_refusing), "{n}: {spots:?}");
        assert!(
            spots.iter().all(|spot| spot.what.contains("a-1:")),
            "{spots:?}"
        );
    }

    let mut pods: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for point in published_points(&bus).await {
        if let MetricValue::Histogram { bounds, count, .. } = &point.value {
            let pod = (point.resource.service.namespace, point.resource.pod);
            let points = pods.entry(pod).or_default();
            points.push((*count, !bounds.is_empty()));
        }
    }
    assert_eq!(pods.len(), 120);
    for (pod, points) in pods {
        let (counts, has_buckets): (Vec<_>, Vec<_>) = points.into_iter().unzip();
        assert_eq!(
            counts,
            Vec::from_iter((0..=LAST as u64).map(|n| 10 * n)),
            "{pod:?}"
        );
        let of_last_four = has_buckets.iter().rev().take(4).filter(|has| **has).count();
        assert_eq!(of_last_four, if pod.0 == "z" { 4 } else { 1 }, "{pod:?}");
    }
}
