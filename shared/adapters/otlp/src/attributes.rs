//! Converts attributes to text of limited size.

use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue};
use std::collections::BTreeMap;

/// The maximum number of attributes per set; further ones are dropped. Together with the length
/// limits, this keeps a signal far below the size limit of a batch.
pub(super) const ATTRIBUTES_MAX: usize = 64;
const KEY_BYTES_MAX: usize = 128;
const VALUE_BYTES_MAX: usize = 1_024;
/// Values nested deeper than this are dropped.
const NESTING_DEPTH_MAX: usize = 8;

/// Converts attributes to a map and truncates them to the limits.
pub(super) fn convert_attributes(pairs: &[KeyValue]) -> BTreeMap<String, String> {
    let mut map = BTreeMap::new();
    for pair in pairs {
        insert_attribute(&mut map, &pair.key, || {
            value_as_text(pair.value.as_ref(), VALUE_BYTES_MAX)
        });
    }
    map
}

/// Adds an attribute, unless its key is invalid or the set is full.
pub(super) fn insert_attribute(
    map: &mut BTreeMap<String, String>,
    key: &str,
    value: impl FnOnce() -> String,
) {
    if key.is_empty()
        || key.len() > KEY_BYTES_MAX
        || (map.len() >= ATTRIBUTES_MAX && !map.contains_key(key))
    {
        return;
    }
    map.insert(sanitize(key, KEY_BYTES_MAX), value());
}

/// Like [`insert_attribute`], for a text value.
pub(super) fn insert_text(map: &mut BTreeMap<String, String>, key: &str, value: &str) {
    insert_attribute(map, key, || sanitize(value, VALUE_BYTES_MAX));
}

/// Truncates the text to `bytes_max` and replaces control characters, each of which would take six
/// bytes in JSON.
pub(super) fn sanitize(text: &str, bytes_max: usize) -> String {
    let text = &text[..text.floor_char_boundary(bytes_max)];
    // Fast path for the common case.
    if is_printable_ascii(text) {
        return text.to_owned();
    }
    text.chars()
        .map(|c| {
            if c.is_control() && c != '\n' && c != '\t' {
                ' '
            } else {
                c
            }
        })
        .collect()
}

/// Checks all bytes without returning early, so that the compiler can vectorise the loop.
fn is_printable_ascii(text: &str) -> bool {
    text.bytes()
        .fold(true, |all, byte| all & matches!(byte, b' '..=b'~'))
}

/// Converts a value to text. Values other than strings are formatted as JSON.
pub(super) fn value_as_text(value: Option<&AnyValue>, bytes_max: usize) -> String {
    let text = match value.and_then(|value| value.value.as_ref()) {
        None => String::new(),
        Some(Value::StringValue(text)) => return sanitize(text, bytes_max),
        Some(value) => {
            let mut text = String::new();
            write_value(&mut text, value, bytes_max, 0);
            text
        }
    };
    sanitize(&text, bytes_max)
}

fn write_value(out: &mut String, value: &Value, bytes_max: usize, depth: usize) {
    if out.len() >= bytes_max || depth > NESTING_DEPTH_MAX {
        return;
    }
    match value {
        Value::StringValue(text) if depth == 0 => out.push_str(text),
        Value::StringValue(text) => {
            out.push_str(&serde_json::Value::from(sanitize(text, bytes_max)).to_string())
        }
        Value::BoolValue(flag) => out.push_str(if *flag { "true" } else { "false" }),
        Value::IntValue(number) => out.push_str(&number.to_string()),
        Value::DoubleValue(number) => out.push_str(&number.to_string()),
        Value::BytesValue(bytes) => {
            out.push_str(&hex::encode(&bytes[..bytes.len().min(bytes_max)]))
        }
        Value::StringValueStrindex(_) => {}
        Value::ArrayValue(array) => {
            out.push('[');
            for (n, item) in array.values.iter().enumerate() {
                if n > 0 {
                    out.push(',');
                }
                write_item(out, item, bytes_max, depth);
            }
            out.push(']');
        }
        Value::KvlistValue(list) => {
            out.push('{');
            for (n, pair) in list.values.iter().enumerate() {
                if n > 0 {
                    out.push(',');
                }
                out.push_str(
                    &serde_json::Value::from(sanitize(&pair.key, KEY_BYTES_MAX)).to_string(),
                );
                out.push(':');
                match &pair.value {
                    Some(item) => write_item(out, item, bytes_max, depth),
                    None => out.push_str("null"),
                }
                if out.len() >= bytes_max {
                    break;
                }
            }
            out.push('}');
        }
    }
}

fn write_item(out: &mut String, item: &AnyValue, bytes_max: usize, depth: usize) {
    match &item.value {
        Some(value) => write_value(out, value, bytes_max, depth + 1),
        None => out.push_str("null"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key_value(key: &str, value: Value) -> KeyValue {
        KeyValue {
            key: key.into(),
            value: Some(AnyValue { value: Some(value) }),
            ..KeyValue::default()
        }
    }

    #[test]
    fn limits_attribute_count_and_lengths() {
        let many: Vec<_> = (0..200)
            .map(|n| key_value(&format!("k{n:03}"), Value::StringValue("é".repeat(2_000))))
            .collect();
        let map = convert_attributes(&many);
        assert_eq!(map.len(), ATTRIBUTES_MAX);
        assert!(
            map.values()
                .all(|v| v.len() <= VALUE_BYTES_MAX && v.chars().all(|c| c == 'é'))
        );
        assert!(
            convert_attributes(&[
                key_value(&"k".repeat(129), Value::BoolValue(true)),
                key_value("", Value::BoolValue(true))
            ])
            .is_empty()
        );
    }

    #[test]
    fn values_of_every_kind_become_text() {
        use opentelemetry_proto::tonic::common::v1::{ArrayValue, KeyValueList};
        let any = |value| AnyValue { value: Some(value) };
        let list = Value::KvlistValue(KeyValueList {
            values: vec![key_value(
                "a\"",
                Value::ArrayValue(ArrayValue {
                    values: vec![
                        any(Value::IntValue(-3)),
                        any(Value::StringValue("x".into())),
                        AnyValue { value: None },
                    ],
                }),
            )],
        });
        assert_eq!(
            value_as_text(Some(&any(list)), 99),
            r#"{"a\"":[-3,"x",null]}"#
        );
        assert_eq!(
            value_as_text(Some(&any(Value::DoubleValue(0.5))), 99),
            "0.5"
        );
        assert_eq!(
            value_as_text(Some(&any(Value::BytesValue(vec![0, 255]))), 99),
            "00ff"
        );
        assert_eq!(
            value_as_text(Some(&any(Value::StringValue("a\u{0}b".into()))), 99),
            "a b"
        );
        assert_eq!(value_as_text(None, 99), "");
    }
}
