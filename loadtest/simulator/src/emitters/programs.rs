//! SDKs: metrics of the requests that programs have received and sent since their start.

use super::k8sattributes::uuid;
use super::measured::MeasuredPod;
use super::points::{Span, histogram, int, nanos, resource_metrics, sum, text, texts};
use super::{BatchBuilder, ExportIntervals, is_due};
use crate::cluster::histogram::{BOUNDS_S, Histogram};
use crate::cluster::pod::Pod;
use crate::cluster::service::ServiceState;
use crate::cluster::traffic::NO_ANSWER;
use crate::store::hash_text;
use crate::topology::Program;
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::metrics::v1 as otlp;

pub(super) const PYTHON_VERSION: &str = "0.66b1";
pub(super) const NODE_HTTP_VERSION: &str = "0.223.2";
/// The port of every program.
pub(super) const PORT: i64 = 8080;
/// Default histogram buckets of the Python SDK. It uses them for all durations, whatever their
/// unit.
const PYTHON_BUCKET_BOUNDS: [f64; 15] = [
    0.0, 5.0, 10.0, 25.0, 50.0, 75.0, 100.0, 250.0, 500.0, 750.0, 1e3, 2.5e3, 5e3, 7.5e3, 1e4,
];

impl Program {
    /// Returns true if the program's SDK counts HTTP requests.
    pub(super) const fn uses_http(self) -> bool {
        matches!(self, Self::Flask | Self::Express)
    }

    pub(super) const fn is_python(self) -> bool {
        matches!(self, Self::Flask | Self::Grpc | Self::Celery)
    }
}

/// Returns the host name that programs use to call a service.
pub(super) fn host(service: &ServiceState) -> String {
    format!("{}.{}", service.spec.name, service.spec.namespace)
}

fn histogram_point(
    of: &Histogram,
    span: Span,
    scale: f64,
    attributes: Vec<KeyValue>,
) -> otlp::HistogramDataPoint {
    let first = of.counts.iter().position(|count| *count > 0).unwrap_or(0);
    let last = of.counts.iter().rposition(|count| *count > 0).unwrap_or(0);
    otlp::HistogramDataPoint {
        attributes,
        start_time_unix_nano: nanos(span.from),
        time_unix_nano: nanos(span.at),
        count: of.count(),
        sum: Some(of.sum_s * scale),
        bucket_counts: of.counts.to_vec(),
        explicit_bounds: BOUNDS_S.to_vec(),
        min: Some(
            if first == 0 {
                0.001
            } else {
                BOUNDS_S[first - 1]
            } * scale,
        ),
        max: Some(BOUNDS_S[last.min(BOUNDS_S.len() - 1)] * scale),
        ..otlp::HistogramDataPoint::default()
    }
}

/// Returns a data point in milliseconds. Python's histograms have an additional bucket for values
/// up to 0.
fn histogram_point_ms(
    of: &Histogram,
    span: Span,
    attributes: Vec<KeyValue>,
) -> otlp::HistogramDataPoint {
    let bucket_counts = std::iter::once(0).chain(of.counts).collect();
    otlp::HistogramDataPoint {
        bucket_counts,
        explicit_bounds: PYTHON_BUCKET_BOUNDS.to_vec(),
        ..histogram_point(of, span, 1000.0, attributes)
    }
}

impl BatchBuilder<'_> {
    pub(super) fn add_sdk_metrics(
        &self,
        intervals: &ExportIntervals,
        second: i64,
        sent: &mut Vec<otlp::ResourceMetrics>,
    ) {
        for pod in self.pods {
            let Some((at, place)) = pod.place else {
                continue;
            };
            let service = &self.cluster.services[at];
            let choice = hash_text(service.spec.name) % intervals.programs.len() as u64;
            let interval_s = intervals.programs[choice as usize];
            if !service.pods[place].ready() || !is_due(pod.uid, interval_s, second) {
                continue;
            }
            let process = &service.pods[place];
            let span = Span {
                from: process.serving_since,
                at: self.cluster.now,
            };
            let scopes = match service.spec.program {
                Program::Flask => self.flask_metrics(service, process, span),
                Program::Express => self.express_metrics(service, process, span),
                Program::Celery => celery_metrics(service, process, span),
                Program::Grpc | Program::Postgres | Program::Silent => continue,
            };
            sent.push(resource_metrics(
                self.program_resource(service, pod, process),
                scopes,
            ));
        }
    }

    /// Returns the resource attributes from the SDK and the Collector.
    pub(super) fn program_resource(
        &self,
        service: &ServiceState,
        pod: &MeasuredPod<'_>,
        process: &Pod,
    ) -> Vec<KeyValue> {
        let name = service.spec.program_name;
        let instance = uuid(&format!("{}/{}", process.uid, process.restarts));
        let mut attributes = if service.spec.program.is_python() {
            vec![
                text("telemetry.sdk.language", "python"),
                text("telemetry.sdk.name", "opentelemetry"),
                text("telemetry.sdk.version", "1.45.1"),
                text("service.instance.id", instance),
                text("service.name", name),
                text("telemetry.auto.version", PYTHON_VERSION),
            ]
        } else {
            let script = format!("/app/{name}.js");
            vec![
                text("container.id", process.container_id(service.spec.name)),
                text("service.instance.id", instance),
                int("process.pid", 1),
                text("process.executable.name", "node"),
                text("process.executable.path", "/usr/bin/node"),
                texts("process.command_args", &["/usr/bin/node", &script]),
                text("process.runtime.version", "20.20.2"),
                text("process.runtime.name", "nodejs"),
                text("process.runtime.description", "Node.js"),
                text("process.command", script.clone()),
                text("process.owner", "root"),
                text("os.type", "linux"),
                text("os.version", "6.1.0-18-amd64"),
                text("host.name", process.name.clone()),
                text("host.arch", "amd64"),
                text("host.id", uuid(process.node).replace('-', "")),
                text("service.name", name),
                text("telemetry.sdk.language", "nodejs"),
                text("telemetry.sdk.name", "opentelemetry"),
                text("telemetry.sdk.version", "2.12.1"),
            ]
        };
        self.add_pod_attributes(&mut attributes, pod, None);
        attributes
    }

    /// Returns the calls that the SDK counts, which are those over HTTP.
    fn http_calls<'a>(
        &'a self,
        process: &'a Pod,
    ) -> impl Iterator<Item = (&'a ServiceState, u16, &'a Histogram)> {
        let calls = process
            .client
            .iter()
            .map(|((callee, code), calls)| (&self.cluster.services[*callee], *code, calls));
        calls.filter(|(callee, _, calls)| calls.count() > 0 && callee.spec.program.uses_http())
    }

    fn flask_metrics(
        &self,
        service: &ServiceState,
        process: &Pod,
        span: Span,
    ) -> Vec<(&'static str, &'static str, Vec<otlp::Metric>)> {
        let address = format!("{}:{PORT}", host(service));
        let of_request = || {
            vec![
                text("http.method", "GET"),
                text("http.server_name", "0.0.0.0"),
                text("http.scheme", "http"),
                text("http.host", address.clone()),
                text("http.flavor", "1.1"),
            ]
        };
        let served = process
            .server
            .iter()
            .filter(|(_, served)| served.count() > 0)
            .map(|(code, served)| {
                let mut attributes = of_request();
                attributes.extend([
                    text("net.host.name", address.clone()),
                    int("net.host.port", PORT),
                    int("http.status_code", i64::from(*code)),
                    text("http.target", format!("/{}/<id>", service.spec.name)),
                ]);
                histogram_point_ms(served, span, attributes)
            });
        let called = self.http_calls(process).map(|(callee, code, calls)| {
            let host = host(callee);
            let mut attributes = vec![
                text("http.method", "GET"),
                text("http.scheme", "http"),
                text("http.host", host.clone()),
                text("net.peer.name", host),
                int("net.peer.port", PORT),
            ];
            if code != NO_ANSWER {
                attributes.extend([
                    int("http.status_code", i64::from(code)),
                    text("http.flavor", "1.1"),
                ]);
            }
            histogram_point_ms(calls, span, attributes)
        });
        let in_flight = (service.traffic.rate * service.traffic.latency_s
            / service.ready_pods().max(1) as f64)
            .round() as i64;
        let mut of_server = vec![sum(
            "http.server.active_requests",
            "requests",
            false,
            span.ints(vec![(of_request(), in_flight)]),
        )];
        of_server.extend(histogram("http.server.duration", "ms", served.collect()));
        vec![
            (
                "opentelemetry.instrumentation.flask",
                PYTHON_VERSION,
                of_server,
            ),
            (
                "opentelemetry.instrumentation.requests",
                PYTHON_VERSION,
                histogram("http.client.duration", "ms", called.collect())
                    .into_iter()
                    .collect(),
            ),
        ]
    }

    fn express_metrics(
        &self,
        service: &ServiceState,
        process: &Pod,
        span: Span,
    ) -> Vec<(&'static str, &'static str, Vec<otlp::Metric>)> {
        let served = process
            .server
            .iter()
            .filter(|(_, served)| served.count() > 0)
            .map(|(code, served)| {
                let mut attributes = vec![
                    text("http.request.method", "GET"),
                    text("url.scheme", "http"),
                    text("network.protocol.version", "1.1"),
                    text("http.route", format!("/{}/:id", service.spec.name)),
                    int("http.response.status_code", i64::from(*code)),
                ];
                attributes.extend((*code >= 500).then(|| text("error.type", code.to_string())));
                histogram_point(served, span, 1.0, attributes)
            });
        let called = self.http_calls(process).map(|(callee, code, calls)| {
            let mut attributes = vec![
                text("http.request.method", "GET"),
                text("server.address", host(callee)),
                int("server.port", PORT),
            ];
            if code == NO_ANSWER {
                attributes.push(text("error.type", "Error"));
            } else {
                attributes.extend([
                    text("network.protocol.version", "1.1"),
                    int("http.response.status_code", i64::from(code)),
                ]);
                attributes.extend((code >= 500).then(|| text("error.type", code.to_string())));
            }
            histogram_point(calls, span, 1.0, attributes)
        });
        let mut metrics: Vec<_> = histogram("http.server.request.duration", "s", served.collect())
            .into_iter()
            .collect();
        metrics.extend(histogram(
            "http.client.request.duration",
            "s",
            called.chain([own_exports_point(span)]).collect(),
        ));
        vec![
            (
                "@opentelemetry/instrumentation-http",
                NODE_HTTP_VERSION,
                metrics,
            ),
            (
                "@opentelemetry/instrumentation-runtime-node",
                "0.36.1",
                super::runtime::node(process, span),
            ),
        ]
    }
}

/// Returns the data point for the SDK's own exports, which Node.js measures too.
fn own_exports_point(span: Span) -> otlp::HistogramDataPoint {
    let mut calls = Histogram::default();
    calls.observe(1.0 + (span.at.since_ms(span.from) / 15_000) as f64, 0.006);
    let attributes = vec![
        text("http.request.method", "POST"),
        text("server.address", "otel-collector.observability"),
        int("server.port", 4318),
        text("network.protocol.version", "1.1"),
        int("http.response.status_code", 200),
    ];
    histogram_point(&calls, span, 1.0, attributes)
}

fn celery_metrics(
    service: &ServiceState,
    process: &Pod,
    span: Span,
) -> Vec<(&'static str, &'static str, Vec<otlp::Metric>)> {
    let (mut count, mut sum_s) = (0, 0.0);
    for tasks in process.server.values() {
        count += tasks.count();
        sum_s += tasks.sum_s;
    }
    if count == 0 {
        return Vec::new();
    }
    // The Python SDK counts durations in seconds, but its default buckets are meant for
    // milliseconds.
    let mut bucket_counts = vec![0; PYTHON_BUCKET_BOUNDS.len() + 1];
    bucket_counts[1] = count;
    let attributes = vec![
        text("task", format!("{}.work", service.spec.name)),
        text("worker", format!("celery@{}", process.name)),
    ];
    let point = otlp::HistogramDataPoint {
        attributes,
        start_time_unix_nano: nanos(span.from),
        time_unix_nano: nanos(span.at),
        count,
        sum: Some(sum_s),
        bucket_counts,
        explicit_bounds: PYTHON_BUCKET_BOUNDS.to_vec(),
        min: Some(0.0004),
        max: Some(2.0 * sum_s / count as f64),
        ..otlp::HistogramDataPoint::default()
    };
    let metrics = histogram("flower.task.runtime.seconds", "seconds", vec![point])
        .into_iter()
        .collect();
    vec![(
        "opentelemetry.instrumentation.celery",
        PYTHON_VERSION,
        metrics,
    )]
}
