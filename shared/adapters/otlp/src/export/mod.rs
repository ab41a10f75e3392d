//! Sends the traces and metrics of this process to a collector by OTLP/gRPC.

mod recorder;
mod spans;

pub use recorder::OtlpRecorder;
pub use spans::{FinishedSpan, SpanQueue, TracePosition};

use opentelemetry_proto::tonic::collector::metrics::v1::{
    ExportMetricsServiceRequest, metrics_service_client::MetricsServiceClient,
};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_client::TraceServiceClient;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue, any_value::Value};
use opentelemetry_proto::tonic::metrics::v1::{ResourceMetrics, ScopeMetrics};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

/// Deadline of one export, including the connection.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(3);
/// The resource attribute by which the gateway recognises Picket's own telemetry.
const OWN_TELEMETRY_ATTRIBUTE: (&str, &str) = ("telemetry.sdk.name", "picket");

/// Collects telemetry in bounded memory, and sends it on request.
pub struct Exporter {
    channel: Channel,
    resource: Resource,
    started: SystemTime,
    pub recorder: OtlpRecorder,
    pub spans: SpanQueue,
}

impl Exporter {
    /// Creates an exporter for the collector at `host:port`. It connects at the first export.
    ///
    /// # Errors
    /// Returns an error if the address is invalid.
    pub fn new(collector: &str, service: &str) -> Result<Self, tonic::transport::Error> {
        let endpoint = Endpoint::from_shared(format!("http://{collector}"))?;
        let instance = hex::encode(rand::random::<[u8; 16]>());
        let attributes = vec![
            string_attribute("service.name", service),
            string_attribute("service.version", env!("CARGO_PKG_VERSION")),
            string_attribute("service.instance.id", &instance),
            string_attribute(OWN_TELEMETRY_ATTRIBUTE.0, OWN_TELEMETRY_ATTRIBUTE.1),
        ];
        // Without pings, a connection to a machine that has vanished would be used for minutes.
        let endpoint = endpoint
            .connect_timeout(EXPORT_TIMEOUT)
            .http2_keep_alive_interval(10 * EXPORT_TIMEOUT);
        Ok(Self {
            channel: endpoint.connect_lazy(),
            resource: Resource {
                attributes,
                ..Resource::default()
            },
            started: SystemTime::now(),
            recorder: OtlpRecorder::default(),
            spans: SpanQueue::default(),
        })
    }

    /// Sends all metrics and the waiting spans. Metrics are cumulative, so a failure loses no
    /// counts.
    ///
    /// # Errors
    /// Returns an error if the collector refuses either kind or does not answer in time.
    pub async fn export(&self) -> Result<(), Status> {
        let (metrics, spans) = tokio::join!(self.export_metrics(), self.export_spans());
        metrics.and(spans)
    }

    async fn export_metrics(&self) -> Result<(), Status> {
        let metrics = self
            .recorder
            .collect(unix_nanos(self.started), unix_nanos(SystemTime::now()));
        if metrics.is_empty() {
            return Ok(());
        }
        let resource_metrics = vec![ResourceMetrics {
            resource: Some(self.resource.clone()),
            scope_metrics: vec![ScopeMetrics {
                metrics,
                ..ScopeMetrics::default()
            }],
            ..ResourceMetrics::default()
        }];
        let mut client = MetricsServiceClient::new(self.channel.clone());
        with_deadline(client.export(ExportMetricsServiceRequest { resource_metrics })).await
    }

    async fn export_spans(&self) -> Result<(), Status> {
        let spans = self.spans.queued_spans();
        let count = spans.len();
        if count == 0 {
            return Ok(());
        }
        let resource_spans = vec![ResourceSpans {
            resource: Some(self.resource.clone()),
            scope_spans: vec![ScopeSpans {
                spans,
                ..ScopeSpans::default()
            }],
            ..ResourceSpans::default()
        }];
        let mut client = TraceServiceClient::new(self.channel.clone());
        let sent = with_deadline(client.export(ExportTraceServiceRequest { resource_spans })).await;
        match &sent {
            Ok(()) => self.spans.remove_oldest(count),
            Err(status) if is_transient(status) => {}
            Err(_) => self.spans.discard_oldest(count),
        }
        sent
    }
}

/// `Unknown` counts as transient, because tonic reports a broken connection with that code.
fn is_transient(status: &Status) -> bool {
    use tonic::Code::{Aborted, Cancelled, DeadlineExceeded, Unavailable, Unknown};
    matches!(
        status.code(),
        Aborted | Cancelled | DeadlineExceeded | Unavailable | Unknown
    )
}

async fn with_deadline<T>(call: impl Future<Output = Result<T, Status>>) -> Result<(), Status> {
    let answer = tokio::time::timeout(EXPORT_TIMEOUT, call).await;
    answer
        .map_err(|_| Status::deadline_exceeded("no answer"))?
        .map(drop)
}

/// Returns true for Picket's own telemetry. A collector may forward it to the gateway, and Picket
/// must not raise incidents from its own diagnoses.
pub(crate) fn is_own_telemetry(resource: Option<&Resource>) -> bool {
    let attributes = resource
        .into_iter()
        .flat_map(|resource| &resource.attributes);
    attributes
        .filter(|attribute| attribute.key == OWN_TELEMETRY_ATTRIBUTE.0)
        .filter_map(|attribute| attribute.value.as_ref()?.value.as_ref())
        .any(|value| matches!(value, Value::StringValue(name) if name == OWN_TELEMETRY_ATTRIBUTE.1))
}

fn string_attribute(key: &str, value: &str) -> KeyValue {
    let value = Some(Value::StringValue(value.to_owned()));
    KeyValue {
        key: key.to_owned(),
        value: Some(AnyValue { value }),
        ..KeyValue::default()
    }
}

fn unix_nanos(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_nanos() as u64)
}
