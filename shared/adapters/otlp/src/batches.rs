//! Groups signals into batches of limited size by namespace and kind, and counts rejected signals.

use super::size::json_size_upper_bound;
use picket_core::ids::ClusterName;
use picket_core::signal::{Signal, SignalBatch, SignalKind};
use std::collections::BTreeMap;

pub const BATCH_SIGNALS_MAX: usize = 512;
/// The size limit of a batch as JSON: half of the default payload limit of NATS.
pub const BATCH_BYTES_MAX: usize = 512 * 1024;
/// Bytes reserved for the fields of a batch other than its signals.
const BATCH_OVERHEAD_BYTES: usize = 4_096;

/// Signals of a request that were not accepted, by reason.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rejected {
    pub count: u64,
    /// The number of signals per reason.
    pub reasons: BTreeMap<&'static str, u64>,
}

impl Rejected {
    pub(super) fn add(&mut self, reason: &'static str) {
        self.count += 1;
        *self.reasons.entry(reason).or_insert(0) += 1;
    }

    /// Returns the message for `partial_success`, which is empty if nothing was rejected.
    #[must_use]
    pub fn message(&self) -> String {
        self.reasons
            .iter()
            .map(|(reason, count)| format!("{count} {reason}"))
            .collect::<Vec<_>>()
            .join(", ")
    }
}

/// Collects the signals of one request into batches.
pub struct SignalBatcher {
    cluster: ClusterName,
    open: BTreeMap<(String, SignalKind), (Vec<Signal>, usize)>,
    closed: Vec<SignalBatch>,
    pub(super) rejected: Rejected,
}

impl SignalBatcher {
    pub fn new(cluster: &ClusterName) -> Self {
        Self {
            cluster: cluster.clone(),
            open: BTreeMap::new(),
            closed: Vec::new(),
            rejected: Rejected::default(),
        }
    }

    pub fn push(&mut self, kind: SignalKind, signal: Signal) {
        let bytes = json_size_upper_bound(&signal) + ",".len();
        if bytes + BATCH_OVERHEAD_BYTES > BATCH_BYTES_MAX {
            return self.rejected.add("too_large");
        }
        let namespace = match signal.resource().service.namespace.as_str() {
            "" => "_",
            namespace => namespace,
        };
        let (signals, size) = self
            .open
            .entry((namespace.to_owned(), kind))
            .or_insert_with(|| (Vec::new(), BATCH_OVERHEAD_BYTES));
        if signals.len() < BATCH_SIGNALS_MAX && *size + bytes <= BATCH_BYTES_MAX {
            *size += bytes;
            return signals.push(signal);
        }
        *size = BATCH_OVERHEAD_BYTES + bytes;
        let (full, namespace) = (std::mem::take(signals), namespace.to_owned());
        signals.push(signal);
        self.finish_batch(namespace, kind, full);
    }

    fn finish_batch(&mut self, namespace: String, kind: SignalKind, signals: Vec<Signal>) {
        self.closed.push(SignalBatch {
            cluster: self.cluster.clone(),
            namespace,
            kind,
            replay: false,
            signals,
        });
    }

    pub fn finish(mut self) -> (Vec<SignalBatch>, Rejected) {
        for ((namespace, kind), (signals, _)) in std::mem::take(&mut self.open) {
            self.finish_batch(namespace, kind, signals);
        }
        (self.closed, self.rejected)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_are_bounded_and_split_by_namespace() {
        let mut batches = SignalBatcher::new(&"east".into());
        let template = picket_adapters::conformance::gauge_batch("east", 1)
            .signals
            .remove(0);
        for n in 0..1_300 {
            let mut signal = template.clone();
            if let Signal::Metric(point) = &mut signal {
                point.resource.service.namespace =
                    if n % 13 == 0 { "b".into() } else { "a".into() };
                if n % 2 == 0 {
                    point.attributes.insert("long".into(), "x".repeat(3_000));
                }
            }
            batches.push(SignalKind::Metrics, signal);
        }
        let (batches, rejected) = batches.finish();
        assert_eq!(rejected, Rejected::default());
        assert_eq!(
            batches.iter().map(|b| b.signals.len()).sum::<usize>(),
            1_300
        );
        for batch in &batches {
            assert!(batch.signals.len() <= BATCH_SIGNALS_MAX);
            assert!(serde_json::to_vec(batch).unwrap().len() < BATCH_BYTES_MAX);
            assert!(
                batch
                    .signals
                    .iter()
                    .all(|s| s.resource().service.namespace == batch.namespace)
            );
        }
    }
}
