//! Redacts what programs wrote, so that no secret in it reaches the bus or a hub.

use super::attributes::{VALUE_BYTES_MAX, sanitize, value_as_text};
use foldhash::quality::RandomState;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue};
use picket_core::action::Digest;
use picket_core::redact::{LabelKind, Redacted, names_secret_object};
use picket_core::signal::{Resource, SharedAttributes};
use std::borrow::Cow;
use std::hash::{BuildHasher as _, Hash};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};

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
/// Half a megabyte for each cache. A miss costs only time.
const CACHE_SLOTS: usize = 1 << 16;
/// A hash may take any slot of its group. With one slot each, a quarter of 20,000 series would
/// displace each other in every report.
const GROUP_SLOTS: usize = 8;
/// Enough to tell hundreds of series apart.
const SERIES_TAG_CHARS: usize = 6;

static CLEAN_VALUES: LazyLock<CleanCache> = LazyLock::new(CleanCache::new);
/// The labels of a whole series. It saves the look-up of each.
static CLEAN_SERIES: LazyLock<CleanCache> = LazyLock::new(CleanCache::new);

/// Remembers the hashes of what has no secret, because senders repeat the same labels in every
/// report, and a hash costs far less than the patterns. A new entry displaces an old one.
struct CleanCache {
    hasher: RandomState,
    slots: Box<[AtomicU64]>,
}

impl CleanCache {
    fn new() -> Self {
        Self {
            hasher: RandomState::default(),
            slots: (0..CACHE_SLOTS).map(|_| AtomicU64::new(0)).collect(),
        }
    }

    /// Calls `redact`, unless it has lately returned `None` for this input.
    fn unless_clean<T>(&self, input: impl Hash, redact: impl FnOnce() -> Option<T>) -> Option<T> {
        let hash = self.hasher.hash_one(input);
        let (groups, _) = self.slots.as_chunks::<GROUP_SLOTS>();
        let group = &groups[hash as usize % groups.len()];
        let holding = |wanted| {
            group
                .iter()
                .find(|slot| slot.load(Ordering::Relaxed) == wanted)
        };
        // An empty slot holds 0.
        if hash != 0 && holding(hash).is_some() {
            return None;
        }
        let redacted = redact();
        if redacted.is_none() {
            let slot = holding(0).unwrap_or(&group[(hash >> 32) as usize % GROUP_SLOTS]);
            slot.store(hash, Ordering::Relaxed);
        }
        redacted
    }
}

/// Returns enough of a value to recognise a secret that crosses `bytes_max`.
pub(super) fn text_to_redact(value: Option<&AnyValue>, bytes_max: usize) -> Cow<'_, str> {
    match value.and_then(|any| any.value.as_ref()) {
        Some(Value::StringValue(text)) => with_margin(text, bytes_max).into(),
        _ => value_as_text(value, 2 * bytes_max).into(),
    }
}

pub(super) fn with_margin(text: &str, bytes_max: usize) -> &str {
    &text[..text.floor_char_boundary(2 * bytes_max)]
}

/// Redacts first, because a truncated secret would match no pattern.
pub(super) fn redact_and_truncate(text: &str, bytes_max: usize) -> String {
    sanitize(&Redacted::new(with_margin(text, bytes_max)), bytes_max)
}

/// Returns `None` if the value can stay as it is.
fn redact_if_needed(kind: LabelKind, key: &str, value: &str) -> Option<String> {
    let value = with_margin(value, VALUE_BYTES_MAX);
    let redacted = CLEAN_VALUES.unless_clean((kind, key, value), || kind.redact(key, value));
    redacted.map(|text| sanitize(&text, VALUE_BYTES_MAX))
}

/// Redacts and truncates the value of a label, an attribute or a field.
pub(super) fn redact_value(kind: LabelKind, key: &str, value: &str) -> String {
    redact_if_needed(kind, key, value).unwrap_or_else(|| sanitize(value, VALUE_BYTES_MAX))
}

fn is_of_place(key: &str) -> bool {
    PLACE_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
}

fn kind_of_attribute(key: &str) -> LabelKind {
    let is_quotation = key.contains(".command") || key.contains(".annotation");
    match LabelKind::of(key) {
        _ if is_quotation => LabelKind::Text,
        LabelKind::Text if is_of_place(key) => LabelKind::Name,
        kind => kind,
    }
}

/// Redacts an attribute of a resource.
pub(super) fn redact_resource_attribute(key: &str, value: &str) -> Option<String> {
    CLEAN_VALUES.unless_clean((key, value), || {
        kind_of_attribute(key).redact(key, value).map(String::from)
    })
}

/// Redacts an attribute of a log record. Only those that say where it comes from keep their ids.
pub(super) fn redact_log_attribute(key: &str, value: &str) -> Option<String> {
    if is_of_place(key) {
        return redact_resource_attribute(key, value);
    }
    redact_if_needed(LabelKind::Text, key, value)
}

/// Redacts an attribute of a network flow, which is a label of a metric.
pub(super) fn redact_flow_attribute(key: &str, value: &str) -> Option<String> {
    redact_if_needed(LabelKind::Name, key, value)
}

/// Applies `redact` to each key and value. It copies the attributes only if one changes.
pub(super) fn redact_attributes(
    sent: &[KeyValue],
    redact: fn(&str, &str) -> Option<String>,
) -> Cow<'_, [KeyValue]> {
    let mut attributes = Cow::Borrowed(sent);
    for (index, pair) in sent.iter().enumerate() {
        let text = text_to_redact(pair.value.as_ref(), VALUE_BYTES_MAX);
        if let Some(redacted) = redact(&pair.key, &text) {
            let value = Some(Value::StringValue(redacted));
            attributes.to_mut()[index].value = Some(AnyValue { value });
        }
    }
    attributes
}

/// Redacts a resource that was derived from the labels of a series.
pub fn redact_resource(resource: &mut Resource) {
    if let Some(name) = redact_resource_attribute("service.name", &resource.service.name) {
        resource.service.name = name;
    }
    let redact = |(key, value): (&str, &str)| {
        redact_resource_attribute(key, value).map(|masked| (key.to_owned(), masked))
    };
    let masked: Vec<_> = resource.attributes.pairs().filter_map(redact).collect();
    if !masked.is_empty() {
        resource.attributes.extend(masked);
    }
}

/// Redacts the labels of a series. Any of them may be an id by which Picket joins series.
pub(super) fn redact_labels(labels: &mut SharedAttributes) {
    if labels.is_empty() {
        return;
    }
    let masked = CLEAN_SERIES.unless_clean(labels.packed(), || {
        let redact = |(key, value): (&str, &str)| {
            let masked = redact_if_needed(LabelKind::Name, key, value)?;
            let metric = labels.value("__name__").unwrap_or_default();
            let is_kept = key == "__name__" || names_secret_object(metric, key, value);
            (!is_kept).then(|| (key.to_owned(), with_series_tag(masked, value)))
        };
        let masked: Vec<_> = labels.pairs().filter_map(redact).collect();
        (!masked.is_empty()).then_some(masked)
    });
    if let Some(masked) = masked {
        labels.extend(masked);
    }
}

/// Keeps two series apart that differ only in a masked value. As one series, their counters would
/// seem to jump and reset.
fn with_series_tag(mut masked: String, value: &str) -> String {
    let digest = Digest::of(value.as_bytes());
    let tag = &digest.0[..SERIES_TAG_CHARS];
    // Inside the mask, the tag leaves the rest of a URL readable.
    match masked.find("redacted") {
        Some(at) => masked.insert_str(at + "redacted".len(), &format!(" {tag}")),
        None => masked.extend([" ", tag]),
    }
    masked
}
