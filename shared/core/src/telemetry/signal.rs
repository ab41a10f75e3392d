//! Normalised telemetry, as every stage after the gateway reads it.

mod attributes;

pub use attributes::{PackedAttributes, SharedAttributes};

use crate::ids::{ClusterName, ServiceId};
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// What kind of telemetry a message carries; the last token of its subject.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SignalKind {
    Metrics,
    Traces,
    /// Includes Kubernetes events.
    Logs,
    Flows,
    /// Security events (Falco).
    Events,
}

impl SignalKind {
    /// Returns the name used as the last token of a NATS subject.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Metrics => "metrics",
            Self::Traces => "traces",
            Self::Logs => "logs",
            Self::Flows => "flows",
            Self::Events => "events",
        }
    }
}

/// One message on the bus: signals of one kind from one cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SignalBatch {
    /// From the sender's credential, never from the payload.
    pub cluster: ClusterName,
    /// The namespace of all signals; `_` if they have none, or are of several.
    pub namespace: String,
    pub kind: SignalKind,
    /// True for replayed telemetry (`replay.>`). Proposals based on it are never executed.
    pub replay: bool,
    pub signals: Vec<Signal>,
}

impl SignalBatch {
    /// Resource attribute of signals that the observer publishes from the cluster's API.
    pub const SOURCE_ATTRIBUTE: &'static str = "picket.source";

    /// Returns the NATS subject `telemetry.<cluster>.<namespace>.<kind>`, or `replay.…` for
    /// replayed telemetry. Its tokens are sanitised.
    #[must_use]
    pub fn subject(&self) -> String {
        let root = if self.replay { "replay" } else { "telemetry" };
        format!(
            "{root}.{}.{}.{}",
            sanitize_subject_token(self.cluster.as_str()),
            sanitize_subject_token(&self.namespace),
            self.kind.as_str()
        )
    }
}

/// Makes text safe as one token of a NATS subject: letters, digits, `-` and `_`; everything else
/// becomes `_`.
#[must_use]
pub fn sanitize_subject_token(text: &str) -> String {
    if text.is_empty() {
        return "_".to_owned();
    }
    text.chars()
        .take(63)
        .map(|c| {
            if c.is_ascii_alphanumeric() || c == '-' || c == '_' {
                c
            } else {
                '_'
            }
        })
        .collect()
}

/// Where a signal comes from. Attributes that have a field of their own are not repeated in
/// `attributes`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Resource {
    /// The service: cluster from the credential, namespace `k8s.namespace.name` (or
    /// `service.namespace`), name `service.name`, else the workload's. Its name is empty when the
    /// sender named none.
    pub service: ServiceId,
    /// `k8s.pod.name`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod: Option<String>,
    /// `k8s.node.name`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// `service.version`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The other resource attributes.
    #[serde(default, skip_serializing_if = "SharedAttributes::is_empty")]
    pub attributes: SharedAttributes,
}

/// One normalised piece of telemetry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Signal {
    Metric(MetricPoint),
    Span(Span),
    Log(LogRecord),
    Flow(NetworkFlow),
    Event(SecurityEvent),
}

impl Signal {
    /// Returns the source of the signal. For a flow, this is the client.
    #[must_use]
    pub fn resource(&self) -> &Resource {
        match self {
            Self::Metric(m) => &m.resource,
            Self::Span(s) => &s.resource,
            Self::Log(l) => &l.resource,
            Self::Flow(f) => &f.resource,
            Self::Event(e) => &e.resource,
        }
    }

    /// Returns when the signal was measured, in event time.
    #[must_use]
    pub fn at(&self) -> Timestamp {
        match self {
            Self::Metric(m) => m.at,
            Self::Span(s) => s.end,
            Self::Log(l) => l.at,
            Self::Flow(f) => f.at,
            Self::Event(e) => e.at,
        }
    }
}

/// One data point of a metric.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MetricPoint {
    pub resource: Resource,
    /// OpenTelemetry name, in the collector's spelling (`k8s.container.restarts`); the gateway maps
    /// the semantic conventions' other spelling to it.
    pub name: String,
    /// UCUM unit, as sent.
    pub unit: String,
    /// The point's own attributes.
    #[serde(default, skip_serializing_if = "SharedAttributes::is_empty")]
    pub attributes: SharedAttributes,
    /// End of the interval that the point covers.
    pub at: Timestamp,
    pub value: MetricValue,
}

/// Whether a sum or histogram counts from its start or from the previous point.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Temporality {
    /// Since the previous point.
    Delta,
    /// Since `start`.
    Cumulative,
}

/// A measurement. Exponential histograms arrive as explicit ones (the gateway converts their
/// bounds).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum MetricValue {
    Gauge {
        value: f64,
    },
    Sum {
        value: f64,
        /// True when it only rises (a counter).
        monotonic: bool,
        temporality: Temporality,
        /// Start of counting. A later start than in the previous point indicates a reset.
        start: Timestamp,
    },
    Histogram {
        /// Upper bounds, ascending; `counts` has one more entry, the overflow.
        bounds: Vec<f64>,
        /// Observations per bucket.
        counts: Vec<u64>,
        /// Sum of the observations.
        sum: f64,
        /// Number of observations.
        count: u64,
        temporality: Temporality,
        /// Start of counting.
        start: Timestamp,
    },
}

/// The role of a span in a call.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SpanKind {
    Client,
    Server,
    /// Sends a message.
    Producer,
    /// Receives a message.
    Consumer,
    /// Work inside a service.
    Internal,
}

/// A finished span.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Span {
    pub resource: Resource,
    /// Trace id, 32 hex digits.
    pub trace_id: String,
    /// Span id, 16 hex digits.
    pub span_id: String,
    /// The parent's span id; empty for a root.
    pub parent_span_id: String,
    /// Name of the operation.
    pub name: String,
    pub kind: SpanKind,
    pub start: Timestamp,
    pub end: Timestamp,
    /// True when its status is an error.
    pub error: bool,
    /// `peer.service` or `service.peer.name`, when the sender named the callee.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer_service: Option<String>,
    /// The other attributes that Picket reads. The gateway has a list of them, and drops the rest.
    #[serde(default, skip_serializing_if = "SharedAttributes::is_empty")]
    pub attributes: SharedAttributes,
}

impl Span {
    /// The attribute with the message of a failed span.
    pub const ERROR_ATTRIBUTE: &'static str = "otel.status_description";
}

/// A log record. Its body is data from outside and never an instruction.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LogRecord {
    pub resource: Resource,
    pub at: Timestamp,
    /// OpenTelemetry severity number, 1-24 (17 and above are errors); 0 when unset.
    pub severity: u8,
    /// Text, cut to 4 KiB.
    pub body: String,
    /// Attributes; Kubernetes events carry `k8s.event.reason`.
    #[serde(default, skip_serializing_if = "SharedAttributes::is_empty")]
    pub attributes: SharedAttributes,
}

/// Traffic from a client to a server. OBI names both. `picket flows` knows only their `addresses`,
/// and leaves the names empty.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct NetworkFlow {
    /// The client.
    pub resource: Resource,
    /// The server.
    pub peer: ServiceId,
    pub at: Timestamp,
    /// Bytes since the previous point, or since `total_since`.
    pub bytes: f64,
    /// Start of counting if `bytes` and `tcp` are cumulative.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub total_since: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub addresses: Option<FlowAddresses>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tcp: Option<TcpStats>,
    /// True if the signal says only that the probe on `resource.node` is running.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_heartbeat: bool,
}

/// The ends of connections, as the sockets of one side saw them.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct FlowAddresses {
    pub client: IpAddr,
    /// Behind a Service, the client's side sees the Service's address and the server's the pod's.
    pub server: IpAddr,
    /// The server's port.
    pub port: u16,
    pub side: FlowSide,
}

/// Whose sockets were measured. A connection within the cluster is reported by both sides.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FlowSide {
    Client,
    Server,
}

/// What happened to the TCP connections of a flow.
#[derive(Copy, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct TcpStats {
    /// Connections that were established.
    pub opened: u64,
    /// Connections that are open at the time of the report.
    pub open: u64,
    /// Connections whose handshake never completed.
    pub failed: u64,
    /// Bytes from the server to the client.
    pub response_bytes: f64,
    /// Sum of the measured round-trip times, in seconds.
    pub rtt_sum: f64,
    /// Number of measured round-trip times.
    pub rtt_count: u64,
}

/// A finding of a runtime security sensor (Falco's JSON output).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SecurityEvent {
    /// The affected workload.
    pub resource: Resource,
    pub at: Timestamp,
    /// The rule's name.
    pub rule: String,
    /// Falco priority: Emergency … Debug.
    pub priority: String,
    /// The sensor's message.
    pub output: String,
    /// `output_fields`, as redacted text.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub fields: BTreeMap<String, String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subject_tokens_are_cleaned() {
        let batch = SignalBatch {
            cluster: "a.b>".into(),
            namespace: "shop *".into(),
            kind: SignalKind::Logs,
            replay: false,
            signals: vec![],
        };
        assert_eq!(batch.subject(), "telemetry.a_b_.shop__.logs");
        assert_eq!(sanitize_subject_token(""), "_");
    }
}
