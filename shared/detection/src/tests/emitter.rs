//! A synthetic service that emits seeded telemetry.

use crate::{DetectionSettings, Detector};
use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::ids::ServiceId;
use picket_core::ports::Readings;
use picket_core::signal::{
    LogRecord, MetricPoint, MetricValue, Resource, SecurityEvent, Signal, Span, SpanKind,
    Temporality,
};
use picket_core::time::Timestamp;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng as _, SeedableRng as _};
use std::collections::BTreeMap;

pub const INTERVAL_MS: i64 = 5_000;
pub const START_MS: i64 = 1_700_000_000_000;
const LATENCY_BUCKET_BOUNDS: [f64; 14] = [
    0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1.0, 2.5, 5.0, 7.5, 10.0,
];

pub const CPU_USAGE: &str = "container.cpu.usage";
pub const CPU_LIMIT: &str = "k8s.container.cpu_limit";
pub const MEMORY_USED: &str = "container.memory.working_set";
pub const MEMORY_LIMIT: &str = "k8s.container.memory_limit";
pub const RESTARTS: &str = "k8s.container.restarts";
pub const DESIRED: &str = "k8s.deployment.desired";
pub const AVAILABLE: &str = "k8s.deployment.available";

pub fn at_step(step: i64) -> Timestamp {
    Timestamp(START_MS + step * INTERVAL_MS)
}

pub fn service_id_for(name: &str) -> ServiceId {
    ServiceId::new("east", "shop", name)
}

pub fn resource(service: &str, pod: &str) -> Resource {
    Resource {
        service: service_id_for(service),
        pod: Some(pod.to_owned()),
        ..Resource::default()
    }
}

pub fn gauge_point(service: &str, pod: &str, name: &str, at: Timestamp, value: f64) -> MetricPoint {
    MetricPoint {
        resource: resource(service, pod),
        name: name.to_owned(),
        unit: String::new(),
        attributes: Default::default(),
        at,
        value: MetricValue::Gauge { value },
    }
}

pub fn gauge(service: &str, pod: &str, name: &str, at: Timestamp, value: f64) -> Signal {
    Signal::Metric(gauge_point(service, pod, name, at, value))
}

/// The number of requests that a pod has served since `start`.
pub fn request_counter(
    service: &str,
    pod: &str,
    at: Timestamp,
    value: f64,
    temporality: Temporality,
    start: Timestamp,
) -> Signal {
    Signal::Metric(MetricPoint {
        unit: "s".to_owned(),
        value: MetricValue::Sum {
            value,
            monotonic: true,
            temporality,
            start,
        },
        ..gauge_point(service, pod, "http.server.request.duration", at, 0.0)
    })
}

pub fn span(resource: Resource, kind: SpanKind, start: Timestamp, end: Timestamp) -> Span {
    Span {
        resource,
        trace_id: String::new(),
        span_id: String::new(),
        parent_span_id: String::new(),
        name: String::new(),
        kind,
        start,
        end,
        error: false,
        peer_service: None,
        attributes: Default::default(),
    }
}

pub fn security_event(resource: Resource, step: i64, priority: &str, rule: &str) -> SecurityEvent {
    SecurityEvent {
        resource,
        at: at_step(step),
        rule: rule.to_owned(),
        priority: priority.to_owned(),
        output: String::new(),
        fields: BTreeMap::new(),
    }
}

pub fn with_attribute(signal: Signal, key: &str, value: &str) -> Signal {
    match signal {
        Signal::Metric(mut m) => {
            m.attributes.insert(key.to_owned(), value.to_owned());
            Signal::Metric(m)
        }
        other => other,
    }
}

pub fn kubernetes_event(
    service: &str,
    reason: &str,
    at: Timestamp,
    extra: &[(&str, &str)],
) -> Signal {
    let mut attributes: BTreeMap<_, _> = extra
        .iter()
        .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()))
        .collect();
    attributes.insert("k8s.event.reason".to_owned(), reason.to_owned());
    Signal::Log(LogRecord {
        resource: resource(service, "p0"),
        at,
        severity: 9,
        body: String::new(),
        attributes: attributes.into(),
    })
}

/// The behaviour of the service during one interval.
#[derive(Clone, Copy, Debug)]
pub struct ServiceBehaviour {
    /// Requests per second over all pods.
    pub rate: f64,
    /// Median latency, ms; lognormal.
    pub median_ms: f64,
    pub error_ratio: f64,
    pub cpu: f64,
    pub memory: f64,
    pub error_logs: f64,
}

pub const USUAL: ServiceBehaviour = ServiceBehaviour {
    rate: 40.0,
    median_ms: 30.0,
    error_ratio: 0.002,
    cpu: 0.35,
    memory: 0.5,
    error_logs: 0.3,
};

impl ServiceBehaviour {
    pub fn with_rate(self, rate: f64) -> Self {
        Self { rate, ..self }
    }

    pub fn with_median_ms(self, median_ms: f64) -> Self {
        Self { median_ms, ..self }
    }

    pub fn with_error_ratio(self, error_ratio: f64) -> Self {
        Self {
            error_ratio,
            ..self
        }
    }

    pub fn with_cpu(self, cpu: f64) -> Self {
        Self { cpu, ..self }
    }

    pub fn with_memory(self, memory: f64) -> Self {
        Self { memory, ..self }
    }

    pub fn with_error_logs(self, error_logs: f64) -> Self {
        Self { error_logs, ..self }
    }
}

pub struct SyntheticService {
    service: String,
    pods: usize,
    rng: ChaCha8Rng,
    ok: Vec<Vec<u64>>,
    failed: Vec<Vec<u64>>,
    start: Timestamp,
}

impl SyntheticService {
    pub fn new(service: &str, pods: usize, seed: u64) -> Self {
        let zero = vec![vec![0; LATENCY_BUCKET_BOUNDS.len() + 1]; pods];
        Self {
            service: service.to_owned(),
            pods,
            rng: ChaCha8Rng::seed_from_u64(seed),
            ok: zero.clone(),
            failed: zero,
            start: Timestamp(START_MS),
        }
    }

    pub fn random_fraction(&mut self) -> f64 {
        (self.rng.next_u32() >> 8) as f64 / f64::from(1u32 << 24)
    }

    pub fn gaussian(&mut self) -> f64 {
        (0..12).map(|_| self.random_fraction()).sum::<f64>() - 6.0
    }

    fn poisson(&mut self, mean: f64) -> u64 {
        if mean > 50.0 {
            return (mean + mean.sqrt() * self.gaussian()).max(0.0).round() as u64;
        }
        let (limit, mut product, mut n) = ((-mean).exp(), self.random_fraction(), 0);
        while product > limit {
            product *= self.random_fraction();
            n += 1;
        }
        n
    }

    /// Simulates a restart of the containers, which resets the cumulative histograms.
    pub fn restart(&mut self, at: Timestamp) {
        for counts in self.ok.iter_mut().chain(&mut self.failed) {
            counts.fill(0);
        }
        self.start = at;
    }

    fn histogram(
        &self,
        name: &str,
        pod: usize,
        at: Timestamp,
        counts: &[u64],
        attributes: &[(&str, &str)],
    ) -> Signal {
        Signal::Metric(MetricPoint {
            resource: resource(&self.service, &format!("p{pod}")),
            name: name.to_owned(),
            unit: "s".to_owned(),
            attributes: attributes
                .iter()
                .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()))
                .collect(),
            at,
            value: MetricValue::Histogram {
                bounds: LATENCY_BUCKET_BOUNDS.to_vec(),
                counts: counts.to_vec(),
                sum: 0.0,
                count: counts.iter().sum(),
                temporality: Temporality::Cumulative,
                start: self.start,
            },
        })
    }

    fn simulate_requests(&mut self, shape: &ServiceBehaviour) {
        for pod in 0..self.pods {
            for _ in 0..self.poisson(shape.rate * INTERVAL_MS as f64 / 1_000.0 / self.pods as f64) {
                let seconds = shape.median_ms / 1_000.0 * (0.45 * self.gaussian()).exp();
                let bucket = LATENCY_BUCKET_BOUNDS.partition_point(|b| *b < seconds);
                let failed = self.random_fraction() < shape.error_ratio;
                let counts = if failed {
                    &mut self.failed
                } else {
                    &mut self.ok
                };
                counts[pod][bucket] += 1;
            }
        }
    }

    /// The signals of one interval.
    pub fn emit(&mut self, at: Timestamp, shape: ServiceBehaviour) -> Vec<Signal> {
        self.simulate_requests(&shape);
        let mut out = Vec::new();
        for pod in 0..self.pods {
            let name = format!("p{pod}");
            for (counts, code) in [(&self.ok[pod], "200"), (&self.failed[pod], "500")] {
                // Like a real SDK, omit the failure counter until the first failure.
                if code == "200" || counts.iter().any(|count| *count > 0) {
                    let metric = "http.server.request.duration";
                    let status = [("http.response.status_code", code)];
                    out.push(self.histogram(metric, pod, at, counts, &status));
                }
            }
            let cpu = shape.cpu * (1.0 + 0.08 * self.gaussian());
            let memory = shape.memory * (1.0 + 0.02 * self.gaussian());
            for (metric, value) in [
                (CPU_USAGE, cpu),
                (CPU_LIMIT, 1.0),
                (MEMORY_USED, memory * 1e9),
                (MEMORY_LIMIT, 1e9),
            ] {
                out.push(gauge(&self.service, &name, metric, at, value));
            }
        }
        for _ in 0..self.poisson(shape.error_logs) {
            let resource = resource(&self.service, "p0");
            out.push(Signal::Log(LogRecord {
                resource,
                at,
                severity: 17,
                body: "failed".into(),
                attributes: Default::default(),
            }));
        }
        out
    }

    /// Like `emit`, but reports the requests as outgoing calls to `peer`.
    pub fn emit_calls(
        &mut self,
        at: Timestamp,
        peer: &str,
        shape: ServiceBehaviour,
    ) -> Vec<Signal> {
        self.simulate_requests(&shape);
        let calls = |counts: &[u64], pod, code| {
            self.histogram(
                "http.client.request.duration",
                pod,
                at,
                counts,
                &[("peer.service", peer), ("http.response.status_code", code)],
            )
        };
        (0..self.pods)
            .flat_map(|pod| {
                [
                    calls(&self.ok[pod], pod, "200"),
                    calls(&self.failed[pod], pod, "503"),
                ]
            })
            .collect()
    }
}

/// A detector and a synthetic service that advance together, one interval at a time.
pub struct DetectorFixture {
    pub detector: Detector,
    pub emitter: SyntheticService,
    pub step: i64,
}

impl DetectorFixture {
    pub fn new(seed: u64) -> Self {
        Self {
            detector: Detector::new(DetectionSettings::default()),
            emitter: SyntheticService::new("cart", 3, seed),
            step: 0,
        }
    }

    pub fn now(&self) -> Timestamp {
        at_step(self.step)
    }

    pub fn readings(&self) -> Readings {
        self.detector.readings(&service_id_for("cart"), self.now())
    }

    /// Simulates one interval and returns the detector's anomalies.
    pub fn run_interval(&mut self, shape: ServiceBehaviour) -> Vec<Anomaly> {
        self.step += 1;
        for signal in self.emitter.emit(self.now(), shape) {
            self.detector.observe(&signal);
        }
        self.detector.tick(self.now())
    }

    pub fn warm_up(&mut self, steps: usize) {
        for _ in 0..steps {
            self.run_interval(USUAL);
        }
    }

    /// Returns the number of intervals until the symptom is reported, or `None` if that takes more
    /// than `limit`.
    pub fn intervals_until_symptom(
        &mut self,
        symptom: Symptom,
        limit: usize,
        shape: ServiceBehaviour,
    ) -> Option<usize> {
        (1..=limit).find(|_| {
            self.run_interval(shape)
                .iter()
                .any(|a| a.symptom == symptom)
        })
    }
}
