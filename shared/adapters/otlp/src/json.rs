//! Parses OTLP/JSON, in which senders may omit empty fields and add unknown ones.

use super::accept::{ExportRequest, RequestRefusal};
use super::batches::Rejected;
use super::decoded_size::json_bytes;
use super::room::Room;
use opentelemetry_proto::tonic::collector::logs::v1::ExportLogsServiceRequest;
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use picket_core::ids::ClusterName;
use picket_core::signal::SignalBatch;
use picket_core::time::Timestamp;
use picket_files::text;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};
use std::borrow::Cow;

/// Decodes a body in any text encoding that editors and shells commonly use.
fn body_text(body: &[u8]) -> Result<Cow<'_, str>, String> {
    text::decode(body).map_err(|error| format!("the body {error}"))
}

/// Like [`body_text`], and reserves room for the tree of `Value`s that the text becomes.
pub(super) fn text_for_values<'a>(
    body: &'a [u8],
    room: &Room,
) -> Result<Cow<'a, str>, RequestRefusal> {
    let text = body_text(body)?;
    room.reserve(2 * json_bytes(&text))?;
    Ok(text)
}

/// Parses a message. The generated types require some fields that the protocol lets senders omit,
/// so a slower second attempt fills them in.
pub(super) fn decode<M: DeserializeOwned>(body: &[u8], room: &Room) -> Result<M, RequestRefusal> {
    let text = body_text(body)?;
    let bytes = json_bytes(&text);
    room.reserve(bytes)?;
    serde_json::from_str(&text).or_else(|_| {
        room.reserve(bytes)?;
        let mut value: Value = serde_json::from_str(&text).map_err(|error| error.to_string())?;
        add_omitted_fields(&mut value, room)?;
        Ok(serde_json::from_value(value).map_err(|error| error.to_string())?)
    })
}

/// Adds the empty fields that the sender omitted.
fn add_omitted_fields(value: &mut Value, room: &Room) -> Result<(), RequestRefusal> {
    match value {
        Value::Array(items) => items
            .iter_mut()
            .try_for_each(|item| add_omitted_fields(item, room)),
        Value::Object(fields) => {
            for list in ["arrayValue", "kvlistValue"] {
                insert_defaults(fields.get_mut(list), &[("values", json!([]))], room)?;
            }
            if let Some(Value::Array(entities)) = fields.get_mut("entityRefs") {
                let empty = [
                    ("schemaUrl", json!("")),
                    ("type", json!("")),
                    ("idKeys", json!([])),
                    ("descriptionKeys", json!([])),
                ];
                entities
                    .iter_mut()
                    .try_for_each(|entity| insert_defaults(Some(entity), &empty, room))?;
            }
            fields
                .values_mut()
                .try_for_each(|field| add_omitted_fields(field, room))
        }
        _ => Ok(()),
    }
}

fn insert_defaults(
    value: Option<&mut Value>,
    fields: &[(&str, Value)],
    room: &Room,
) -> Result<(), RequestRefusal> {
    if let Some(Value::Object(object)) = value {
        for (name, empty) in fields {
            if !object.contains_key(*name) {
                room.reserve(2 * size_of::<(String, Value)>())?;
                object.insert((*name).to_owned(), empty.clone());
            }
        }
    }
    Ok(())
}

/// Converts an OTLP/JSON request of any kind to the batches that the gateway would publish.
///
/// # Errors
/// Returns a message if the request is invalid.
pub fn normalise_json(
    body: &[u8],
    cluster: &ClusterName,
    received_at: Timestamp,
) -> Result<(Vec<SignalBatch>, Rejected), String> {
    let fields: Map<String, Value> =
        serde_json::from_slice(body).map_err(|error| error.to_string())?;
    let read = if fields.contains_key("resourceMetrics") {
        decode_and_normalise::<ExportMetricsServiceRequest>
    } else if fields.contains_key("resourceSpans") {
        decode_and_normalise::<ExportTraceServiceRequest>
    } else if fields.contains_key("resourceLogs") {
        decode_and_normalise::<ExportLogsServiceRequest>
    } else {
        return Err("no resourceMetrics, resourceSpans or resourceLogs".to_owned());
    };
    read(body, cluster, received_at)
}

fn decode_and_normalise<R: ExportRequest>(
    body: &[u8],
    cluster: &ClusterName,
    received_at: Timestamp,
) -> Result<(Vec<SignalBatch>, Rejected), String> {
    let room = Room::default();
    let request: R = decode(body, &room).map_err(|refusal| refusal.message)?;
    Ok(request.normalise(cluster, received_at, &room))
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::signal::Signal;

    fn parse_single_signal(body: &str) -> Signal {
        let (batches, rejected) =
            normalise_json(body.as_bytes(), &"east".into(), Timestamp(0)).unwrap();
        assert_eq!(
            (batches.len(), batches[0].signals.len(), rejected.count),
            (1, 1, 0)
        );
        batches[0].signals[0].clone()
    }

    #[test]
    fn omitted_fields_default_to_empty() {
        let span = r#""traceId":"5b8aa5a2d2c872e8321cf37308d69df2","spanId":"051581bf3cb55c13","name":"list","kind":2"#;
        for (value, text) in [(r#""arrayValue":{}"#, "[]"), (r#""kvlistValue":{}"#, "{}")] {
            let attributes = format!(r#"[{{"key":"task","value":{{{value}}}}}]"#);
            let body = format!(
                r#"{{"resourceSpans":[{{"scopeSpans":[{{"spans":[{{{span},"attributes":{attributes}}}]}}]}}]}}"#
            );
            let Signal::Span(span) = parse_single_signal(&body) else {
                panic!("expected a span")
            };
            assert_eq!(span.attributes["task"], text);
        }
        let entities = r#"{"attributes":[{"key":"service.name","value":{"stringValue":"cart"}}],"entityRefs":[{"type":"service","idKeys":["service.name"]}]}"#;
        let metric = r#"{"name":"queue.length","gauge":{"dataPoints":[{"timeUnixNano":"1796115600000000000","asInt":"7"}]}}"#;
        let body = format!(
            r#"{{"resourceMetrics":[{{"resource":{entities},"scopeMetrics":[{{"metrics":[{metric}]}}]}}]}}"#
        );
        assert_eq!(parse_single_signal(&body).resource().service.name, "cart");
    }

    #[test]
    fn explains_invalid_request() {
        let why =
            |body: &str| normalise_json(body.as_bytes(), &"east".into(), Timestamp(0)).unwrap_err();
        assert!(why("{").contains("EOF") && why("{}").starts_with("no resourceMetrics"));
    }
}
