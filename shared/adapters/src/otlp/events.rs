//! Normalizes Kubernetes events from the Collector. The k8sobjects receiver sends the whole object as the body, and the k8s_events receiver sends its fields as attributes. This module converts the first form to the second.

use super::attributes::{sanitize, insert_text, text_of};
use super::logs::BODY_BYTES_MAX;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue};
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// `INFO` and `WARN` of OpenTelemetry, as the receiver k8s_events sets them.
const SEVERITIES: [(&str, u8); 2] = [("Normal", 9), ("Warning", 13)];

pub(super) struct KubernetesEvent {
    /// The event's message.
    pub(super) note: String,
    pub(super) severity: u8,
    /// The time of the last occurrence; `None` if it is unknown or the event has just occurred.
    pub(super) at: Option<Timestamp>,
}

/// Parses an event object and copies its fields to `attributes`. Returns `None` for any other body.
pub(super) fn extract(body: Option<&AnyValue>, attributes: &mut BTreeMap<String, String>) -> Option<KubernetesEvent> {
    let body = fields(body)?;
    // A watch wraps the object in a change notification; a list does not.
    let object = field(body, &["object"]).and_then(|object| fields(Some(object))).unwrap_or(body);
    let about = fields(field(object, &["regarding", "involvedObject"]))?;
    let text = |of: &[KeyValue], names: &[&str]| text_of(field(of, names), BODY_BYTES_MAX);
    let reason = text(object, &["reason"]);
    for (name, value) in [
        ("k8s.event.reason", reason),
        ("k8s.event.count", text(object, &["deprecatedCount", "count"])),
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
    // A modified event has just occurred. An added one may be old, because a Collector sends all existing events when it starts.
    let is_modified = text(body, &["type"]) == "MODIFIED";
    Some(KubernetesEvent {
        note: sanitize(&text(object, &["note", "message"]), BODY_BYTES_MAX),
        severity: SEVERITIES.iter().find(|(name, _)| *name == kind).map_or(0, |(_, severity)| *severity),
        at: times.iter().filter(|_| !is_modified).find_map(|time| parse_time(&text(object, &[time]))),
    })
}

fn fields(value: Option<&AnyValue>) -> Option<&[KeyValue]> {
    match value?.value.as_ref()? {
        Value::KvlistValue(list) => Some(&list.values),
        _ => None,
    }
}

fn field<'a>(of: &'a [KeyValue], names: &[&str]) -> Option<&'a AnyValue> {
    names.iter().find_map(|name| of.iter().find(|pair| pair.key == *name)?.value.as_ref().filter(|value| value.value.is_some()))
}

/// Parses a Kubernetes timestamp such as `2026-12-18T00:55:00Z`, with optional fractional seconds.
fn parse_time(text: &str) -> Option<Timestamp> {
    let (date, time) = text.strip_suffix('Z')?.split_once('T')?;
    let numbers = |text: &str, separator: char| -> Option<[i64; 3]> {
        let mut parts = text.split(separator).map(|part| part.parse::<i64>().ok().filter(|number| (0..=9_999).contains(number)));
        let all = [parts.next()??, parts.next()??, parts.next()??];
        parts.next().is_none().then_some(all)
    };
    let [year, month, day] = numbers(date, '-')?;
    let (whole, fraction) = time.split_once('.').unwrap_or((time, ""));
    let [hour, minute, second] = numbers(whole, ':')?;
    if !(1..=12).contains(&month) || !(1..=31).contains(&day) || hour > 23 || minute > 59 || second > 60 {
        return None;
    }
    let ms = format!("{fraction:0<3}").get(..3)?.parse::<i64>().ok()?;
    // Computes the days since 1970 with years that start in March, so that the leap day comes last (H. Hinnant, "chrono-Compatible Low-Level Date Algorithms").
    let (year, month) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
    let (era, of_era) = (year.div_euclid(400), year.rem_euclid(400));
    let days = era * 146_097 + of_era * 365 + of_era / 4 - of_era / 100 + (153 * month + 2) / 5 + day - 1 - 719_468;
    Some(Timestamp(((days * 24 + hour) * 60 + minute) * 60_000 + second * 1_000 + ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_kubernetes_timestamps() {
        for (text, ms) in [
            ("1970-01-01T00:00:00Z", Some(0)),
            ("2023-11-14T22:13:20Z", Some(1_700_000_000_000)),
            ("2024-02-29T12:00:00.123456Z", Some(1_709_208_000_123)),
            ("2026-12-18T00:55:00Z", Some(1_797_555_300_000)),
            ("", None),
            ("2026-13-18T00:55:00Z", None),
            ("2026-12-18 00:55:00", None),
            ("2026-12-18T00:55:00.éZ", None),
        ] {
            assert_eq!(parse_time(text), ms.map(Timestamp), "{text}");
        }
    }
}
