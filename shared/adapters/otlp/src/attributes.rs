//! Converts attributes to text of limited size.

use super::names;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue};
use picket_core::signal::SharedAttributes;
use picket_core::visible;
use std::borrow::Cow;
use std::collections::BTreeMap;

/// The maximum number of attributes per set; further ones are dropped. Together with the length
/// limits, this keeps a signal far below the size limit of a batch.
pub(super) const ATTRIBUTES_MAX: usize = 64;
const KEY_BYTES_MAX: usize = 128;
pub(super) const VALUE_BYTES_MAX: usize = 1_024;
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

/// Converts the attributes of a signal, gives them the Collector's names, and adds `more`.
pub(super) fn signal_attributes(sent: &[KeyValue], more: &[(&str, String)]) -> SharedAttributes {
    pack_unchanged(sent, more).unwrap_or_else(|| {
        let mut map = convert_attributes(sent);
        names::rename_attributes(&mut map);
        for (key, value) in more {
            insert_text(&mut map, key, value);
        }
        map.into()
    })
}

/// Returns `None` if an attribute would have to be renamed, cut, cleaned or dropped.
fn pack_unchanged(sent: &[KeyValue], more: &[(&str, String)]) -> Option<SharedAttributes> {
    if sent.len() > ATTRIBUTES_MAX || sent.iter().any(|one| names::is_renamed_attribute(&one.key)) {
        return None;
    }
    let values =
        sent.iter().map(
            |pair| match pair.value.as_ref().and_then(|any| any.value.as_ref()) {
                Some(Value::StringValue(text)) => Cow::from(text),
                _ => Cow::from(value_as_text(pair.value.as_ref(), VALUE_BYTES_MAX)),
            },
        );
    let values: Vec<_> = values.collect();
    let own = sent.iter().zip(&values);
    let own = own.map(|(pair, value)| (pair.key.as_bytes(), value.as_bytes()));
    let more = more.iter().map(|(k, v)| (k.as_bytes(), v.as_bytes()));
    let mut pairs: Vec<_> = own.chain(more).collect();
    pairs.sort_unstable_by_key(|pair| pair.0);
    pack_plain_pairs(&pairs)
}

/// The fast way for the usual attributes, which are within the limits and need no cleaning. Returns
/// `None` for others, which must go through [`insert_text`].
pub(super) fn pack_plain_pairs(pairs: &[(&[u8], &[u8])]) -> Option<SharedAttributes> {
    let fits = |(key, value): &(&[u8], &[u8])| {
        (1..=KEY_BYTES_MAX).contains(&key.len()) && value.len() <= VALUE_BYTES_MAX
    };
    if pairs.len() > ATTRIBUTES_MAX || !pairs.iter().all(fits) {
        return None;
    }
    let packed = SharedAttributes::from_sorted(pairs).or_else(|| {
        let mut sorted = pairs.to_vec();
        sorted.sort_unstable_by_key(|pair| pair.0);
        SharedAttributes::from_sorted(&sorted)
    });
    packed.filter(SharedAttributes::is_plain)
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

/// Truncates the text to `bytes_max`, removes invisible marks, and replaces control characters, each
/// of which would take six bytes in JSON.
pub(super) fn sanitize(text: &str, bytes_max: usize) -> String {
    let text = &text[..text.floor_char_boundary(bytes_max)];
    // Fast path for the common case.
    if is_printable_ascii(text) {
        return text.to_owned();
    }
    visible::lines(text).replace('\r', " ")
}

/// Checks all bytes without returning early, so that the compiler can vectorise the loop.
fn is_printable_ascii(text: &str) -> bool {
    text.bytes()
        .fold(true, |all, byte| all & matches!(byte, b' '..=b'~'))
}

/// Like `hex::encode`, which is several times slower.
pub(super) fn hex_text(bytes: &[u8]) -> String {
    let mut digits = vec![0; bytes.len() * 2];
    // Neither step can fail: the length is right, and the digits are ASCII.
    _ = hex::encode_to_slice(bytes, &mut digits);
    String::from_utf8(digits).unwrap_or_default()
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
                if out.len() >= bytes_max {
                    break;
                }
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
    fn fast_way_gives_the_same_attributes() {
        let text = |key: &str, value: &str| key_value(key, Value::StringValue(value.into()));
        let plain = [text("b", "1"), key_value("a", Value::IntValue(200))];
        assert!(pack_unchanged(&plain, &[]).is_some());
        for unusual in [
            vec![],
            vec![text("b", "2")],
            vec![text("id", "sent")],
            vec![text("", "2")],
            vec![text("c\u{1}", "é\u{85}")],
            vec![text("c", &"x".repeat(VALUE_BYTES_MAX + 1))],
            vec![text(&"k".repeat(KEY_BYTES_MAX + 1), "")],
            vec![text("service.peer.name", "stock")],
            (0..62).map(|n| text(&format!("k{n}"), "")).collect(),
        ] {
            let sent = [plain.to_vec(), unusual].concat();
            let mut expected = convert_attributes(&sent);
            names::rename_attributes(&mut expected);
            insert_text(&mut expected, "id", "7");
            assert_eq!(*signal_attributes(&sent, &[("id", "7".into())]), expected);
        }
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
