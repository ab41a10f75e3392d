//! Chooses, for each pod, one metric that counts its requests and one that gives their latency.
//! They differ if a library has the status only on a counter.

use super::{CountedRequests, RequestMetric, SOURCE_ATTRIBUTE};
use crate::keys::{KeyMap, key_of};
use crate::signal::{MetricPoint, MetricValue};
use crate::time::Timestamp;
use std::cmp::Reverse;

/// The maximum number of tracked pods.
const PODS_MAX: usize = 200_000;
/// If a chosen metric has had no point for this long, a worse one may replace it.
const STALE_AFTER_MS: i64 = 600_000;

/// The metrics that are in use, by the namespace and the name of the pod.
#[derive(Clone, Debug, Default)]
pub struct RequestSources {
    pods: KeyMap<PodSources>,
    expired_at: Timestamp,
}

#[derive(Clone, Debug, Default)]
struct PodSources {
    last: Timestamp,
    served: Choices,
    grpc: Choices,
    sent: Choices,
}

#[derive(Clone, Debug, Default)]
struct Choices {
    count: Option<Choice>,
    latency: Option<Choice>,
}

#[derive(Copy, Clone, Debug)]
struct Choice {
    /// Whether the metric has a status, buckets and routes, the most important one first.
    merits: (bool, bool, bool),
    rank: Reverse<usize>,
    is_proxy: bool,
    last: Timestamp,
}

impl Choice {
    /// Returns true if this metric is the chosen one afterwards.
    fn compete(self, chosen: &mut Option<Self>) -> bool {
        let chosen = chosen.get_or_insert(self);
        if chosen.rank == self.rank {
            // Single series may lack a status, such as those of requests without a response.
            chosen.merits = chosen.merits.max(self.merits);
            chosen.last = chosen.last.max(self.last);
        } else if (self.merits, self.rank) > (chosen.merits, chosen.rank)
            || chosen.is_stale(self.last)
        {
            *chosen = self;
        }
        chosen.rank == self.rank
    }

    fn is_stale(&self, now: Timestamp) -> bool {
        now.since_ms(self.last) >= STALE_AFTER_MS
    }
}

impl RequestSources {
    /// Takes note of a point of `metric`. Returns whether its count is used, and whether its
    /// durations are.
    pub fn offer(&mut self, metric: &RequestMetric, point: &MetricPoint) -> (bool, bool) {
        let Some(pod) = self.sources_of(point) else {
            // Requests that count twice keep their share of failures.
            return (true, true);
        };
        let is_behind_proxy =
            (pod.served.count).is_some_and(|one| one.is_proxy && !one.is_stale(point.at));
        let choices = match metric.counts {
            CountedRequests::Served => &mut pod.served,
            CountedRequests::ServedGrpc if is_behind_proxy => return (false, false),
            CountedRequests::ServedGrpc => &mut pod.grpc,
            CountedRequests::Sent(..) => &mut pod.sent,
        };
        let has_status = point
            .attributes
            .value("http.response.status_code")
            .is_some();
        let (has_durations, has_buckets) = match &point.value {
            MetricValue::Histogram { bounds, .. } => (true, !bounds.is_empty()),
            _ => (false, false),
        };
        let has_route = point.attributes.value("http.route").is_some();
        let candidate = |merits| Choice {
            merits,
            rank: Reverse(metric.rank),
            is_proxy: metric.is_proxy,
            last: point.at,
        };
        (
            candidate((has_status, has_buckets, has_route)).compete(&mut choices.count),
            has_durations
                && candidate((has_buckets, has_route, has_status)).compete(&mut choices.latency),
        )
    }

    /// Returns what is used of a point of `metric`. Without its durations, a histogram becomes a
    /// counter. If another metric counts its requests, it keeps its buckets and has the count 0.
    pub fn select(
        &mut self,
        metric: &RequestMetric,
        mut point: MetricPoint,
    ) -> Option<MetricPoint> {
        match (self.offer(metric, &point), &mut point.value) {
            ((false, false), _) => return None,
            ((false, true), MetricValue::Histogram { count, .. }) => {
                *count = 0;
                // This is another series, or the count would leap if it were used later.
                let source = point.attributes.value(SOURCE_ATTRIBUTE).unwrap_or_default();
                let source = format!("{source} (latency)");
                point.attributes.insert(SOURCE_ATTRIBUTE.to_owned(), source);
            }
            (
                (true, false),
                &mut MetricValue::Histogram {
                    count,
                    temporality,
                    start,
                    ..
                },
            ) => {
                let value = count as f64;
                point.value = MetricValue::Sum {
                    value,
                    monotonic: true,
                    temporality,
                    start,
                };
            }
            _ => {}
        }
        Some(point)
    }

    fn sources_of(&mut self, point: &MetricPoint) -> Option<&mut PodSources> {
        let (resource, at) = (&point.resource, point.at);
        let sender = (resource.pod.as_deref())
            .or_else(|| resource.attributes.value("service.instance.id"))
            .unwrap_or(&resource.service.name);
        let key = key_of((&resource.service.namespace, sender));
        if at.since_ms(self.expired_at) >= STALE_AFTER_MS {
            // One poll of the past offers the points of up to an hour.
            self.pods
                .retain(|pod| at.since_ms(pod.last) < 6 * STALE_AFTER_MS);
            self.expired_at = at;
        }
        let create = || Some(PodSources::default());
        let pod = self.pods.get_or_create(key, PODS_MAX, create)?;
        pod.last = pod.last.max(at);
        Some(pod)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request_metrics::{RequestTotals, SeriesPart, request_metrics};
    use crate::signal::Resource;

    const ISTIO: &str = "istio_request_duration_milliseconds";

    /// Offers a point with a status, and returns whether it is used.
    fn is_used(sources: &mut RequestSources, name: &str, has_buckets: bool, at_s: i64) -> bool {
        let all = request_metrics(&[]);
        let metric = all.iter().find(|metric| metric.name == name).unwrap();
        let labels = [("code", "200"), ("reporter", "destination")];
        let requests = metric.read_labels(|name| Some(labels.iter().find(|one| one.0 == name)?.1));
        let mut totals = RequestTotals::default();
        totals.add(SeriesPart::Count, 1.0);
        for le in ["1", "+Inf"].into_iter().filter(|_| has_buckets) {
            totals.add(SeriesPart::bucket(le).unwrap(), 1.0);
        }
        let (at, value) = (Timestamp(at_s * 1_000), totals.value().unwrap());
        let point = metric.point(Resource::default(), &requests.unwrap(), at, value);
        sources.select(metric, point).is_some()
    }

    #[test]
    fn keeps_source_until_it_goes_stale() {
        let sources = &mut RequestSources::default();
        assert!(is_used(sources, "http_request_duration_seconds", true, 30));
        assert!(!is_used(sources, ISTIO, true, 600));
        assert!(is_used(sources, ISTIO, true, 630));
    }

    #[test]
    fn proxy_replaces_less_complete_metrics_and_grpc() {
        let sources = &mut RequestSources::default();
        let own = ["http_server_requests_seconds", "grpc_server_handled_total"];
        assert_eq!(own.map(|name| is_used(sources, name, false, 0)), [true; 2]);
        assert!(is_used(sources, ISTIO, true, 0));
        assert_eq!(
            own.map(|name| is_used(sources, name, false, 30)),
            [false; 2]
        );
    }
}
