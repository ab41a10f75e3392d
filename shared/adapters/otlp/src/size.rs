//! Estimates how large a signal is as JSON. Writing the JSON to find out would cost more than all
//! other work on the signal.

use picket_core::ids::ServiceId;
use picket_core::signal::{
    LogRecord, MetricPoint, MetricValue, NetworkFlow, Resource, SecurityEvent, SharedAttributes,
    Signal, Span,
};

/// Bytes reserved for a signal's field names and scalar numbers.
const SIGNAL_OVERHEAD_BYTES: usize = 330;
/// Bytes reserved for each number in a list.
const NUMBER_BYTES: usize = 25;
/// Bytes reserved for the addresses of a flow, and again for its TCP figures.
const FLOW_PART_BYTES: usize = 220;

/// For each byte value, the number of extra bytes that its JSON escape sequence needs.
static ESCAPE_BYTES: [u8; 256] = {
    let mut added = [0; 256];
    // Control characters have six-byte escapes such as `\u001f`.
    let mut control = 0;
    while control < b' ' as usize {
        added[control] = 5;
        control += 1;
    }
    // These characters have two-byte escapes such as `\n`.
    let short = b"\"\\\n\r\t\x08\x0c";
    let mut at = 0;
    while at < short.len() {
        added[short[at] as usize] = 1;
        at += 1;
    }
    added
};

/// Returns an upper bound for the size of a signal as JSON. It exceeds the size by less than
/// `SIGNAL_OVERHEAD_BYTES`, except for long histograms.
pub(super) fn json_size_upper_bound(signal: &Signal) -> usize {
    let own = match signal {
        Signal::Metric(MetricPoint {
            resource: _,
            name,
            unit,
            attributes,
            at: _,
            value,
        }) => {
            let numbers = if let MetricValue::Histogram { bounds, counts, .. } = value {
                bounds.len() + counts.len()
            } else {
                0
            };
            escaped_text_bytes(name)
                + escaped_text_bytes(unit)
                + shared_attribute_bytes(attributes)
                + numbers * NUMBER_BYTES
        }
        Signal::Span(span) => {
            let Span {
                resource: _,
                trace_id,
                span_id,
                parent_span_id,
                name,
                kind: _,
                start: _,
                end: _,
                error: _,
                peer_service,
                attributes,
            } = span;
            escaped_text_bytes(trace_id)
                + escaped_text_bytes(span_id)
                + escaped_text_bytes(parent_span_id)
                + escaped_text_bytes(name)
                + optional_text_bytes(peer_service.as_deref())
                + shared_attribute_bytes(attributes)
        }
        Signal::Log(LogRecord {
            resource: _,
            at: _,
            severity: _,
            body,
            attributes,
        }) => escaped_text_bytes(body) + shared_attribute_bytes(attributes),
        Signal::Flow(NetworkFlow {
            resource: _,
            peer,
            at: _,
            bytes: _,
            total_since: _,
            addresses,
            tcp,
            is_heartbeat: _,
        }) => {
            service_id_bytes(peer)
                + addresses.map_or(0, |_| FLOW_PART_BYTES)
                + tcp.map_or(0, |_| FLOW_PART_BYTES)
        }
        Signal::Event(SecurityEvent {
            resource: _,
            at: _,
            rule,
            priority,
            output,
            fields,
        }) => {
            escaped_text_bytes(rule)
                + escaped_text_bytes(priority)
                + escaped_text_bytes(output)
                + attribute_map_bytes(fields.iter().map(|(k, v)| (k.as_str(), v.as_str())))
        }
    };
    let Resource {
        service: sender,
        pod,
        node,
        version,
        attributes,
    } = signal.resource();
    SIGNAL_OVERHEAD_BYTES
        + service_id_bytes(sender)
        + optional_text_bytes(pod.as_deref())
        + optional_text_bytes(node.as_deref())
        + optional_text_bytes(version.as_deref())
        + shared_attribute_bytes(attributes)
        + own
}

/// Returns the escaped length of `text` without its quotes, which `SIGNAL_OVERHEAD_BYTES` or
/// [`attribute_map_bytes`] counts.
fn escaped_text_bytes(text: &str) -> usize {
    let mut bytes = text.len();
    // A plain loop is used because iterator adapters are slow in unoptimised builds.
    for byte in text.as_bytes() {
        bytes += usize::from(ESCAPE_BYTES[usize::from(*byte)]);
    }
    bytes
}

fn optional_text_bytes(value: Option<&str>) -> usize {
    value.map_or(0, escaped_text_bytes)
}

fn service_id_bytes(id: &ServiceId) -> usize {
    escaped_text_bytes(id.cluster.as_str())
        + escaped_text_bytes(&id.namespace)
        + escaped_text_bytes(&id.name)
}

fn shared_attribute_bytes(attributes: &SharedAttributes) -> usize {
    if attributes.is_plain() {
        // The packed form has at least two bytes of lengths where JSON has six of punctuation.
        return attributes.packed().len() + 4 * attributes.len();
    }
    attribute_map_bytes(attributes.pairs())
}

fn attribute_map_bytes<'a>(attributes: impl Iterator<Item = (&'a str, &'a str)>) -> usize {
    let mut bytes = 0;
    for (key, value) in attributes {
        bytes += escaped_text_bytes(key) + escaped_text_bytes(value) + r#""":"","#.len();
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::signal::{SpanKind, Temporality};
    use picket_core::time::Timestamp;

    fn sample_signals(sample: &str) -> Vec<Signal> {
        let long = |name: &str| format!("{name}{sample}");
        let at = Timestamp(i64::MIN);
        let attributes: SharedAttributes = (0..20)
            .map(|n| (long(&n.to_string()), long("value")))
            .collect();
        let service = ServiceId::new(long("east"), &long("shop"), &long("cart"));
        let resource = Resource {
            service: service.clone(),
            pod: Some(long("pod")),
            node: Some(long("node")),
            version: Some(long("1.0")),
            attributes: attributes.clone(),
        };
        let point = |value| {
            let (resource, attributes) = (resource.clone(), attributes.clone());
            Signal::Metric(MetricPoint {
                resource,
                name: long("name"),
                unit: long("ms"),
                attributes,
                at,
                value,
            })
        };
        let value = -f64::MIN_POSITIVE / 3.0;
        let (temporality, start) = (Temporality::Cumulative, at);
        vec![
            point(MetricValue::Gauge { value }),
            point(MetricValue::Sum {
                value,
                monotonic: false,
                temporality,
                start,
            }),
            point(MetricValue::Histogram {
                bounds: vec![value; 50],
                counts: vec![u64::MAX; 51],
                sum: value,
                count: u64::MAX,
                temporality,
                start,
            }),
            Signal::Span(Span {
                resource: resource.clone(),
                trace_id: long("trace"),
                span_id: long("span"),
                parent_span_id: long("parent"),
                name: long("GET /"),
                kind: SpanKind::Producer,
                start: at,
                end: at,
                error: false,
                peer_service: Some(long("peer")),
                attributes: attributes.clone(),
            }),
            Signal::Log(LogRecord {
                resource: resource.clone(),
                at,
                severity: u8::MAX,
                body: long("body"),
                attributes: attributes.clone(),
            }),
            Signal::Flow(NetworkFlow {
                resource: resource.clone(),
                peer: service,
                at,
                bytes: value,
                total_since: Some(at),
                ..NetworkFlow::default()
            }),
            Signal::Event(SecurityEvent {
                resource,
                at,
                rule: long("rule"),
                priority: long("Critical"),
                output: long("output"),
                fields: (*attributes).clone(),
            }),
        ]
    }

    #[test]
    fn estimate_is_tight_upper_bound() {
        for sample in [
            "",
            "plain",
            "\"quoted\\\" ",
            "\n\t\r\u{0}\u{1f}\u{7f}",
            "größer als 😀",
        ] {
            for signal in sample_signals(sample) {
                let (size, bound) = (
                    serde_json::to_vec(&signal).unwrap().len(),
                    json_size_upper_bound(&signal),
                );
                assert!(
                    size <= bound && bound < size + SIGNAL_OVERHEAD_BYTES,
                    "{size} bytes, bound {bound}: {signal:?}"
                );
            }
        }
    }
}
