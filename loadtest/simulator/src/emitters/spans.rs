//! Creates spans in the format of each SDK.

use super::BatchBuilder;
use super::points::{instrumentation_scope, int_attribute, resource, string_attribute};
use super::programs::{
    NODE_HTTP_INSTRUMENTATION_VERSION, PROGRAM_PORT, PYTHON_INSTRUMENTATION_VERSION,
    service_host_name,
};
use super::sampling::{SampledSpan, SpansByPod};
use crate::cluster::service::ServiceState;
use crate::topology::ApplicationKind;
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::trace::v1 as otlp;
use otlp::span::SpanKind;
use std::collections::BTreeMap;

/// The gRPC status code `INTERNAL`.
const GRPC_INTERNAL: i64 = 13;
/// Time to add a message to a queue.
const ENQUEUE_LATENCY_NS: u64 = 2_000_000;

/// The span fields that differ between instrumentation libraries.
struct SpanFields {
    scope: (&'static str, &'static str),
    name: String,
    kind: SpanKind,
    attributes: Vec<KeyValue>,
}

impl BatchBuilder<'_> {
    pub(super) fn resource_spans(&self, sampled: SpansByPod) -> Vec<otlp::ResourceSpans> {
        let mut sent = Vec::new();
        for ((at, place), samples) in sampled {
            let service = &self.cluster.services[at];
            let Some(process) = service.pods.get(place) else {
                continue;
            };
            let Some(pod) = self.pod(&process.name) else {
                continue;
            };
            let mut scopes: BTreeMap<(&str, &str), Vec<otlp::Span>> = BTreeMap::new();
            for sample in samples {
                let Some(span_fields) = self.span_fields(service, &sample, &process.name) else {
                    continue;
                };
                if service.spec.program == ApplicationKind::Express && sample.called.is_none() {
                    let scope = ("@opentelemetry/instrumentation-express", "0.71.1");
                    scopes
                        .entry(scope)
                        .or_default()
                        .push(express_handler_span(service, &sample));
                }
                scopes
                    .entry(span_fields.scope)
                    .or_default()
                    .push(to_otlp_span(sample, span_fields));
            }
            let scope_spans: Vec<_> = scopes
                .into_iter()
                .map(|((name, version), spans)| otlp::ScopeSpans {
                    scope: instrumentation_scope(name, version),
                    spans,
                    ..otlp::ScopeSpans::default()
                })
                .collect();
            if !scope_spans.is_empty() {
                let resource = resource(self.program_resource(service, pod, process));
                sent.push(otlp::ResourceSpans {
                    resource,
                    scope_spans,
                    ..otlp::ResourceSpans::default()
                });
            }
        }
        sent
    }

    /// Returns the span's library-specific fields, or `None` if the library creates no span for it.
    fn span_fields(
        &self,
        service: &ServiceState,
        sample: &SampledSpan,
        pod: &str,
    ) -> Option<SpanFields> {
        let program = service.spec.program;
        match sample.called {
            None => server_fields(service, sample, pod),
            Some((callee, answered))
                if matches!(
                    program,
                    ApplicationKind::Flask | ApplicationKind::Express | ApplicationKind::Grpc
                ) =>
            {
                let callee = &self.cluster.services[callee];
                let mut fields = client_fields(program, callee, sample, answered)?;
                fields.attributes.extend(self.peer_service(callee));
                Some(fields)
            }
            Some(_) => None,
        }
    }
}

fn to_otlp_span(sample: SampledSpan, span_fields: SpanFields) -> otlp::Span {
    let end_ns = if span_fields.kind == SpanKind::Producer {
        sample.start_ns + ENQUEUE_LATENCY_NS
    } else {
        sample.end_ns
    };
    let code = if sample.failed && span_fields.kind != SpanKind::Producer {
        otlp::status::StatusCode::Error
    } else {
        otlp::status::StatusCode::Unset
    };
    otlp::Span {
        trace_id: sample.trace_id,
        span_id: sample.span_id,
        parent_span_id: sample.parent_span_id,
        name: span_fields.name,
        kind: span_fields.kind as i32,
        start_time_unix_nano: sample.start_ns,
        end_time_unix_nano: end_ns,
        attributes: span_fields.attributes,
        status: Some(otlp::Status {
            code: code as i32,
            ..otlp::Status::default()
        }),
        flags: 256,
        ..otlp::Span::default()
    }
}

/// Returns the additional span that Express creates for each handler.
fn express_handler_span(service: &ServiceState, sample: &SampledSpan) -> otlp::Span {
    let route = format!("/{}/:id", service.spec.name);
    let mut span_id = sample.span_id.clone();
    span_id.iter_mut().for_each(|byte| *byte ^= 0x5a);
    let span_fields = SpanFields {
        scope: ("", ""),
        name: "request handler".to_owned(),
        kind: SpanKind::Internal,
        attributes: vec![
            string_attribute("http.route", route.clone()),
            string_attribute("express.name", route),
            string_attribute("express.type", "request_handler"),
        ],
    };
    let of_handler = SampledSpan {
        trace_id: sample.trace_id.clone(),
        span_id,
        parent_span_id: sample.span_id.clone(),
        start_ns: sample.start_ns,
        end_ns: sample.end_ns,
        failed: sample.failed,
        called: None,
    };
    to_otlp_span(of_handler, span_fields)
}

fn server_fields(service: &ServiceState, sample: &SampledSpan, pod: &str) -> Option<SpanFields> {
    let (name, address) = (
        service.spec.name,
        format!("{}:{PROGRAM_PORT}", service_host_name(service)),
    );
    let code = if sample.failed { 500 } else { 200 };
    let caller_port = 32_768 + i64::from(sample.span_id.first().copied().unwrap_or(0));
    match service.spec.program {
        ApplicationKind::Flask => Some(SpanFields {
            scope: (
                "opentelemetry.instrumentation.flask",
                PYTHON_INSTRUMENTATION_VERSION,
            ),
            name: format!("GET /{name}/<id>"),
            kind: SpanKind::Server,
            attributes: vec![
                string_attribute("http.method", "GET"),
                string_attribute("http.server_name", "0.0.0.0"),
                string_attribute("http.scheme", "http"),
                string_attribute("net.host.name", address.clone()),
                string_attribute("http.host", address),
                int_attribute("net.host.port", PROGRAM_PORT),
                string_attribute("http.target", format!("/{name}/4711")),
                string_attribute("net.peer.ip", "10.0.0.1"),
                int_attribute("net.peer.port", caller_port),
                string_attribute("http.flavor", "1.1"),
                string_attribute("http.route", format!("/{name}/<id>")),
                int_attribute("http.status_code", code),
            ],
        }),
        ApplicationKind::Express => Some(SpanFields {
            scope: (
                "@opentelemetry/instrumentation-http",
                NODE_HTTP_INSTRUMENTATION_VERSION,
            ),
            name: format!("GET /{name}/:id"),
            kind: SpanKind::Server,
            attributes: vec![
                string_attribute("http.request.method", "GET"),
                string_attribute("url.scheme", "http"),
                string_attribute("server.address", service_host_name(service)),
                string_attribute("network.peer.address", "10.0.0.1"),
                int_attribute("network.peer.port", caller_port),
                string_attribute("network.protocol.version", "1.1"),
                string_attribute("user_agent.original", "curl/8.5.0"),
                string_attribute("url.path", format!("/{name}/4711")),
                string_attribute("client.address", "10.0.0.1"),
                int_attribute("server.port", PROGRAM_PORT),
                int_attribute("http.response.status_code", code),
                string_attribute("http.route", format!("/{name}/:id")),
            ],
        }),
        ApplicationKind::Grpc => Some(SpanFields {
            scope: (
                "opentelemetry.instrumentation.grpc",
                PYTHON_INSTRUMENTATION_VERSION,
            ),
            name: format!("/{}/Get", rpc_service(service)),
            kind: SpanKind::Server,
            attributes: vec![
                string_attribute("rpc.system", "grpc"),
                int_attribute(
                    "rpc.grpc.status_code",
                    if sample.failed { GRPC_INTERNAL } else { 0 },
                ),
                string_attribute("rpc.method", "Get"),
                string_attribute("rpc.service", rpc_service(service)),
                string_attribute(
                    "rpc.user_agent",
                    "grpc-python/1.86.1 grpc-c/59.0.0 (linux; chttp2)",
                ),
                string_attribute("net.peer.ip", "10.0.0.1"),
                string_attribute("net.peer.port", caller_port.to_string()),
                string_attribute("net.peer.name", "10.0.0.1"),
            ],
        }),
        ApplicationKind::Celery => {
            // The message id assigned by the sender.
            let message =
                super::k8sattributes::derive_uuid(&format!("{:?}", sample.parent_span_id));
            Some(SpanFields {
                scope: (
                    "opentelemetry.instrumentation.celery",
                    PYTHON_INSTRUMENTATION_VERSION,
                ),
                name: format!("run/{name}.work"),
                kind: SpanKind::Consumer,
                attributes: vec![
                    string_attribute("celery.action", "run"),
                    string_attribute(
                        "celery.state",
                        if sample.failed { "FAILURE" } else { "SUCCESS" },
                    ),
                    string_attribute("messaging.conversation_id", message.clone()),
                    string_attribute("messaging.destination", "celery"),
                    string_attribute(
                        "celery.delivery_info",
                        "{'exchange': '', 'routing_key': 'celery', 'priority': 0, 'redelivered': \
                         False}",
                    ),
                    string_attribute("messaging.message.id", message.clone()),
                    string_attribute("celery.reply_to", message),
                    string_attribute("celery.hostname", format!("gen1@{pod}")),
                    string_attribute("celery.task_name", format!("{name}.work")),
                ],
            })
        }
        // Databases create no spans.
        ApplicationKind::Postgres | ApplicationKind::Silent => None,
    }
}

fn rpc_service(service: &ServiceState) -> String {
    format!("{}.Service", service.spec.name.replace('-', "_"))
}

fn client_fields(
    caller: ApplicationKind,
    callee: &ServiceState,
    sample: &SampledSpan,
    answered: bool,
) -> Option<SpanFields> {
    let (name, host) = (callee.spec.name, service_host_name(callee));
    let url = || format!("http://{host}:{PROGRAM_PORT}/{name}/4711");
    let is_node = caller == ApplicationKind::Express;
    let http = if is_node {
        (
            "@opentelemetry/instrumentation-http",
            NODE_HTTP_INSTRUMENTATION_VERSION,
        )
    } else {
        (
            "opentelemetry.instrumentation.requests",
            PYTHON_INSTRUMENTATION_VERSION,
        )
    };
    let code = int_attribute(
        if is_node {
            "http.response.status_code"
        } else {
            "http.status_code"
        },
        if sample.failed { 500 } else { 200 },
    );
    let span_fields = |scope, name: String, kind, attributes| {
        Some(SpanFields {
            scope,
            name,
            kind,
            attributes,
        })
    };
    match callee.spec.program {
        ApplicationKind::Flask | ApplicationKind::Express | ApplicationKind::Silent if is_node => {
            let mut attributes = vec![
                string_attribute("http.request.method", "GET"),
                string_attribute("server.address", host.clone()),
                int_attribute("server.port", PROGRAM_PORT),
                string_attribute("url.full", url()),
            ];
            if answered {
                attributes.extend([
                    code,
                    string_attribute("network.peer.address", "10.0.0.2"),
                    int_attribute("network.peer.port", PROGRAM_PORT),
                    string_attribute("network.protocol.version", "1.1"),
                ]);
            }
            span_fields(http, "GET".to_owned(), SpanKind::Client, attributes)
        }
        ApplicationKind::Flask | ApplicationKind::Express | ApplicationKind::Silent => {
            let mut attributes = vec![
                string_attribute("http.method", "GET"),
                string_attribute("http.url", url()),
                string_attribute("user_agent.original", "python-requests/2.34.2"),
            ];
            attributes.extend(answered.then_some(code));
            span_fields(http, "GET".to_owned(), SpanKind::Client, attributes)
        }
        ApplicationKind::Grpc => {
            let mut attributes = vec![
                string_attribute("rpc.system", "grpc"),
                string_attribute("rpc.method", "Get"),
                string_attribute("rpc.service", rpc_service(callee)),
                int_attribute(
                    "rpc.grpc.status_code",
                    if sample.failed { GRPC_INTERNAL } else { 0 },
                ),
            ];
            if is_node {
                attributes.extend([
                    string_attribute("server.address", host),
                    int_attribute("server.port", PROGRAM_PORT),
                ]);
                let name = format!("grpc.{}/Get", rpc_service(callee));
                return span_fields(
                    (
                        "@opentelemetry/instrumentation-grpc",
                        NODE_HTTP_INSTRUMENTATION_VERSION,
                    ),
                    name,
                    SpanKind::Client,
                    attributes,
                );
            }
            span_fields(
                (
                    "opentelemetry.instrumentation.grpc",
                    PYTHON_INSTRUMENTATION_VERSION,
                ),
                format!("/{}/Get", rpc_service(callee)),
                SpanKind::Client,
                attributes,
            )
        }
        ApplicationKind::Celery => {
            let attributes = vec![
                string_attribute("celery.action", "apply_async"),
                string_attribute(
                    "messaging.message.id",
                    super::k8sattributes::derive_uuid(&format!("{:?}", sample.span_id)),
                ),
                string_attribute("celery.task_name", format!("{name}.work")),
                string_attribute("messaging.destination_kind", "queue"),
                string_attribute("messaging.destination", "celery"),
            ];
            let scope = (
                "opentelemetry.instrumentation.celery",
                PYTHON_INSTRUMENTATION_VERSION,
            );
            span_fields(
                scope,
                format!("apply_async/{name}.work"),
                SpanKind::Producer,
                attributes,
            )
        }
        // A refused connection to a database creates no span.
        ApplicationKind::Postgres if !answered => None,
        ApplicationKind::Postgres => {
            let attributes = vec![
                string_attribute("db.system", "postgresql"),
                string_attribute("db.name", name),
                string_attribute("db.statement", "select * from routes where id = %s"),
                string_attribute("db.user", "postgres"),
                string_attribute("net.peer.name", host),
                int_attribute("net.peer.port", 5432),
            ];
            span_fields(
                (
                    "opentelemetry.instrumentation.psycopg",
                    PYTHON_INSTRUMENTATION_VERSION,
                ),
                "select".to_owned(),
                SpanKind::Client,
                attributes,
            )
        }
    }
}
