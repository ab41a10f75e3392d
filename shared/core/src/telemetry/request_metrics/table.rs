//! The default metrics of common libraries and proxies.

use super::CountedRequests::{Sent, Served, ServedGrpc};
use super::RequestMetric;
use super::ingress::ingress_metrics;
use crate::config::OwnRequestMetric;
use crate::config::RequestMetricUnit::{self, Milliseconds, Requests, Seconds};

const OF_PROGRAMS: [(&str, RequestMetricUnit); 18] = [
    // OpenTelemetry and ASP.NET through its exporter. Ruby's prometheus-client has no status here.
    ("http_server_request_duration_seconds", Seconds),
    ("http_server_duration_milliseconds", Milliseconds),
    // Micrometer.
    ("http_server_requests_seconds", Seconds),
    // prometheus-fastapi-instrumentator. Its metric with the next name has only three buckets,
    // and wins only by its routes.
    ("http_request_duration_highr_seconds", Seconds),
    // Express, prometheus-net, and the usual name with Go's promhttp.
    ("http_request_duration_seconds", Seconds),
    ("flask_http_request_duration_seconds", Seconds),
    // django-prometheus. Its histogram by view counts a request with an exception twice.
    (
        "django_http_requests_latency_including_middlewares_seconds",
        Seconds,
    ),
    // starlette-exporter, then starlette-prometheus.
    ("starlette_request_duration_seconds", Seconds),
    ("starlette_requests_processing_time_seconds", Seconds),
    // yabeda-rails, then prometheus_exporter.
    ("rails_request_duration_seconds", Seconds),
    ("ruby_http_request_duration_seconds", Seconds),
    // ASP.NET's built-in meter through prometheus-net.
    (
        "microsoft_aspnetcore_hosting_http_server_request_duration",
        Seconds,
    ),
    ("coredns_dns_request_duration_seconds", Seconds),
    // These have the status that the durations of their libraries lack.
    ("django_http_responses_total_by_status_total", Requests),
    ("starlette_responses_total", Requests),
    ("ruby_http_requests_total", Requests),
    ("http_server_requests_total", Requests),
    ("http_requests_total", Requests),
];

/// Envoy also counts the requests to its own endpoints, and as a sidecar those that its pod sends.
const OTHER_ENVOY_LISTENERS: (&str, &[&str]) = (
    "envoy_http_conn_manager_prefix",
    &[
        "admin",
        "agent",
        "async-client",
        "eg-ready",
        "eg-stats",
        "egress",
        "outbound",
        "stats",
        "upstream",
    ],
);

/// Returns the user's metrics and the known ones, by rank. One of the user's replaces a known one
/// of the same name.
#[must_use]
pub fn request_metrics(own: &[OwnRequestMetric]) -> Vec<RequestMetric> {
    let named = own.iter().map(|metric| RequestMetric {
        status_label: metric.status_label.as_str().into(),
        ..RequestMetric::new(&metric.name, metric.unit)
    });
    let known = (OF_PROGRAMS.into_iter())
        .map(|(name, unit)| RequestMetric::new(name, unit))
        .chain(of_grpc())
        .chain(of_proxies())
        .chain(ingress_metrics())
        .filter(|known| own.iter().all(|metric| metric.name != known.name));
    let all = named.chain(known).enumerate();
    all.map(|(rank, metric)| RequestMetric { rank, ..metric })
        .collect()
}

/// go-grpc-prometheus, whose histogram is optional.
fn of_grpc() -> [RequestMetric; 2] {
    [
        RequestMetric {
            counts: ServedGrpc,
            // The duration of a stream is no latency.
            only: Some(("grpc_type", "unary")),
            ..RequestMetric::new("grpc_server_handling_seconds", Seconds)
        },
        RequestMetric {
            counts: ServedGrpc,
            ..RequestMetric::new("grpc_server_handled_total", Requests)
        },
    ]
}

fn of_proxies() -> [RequestMetric; 8] {
    let istio = |reporter, counts| RequestMetric {
        only: Some(("reporter", reporter)),
        ..RequestMetric::new("istio_request_duration_milliseconds", Milliseconds).of_proxy(counts)
    };
    let linkerd = |direction, counts| RequestMetric {
        only: Some(("direction", direction)),
        ..RequestMetric::new("response_latency_ms", Milliseconds).of_proxy(counts)
    };
    let envoy = |name, unit| RequestMetric {
        except: Some(OTHER_ENVOY_LISTENERS),
        ..RequestMetric::new(name, unit).of_proxy(Served)
    };
    [
        istio("destination", Served),
        RequestMetric {
            // The proxy's own port gets probes and scrapes, and the kubelet's probes of the
            // application have a route of their own.
            probes: &[("target_port", "4191"), ("route_name", "probe")],
            ..linkerd("inbound", Served)
        },
        envoy("envoy_http_downstream_rq_time", Milliseconds),
        envoy("envoy_http_downstream_rq_xx", Requests),
        istio(
            "source",
            Sent("destination_service_namespace", "destination_service_name"),
        ),
        linkerd("outbound", Sent("dst_namespace", "dst_service")),
        // In ambient mode, one waypoint reports for both ends. It names only the Service if no pod
        // could take the request.
        RequestMetric {
            subjects: &[
                ["destination_workload_namespace", "destination_workload"],
                ["destination_service_namespace", "destination_service_name"],
            ],
            ..istio("waypoint", Served)
        },
        RequestMetric {
            subjects: &[["source_workload_namespace", "source_workload"]],
            ..istio(
                "waypoint",
                Sent("destination_service_namespace", "destination_service_name"),
            )
        },
    ]
}
