//! Recognises duration metrics of requests and messages in all supported conventions.

use super::{Peer, first_attribute, values_of};
use picket_core::request_metrics::{
    INGRESS_LATENCY_SOURCE, INGRESS_SOURCE, SOURCE_ATTRIBUTE, WAYPOINT_SOURCE,
};
use picket_core::signal::{MetricPoint, MetricValue, SharedAttributes};

/// Which side of a call is measured.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CallSide {
    /// Measured by the callee.
    Served,
    /// Measured by the caller.
    Sent,
}

/// The sources that may count the same calls, the most accurate first.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CallMetricSource {
    /// The program's HTTP metrics.
    Http,
    /// The program's HTTP metrics in the conventions before 2023. `http/dup` sends both.
    HttpOld,
    /// The program's RPC metrics.
    Rpc,
    /// The program's messaging metrics.
    Messages,
    /// The program's database client metrics.
    Database,
    /// The task durations of a Celery worker.
    Celery,
    /// A Prometheus metric of HTTP requests.
    ScrapedHttp,
    /// A Prometheus metric of gRPC calls.
    ScrapedRpc,
    /// A sidecar proxy.
    Proxy,
    /// A waypoint of Istio, which several workloads share.
    Waypoint,
    /// The OpenTelemetry Collector's spanmetrics connector.
    SpanMetrics,
    /// The OpenTelemetry Collector's servicegraph connector.
    ServiceGraph,
    /// An ingress proxy, which sees only the requests from outside.
    Ingress,
}

impl CallMetricSource {
    /// Returns true if `other` counts the same calls more accurately.
    #[must_use]
    pub fn is_less_accurate_than(self, other: Self) -> bool {
        match self {
            Self::Http | Self::Rpc | Self::Messages | Self::Database | Self::Celery => false,
            Self::HttpOld => other == Self::Http,
            Self::ScrapedHttp => matches!(other, Self::Http | Self::HttpOld),
            Self::ScrapedRpc => other == Self::Rpc,
            Self::Proxy
            | Self::Waypoint
            | Self::SpanMetrics
            | Self::ServiceGraph
            | Self::Ingress => other < self,
        }
    }

    /// Returns true if spans show latency and failures better than this source. Celery's metric has
    /// no status, and its first bucket holds every task of up to five seconds.
    #[must_use]
    pub fn is_less_accurate_than_spans(self) -> bool {
        self == Self::Celery
    }
}

/// The calls that one metric point counts, and how to interpret them.
#[derive(Clone, Debug, PartialEq)]
pub struct CallMetric<'a> {
    pub side: CallSide,
    pub source: CallMetricSource,
    /// The callee, for outgoing calls.
    pub peer: Option<Peer<'a>>,
    /// True if the point counts only failed calls.
    pub failed: bool,
    /// Factor that converts the durations to milliseconds.
    pub to_ms: f64,
}

/// Metric name, side, source, and the factor to milliseconds if the sender gives no unit.
type DurationMetric = (&'static str, CallSide, CallMetricSource, f64);

// Factors that convert seconds and milliseconds to milliseconds.
const SECONDS_TO_MS: f64 = 1_000.0;
const MS_TO_MS: f64 = 1.0;

const DURATION_METRICS: [DurationMetric; 23] = [
    (
        "http.server.request.duration",
        CallSide::Served,
        CallMetricSource::Http,
        SECONDS_TO_MS,
    ),
    (
        "http.client.request.duration",
        CallSide::Sent,
        CallMetricSource::Http,
        SECONDS_TO_MS,
    ),
    (
        "http.server.duration",
        CallSide::Served,
        CallMetricSource::HttpOld,
        MS_TO_MS,
    ),
    (
        "http.client.duration",
        CallSide::Sent,
        CallMetricSource::HttpOld,
        MS_TO_MS,
    ),
    (
        "rpc.server.duration",
        CallSide::Served,
        CallMetricSource::Rpc,
        MS_TO_MS,
    ),
    (
        "rpc.client.duration",
        CallSide::Sent,
        CallMetricSource::Rpc,
        MS_TO_MS,
    ),
    (
        "rpc.server.call.duration",
        CallSide::Served,
        CallMetricSource::Rpc,
        SECONDS_TO_MS,
    ),
    (
        "rpc.client.call.duration",
        CallSide::Sent,
        CallMetricSource::Rpc,
        SECONDS_TO_MS,
    ),
    (
        "messaging.process.duration",
        CallSide::Served,
        CallMetricSource::Messages,
        SECONDS_TO_MS,
    ),
    (
        "messaging.client.operation.duration",
        CallSide::Sent,
        CallMetricSource::Messages,
        SECONDS_TO_MS,
    ),
    (
        "messaging.publish.duration",
        CallSide::Sent,
        CallMetricSource::Messages,
        SECONDS_TO_MS,
    ),
    (
        "db.client.operation.duration",
        CallSide::Sent,
        CallMetricSource::Database,
        SECONDS_TO_MS,
    ),
    (
        "flower.task.runtime.seconds",
        CallSide::Served,
        CallMetricSource::Celery,
        SECONDS_TO_MS,
    ),
    // Prometheus clients, and OpenTelemetry by way of Prometheus.
    (
        "http_server_request_duration_seconds",
        CallSide::Served,
        CallMetricSource::Http,
        SECONDS_TO_MS,
    ),
    (
        "http_client_request_duration_seconds",
        CallSide::Sent,
        CallMetricSource::Http,
        SECONDS_TO_MS,
    ),
    (
        "http_request_duration_seconds",
        CallSide::Served,
        CallMetricSource::Http,
        SECONDS_TO_MS,
    ),
    // Micrometer.
    (
        "http_server_requests_seconds",
        CallSide::Served,
        CallMetricSource::Http,
        SECONDS_TO_MS,
    ),
    (
        "http.server.requests",
        CallSide::Served,
        CallMetricSource::Http,
        MS_TO_MS,
    ),
    (
        "envoy_cluster_upstream_rq_time",
        CallSide::Sent,
        CallMetricSource::Proxy,
        MS_TO_MS,
    ),
    (
        "traces.span.metrics.duration",
        CallSide::Served,
        CallMetricSource::SpanMetrics,
        MS_TO_MS,
    ),
    (
        "traces_span_metrics_duration_milliseconds",
        CallSide::Served,
        CallMetricSource::SpanMetrics,
        MS_TO_MS,
    ),
    (
        "traces_service_graph_request_server",
        CallSide::Served,
        CallMetricSource::ServiceGraph,
        SECONDS_TO_MS,
    ),
    (
        "traces_service_graph_request_client",
        CallSide::Sent,
        CallMetricSource::ServiceGraph,
        SECONDS_TO_MS,
    ),
];

/// Attributes with the status code of HTTP, in their spellings.
const HTTP_STATUS_ATTRIBUTES: [&str; 7] = [
    "http.response.status_code",
    "http.status_code",
    "http_response_status_code",
    "http_status_code",
    "status_code",
    "status",
    "code",
];
/// Attributes with the status code of gRPC, in their spellings.
const GRPC_STATUS_ATTRIBUTES: [&str; 6] = [
    "rpc.grpc.status_code",
    "rpc.response.status_code",
    "rpc_grpc_status_code",
    "rpc_response_status_code",
    "grpc.status_code",
    "grpc.status",
];
/// Codes of gRPC that are the callee's fault, as numbers and by name.
const GRPC_CALLEE_FAILURE_CODES: [(&str, &str); 6] = [
    ("2", "UNKNOWN"),
    ("4", "DEADLINE_EXCEEDED"),
    ("12", "UNIMPLEMENTED"),
    ("13", "INTERNAL"),
    ("14", "UNAVAILABLE"),
    ("15", "DATA_LOSS"),
];

fn duration_metric(point: &MetricPoint) -> Option<DurationMetric> {
    if matches!(point.value, MetricValue::Gauge { .. }) {
        return None;
    }
    let mut all = DURATION_METRICS.iter();
    all.find(|(name, ..)| *name == point.name).copied()
}

/// Returns the calls that a point counts if its sender made them. Most points show by their name
/// that they count none.
pub(crate) fn sent_calls(point: &MetricPoint) -> Option<CallMetric<'_>> {
    let (_, side, source, _) = duration_metric(point)?;
    if side == CallSide::Served && source != CallMetricSource::SpanMetrics {
        return None;
    }
    parse_call_metric(point).filter(|calls| calls.side == CallSide::Sent)
}

pub(super) fn parse_call_metric(point: &MetricPoint) -> Option<CallMetric<'_>> {
    let (_, side, source, ms) = duration_metric(point)?;
    let source = match (source, point.attributes.value(SOURCE_ATTRIBUTE)) {
        (_, Some(WAYPOINT_SOURCE)) => CallMetricSource::Waypoint,
        (_, Some(INGRESS_SOURCE | INGRESS_LATENCY_SOURCE)) => CallMetricSource::Ingress,
        (CallMetricSource::Http, Some(_)) => CallMetricSource::ScrapedHttp,
        (CallMetricSource::Rpc, Some(_)) => CallMetricSource::ScrapedRpc,
        _ => source,
    };
    // Waiting for messages is not a call.
    let waits = point
        .attributes
        .value("messaging.operation.type")
        .is_some_and(|operation| operation == "receive");
    if waits {
        return None;
    }
    let side = match source {
        CallMetricSource::SpanMetrics => {
            call_side_of_span_kind(first_attribute(point, &["span.kind", "span_kind"])?)?
        }
        _ => side,
    };
    let peer = match (side, source) {
        (CallSide::Served, _) => None,
        (_, CallMetricSource::ServiceGraph) => {
            Some(Peer::Service(service_graph_endpoints(point)?.server))
        }
        (_, CallMetricSource::Proxy) => {
            Some(Peer::Service(point.attributes.value("envoy_cluster_name")?))
        }
        _ => Peer::from_attributes(&point.attributes),
    };
    // In the old conventions, a call without a response has no status.
    let unanswered = side == CallSide::Sent && source == CallMetricSource::HttpOld;
    let failed = is_callee_failure(&point.attributes, false).unwrap_or(unanswered);
    let to_ms = match point.unit.as_str() {
        "s" | "seconds" => SECONDS_TO_MS,
        "ms" | "milliseconds" => MS_TO_MS,
        "us" => 0.001,
        "ns" => 0.000_001,
        _ => ms,
    };
    Some(CallMetric {
        side,
        source,
        peer,
        failed,
        to_ms,
    })
}

fn call_side_of_span_kind(kind: &str) -> Option<CallSide> {
    match kind {
        "SPAN_KIND_SERVER" | "SPAN_KIND_CONSUMER" => Some(CallSide::Served),
        "SPAN_KIND_CLIENT" | "SPAN_KIND_PRODUCER" => Some(CallSide::Sent),
        _ => None,
    }
}

/// Returns whether the callee failed, or `None` if there is no status. `is_error` is the status of
/// a span.
///
/// A success at one layer hides no failure at another: gRPC fails with HTTP status 200, and so does
/// a response that breaks off after its headers.
pub(super) fn is_callee_failure(attributes: &SharedAttributes, is_error: bool) -> Option<bool> {
    // Proxies and browsers write 0 for a call without a response.
    let http = values_of(attributes, HTTP_STATUS_ATTRIBUTES)
        .into_iter()
        .find_map(|code| code?.parse::<u16>().ok().filter(|code| *code >= 100));
    let grpc = values_of(attributes, GRPC_STATUS_ATTRIBUTES)
        .into_iter()
        .find_map(|code| code.filter(|code| !code.is_empty()));
    let is_grpc = |(number, name): (&str, &str)| {
        grpc.is_some_and(|code| code == number || code.eq_ignore_ascii_case(name))
    };
    if http.is_some_and(|code| code >= 500) || GRPC_CALLEE_FAILURE_CODES.into_iter().any(is_grpc) {
        return Some(true);
    }
    // Clients also mark their own bad requests as errors. The code shows which side is at fault.
    if http.is_some_and(|code| code >= 300) || (grpc.is_some() && !is_grpc(("0", "OK"))) {
        return Some(false);
    }
    let keys = ["error.type", "status.code", "status_code", "failed"];
    let [error_type, marks @ ..] =
        values_of(attributes, keys).map(|text| text.filter(|text| !text.is_empty()));
    let is_marked = marks
        .iter()
        .any(|mark| matches!(mark, Some("STATUS_CODE_ERROR" | "true")));
    if is_error || is_marked || error_type.is_some() {
        return Some(true);
    }
    (http.is_some() || grpc.is_some() || marks.iter().any(Option::is_some)).then_some(false)
}

/// Returns true if the HTTP status is one of these.
pub(crate) fn has_status(attributes: &SharedAttributes, codes: &[&str]) -> bool {
    let mut pairs = attributes.pairs();
    pairs.any(|(key, code)| codes.contains(&code) && HTTP_STATUS_ATTRIBUTES.contains(&key))
}

/// Describes an answer that blames the client, but that a lost route or credential gives too.
pub(crate) fn refusal(attributes: &SharedAttributes) -> Option<&'static str> {
    attributes.pairs().find_map(|(key, code)| {
        let (keys, text) = match code {
            // A library that reports only the class of a status arrives as 400.
            "400" => (&HTTP_STATUS_ATTRIBUTES[..], "HTTP 400 or another 4xx"),
            "401" => (&HTTP_STATUS_ATTRIBUTES[..], "HTTP 401 Unauthorized"),
            "403" => (&HTTP_STATUS_ATTRIBUTES[..], "HTTP 403 Forbidden"),
            "404" => (&HTTP_STATUS_ATTRIBUTES[..], "HTTP 404 Not Found"),
            "429" => (&HTTP_STATUS_ATTRIBUTES[..], "HTTP 429 Too Many Requests"),
            "16" | "UNAUTHENTICATED" => (&GRPC_STATUS_ATTRIBUTES[..], "gRPC Unauthenticated"),
            "7" | "PERMISSION_DENIED" => (&GRPC_STATUS_ATTRIBUTES[..], "gRPC PermissionDenied"),
            _ => return None,
        };
        keys.contains(&key).then_some(text)
    })
}

/// Client and server of a point from the Collector's servicegraph connector.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) struct ServiceGraphEndpoints<'a> {
    pub client: &'a str,
    pub server: &'a str,
    by_client: bool,
}

impl<'a> ServiceGraphEndpoints<'a> {
    /// Returns the name of the client or the server, depending on which measured the call.
    pub(crate) const fn measuring_service(self) -> &'a str {
        if self.by_client {
            self.client
        } else {
            self.server
        }
    }
}

/// Returns the client and server of a point from the servicegraph connector, or `None` for any
/// other point.
pub(crate) fn service_graph_endpoints(point: &MetricPoint) -> Option<ServiceGraphEndpoints<'_>> {
    let view = point.name.strip_prefix("traces_service_graph_request_")?;
    let side = |key: &str| point.attributes.value(key).filter(|name| !name.is_empty());
    Some(ServiceGraphEndpoints {
        client: side("client")?,
        server: side("server")?,
        by_client: view.starts_with("client"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn success_at_one_layer_hides_no_failure_at_another() {
        let (http, grpc) = ("http.response.status_code", "rpc.grpc.status_code");
        for (attributes, is_error, failed) in [
            (&[(http, "200"), (grpc, "13")][..], true, Some(true)),
            (&[(http, "200"), (grpc, "13")], false, Some(true)),
            (&[(http, "503"), (grpc, "0")], false, Some(true)),
            (&[(http, "200"), (grpc, "0")], false, Some(false)),
            (&[(http, "200"), (grpc, "5")], true, Some(false)),
            (&[(http, "200")], true, Some(true)),
            (
                &[(http, "200"), ("error.type", "timeout")],
                false,
                Some(true),
            ),
            (&[(http, "404"), ("error.type", "404")], true, Some(false)),
            (&[(http, "0")], true, Some(true)),
            (&[("status_code", "STATUS_CODE_ERROR")], false, Some(true)),
            (&[("status.code", "STATUS_CODE_UNSET")], false, Some(false)),
            (&[], false, None),
        ] {
            let map: SharedAttributes = attributes
                .iter()
                .map(|&(key, value)| (key.to_owned(), value.to_owned()))
                .collect();
            assert_eq!(
                is_callee_failure(&map, is_error),
                failed,
                "{attributes:?} {is_error}"
            );
        }
    }
}
