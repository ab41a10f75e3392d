//! The telemetry of a healthy cluster, as a schedule of requests. Each interval has the same ones.

use super::otlp;
use super::remote_write::ScrapedSeries;
use crate::bench::observer::cluster;
use bytes::Bytes;
use picket_core::ids::ServiceId;
use picket_core::time::Timestamp;
use picket_loadtest::store::mix_bits;

pub const PODS_PER_WORKLOAD: usize = 4;
/// Each pod has this many series, or sends this many points, spans or log records per interval.
pub const ITEMS_PER_POD: usize = 20;
pub const ITEMS_PER_WORKLOAD: usize = PODS_PER_WORKLOAD * ITEMS_PER_POD;
/// The default bounds of Prometheus's client libraries.
pub const BOUNDS_S: [f64; 11] = [
    0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0,
];
/// The requests per second of a pod, by bucket.
const REQUESTS_PER_S: [f64; 12] = [2.0, 6.0, 10.0, 6.0, 3.0, 1.0, 0.4, 0.0, 0.0, 0.0, 0.0, 0.0];
const PODS_PER_NODE: usize = 40;
/// 2026-01-05T08:00:00Z, as in the cluster's API.
pub const PODS_STARTED: Timestamp = Timestamp(1_767_600_000_000);

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Telemetry {
    Samples,
    Points,
    Spans,
    Logs,
}

impl Telemetry {
    /// Returns the path and the content encoding of its requests.
    pub const fn route(self) -> (&'static str, &'static str) {
        match self {
            Self::Samples => ("/api/v1/write", "snappy"),
            Self::Points => ("/v1/metrics", "gzip"),
            Self::Spans => ("/v1/traces", "gzip"),
            Self::Logs => ("/v1/logs", "gzip"),
        }
    }
}

/// Returns true for the workloads that send telemetry. The simulated cluster has a few others.
pub fn is_generated(workload: &ServiceId) -> bool {
    workload.namespace.starts_with(cluster::NAMESPACE_PREFIX)
}

pub struct Pod {
    pub number: usize,
    pub namespace: String,
    pub name: String,
    /// Also the name of its container.
    pub workload: String,
    pub node: usize,
    pub uid: String,
}

impl Pod {
    fn new(number: usize, pods: usize) -> Self {
        let workload = number / PODS_PER_WORKLOAD;
        let (a, b) = (mix_bits(number as u64), mix_bits(!(number as u64)));
        Self {
            number,
            namespace: cluster::namespace(workload),
            name: cluster::pod_name(workload, number % PODS_PER_WORKLOAD),
            workload: cluster::workload_name(workload),
            node: number % pods.div_ceil(PODS_PER_NODE),
            uid: format!("{:08x}-71c2-4e0b-8d3a-{:012x}", a >> 32, b >> 16),
        }
    }

    /// Returns a number from 0 to 1 that depends only on the pod and the arguments.
    pub fn noise(&self, at: Timestamp, salt: usize) -> f64 {
        let key = 256 * self.number as u64 + salt as u64;
        (mix_bits(mix_bits(key) ^ at.0.unsigned_abs()) % 1_000) as f64 / 1_000.0
    }

    /// Returns the value of a gauge that varies by 5 % around its mean.
    pub fn gauge(&self, at: Timestamp, mean: f64) -> f64 {
        mean * (0.95 + 0.1 * self.noise(at, 0))
    }

    /// Returns the value of a counter. Its noise is less than a second's increase, so it never falls.
    pub fn counter(&self, at: Timestamp, per_s: f64) -> f64 {
        per_s * (at.since_ms(PODS_STARTED) as f64 / 1_000.0 + 0.5 * self.noise(at, 1))
    }

    /// Returns the number of requests in each bucket since the pod's start.
    pub fn requests(&self, at: Timestamp) -> [u64; 12] {
        REQUESTS_PER_S.map(|per_s| self.counter(at, per_s) as u64)
    }
}

pub struct Load {
    pub telemetry: Telemetry,
    pub interval_ms: i64,
    pods: Vec<Pod>,
    /// Empty unless the telemetry is remote write.
    series: ScrapedSeries,
    request_pods: usize,
}

pub struct Request {
    pub due: Timestamp,
    pub items: usize,
    pub body: Bytes,
}

impl Load {
    /// A request has as many items as `request_pods` pods send in an interval.
    pub fn new(
        telemetry: Telemetry,
        workloads: usize,
        request_pods: usize,
        interval_s: u32,
    ) -> Self {
        let count = workloads * PODS_PER_WORKLOAD;
        let pods: Vec<_> = (0..count).map(|number| Pod::new(number, count)).collect();
        Self {
            telemetry,
            interval_ms: i64::from(interval_s) * 1_000,
            series: match telemetry {
                Telemetry::Samples => ScrapedSeries::of(&pods),
                _ => ScrapedSeries::default(),
            },
            pods,
            request_pods,
        }
    }

    pub fn workloads(&self) -> usize {
        self.pods.len() / PODS_PER_WORKLOAD
    }

    /// Returns the requests of the interval that begins at `start`. They are spread evenly over it.
    pub fn requests(&self, start: Timestamp) -> impl Iterator<Item = anyhow::Result<Request>> {
        let items_per_interval = (self.pods.len() * ITEMS_PER_POD) as i64;
        let time_of =
            move |item: usize| start.plus_ms(self.interval_ms * item as i64 / items_per_interval);
        self.pods.chunks(self.request_pods).map(move |pods| {
            let first = pods[0].number * ITEMS_PER_POD;
            let items = first..first + pods.len() * ITEMS_PER_POD;
            let due = time_of(items.end);
            let body = match self.telemetry {
                Telemetry::Samples => self.series.encode(items.clone(), &self.pods, time_of)?,
                Telemetry::Points => otlp::points(pods, due)?,
                Telemetry::Spans => otlp::spans(pods, due, self.interval_ms)?,
                Telemetry::Logs => otlp::logs(pods, due, self.interval_ms)?,
            };
            Ok(Request {
                due,
                items: items.len(),
                body: body.into(),
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_adapters::in_memory::InMemoryBus;
    use picket_detection::intake::TelemetryConsumer;
    use picket_detection::{DetectionSettings, Detector};
    use picket_otlp::{BusIngestor, GatewayConfig, TokenGrant, serve};
    use std::sync::Arc;

    /// The benchmark would otherwise measure telemetry that Picket drops or ignores.
    #[tokio::test]
    async fn detection_reads_every_item() {
        picket_tls::install();
        for telemetry in [
            Telemetry::Samples,
            Telemetry::Points,
            Telemetry::Spans,
            Telemetry::Logs,
        ] {
            let grant = TokenGrant {
                cluster: "bench".into(),
                replay: false,
                may_alert: true,
            };
            let clock = picket_adapters::clock::RunClock::real();
            let config = GatewayConfig::local([("token".to_owned(), grant)].into(), clock);
            let bus = Arc::new(InMemoryBus::default());
            let ingestor = Arc::new(BusIngestor::new(bus.clone(), 64));
            let gateway = serve(config, ingestor).await.unwrap();
            let ((path, encoding), load) = (telemetry.route(), Load::new(telemetry, 5, 8, 5));
            for request in load.requests(clock.now().plus_ms(-5_000)) {
                let post = reqwest::Client::new()
                    .post(format!("http://{}{path}", gateway.http_addr))
                    .bearer_auth("token")
                    .header("content-type", "application/x-protobuf")
                    .header("content-encoding", encoding);
                let answer = post.body(request.unwrap().body).send().await.unwrap();
                answer.error_for_status().unwrap();
            }
            let mut consumer = TelemetryConsumer::new("test", &"bench".into(), false);
            let mut detector = Detector::new(DetectionSettings::default());
            let drained = consumer.drain(&*bus, |signal| detector.observe(signal));
            drained.await.unwrap();
            assert_eq!(consumer.used_signal_count(), 400, "{telemetry:?}");
            assert_eq!(detector.unattributed_signals().count(), 0, "{telemetry:?}");
        }
    }
}
