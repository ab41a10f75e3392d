//! Converts spans to signals.

use super::attributes::{hex_text, sanitize};
use super::batches::{Rejected, SignalBatcher};
use super::names::rename_attributes;
use super::points::timestamp_from_nanos;
use super::redaction::{redact_and_truncate, redact_value, text_to_redact};
use super::resource::convert_resource;
use super::span_attributes::kept_attributes;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::trace::v1::Span as OtlpSpan;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind as OtlpKind;
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use picket_core::ids::ClusterName;
use picket_core::redact::LabelKind;
use picket_core::signal::{Resource, Signal, SignalBatch, SignalKind, Span, SpanKind};
use picket_core::time::Timestamp;

const NAME_BYTES_MAX: usize = 255;
const MESSAGE_BYTES_MAX: usize = 400;
const PEER_SERVICE: &str = "peer.service";

/// Converts and redacts finished spans, and moves the callee's name to `peer_service`.
#[must_use]
pub fn normalise_traces(
    request: &ExportTraceServiceRequest,
    cluster: &ClusterName,
    received_at: Timestamp,
) -> (Vec<SignalBatch>, Rejected) {
    let mut batches = SignalBatcher::new(cluster);
    add_spans(request, cluster, received_at, &mut batches);
    batches.finish()
}

pub(super) fn add_spans(
    request: &ExportTraceServiceRequest,
    cluster: &ClusterName,
    received_at: Timestamp,
    batches: &mut SignalBatcher,
) {
    for sent in &request.resource_spans {
        if crate::export::is_own_telemetry(sent.resource.as_ref()) {
            continue;
        }
        let resource = convert_resource(sent.resource.as_ref(), cluster);
        for span in sent.scope_spans.iter().flat_map(|scope| &scope.spans) {
            match normalise_span(span, &resource, received_at) {
                Ok(span) => batches.push(SignalKind::Traces, Signal::Span(span)),
                Err(reason) => batches.rejected.add(reason),
            }
        }
    }
}

fn normalise_span(
    sent: &OtlpSpan,
    resource: &Resource,
    received_at: Timestamp,
) -> Result<Span, &'static str> {
    let zero = |id: &[u8]| id.iter().all(|byte| *byte == 0);
    if sent.trace_id.len() != 16 || zero(&sent.trace_id) {
        return Err("bad_trace_id");
    }
    if sent.span_id.len() != 8
        || zero(&sent.span_id)
        || !(sent.parent_span_id.is_empty() || sent.parent_span_id.len() == 8)
    {
        return Err("bad_span_id");
    }
    let end = timestamp_from_nanos(sent.end_time_unix_nano, received_at);
    let start = timestamp_from_nanos(sent.start_time_unix_nano, end);
    if start > end {
        return Err("ends_before_start");
    }
    let failure = (sent.status.as_ref()).filter(|status| status.code == StatusCode::Error as i32);
    let message = failure.and_then(|status| error_message(&status.message, sent));
    let kind = convert_span_kind(sent.kind);
    let mut attributes = kept_attributes(&sent.attributes, kind);
    attributes.extend(message.map(|text| (Span::ERROR_ATTRIBUTE.to_owned(), text)));
    rename_attributes(&mut attributes);
    let peer_service = attributes.remove(PEER_SERVICE);
    let name = redact_value(LabelKind::Text, "name", &sent.name);
    Ok(Span {
        resource: resource.clone(),
        trace_id: hex_text(&sent.trace_id),
        span_id: hex_text(&sent.span_id),
        parent_span_id: if zero(&sent.parent_span_id) {
            String::new()
        } else {
            hex_text(&sent.parent_span_id)
        },
        name: sanitize(&name, NAME_BYTES_MAX),
        kind,
        start,
        end,
        error: failure.is_some(),
        peer_service,
        attributes: attributes.into(),
    })
}

/// Returns the message of the status, or else the type and the message of the last exception.
fn error_message(of_status: &str, sent: &OtlpSpan) -> Option<String> {
    if !of_status.is_empty() {
        return Some(redact_and_truncate(of_status, MESSAGE_BYTES_MAX));
    }
    let exception = sent.events.iter().rfind(|one| one.name == "exception")?;
    let parts = ["exception.type", "exception.message"].map(|key| {
        let pair = exception.attributes.iter().find(|pair| pair.key == key);
        text_to_redact(pair.and_then(|p| p.value.as_ref()), MESSAGE_BYTES_MAX)
    });
    Some(redact_and_truncate(&parts.join(": "), MESSAGE_BYTES_MAX))
}

fn convert_span_kind(sent: i32) -> SpanKind {
    match OtlpKind::try_from(sent) {
        Ok(OtlpKind::Client) => SpanKind::Client,
        Ok(OtlpKind::Server) => SpanKind::Server,
        Ok(OtlpKind::Producer) => SpanKind::Producer,
        Ok(OtlpKind::Consumer) => SpanKind::Consumer,
        // The protocol says that an unspecified kind counts as internal.
        Ok(OtlpKind::Internal | OtlpKind::Unspecified) | Err(_) => SpanKind::Internal,
    }
}
