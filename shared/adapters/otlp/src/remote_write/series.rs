//! Reads the series of a request of either version, and converts their samples to points.

use super::messages::{NativeHistogram, Sample};
use super::native::InconsistentHistogram;
use super::{V2_MESSAGE_NAME, WriteCounts};
use crate::attributes::{insert_text, pack_plain_pairs};
use crate::batches::{Rejected, SignalBatcher};
use crate::decoded_size::MAP_ENTRY_BYTES;
use crate::fields::Field;
use crate::resource::service_id;
use crate::room::Room;
use picket_core::ids::ClusterName;
use picket_core::signal::{
    MetricPoint, MetricValue, Resource, SharedAttributes, Signal, SignalBatch, SignalKind,
};
use picket_core::time::Timestamp;
use prost::Message as _;
use std::collections::BTreeMap;

/// The label that holds the name of a series. A point with this attribute is a Prometheus sample,
/// and its attributes are the labels.
const METRIC_NAME_LABEL: &str = "__name__";
const NOT_TEXT: &str = "a label is not UTF-8";

/// The name and value of a label.
type Label<'a> = (&'a [u8], &'a [u8]);

/// One series of a request. Its lists are reused for the next one.
#[derive(Default)]
struct Series<'a> {
    labels: Vec<Label<'a>>,
    samples: Vec<Sample>,
    histograms: Vec<NativeHistogram>,
}

impl<'a> Series<'a> {
    /// Reads a series. The versions differ in their labels and in the number of the histograms.
    fn read(
        &mut self,
        mut rest: &'a [u8],
        histograms_field: u64,
        mut on_labels: impl FnMut(Field<'a>, &mut Vec<Label<'a>>) -> Result<(), &'static str>,
    ) -> Result<(), String> {
        self.labels.clear();
        self.samples.clear();
        self.histograms.clear();
        while !rest.is_empty() {
            match Field::take(&mut rest)? {
                (1, field) => on_labels(field, &mut self.labels)?,
                (2, field) => self.samples.push(read_sample(field.bytes()?)?),
                (number, field) if number == histograms_field => {
                    let histogram = NativeHistogram::decode(field.bytes()?);
                    self.histograms.push(histogram.map_err(|e| e.to_string())?);
                }
                _ => {}
            }
        }
        Ok(())
    }
}

#[inline]
fn read_label(mut rest: &[u8]) -> Result<Label<'_>, &'static str> {
    let mut label = Label::default();
    while !rest.is_empty() {
        match Field::take(&mut rest)? {
            (1, field) => label.0 = field.bytes()?,
            (2, field) => label.1 = field.bytes()?,
            _ => {}
        }
    }
    Ok(label)
}

fn read_sample(mut rest: &[u8]) -> Result<Sample, &'static str> {
    let mut sample = Sample::default();
    while !rest.is_empty() {
        match Field::take(&mut rest)? {
            (1, field) => sample.value = field.double()?,
            (2, field) => sample.timestamp = field.varint()?.cast_signed(),
            _ => {}
        }
    }
    Ok(sample)
}

/// Converts scraped samples like those of remote write. Each has the labels of its series,
/// `__name__` among them.
pub fn normalise_samples(
    samples: impl IntoIterator<Item = (BTreeMap<String, String>, Timestamp, f64)>,
    cluster: &ClusterName,
) -> Vec<SignalBatch> {
    let mut all = SampleConverter::new(cluster, &Room::default());
    for (labels, Timestamp(timestamp), value) in samples {
        let pairs = labels.iter().map(|(k, v)| (k.as_bytes(), v.as_bytes()));
        let pairs: Vec<_> = pairs.collect();
        let attributes = labels.clone().into();
        all.add_points(&pairs, attributes, &[Sample { value, timestamp }], &[]);
    }
    all.finish().0
}

/// Converts the samples of one request to points, with the labels of their series as attributes.
pub(super) struct SampleConverter {
    cluster: ClusterName,
    batches: SignalBatcher,
    written: WriteCounts,
}

impl SampleConverter {
    pub(super) fn new(cluster: &ClusterName, room: &Room) -> Self {
        Self {
            cluster: cluster.clone(),
            batches: SignalBatcher::within(cluster, room),
            written: WriteCounts::default(),
        }
    }

    pub(super) fn add_version_1(&mut self, mut rest: &[u8]) -> Result<(), String> {
        let mut series = Series::default();
        while !rest.is_empty() {
            match Field::take(&mut rest)? {
                (1, field) => {
                    series.read(field.bytes()?, 4, |label, labels| {
                        read_label(label.bytes()?).map(|label| labels.push(label))
                    })?;
                    self.add_series(&series)?;
                }
                (5, _) => {
                    return Err(format!(
                        "the body uses remote write version 2: send it with the content type \
                         `application/x-protobuf;proto={V2_MESSAGE_NAME}`"
                    ));
                }
                _ => {}
            }
        }
        Ok(())
    }

    pub(super) fn add_version_2(&mut self, mut rest: &[u8]) -> Result<(), String> {
        // Labels refer to symbols by their index, and the symbols may follow the series.
        let (mut symbols, mut all_series) = (Vec::new(), Vec::new());
        while !rest.is_empty() {
            match Field::take(&mut rest)? {
                (4, field) => symbols.push(field.bytes()?),
                (5, field) => all_series.push(field.bytes()?),
                _ => {}
            }
        }
        let symbol = |place: u64| symbols.get(usize::try_from(place).ok()?).copied();
        let (mut series, mut places) = (Series::default(), Vec::new());
        for bytes in all_series {
            places.clear();
            series.read(bytes, 3, |field, _| field.append_varints(&mut places))?;
            let pairs = places.as_chunks::<2>().0.iter();
            let labels = pairs.map_while(|[name, value]| Some((symbol(*name)?, symbol(*value)?)));
            series.labels.extend(labels);
            if series.labels.len() * 2 == places.len() {
                self.add_series(&series)?;
            } else {
                self.batches.rejected.add("unknown_symbol");
            }
        }
        Ok(())
    }

    fn add_series(&mut self, series: &Series<'_>) -> Result<(), &'static str> {
        let (samples, histograms) = (&series.samples, &series.histograms);
        // In version 2, any number of labels can refer to one long text.
        let lengths = series
            .labels
            .iter()
            .map(|(name, value)| name.len() + value.len());
        let room = &self.batches.room;
        if room.is_refused() || room.reserve(lengths.sum()).is_err() {
            return Ok(());
        }
        if let Some(attributes) = pack_plain_pairs(&series.labels) {
            self.add_points(&series.labels, attributes, samples, histograms);
            return Ok(());
        }
        let text = |bytes| str::from_utf8(bytes).map_err(|_| NOT_TEXT);
        let mut cleaned = BTreeMap::new();
        for &(name, value) in &series.labels {
            insert_text(&mut cleaned, text(name)?, text(value)?);
        }
        if room.reserve(cleaned.len() * MAP_ENTRY_BYTES).is_err() {
            return Ok(());
        }
        let attributes = SharedAttributes::from(cleaned);
        let labels = attributes
            .pairs()
            .map(|(k, v)| (k.as_bytes(), v.as_bytes()));
        let labels: Vec<_> = labels.collect();
        self.add_points(&labels, attributes.clone(), samples, histograms);
        Ok(())
    }

    /// `labels` are the same as `attributes`, in a form that is faster to search.
    fn add_points(
        &mut self,
        labels: &[Label<'_>],
        attributes: SharedAttributes,
        samples: &[Sample],
        histograms: &[NativeHistogram],
    ) {
        let label = |wanted: &str| {
            let (_, value) = labels.iter().find(|(name, _)| *name == wanted.as_bytes())?;
            str::from_utf8(value).ok()
        };
        let Some(name) = label(METRIC_NAME_LABEL).filter(|name| !name.is_empty()) else {
            return self.batches.rejected.add("no_name");
        };
        // Prometheus adds the prefix `exported_` to an exporter's label if the scrape target has a
        // label with the same name. The prefixed label describes the measured object.
        let namespace = label("exported_namespace").or_else(|| label("namespace"));
        let point = |attributes: &SharedAttributes, name: &str, at: i64, value: f64| {
            Signal::Metric(MetricPoint {
                resource: Resource {
                    service: service_id(&self.cluster, namespace.unwrap_or_default(), ""),
                    ..Resource::default()
                },
                name: name.to_owned(),
                unit: String::new(),
                attributes: attributes.clone(),
                at: Timestamp(at),
                value: MetricValue::Gauge { value },
            })
        };
        let before = self.batches.rejected.count;
        // Values that are not finite numbers are left out, because they mark the end of a series or
        // a missing measurement.
        for sample in samples.iter().filter(|sample| sample.value.is_finite()) {
            let point = point(&attributes, name, sample.timestamp, sample.value);
            self.batches.push(SignalKind::Metrics, point);
            if self.batches.room.is_refused() {
                return;
            }
        }
        self.written.samples +=
            (samples.len() as u64).saturating_sub(self.batches.rejected.count - before);
        if histograms.is_empty() {
            return;
        }
        let name = format!("{name}_bucket");
        let mut labels: BTreeMap<&str, &str> = attributes.pairs().collect();
        labels.insert(METRIC_NAME_LABEL, &name);
        for histogram in histograms {
            match histogram.cumulative_buckets(name.trim_end_matches("_bucket")) {
                _ if histogram.is_stale() => {}
                Ok(buckets) => {
                    for (bound, count) in buckets {
                        let labels = bucket_labels(&labels, bound);
                        let point = point(&labels, &name, histogram.timestamp, count);
                        self.batches.push(SignalKind::Metrics, point);
                        if self.batches.room.is_refused() {
                            return;
                        }
                    }
                }
                Err(InconsistentHistogram) => {
                    self.batches.rejected.add("inconsistent_histogram");
                    continue;
                }
            }
            self.written.histograms += 1;
        }
    }

    pub(super) fn finish(self) -> (Vec<SignalBatch>, Rejected, WriteCounts) {
        let (batches, rejected) = self.batches.finish();
        (batches, rejected, self.written)
    }
}

/// Adds the upper bound of a bucket to the labels of its histogram.
fn bucket_labels(labels: &BTreeMap<&str, &str>, bound: f64) -> SharedAttributes {
    let bound = if bound.is_finite() {
        bound.to_string()
    } else {
        "+Inf".to_owned()
    };
    let mut labels = labels.clone();
    labels.insert("le", &bound);
    let pairs = labels.iter().map(|(k, v)| (k.as_bytes(), v.as_bytes()));
    // A map of texts always gives a valid set.
    SharedAttributes::from_sorted(&pairs.collect::<Vec<_>>()).unwrap_or_default()
}
