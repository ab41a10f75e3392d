//! Parses the webhooks of Alertmanager (version 4) and Grafana (version 1), which have the same
//! format.

use super::accept::RequestRefusal;
use super::alert_subject::alert_subject;
use super::attributes::{VALUE_BYTES_MAX, insert_text, sanitize};
use super::batches::SignalBatcher;
use super::json::text_for_values;
use super::logs::BODY_BYTES_MAX;
use super::redaction::{redact_and_truncate, redact_value, with_margin};
use super::room::Room;
use picket_core::action::Digest;
use picket_core::alert::{
    ANNOTATION_ATTRIBUTE_PREFIX, DATA_SOURCE_ERROR, DATA_SOURCE_NO_DATA, ENDS_AT_ATTRIBUTE,
    EXPRESSION_ATTRIBUTE, FINGERPRINT_ATTRIBUTE, LABEL_ATTRIBUTE_PREFIX, Level,
    STARTS_AT_ATTRIBUTE, STATUS_ATTRIBUTE, STATUS_RESOLVED,
};
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::redact::{LabelKind, Redacted, redact_alert_labels};
use picket_core::signal::{LogRecord, Resource, Signal, SignalBatch, SignalKind};
use picket_core::time::Timestamp;
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// The annotations that a diagnosis shows. They take precedence over labels if there are too many
/// attributes.
const PREFERRED_ANNOTATIONS: [&str; 6] = [
    "summary",
    "description",
    "message",
    "runbook_url",
    "runbook",
    "dashboard_url",
];
/// Labels that may contain the severity of an alert.
const SEVERITY_LABELS: [&str; 4] = ["severity", "priority", "level", "criticality"];
/// Timestamps are rounded down to this interval, so that the bus deduplicates a message that is
/// resent within it.
const DEDUPE_WINDOW_MS: i64 = 5_000;

/// Converts a message of alerts to the batches that the gateway would publish.
///
/// # Errors
/// Returns what is wrong with the message.
pub fn normalise_alerts(
    body: &[u8],
    cluster: &ClusterName,
    received_at: Timestamp,
) -> Result<Vec<SignalBatch>, String> {
    parse_alerts(body, cluster, received_at, &Room::default()).map_err(|refusal| refusal.message)
}

/// Converts each alert to a log record of the workload or node that it is about, with the labels as
/// attributes.
pub(super) fn parse_alerts(
    body: &[u8],
    cluster: &ClusterName,
    received_at: Timestamp,
    room: &Room,
) -> Result<Vec<SignalBatch>, RequestRefusal> {
    let message: Value = serde_json::from_str(&text_for_values(body, room)?)
        .map_err(|error| format!("the body is not valid JSON: {error}"))?;
    let message = message.as_object().ok_or_else(|| {
        "expected one message from Alertmanager or Grafana as a JSON object".to_owned()
    })?;
    let version = text_field(message, "version");
    if !["4", "1", ""].contains(&version.as_str()) {
        return Err(format!(
            "version `{}` is not supported: expected 4 (Alertmanager) or 1 (Grafana)",
            sanitize(&version, 16)
        )
        .into());
    }
    let alerts: &[Value] = match message.get("alerts") {
        Some(Value::Array(alerts)) => alerts,
        Some(Value::Null) => &[],
        Some(_) => return Err("`alerts` is not a list".to_owned().into()),
        None => {
            return Err(
                "`alerts` is missing: expected a webhook message from Alertmanager or Grafana"
                    .to_owned()
                    .into(),
            );
        }
    };
    let status = sanitize(&text_field(message, "status"), 255);
    let mut batches = SignalBatcher::within(cluster, room);
    for (number, alert) in alerts.iter().enumerate() {
        let alert = alert
            .as_object()
            .ok_or_else(|| format!("alert {} of the message is not a JSON object", number + 1))?;
        batches.push(
            SignalKind::Logs,
            Signal::Log(to_log_record(alert, &status, cluster, received_at)),
        );
        room.check()?;
    }
    Ok(batches.finish().0)
}

fn to_log_record(
    alert: &Map<String, Value>,
    message_status: &str,
    cluster: &ClusterName,
    received_at: Timestamp,
) -> LogRecord {
    let sent_labels = map_field(alert, "labels");
    // Two alerts that differ only in a secret must stay two.
    let fingerprint = alert_fingerprint(alert, &sent_labels);
    let labels = redact_labels(&sent_labels);
    let mut annotations = map_field(alert, "annotations");
    if is_about_data_source(&labels) {
        annotations = describe_data_source(&labels, annotations);
    }
    let ends_at = time_field(alert, "endsAt");
    let status = [text_field(alert, "status"), message_status.to_owned()]
        .into_iter()
        .find(|status| !status.is_empty());
    let is_resolved = match &status {
        Some(status) => status.eq_ignore_ascii_case(STATUS_RESOLVED),
        None => ends_at.is_some_and(|end| end <= received_at),
    };
    let name = labels
        .get("alertname")
        .map(|name| sanitize(name, 255))
        .unwrap_or_default();
    let level = SEVERITY_LABELS
        .iter()
        .find_map(|label| Level::from_name(labels.get(*label)?))
        .unwrap_or(Level::Error);

    let mut attributes = BTreeMap::new();
    insert_text(
        &mut attributes,
        STATUS_ATTRIBUTE,
        if is_resolved {
            STATUS_RESOLVED
        } else {
            "firing"
        },
    );
    insert_text(&mut attributes, FINGERPRINT_ATTRIBUTE, &fingerprint);
    for (name, at) in [
        (STARTS_AT_ATTRIBUTE, time_field(alert, "startsAt")),
        (ENDS_AT_ATTRIBUTE, ends_at.filter(|_| is_resolved)),
    ] {
        if let Some(at) = at {
            insert_text(&mut attributes, name, &at.0.to_string());
        }
    }
    if let Some(expression) = rule_expression(&text_field(alert, "generatorURL")) {
        let expression = Redacted::query(with_margin(&expression, VALUE_BYTES_MAX));
        insert_text(&mut attributes, EXPRESSION_ATTRIBUTE, &expression);
    }
    for annotation in PREFERRED_ANNOTATIONS {
        if let Some(value) = annotations.get(annotation) {
            insert_text(
                &mut attributes,
                &format!("{ANNOTATION_ATTRIBUTE_PREFIX}{annotation}"),
                &redact_value(LabelKind::of(annotation), annotation, value),
            );
        }
    }
    // These labels are inserted first, so that the limit on attributes never drops them.
    let known = ["alertname", "severity"]
        .into_iter()
        .filter_map(|label| labels.get_key_value(label));
    for (label, value) in known.chain(&labels) {
        insert_text(
            &mut attributes,
            &format!("{LABEL_ATTRIBUTE_PREFIX}{label}"),
            value,
        );
    }
    let description = ["description", "message", "summary"]
        .iter()
        .find_map(|name| annotations.get(*name).filter(|text| !text.is_empty()));
    LogRecord {
        resource: alert_resource(&name, &labels, cluster),
        at: Timestamp(received_at.0 - received_at.0.rem_euclid(DEDUPE_WINDOW_MS)),
        severity: if is_resolved { Level::Info } else { level }.severity_number(),
        body: description.map_or(name, |text| redact_and_truncate(text, BODY_BYTES_MAX)),
        attributes: attributes.into(),
    }
}

fn redact_labels(labels: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let cut = |(name, value): (&String, &String)| {
        (name.clone(), with_margin(value, VALUE_BYTES_MAX).to_owned())
    };
    redact_alert_labels(&labels.iter().map(cut).collect())
}

/// Grafana gives these alerts the labels and the summary of a rule that it could not evaluate. They
/// say nothing about that rule's service.
fn is_about_data_source(labels: &BTreeMap<String, String>) -> bool {
    let name = labels.get("alertname").map(String::as_str);
    matches!(name, Some(DATA_SOURCE_ERROR | DATA_SOURCE_NO_DATA))
}

/// Returns the annotations that replace those of the rule.
fn describe_data_source(
    labels: &BTreeMap<String, String>,
    mut annotations: BTreeMap<String, String>,
) -> BTreeMap<String, String> {
    let of_rule = || {
        Some(format!(
            "no result for the rule {}",
            labels.get("rulename")?
        ))
    };
    let summary = annotations.remove("Error").or_else(of_rule);
    summary
        .map(|text| ("summary".to_owned(), text))
        .into_iter()
        .collect()
}

/// Returns the service id of the workload, node or data source that an alert with these labels is
/// about.
#[must_use]
pub fn service_of_alert(labels: &BTreeMap<String, String>, cluster: &ClusterName) -> ServiceId {
    let labels = &redact_labels(labels);
    alert_resource(
        labels.get("alertname").map_or("", String::as_str),
        labels,
        cluster,
    )
    .service
}

fn alert_resource(
    name: &str,
    labels: &BTreeMap<String, String>,
    cluster: &ClusterName,
) -> Resource {
    if is_about_data_source(labels) {
        // An error in an expression names no data source.
        let uid = labels
            .get("datasource_uid")
            .map_or("unnamed", String::as_str);
        return Resource {
            service: ServiceId::of_data_source(cluster, &sanitize(uid, 255)),
            ..Resource::default()
        };
    }
    let subject = alert_subject(name, labels);
    let namespace = sanitize(&subject.namespace, 255).replace('/', "_");
    let service = match sanitize(&subject.name, 255).as_str() {
        "" => ServiceId::new(cluster.clone(), &namespace, ""),
        name => ServiceId::of_workload(cluster.clone(), &namespace, &subject.kind, name),
    };
    let cut = |text: String| sanitize(&text, 255);
    Resource {
        service,
        pod: subject.pod.map(cut),
        node: subject.node.map(cut),
        ..Resource::default()
    }
}

/// Returns the alert's fingerprint. Hand-written alerts have none and get a digest of their labels.
fn alert_fingerprint(alert: &Map<String, Value>, labels: &BTreeMap<String, String>) -> String {
    let own = text_field(alert, "fingerprint");
    if LabelKind::Title.redact("fingerprint", &own).is_some() {
        return Digest::of(own.as_bytes()).0;
    }
    if !own.is_empty() {
        return own;
    }
    let all: Vec<&str> = labels
        .iter()
        .flat_map(|(name, value)| [name.as_str(), value.as_str()])
        .collect();
    Digest::of(all.join("\u{1f}").as_bytes()).0
}

/// Extracts the rule's expression from Prometheus' graph link.
fn rule_expression(generator_url: &str) -> Option<String> {
    let url = reqwest::Url::parse(generator_url).ok()?;
    url.query_pairs()
        .find(|(name, value)| name == "g0.expr" && !value.is_empty())
        .map(|(_, value)| value.into_owned())
}

/// Returns `None` for an unset time, which senders write as the year 1.
fn time_field(map: &Map<String, Value>, name: &str) -> Option<Timestamp> {
    Timestamp::parse(&text_field(map, name)).filter(|at| at.0 > 0)
}

/// Returns a field as text, which is empty if the field is null or missing.
fn text_field(map: &Map<String, Value>, name: &str) -> String {
    map.get(name).map(value_to_text).unwrap_or_default()
}

/// Returns the non-empty values of a map field as text. A null or missing field gives an empty map.
fn map_field(map: &Map<String, Value>, name: &str) -> BTreeMap<String, String> {
    let values = map.get(name).and_then(Value::as_object);
    values
        .into_iter()
        .flatten()
        .map(|(name, value)| (name.clone(), value_to_text(value)))
        .filter(|(_, text)| !text.is_empty())
        .collect()
}

pub(super) fn value_to_text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Null => String::new(),
        other => other.to_string(),
    }
}
