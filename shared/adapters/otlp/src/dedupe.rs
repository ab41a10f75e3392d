//! Derives the key by which the bus recognises a batch that is sent again.

use foldhash::quality::FixedState;
use picket_core::action::Digest;
use picket_core::signal::{
    LogRecord, MetricPoint, MetricValue, Resource, Signal, SignalBatch, Span,
};
use std::hash::{BuildHasher as _, Hash as _, Hasher};

/// Returns the same key for equal batches in every gateway. It is the digest of a fast hash of each
/// signal, because a digest of all their bytes would cost more than the rest of the gateway's work.
/// A sender could construct a collision, but only with a batch of its own cluster.
pub(super) fn dedupe_key(batch: &SignalBatch) -> Digest {
    let mut content = format!("{} {}\n", batch.subject(), batch.cluster).into_bytes();
    content.reserve(batch.signals.len() * size_of::<u64>());
    for signal in &batch.signals {
        let mut hasher = FixedState::default().build_hasher();
        hash_signal(signal, &mut hasher);
        content.extend_from_slice(&hasher.finish().to_le_bytes());
    }
    Digest::of(&content)
}

/// The patterns name every field, because a field that is left out would let the bus drop a batch
/// that differs only in it.
fn hash_signal(signal: &Signal, hasher: &mut impl Hasher) {
    match signal {
        Signal::Metric(MetricPoint {
            resource,
            name,
            unit,
            attributes,
            at,
            value,
        }) => {
            hash_resource(resource, hasher);
            (name, unit, attributes.packed(), at.0).hash(hasher);
            hash_value(value, hasher);
        }
        Signal::Span(Span {
            resource,
            trace_id,
            span_id,
            parent_span_id,
            name,
            kind,
            start,
            end,
            error,
            peer_service,
            attributes,
        }) => {
            hash_resource(resource, hasher);
            (trace_id, span_id, parent_span_id, name, peer_service).hash(hasher);
            (attributes.packed(), start.0, end.0, *kind as u8, error).hash(hasher);
        }
        Signal::Log(LogRecord {
            resource,
            at,
            severity,
            body,
            attributes,
        }) => {
            hash_resource(resource, hasher);
            (body, attributes.packed(), at.0, severity).hash(hasher);
        }
        // Serialization cannot fail, because a signal is plain data with text keys.
        Signal::Flow(_) | Signal::Event(_) => {
            serde_json::to_vec(signal).unwrap_or_default().hash(hasher)
        }
    }
}

fn hash_resource(resource: &Resource, hasher: &mut impl Hasher) {
    let Resource {
        service,
        pod,
        node,
        version,
        attributes,
    } = resource;
    (service, pod, node, version, attributes.packed()).hash(hasher);
}

fn hash_value(value: &MetricValue, hasher: &mut impl Hasher) {
    match value {
        MetricValue::Gauge { value } => value.to_bits().hash(hasher),
        MetricValue::Sum {
            value,
            monotonic,
            temporality,
            start,
        } => (value.to_bits(), start.0, monotonic, *temporality as u8).hash(hasher),
        MetricValue::Histogram {
            bounds,
            counts,
            sum,
            count,
            temporality,
            start,
        } => {
            bounds.iter().for_each(|bound| bound.to_bits().hash(hasher));
            (counts, sum.to_bits(), count, start.0, *temporality as u8).hash(hasher);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_adapters::conformance::gauge_batch;
    use std::collections::BTreeSet;

    #[test]
    fn only_equal_batches_have_the_same_key() {
        let changes: [fn(&mut MetricPoint); 8] = [
            |_| {},
            |point| point.at.0 += 1,
            |point| point.value = MetricValue::Gauge { value: 2.0 },
            |point| point.name.push('s'),
            |point| point.unit.insert(0, 's'),
            |point| point.resource.pod = Some(String::new()),
            |point| point.attributes = [("a".into(), "b".into())].into(),
            |point| point.resource.attributes = [("a".into(), "b".into())].into(),
        ];
        let key = |change: &fn(&mut MetricPoint)| {
            let mut batch = gauge_batch("east", 1);
            if let Signal::Metric(point) = &mut batch.signals[0] {
                change(point);
            }
            dedupe_key(&batch).0
        };
        let keys: BTreeSet<_> = changes.iter().chain(&changes).map(key).collect();
        assert_eq!(keys.len(), changes.len());
    }
}
