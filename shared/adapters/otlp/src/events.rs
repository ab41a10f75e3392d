//! Normalizes Kubernetes events from the Collector. The k8sobjects receiver sends the whole object
//! as the body, and the k8s_events receiver sends its fields as attributes. This module converts
//! the first form to the second.

use super::attributes::{insert_text, value_as_text};
use super::logs::BODY_BYTES_MAX;
use super::redaction::{redact_and_truncate, text_to_redact};
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue};
use picket_core::signal::SharedAttributes;
use picket_core::time::Timestamp;

/// The OpenTelemetry severity numbers (`INFO`, `WARN`) that the Collector's k8s_events receiver
/// assigns to Kubernetes event types.
const SEVERITY_BY_EVENT_TYPE: [(&str, u8); 2] = [("Normal", 9), ("Warning", 13)];

pub(super) struct KubernetesEvent {
    /// The event's message.
    pub(super) note: String,
    pub(super) severity: u8,
    /// The time of the last occurrence; `None` if it is unknown or the event has just occurred.
    pub(super) at: Option<Timestamp>,
}

/// Parses an event object and copies its fields to `attributes`. Returns `None` for any other body.
pub(super) fn extract_kubernetes_event(
    body: Option<&AnyValue>,
    attributes: &mut SharedAttributes,
) -> Option<KubernetesEvent> {
    let body = as_key_values(body)?;
    // A watch wraps the object in a change notification; a list does not.
    let object = find_field(body, &["object"])
        .and_then(|object| as_key_values(Some(object)))
        .unwrap_or(body);
    let about = as_key_values(find_field(object, &["regarding", "involvedObject"]))?;
    let text =
        |of: &[KeyValue], names: &[&str]| value_as_text(find_field(of, names), BODY_BYTES_MAX);
    let reason = text(object, &["reason"]);
    for (name, value) in [
        ("k8s.event.reason", reason),
        (
            "k8s.event.count",
            text(object, &["deprecatedCount", "count"]),
        ),
        ("k8s.object.kind", text(about, &["kind"])),
        ("k8s.object.name", text(about, &["name"])),
        ("k8s.object.uid", text(about, &["uid"])),
        ("k8s.namespace.name", text(about, &["namespace"])),
    ] {
        if !value.is_empty() {
            insert_text(attributes, name, &value);
        }
    }
    let kind = text(object, &["type"]);
    let times = ["deprecatedLastTimestamp", "lastTimestamp", "eventTime"];
    // A modified event has just occurred. An added one may be old, because a Collector sends all
    // existing events when it starts.
    let is_modified = text(body, &["type"]) == "MODIFIED";
    let note = text_to_redact(find_field(object, &["note", "message"]), BODY_BYTES_MAX);
    Some(KubernetesEvent {
        note: redact_and_truncate(&note, BODY_BYTES_MAX),
        severity: SEVERITY_BY_EVENT_TYPE
            .iter()
            .find(|(name, _)| *name == kind)
            .map_or(0, |(_, severity)| *severity),
        at: times
            .iter()
            .filter(|_| !is_modified)
            .find_map(|time| Timestamp::parse(&text(object, &[time]))),
    })
}

fn as_key_values(value: Option<&AnyValue>) -> Option<&[KeyValue]> {
    match value?.value.as_ref()? {
        Value::KvlistValue(list) => Some(&list.values),
        _ => None,
    }
}

fn find_field<'a>(of: &'a [KeyValue], names: &[&str]) -> Option<&'a AnyValue> {
    names.iter().find_map(|name| {
        of.iter()
            .find(|pair| pair.key == *name)?
            .value
            .as_ref()
            .filter(|value| value.value.is_some())
    })
}
