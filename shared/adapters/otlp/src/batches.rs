//! Groups signals into batches of limited size by namespace and kind, and counts rejected signals.

use super::decoded_size::MAP_ENTRY_BYTES;
use super::redaction::redact_labels;
use super::resource::service_id;
use super::room::Room;
use super::size::json_size_upper_bound;
use picket_core::ids::ClusterName;
use picket_core::signal::{
    MetricPoint, MetricValue, Resource, SharedAttributes, Signal, SignalBatch, SignalKind,
};
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

pub const BATCH_SIGNALS_MAX: usize = 512;
/// The size limit of a batch as JSON: half of the default payload limit of NATS.
pub const BATCH_BYTES_MAX: usize = 512 * 1024;
/// Bytes reserved for the fields of a batch other than its signals.
const BATCH_OVERHEAD_BYTES: usize = 4_096;
/// The namespace of a batch whose signals have none, or are of several.
const NO_NAMESPACE: &str = "_";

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
    /// By namespace, the last batch of each kind.
    open: foldhash::HashMap<String, Vec<OpenBatch>>,
    closed: Vec<SignalBatch>,
    pub(super) rejected: Rejected,
    pub(super) room: Room,
}

struct OpenBatch {
    batch: SignalBatch,
    bytes: usize,
}

impl OpenBatch {
    fn has_room(&self, signals: usize, bytes: usize) -> bool {
        self.batch.signals.len() + signals <= BATCH_SIGNALS_MAX
            && BATCH_OVERHEAD_BYTES + self.bytes + bytes <= BATCH_BYTES_MAX
    }
}

fn signal_bytes(signal: &Signal) -> usize {
    json_size_upper_bound(signal) + ",".len()
}

/// A series of Prometheus samples. Its labels are redacted and measured once for all of them.
#[derive(Clone, Debug)]
pub(super) struct GaugeSeries {
    namespace: String,
    name: String,
    labels: SharedAttributes,
    signal_bytes: usize,
}

impl GaugeSeries {
    pub fn new(
        cluster: &ClusterName,
        namespace: &str,
        name: &str,
        labels: SharedAttributes,
    ) -> Self {
        let mut series = Self {
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            labels,
            signal_bytes: 0,
        };
        redact_labels(&mut series.labels);
        series.signal_bytes = signal_bytes(&series.point(cluster, Timestamp(0), 0.0));
        series
    }

    fn point(&self, cluster: &ClusterName, at: Timestamp, value: f64) -> Signal {
        Signal::Metric(MetricPoint {
            resource: Resource {
                service: service_id(cluster, &self.namespace, ""),
                ..Resource::default()
            },
            name: self.name.clone(),
            unit: String::new(),
            attributes: self.labels.clone(),
            at,
            value: MetricValue::Gauge { value },
        })
    }

    /// Returns the size of its texts after [`Self::shrink`].
    pub fn text_bytes(&self) -> usize {
        self.namespace.len() + self.name.len() + self.labels.packed().len()
    }

    /// Drops the map in which labels were cleaned or redacted.
    pub fn shrink(&mut self) {
        if let Some(packed) = SharedAttributes::from_packed(self.labels.packed()) {
            self.labels = packed;
        }
    }
}

impl SignalBatcher {
    pub fn new(cluster: &ClusterName) -> Self {
        Self::within(cluster, &Room::default())
    }

    /// Stops collecting once `room` is refused.
    pub(super) fn within(cluster: &ClusterName, room: &Room) -> Self {
        Self {
            cluster: cluster.clone(),
            open: foldhash::HashMap::default(),
            closed: Vec::new(),
            rejected: Rejected::default(),
            room: room.clone(),
        }
    }

    /// Redacts the labels of a metric, because all its sources but [`GaugeSeries`] meet here.
    pub fn push(&mut self, kind: SignalKind, mut signal: Signal) {
        if self.room.is_refused() {
            return;
        }
        if let Signal::Metric(point) = &mut signal {
            redact_labels(&mut point.attributes);
        }
        // This counts the resource for each signal, as the bus and its readers may copy it.
        let bytes = signal_bytes(&signal);
        self.push_redacted(kind, signal, bytes);
    }

    pub(super) fn push_sample(&mut self, series: &GaugeSeries, at: Timestamp, value: f64) {
        let point = series.point(&self.cluster, at, value);
        self.push_redacted(SignalKind::Metrics, point, series.signal_bytes);
    }

    #[inline]
    fn push_redacted(&mut self, kind: SignalKind, signal: Signal, bytes: usize) {
        let map_bytes = match &signal {
            Signal::Event(event) => event.fields.len() * MAP_ENTRY_BYTES,
            _ => 0,
        };
        if self.room.reserve(bytes + map_bytes).is_err() {
            return;
        }
        if bytes + BATCH_OVERHEAD_BYTES > BATCH_BYTES_MAX {
            return self.rejected.add("too_large");
        }
        let namespace = match signal.resource().service.namespace.as_str() {
            "" => NO_NAMESPACE,
            namespace => namespace,
        };
        let kinds = match self.open.get_mut(namespace) {
            Some(kinds) => kinds,
            None => self.open.entry(namespace.to_owned()).or_default(),
        };
        if let Some(place) = kinds.iter().position(|open| open.batch.kind == kind) {
            let open = &mut kinds[place];
            if open.has_room(1, bytes) {
                open.bytes += bytes;
                return open.batch.signals.push(signal);
            }
            self.closed.push(kinds.swap_remove(place).batch);
        }
        let batch = SignalBatch {
            cluster: self.cluster.clone(),
            namespace: namespace.to_owned(),
            kind,
            replay: false,
            signals: vec![signal],
        };
        kinds.push(OpenBatch { batch, bytes });
    }

    pub fn finish(mut self) -> (Vec<SignalBatch>, Rejected) {
        let open = self.open.into_values().flatten();
        let mut last: Vec<_> = open.map(|open| open.batch).collect();
        last.sort_unstable_by(|a, b| (&a.namespace, a.kind).cmp(&(&b.namespace, b.kind)));
        self.closed.append(&mut last);
        (self.closed, self.rejected)
    }
}

/// Merges the small batches of different namespaces, because a message costs the gateway, NATS and
/// each reader as much as dozens of signals do. A namespace with several batches is left alone,
/// which keeps its signals in order.
pub(super) fn merge_small_batches(batches: Vec<SignalBatch>) -> Vec<SignalBatch> {
    let mut counts = foldhash::HashMap::<&str, usize>::default();
    for batch in &batches {
        *counts.entry(&batch.namespace).or_default() += 1;
    }
    let is_small = |batch: &SignalBatch| {
        counts[batch.namespace.as_str()] == 1 && batch.signals.len() <= BATCH_SIGNALS_MAX / 2
    };
    let small: Vec<_> = batches.iter().map(is_small).collect();
    let (mut closed, mut open) = (Vec::new(), None::<OpenBatch>);
    for (mut batch, is_small) in batches.into_iter().zip(small) {
        if !is_small {
            closed.push(batch);
            continue;
        }
        let bytes = batch.signals.iter().map(signal_bytes).sum();
        let fits = |open: &&mut OpenBatch| {
            let last = &open.batch;
            (&last.cluster, last.kind, last.replay) == (&batch.cluster, batch.kind, batch.replay)
                && open.has_room(batch.signals.len(), bytes)
        };
        if let Some(open) = open.as_mut().filter(fits) {
            NO_NAMESPACE.clone_into(&mut open.batch.namespace);
            open.batch.signals.append(&mut batch.signals);
            open.bytes += bytes;
        } else {
            let full = open.replace(OpenBatch { batch, bytes });
            closed.extend(full.map(|full| full.batch));
        }
    }
    closed.extend(open.map(|last| last.batch));
    closed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_batches_are_merged_up_to_the_limit() {
        let batch = |(namespace, count): (&str, usize)| {
            let mut batch = picket_adapters::conformance::gauge_batch("east", 1);
            batch.namespace = namespace.into();
            batch.signals = vec![batch.signals[0].clone(); count];
            batch
        };
        let sent = [("a", 512), ("a", 1), ("b", 256), ("c", 256), ("d", 9)];
        let merged = [("a", 512), ("a", 1), ("_", 512), ("d", 9)];
        assert!(merge_small_batches(sent.map(batch).into()) == merged.map(batch));
        let mut kinds = [("a", 1), ("b", 1)].map(batch);
        kinds[1].kind = SignalKind::Flows;
        assert_eq!(merge_small_batches(kinds.to_vec()), kinds);
    }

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
