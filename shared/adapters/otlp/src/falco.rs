//! Parses Falco events in JSON or text. They arrive from Falco's HTTP output, from Falcosidekick,
//! or from a Collector that reads Falco's log file.

use super::accept::RequestRefusal;
use super::alertmanager::value_to_text;
use super::attributes::{insert_text, sanitize, value_as_text};
use super::batches::SignalBatcher;
use super::falco_line::FalcoLine;
use super::falco_subject::event_resource;
use super::json::text_for_values;
use super::logs::BODY_BYTES_MAX;
use super::redaction::{redact_and_truncate, redact_value};
use super::room::Room;
use opentelemetry_proto::tonic::common::v1::any_value::Value as OtlpValue;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValueList};
use opentelemetry_proto::tonic::logs::v1::LogRecord as OtlpLog;
use picket_core::ids::ClusterName;
use picket_core::redact::LabelKind;
use picket_core::signal::{SecurityEvent, Signal, SignalBatch, SignalKind};
use picket_core::time::Timestamp;
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// The maximum size of an event in a log record. A longer record is not converted.
const EVENT_BYTES_MAX: usize = 64 << 10;
const RULE_BYTES_MAX: usize = 255;
/// Maps field names of the `k8smeta` plugin to Falco's own.
const K8SMETA_TO_FALCO_FIELDS: [(&str, &str); 4] = [
    ("k8smeta.ns.name", "k8s.ns.name"),
    ("k8smeta.pod.name", "k8s.pod.name"),
    ("k8smeta.deployment.name", "k8s.deployment.name"),
    ("k8smeta.daemonset.name", "k8s.daemonset.name"),
];

/// Converts a body of Falco events to the batches that the gateway would publish.
///
/// # Errors
/// Returns a message if the body is invalid.
pub fn normalise_falco(
    body: &[u8],
    cluster: &ClusterName,
    received_at: Timestamp,
) -> Result<Vec<SignalBatch>, String> {
    parse_falco_events(body, cluster, received_at, &Room::default())
        .map_err(|refusal| refusal.message)
}

/// Parses all events in a body. Forwarders send several at once.
pub(super) fn parse_falco_events(
    body: &[u8],
    cluster: &ClusterName,
    received_at: Timestamp,
    room: &Room,
) -> Result<Vec<SignalBatch>, RequestRefusal> {
    let body = text_for_values(body, room)?;
    let body = body.trim();
    if body.is_empty() {
        return Err("the body is empty".to_owned().into());
    }
    let mut batches = SignalBatcher::within(cluster, room);
    let mut add = |event: Result<SecurityEvent, String>| {
        batches.push(SignalKind::Events, Signal::Event(event?));
        room.check()
    };
    if body.starts_with(['{', '[', '"']) {
        for event in serde_json::Deserializer::from_str(body).into_iter::<Value>() {
            add(match event {
                Ok(Value::Object(event)) => event_from_json(&event, cluster, received_at),
                Ok(_) => Err("expected a Falco event as a JSON object".to_owned()),
                Err(error) => Err(format!("the body is not valid JSON: {error}")),
            })?;
        }
    } else {
        let expected = "expected a Falco event in JSON or in the form `TIME: PRIORITY TEXT`";
        for line in body.lines().map(str::trim).filter(|line| !line.is_empty()) {
            let line = FalcoLine::parse(line).ok_or_else(|| expected.to_owned());
            add(line.map(|line| event_from_line(&line, cluster, received_at)))?;
        }
    }
    Ok(batches.finish().0)
}

fn event_from_json(
    event: &Map<String, Value>,
    cluster: &ClusterName,
    received_at: Timestamp,
) -> Result<SecurityEvent, String> {
    let text = |name: &str| event.get(name).map(value_to_text).unwrap_or_default();
    let rule = text("rule");
    if rule.is_empty() {
        return Err("the event has no `rule`".to_owned());
    }
    let at = match text("time").as_str() {
        "" => received_at,
        time => Timestamp::parse(time).ok_or_else(|| {
            format!(
                "`time` is `{}`, which is not a valid timestamp",
                sanitize(time, 64)
            )
        })?,
    };
    let mut fields = BTreeMap::new();
    let tags = match event.get("tags") {
        Some(Value::Array(tags)) => tags.iter().map(value_to_text).collect::<Vec<_>>().join(","),
        other => other.map(value_to_text).unwrap_or_default(),
    };
    for (name, value) in [("source", text("source")), ("tags", tags)] {
        if !value.is_empty() {
            insert_field(&mut fields, name, &value);
        }
    }
    for (name, value) in event
        .get("output_fields")
        .and_then(Value::as_object)
        .into_iter()
        .flatten()
    {
        // Without its program, an argument such as `-phunter2` does not look like a password.
        if !name.contains(".arg") && !name.contains(".rawarg") {
            insert_field(&mut fields, name, &value_to_text(value));
        }
    }
    let output = [text("output"), text("message")]
        .into_iter()
        .find(|text| !text.is_empty())
        .unwrap_or_default();
    Ok(build_event(
        &redact_value(LabelKind::Title, "rule", &rule),
        &text("priority"),
        &output,
        at,
        fields,
        &redact_value(LabelKind::Name, "hostname", &text("hostname")),
        cluster,
    ))
}

fn event_from_line(
    line: &FalcoLine<'_>,
    cluster: &ClusterName,
    received_at: Timestamp,
) -> SecurityEvent {
    let mut fields = BTreeMap::new();
    for (name, value) in line.fields() {
        insert_field(&mut fields, name, value);
    }
    build_event(
        &redact_and_truncate(line.rule(), RULE_BYTES_MAX),
        line.priority,
        line.text,
        line.at.unwrap_or(received_at),
        fields,
        "",
        cluster,
    )
}

fn insert_field(fields: &mut BTreeMap<String, String>, name: &str, value: &str) {
    insert_text(
        fields,
        name,
        &redact_value(LabelKind::of(name), name, value),
    );
}

fn build_event(
    rule: &str,
    priority: &str,
    output: &str,
    at: Timestamp,
    mut fields: BTreeMap<String, String>,
    hostname: &str,
    cluster: &ClusterName,
) -> SecurityEvent {
    for (old, new) in K8SMETA_TO_FALCO_FIELDS {
        if !fields.contains_key(new)
            && let Some(value) = fields.get(old).cloned()
        {
            insert_text(&mut fields, new, &value);
        }
    }
    SecurityEvent {
        resource: event_resource(&fields, hostname, cluster),
        at,
        rule: sanitize(rule, RULE_BYTES_MAX),
        priority: sanitize(priority, 32),
        output: redact_and_truncate(output, BODY_BYTES_MAX),
        fields,
    }
}

/// Extracts a Falco event from a log record, whether the Collector sent the raw line or parsed it.
/// Returns `None` for any other record.
pub(super) fn event_from_log_record(
    log: &OtlpLog,
    cluster: &ClusterName,
    at: Timestamp,
) -> Option<SecurityEvent> {
    let is_event = |names: &dyn Fn(&str) -> bool| {
        names("rule") && names("priority") && (names("output") || names("output_fields"))
    };
    let is_json = |line: &str| line.len() <= EVENT_BYTES_MAX && line.trim_start().starts_with('{');
    let json = match log.body.as_ref().and_then(|body| body.value.as_ref()) {
        Some(OtlpValue::StringValue(line))
            if is_json(line) && is_event(&|name| line.contains(&format!("\"{name}\""))) =>
        {
            line.clone()
        }
        Some(OtlpValue::StringValue(line))
            if FalcoLine::parse(line).is_some_and(|line| line.has_nanoseconds) =>
        {
            return FalcoLine::parse(line).map(|line| event_from_line(&line, cluster, at));
        }
        Some(OtlpValue::KvlistValue(map))
            if is_event(&|name| map.values.iter().any(|pair| pair.key == name)) =>
        {
            value_as_text(log.body.as_ref(), EVENT_BYTES_MAX)
        }
        _ if is_event(&|name| log.attributes.iter().any(|pair| pair.key == name)) => {
            let map = OtlpValue::KvlistValue(KeyValueList {
                values: log.attributes.clone(),
            });
            value_as_text(Some(&AnyValue { value: Some(map) }), EVENT_BYTES_MAX)
        }
        _ => return None,
    };
    match serde_json::from_str(json.trim()).ok()? {
        Value::Object(event) => event_from_json(&event, cluster, at).ok(),
        _ => None,
    }
}
