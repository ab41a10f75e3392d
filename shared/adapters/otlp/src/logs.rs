//! Converts log records to signals, and redacts them.

use super::attributes::{hex_text, signal_attributes};
use super::batches::{Rejected, SignalBatcher};
use super::events;
use super::falco::event_from_log_record;
use super::points::timestamp_from_nanos;
use super::redaction::{
    redact_and_truncate, redact_attributes, redact_log_attribute, text_to_redact,
};
use super::resource::convert_resource;
use opentelemetry_proto::tonic::collector::logs::v1::ExportLogsServiceRequest;
use opentelemetry_proto::tonic::logs::v1::LogRecord as OtlpLog;
use picket_core::ids::ClusterName;
use picket_core::signal::{LogRecord, Resource, Signal, SignalBatch, SignalKind};
use picket_core::time::Timestamp;

/// Longer bodies are truncated.
pub(super) const BODY_BYTES_MAX: usize = 4_096;

/// Converts log records, including Kubernetes events.
#[must_use]
pub fn normalise_logs(
    request: &ExportLogsServiceRequest,
    cluster: &ClusterName,
    received_at: Timestamp,
) -> (Vec<SignalBatch>, Rejected) {
    let mut batches = SignalBatcher::new(cluster);
    add_logs(request, cluster, received_at, &mut batches);
    batches.finish()
}

pub(super) fn add_logs(
    request: &ExportLogsServiceRequest,
    cluster: &ClusterName,
    received_at: Timestamp,
    batches: &mut SignalBatcher,
) {
    for sent in &request.resource_logs {
        let resource = convert_resource(sent.resource.as_ref(), cluster);
        for log in sent.scope_logs.iter().flat_map(|scope| &scope.log_records) {
            match normalise_log_record(log, &resource, received_at) {
                Ok(normalised) => match event_from_log_record(log, cluster, normalised.at) {
                    Some(event) => batches.push(SignalKind::Events, Signal::Event(event)),
                    None => batches.push(SignalKind::Logs, Signal::Log(normalised)),
                },
                Err(reason) => batches.rejected.add(reason),
            }
        }
    }
}

fn normalise_log_record(
    sent: &OtlpLog,
    resource: &Resource,
    received_at: Timestamp,
) -> Result<LogRecord, &'static str> {
    let severity = u8::try_from(sent.severity_number)
        .ok()
        .filter(|severity| *severity <= 24)
        .ok_or("bad_severity")?;
    let mut more = Vec::new();
    for (name, id, bytes) in [
        ("trace_id", &sent.trace_id, 16),
        ("span_id", &sent.span_id, 8),
    ] {
        if id.len() == bytes {
            more.push((name, hex_text(id)));
        }
    }
    if !sent.event_name.is_empty() {
        more.push(("event.name", redact_and_truncate(&sent.event_name, 255)));
    }
    let attributes = redact_attributes(&sent.attributes, redact_log_attribute);
    let mut attributes = signal_attributes(&attributes, &more);
    let observed = timestamp_from_nanos(sent.observed_time_unix_nano, received_at);
    let at = timestamp_from_nanos(sent.time_unix_nano, observed);
    let resource = resource.clone();
    let Some(event) = events::extract_kubernetes_event(sent.body.as_ref(), &mut attributes) else {
        let body = text_to_redact(sent.body.as_ref(), BODY_BYTES_MAX);
        return Ok(LogRecord {
            resource,
            at,
            severity,
            body: redact_and_truncate(&body, BODY_BYTES_MAX),
            attributes,
        });
    };
    let severity = if severity == 0 {
        event.severity
    } else {
        severity
    };
    Ok(LogRecord {
        resource,
        at: event.at.unwrap_or(at),
        severity,
        body: event.note,
        attributes,
    })
}
