//! Redacts what programs wrote, so that no secret in it reaches the bus or a hub.

use super::attributes::{VALUE_BYTES_MAX, sanitize, value_as_text};
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue};
use picket_core::redact::Redacted;
use std::borrow::Cow;

/// The attributes with these prefixes say where a record comes from. Their ids look generated.
const PLACE_PREFIXES: [&str; 7] = [
    "k8s.",
    "container.",
    "service.",
    "host.",
    "cloud.",
    "log.file.",
    "log.iostream",
];

/// Returns enough of a value to recognise a secret that crosses `bytes_max`.
pub(super) fn text_to_redact(value: Option<&AnyValue>, bytes_max: usize) -> Cow<'_, str> {
    match value.and_then(|any| any.value.as_ref()) {
        Some(Value::StringValue(text)) => with_margin(text, bytes_max).into(),
        _ => value_as_text(value, 2 * bytes_max).into(),
    }
}

fn with_margin(text: &str, bytes_max: usize) -> &str {
    &text[..text.floor_char_boundary(2 * bytes_max)]
}

/// Redacts first, because a truncated secret would match no pattern.
pub(super) fn redact_and_truncate(text: &str, bytes_max: usize) -> String {
    sanitize(&Redacted::new(with_margin(text, bytes_max)), bytes_max)
}

/// Returns true for the attributes of a resource that quote a workload.
pub(super) fn is_quotation(key: &str) -> bool {
    key.contains(".command") || key.contains(".annotation")
}

/// Returns true for the attributes of a log record that may hold anything.
pub(super) fn is_free_text(key: &str) -> bool {
    is_quotation(key) || !PLACE_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
}

/// Redacts the attributes whose keys `applies` chooses. It copies them only if one changes.
pub(super) fn redact_attributes(
    sent: &[KeyValue],
    applies: fn(&str) -> bool,
) -> Cow<'_, [KeyValue]> {
    let mut attributes = Cow::Borrowed(sent);
    for (index, pair) in sent
        .iter()
        .enumerate()
        .filter(|(_, pair)| applies(&pair.key))
    {
        let text = text_to_redact(pair.value.as_ref(), VALUE_BYTES_MAX);
        let redacted = Redacted::value_of(&pair.key, &text);
        if *redacted != *text {
            let value = Some(Value::StringValue(redacted.into()));
            attributes.to_mut()[index].value = Some(AnyValue { value });
        }
    }
    attributes
}
