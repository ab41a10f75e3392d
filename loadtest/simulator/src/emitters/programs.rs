//! Generates the request metrics that the applications' OpenTelemetry SDKs export.

use super::k8sattributes::derive_uuid;
use super::measured::PodMeasurements;
use super::points::{
    MeasurementPeriod, cumulative_sum, histogram, int_attribute, resource_metrics,
    string_array_attribute, string_attribute, unix_nanos,
};
use super::{BatchBuilder, ExportIntervals, is_due};
use crate::cluster::histogram::{BUCKET_BOUNDS_S, Histogram};
use crate::cluster::pod::Pod;
use crate::cluster::service::ServiceState;
use crate::cluster::traffic::NO_RESPONSE_STATUS;
use crate::store::hash_text;
use crate::topology::ApplicationKind;
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::metrics::v1 as otlp;

pub(super) const PYTHON_INSTRUMENTATION_VERSION: &str = "0.66b1";
pub(super) const NODE_HTTP_INSTRUMENTATION_VERSION: &str = "0.223.2";
/// The port on which every simulated application listens.
pub(super) const PROGRAM_PORT: i64 = 8080;
/// Default histogram buckets of the Python SDK. It uses them for all durations, whatever their
/// unit.
const PYTHON_BUCKET_BOUNDS: [f64; 15] = [
    0.0, 5.0, 10.0, 25.0, 50.0, 75.0, 100.0, 250.0, 500.0, 750.0, 1e3, 2.5e3, 5e3, 7.5e3, 1e4,
];

impl ApplicationKind {
    /// Returns true if the program's SDK counts HTTP requests.
    pub(super) const fn uses_http(self) -> bool {
        matches!(self, Self::Flask | Self::Express)
    }

    pub(super) const fn is_python(self) -> bool {
        matches!(self, Self::Flask | Self::Grpc | Self::Celery)
    }
}

/// Returns the host name that programs use to call a service.
pub(super) fn service_host_name(service: &ServiceState) -> String {
    format!("{}.{}", service.spec.name, service.spec.namespace)
}

fn histogram_point(
    of: &Histogram,
    span: MeasurementPeriod,
    scale: f64,
    attributes: Vec<KeyValue>,
) -> otlp::HistogramDataPoint {
    let first = of.counts.iter().position(|count| *count > 0).unwrap_or(0);
    let last = of.counts.iter().rposition(|count| *count > 0).unwrap_or(0);
    otlp::HistogramDataPoint {
        attributes,
        start_time_unix_nano: unix_nanos(span.from),
        time_unix_nano: unix_nanos(span.at),
        count: of.count(),
        sum: Some(of.sum_s * scale),
        bucket_counts: of.counts.to_vec(),
        explicit_bounds: BUCKET_BOUNDS_S.to_vec(),
        min: Some(
            if first == 0 {
                0.001
            } else {
                BUCKET_BOUNDS_S[first - 1]
            } * scale,
        ),
        max: Some(BUCKET_BOUNDS_S[last.min(BUCKET_BOUNDS_S.len() - 1)] * scale),
        ..otlp::HistogramDataPoint::default()
    }
}

/// Returns a data point in milliseconds. Python's histograms have an additional bucket for values
/// up to 0.
fn histogram_point_ms(
    of: &Histogram,
    span: MeasurementPeriod,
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
            if !service.pods[place].is_ready() || !is_due(pod.uid, interval_s, second) {
                continue;
            }
            let process = &service.pods[place];
            let span = MeasurementPeriod {
                from: process.serving_since,
                at: self.cluster.now,
            };
            let mut scopes = match service.spec.program {
                ApplicationKind::Flask => self.flask_metrics(service, process, span),
                ApplicationKind::Express => self.express_metrics(service, process, span),
                ApplicationKind::Celery => celery_metrics(service, process, span),
                ApplicationKind::Grpc | ApplicationKind::Postgres | ApplicationKind::Silent => {
                    continue;
                }
            };
            scopes.extend(self.pool_metrics(service, process, span));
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
        pod: &PodMeasurements<'_>,
        process: &Pod,
    ) -> Vec<KeyValue> {
        let name = service.spec.program_name;
        let instance = derive_uuid(&format!("{}/{}", process.uid, process.restarts));
        let mut attributes = if service.spec.program.is_python() {
            vec![
                string_attribute("telemetry.sdk.language", "python"),
                string_attribute("telemetry.sdk.name", "opentelemetry"),
                string_attribute("telemetry.sdk.version", "1.45.1"),
                string_attribute("service.instance.id", instance),
                string_attribute("service.name", name),
                string_attribute("telemetry.auto.version", PYTHON_INSTRUMENTATION_VERSION),
            ]
        } else {
            let script = format!("/app/{name}.js");
            vec![
                string_attribute("container.id", process.container_id(service.spec.name)),
                string_attribute("service.instance.id", instance),
                int_attribute("process.pid", 1),
                string_attribute("process.executable.name", "node"),
                string_attribute("process.executable.path", "/usr/bin/node"),
                string_array_attribute("process.command_args", &["/usr/bin/node", &script]),
                string_attribute("process.runtime.version", "20.20.2"),
                string_attribute("process.runtime.name", "nodejs"),
                string_attribute("process.runtime.description", "Node.js"),
                string_attribute("process.command", script.clone()),
                string_attribute("process.owner", "root"),
                string_attribute("os.type", "linux"),
                string_attribute("os.version", "6.1.0-18-amd64"),
                string_attribute("host.name", process.name.clone()),
                string_attribute("host.arch", "amd64"),
                string_attribute("host.id", derive_uuid(process.node).replace('-', "")),
                string_attribute("service.name", name),
                string_attribute("telemetry.sdk.language", "nodejs"),
                string_attribute("telemetry.sdk.name", "opentelemetry"),
                string_attribute("telemetry.sdk.version", "2.12.1"),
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

    pub(super) fn flask_metrics(
        &self,
        service: &ServiceState,
        process: &Pod,
        span: MeasurementPeriod,
    ) -> Vec<(&'static str, &'static str, Vec<otlp::Metric>)> {
        let address = format!("{}:{PROGRAM_PORT}", service_host_name(service));
        let of_request = || {
            vec![
                string_attribute("http.method", "GET"),
                string_attribute("http.server_name", "0.0.0.0"),
                string_attribute("http.scheme", "http"),
                string_attribute("http.host", address.clone()),
                string_attribute("http.flavor", "1.1"),
            ]
        };
        let reports_zero = self.is_five_seconds && service.spec.reports_zero;
        let served = process
            .server
            .iter()
            .filter(|(code, served)| served.count() > 0 || (reports_zero && **code == 200))
            .map(|(code, served)| {
                let mut attributes = of_request();
                attributes.extend([
                    string_attribute("net.host.name", address.clone()),
                    int_attribute("net.host.port", PROGRAM_PORT),
                    int_attribute("http.status_code", i64::from(*code)),
                    string_attribute("http.target", format!("/{}/<id>", service.spec.name)),
                ]);
                histogram_point_ms(served, span, attributes)
            });
        let called = self.http_calls(process).map(|(callee, code, calls)| {
            let host = service_host_name(callee);
            let mut attributes = vec![
                string_attribute("http.method", "GET"),
                string_attribute("http.scheme", "http"),
                string_attribute("http.host", host.clone()),
                string_attribute("net.peer.name", host),
                int_attribute("net.peer.port", PROGRAM_PORT),
            ];
            attributes.extend(self.peer_service(callee));
            if code != NO_RESPONSE_STATUS {
                attributes.extend([
                    int_attribute("http.status_code", i64::from(code)),
                    string_attribute("http.flavor", "1.1"),
                ]);
            }
            histogram_point_ms(calls, span, attributes)
        });
        let in_flight = (service.traffic.rate * service.traffic.latency_s
            / service.ready_pod_count().max(1) as f64)
            .round() as i64;
        let mut of_server = vec![cumulative_sum(
            "http.server.active_requests",
            "requests",
            false,
            span.int_points(vec![(of_request(), in_flight)]),
        )];
        of_server.extend(histogram("http.server.duration", "ms", served.collect()));
        vec![
            (
                "opentelemetry.instrumentation.flask",
                PYTHON_INSTRUMENTATION_VERSION,
                of_server,
            ),
            (
                "opentelemetry.instrumentation.requests",
                PYTHON_INSTRUMENTATION_VERSION,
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
        span: MeasurementPeriod,
    ) -> Vec<(&'static str, &'static str, Vec<otlp::Metric>)> {
        let served = process
            .server
            .iter()
            .filter(|(_, served)| served.count() > 0)
            .map(|(code, served)| {
                let mut attributes = vec![
                    string_attribute("http.request.method", "GET"),
                    string_attribute("url.scheme", "http"),
                    string_attribute("network.protocol.version", "1.1"),
                    string_attribute("http.route", format!("/{}/:id", service.spec.name)),
                    int_attribute("http.response.status_code", i64::from(*code)),
                ];
                attributes.extend(
                    (*code >= 500).then(|| string_attribute("error.type", code.to_string())),
                );
                histogram_point(served, span, 1.0, attributes)
            });
        let called = self.http_calls(process).map(|(callee, code, calls)| {
            let mut attributes = vec![
                string_attribute("http.request.method", "GET"),
                string_attribute("server.address", service_host_name(callee)),
                int_attribute("server.port", PROGRAM_PORT),
            ];
            if code == NO_RESPONSE_STATUS {
                attributes.push(string_attribute("error.type", "Error"));
            } else {
                attributes.extend([
                    string_attribute("network.protocol.version", "1.1"),
                    int_attribute("http.response.status_code", i64::from(code)),
                ]);
                attributes.extend(
                    (code >= 500).then(|| string_attribute("error.type", code.to_string())),
                );
            }
            histogram_point(calls, span, 1.0, attributes)
        });
        let mut metrics: Vec<_> = histogram("http.server.request.duration", "s", served.collect())
            .into_iter()
            .collect();
        metrics.extend(histogram(
            "http.client.request.duration",
            "s",
            called.chain([collector_requests_point(span)]).collect(),
        ));
        vec![
            (
                "@opentelemetry/instrumentation-http",
                NODE_HTTP_INSTRUMENTATION_VERSION,
                metrics,
            ),
            (
                "@opentelemetry/instrumentation-runtime-node",
                "0.36.1",
                super::runtime::nodejs_runtime_metrics(process, span),
            ),
        ]
    }
}

/// Returns the data point for the SDK's HTTP requests to the Collector, which the Node.js
/// instrumentation records like any other outgoing request.
fn collector_requests_point(span: MeasurementPeriod) -> otlp::HistogramDataPoint {
    let mut calls = Histogram::default();
    calls.observe(1.0 + (span.at.since_ms(span.from) / 15_000) as f64, 0.006);
    let attributes = vec![
        string_attribute("http.request.method", "POST"),
        string_attribute("server.address", "otel-collector.observability"),
        int_attribute("server.port", 4318),
        string_attribute("network.protocol.version", "1.1"),
        int_attribute("http.response.status_code", 200),
    ];
    histogram_point(&calls, span, 1.0, attributes)
}

fn celery_metrics(
    service: &ServiceState,
    process: &Pod,
    span: MeasurementPeriod,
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
        string_attribute("task", format!("{}.work", service.spec.name)),
        string_attribute("worker", format!("celery@{}", process.name)),
    ];
    let point = otlp::HistogramDataPoint {
        attributes,
        start_time_unix_nano: unix_nanos(span.from),
        time_unix_nano: unix_nanos(span.at),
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
        PYTHON_INSTRUMENTATION_VERSION,
        metrics,
    )]
}
