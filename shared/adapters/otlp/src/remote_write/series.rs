//! Reads the series of a request of either version, and converts their samples to points.

use super::cache::{CacheView, KnownSeries};
use super::messages::{NativeHistogram, Sample};
use super::native::InconsistentHistogram;
use super::{ProtocolVersion, V2_MESSAGE_NAME, WriteCounts};
use crate::attributes::{insert_text, pack_plain_pairs};
use crate::batches::{GaugeSeries, Rejected, SignalBatcher};
use crate::decoded_size::MAP_ENTRY_BYTES;
use crate::fields::Field;
use crate::room::Room;
use picket_core::ids::ClusterName;
use picket_core::signal::{SharedAttributes, SignalBatch};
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
    fn clear(&mut self) {
        self.labels.clear();
        self.samples.clear();
        self.histograms.clear();
    }

    /// Adds fields of a series. The versions differ in their labels and in the number of the
    /// histograms.
    fn read(
        &mut self,
        mut rest: &'a [u8],
        histograms_field: u64,
        mut on_labels: impl FnMut(Field<'a>, &mut Vec<Label<'a>>) -> Result<(), &'static str>,
    ) -> Result<(), String> {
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

/// Splits a series of version 1 after the labels with which it begins.
fn split_after_labels(series: &[u8]) -> Result<(&[u8], &[u8]), &'static str> {
    /// The first byte of field 1 if it has a length.
    const LABEL_KEY: u8 = (1 << 3) | 2;
    let mut rest = series;
    while rest.first() == Some(&LABEL_KEY) {
        Field::take(&mut rest)?;
    }
    Ok(series.split_at(series.len() - rest.len()))
}

fn push_label<'a>(field: Field<'a>, labels: &mut Vec<Label<'a>>) -> Result<(), &'static str> {
    labels.push(read_label(field.bytes()?)?);
    Ok(())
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
    let mut cache = CacheView::default();
    let mut all = SampleConverter::new(cluster, &Room::default(), &mut cache);
    for (labels, Timestamp(timestamp), value) in samples {
        let pairs = labels.iter().map(|(k, v)| (k.as_bytes(), v.as_bytes()));
        let pairs: Vec<_> = pairs.collect();
        let attributes = labels.clone().into();
        all.add_points(&pairs, attributes, &[Sample { value, timestamp }], &[]);
    }
    all.finish().0
}

/// Converts the samples of one request to points, with the labels of their series as attributes.
pub(super) fn convert(
    body: &[u8],
    version: ProtocolVersion,
    cluster: &ClusterName,
    room: &Room,
    cache: &mut CacheView<'_>,
) -> Result<(Vec<SignalBatch>, Rejected, WriteCounts), String> {
    let mut samples = SampleConverter::new(cluster, room, cache);
    match version {
        ProtocolVersion::One => samples.add_version_1(body)?,
        ProtocolVersion::Two => samples.add_version_2(body)?,
    }
    Ok(samples.finish())
}

struct SampleConverter<'a, 'cache> {
    cluster: ClusterName,
    batches: SignalBatcher,
    written: WriteCounts,
    cache: &'a mut CacheView<'cache>,
}

impl<'a, 'cache> SampleConverter<'a, 'cache> {
    fn new(cluster: &ClusterName, room: &Room, cache: &'a mut CacheView<'cache>) -> Self {
        Self {
            cache,
            cluster: cluster.clone(),
            batches: SignalBatcher::within(cluster, room),
            written: WriteCounts::default(),
        }
    }

    fn add_version_1(&mut self, mut rest: &[u8]) -> Result<(), String> {
        let mut series = Series::default();
        while !rest.is_empty() {
            match Field::take(&mut rest)? {
                (1, field) => {
                    let (labels, others) = split_after_labels(field.bytes()?)?;
                    series.clear();
                    series.read(others, 4, push_label)?;
                    // Protobuf allows further labels after the samples.
                    let further = series.labels.len();
                    let key = (further == 0).then(|| self.cache.key((1, labels)));
                    if !key.is_some_and(|key| self.add_known_series(&series, key)) {
                        series.read(labels, 4, push_label)?;
                        series.labels.rotate_left(further);
                        self.add_series(&series, key)?;
                    }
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

    fn add_version_2(&mut self, mut rest: &[u8]) -> Result<(), String> {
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
            series.clear();
            series.read(bytes, 3, |field, _| field.append_varints(&mut places))?;
            let pairs = places.as_chunks::<2>().0.iter();
            let labels = pairs.map_while(|[name, value]| Some((symbol(*name)?, symbol(*value)?)));
            series.labels.extend(labels);
            if series.labels.len() * 2 == places.len() {
                let key = self.cache.key((2, &series.labels));
                if !self.add_known_series(&series, key) {
                    self.add_series(&series, Some(key))?;
                }
            } else {
                self.batches.rejected.add("unknown_symbol");
            }
        }
        Ok(())
    }

    /// Returns false if the labels must be read.
    fn add_known_series(&mut self, series: &Series<'_>, key: u64) -> bool {
        let Some(known) = self.cache.get(key).filter(|_| series.histograms.is_empty()) else {
            return false;
        };
        if self.batches.room.reserve(known.label_bytes).is_ok() {
            self.add_samples(&known.series, &series.samples);
        }
        true
    }

    fn add_series(&mut self, series: &Series<'_>, key: Option<u64>) -> Result<(), &'static str> {
        let (samples, histograms) = (&series.samples, &series.histograms);
        // In version 2, any number of labels can refer to one long text.
        let lengths = series
            .labels
            .iter()
            .map(|(name, value)| name.len() + value.len());
        let mut label_bytes: usize = lengths.sum();
        let room = &self.batches.room;
        if room.is_refused() || room.reserve(label_bytes).is_err() {
            return Ok(());
        }
        let added = if let Some(attributes) = pack_plain_pairs(&series.labels) {
            self.add_points(&series.labels, attributes, samples, histograms)
        } else {
            let text = |bytes| str::from_utf8(bytes).map_err(|_| NOT_TEXT);
            let mut cleaned = BTreeMap::new();
            for &(name, value) in &series.labels {
                insert_text(&mut cleaned, text(name)?, text(value)?);
            }
            let map_bytes = cleaned.len() * MAP_ENTRY_BYTES;
            if room.reserve(map_bytes).is_err() {
                return Ok(());
            }
            label_bytes += map_bytes;
            let attributes = SharedAttributes::from(cleaned);
            let labels = attributes
                .pairs()
                .map(|(k, v)| (k.as_bytes(), v.as_bytes()));
            let labels: Vec<_> = labels.collect();
            self.add_points(&labels, attributes.clone(), samples, histograms)
        };
        if let (Some(key), Some(series)) = (key, added) {
            self.cache.add(
                key,
                KnownSeries {
                    series,
                    label_bytes,
                },
            );
        }
        Ok(())
    }

    fn add_samples(&mut self, series: &GaugeSeries, samples: &[Sample]) {
        let before = self.batches.rejected.count;
        // Values that are not finite numbers are left out, because they mark the end of a series or
        // a missing measurement.
        for sample in samples.iter().filter(|sample| sample.value.is_finite()) {
            let at = Timestamp(sample.timestamp);
            self.batches.push_sample(series, at, sample.value);
            if self.batches.room.is_refused() {
                return;
            }
        }
        self.written.samples +=
            (samples.len() as u64).saturating_sub(self.batches.rejected.count - before);
    }

    /// `labels` are the same as `attributes`, in a form that is faster to search. Returns the series
    /// if it has a name and no histograms.
    fn add_points(
        &mut self,
        labels: &[Label<'_>],
        attributes: SharedAttributes,
        samples: &[Sample],
        histograms: &[NativeHistogram],
    ) -> Option<GaugeSeries> {
        let label = |wanted: &str| {
            let (_, value) = labels.iter().find(|(name, _)| *name == wanted.as_bytes())?;
            str::from_utf8(value).ok()
        };
        let Some(name) = label(METRIC_NAME_LABEL).filter(|name| !name.is_empty()) else {
            self.batches.rejected.add("no_name");
            return None;
        };
        // Prometheus adds the prefix `exported_` to an exporter's label if the scrape target has a
        // label with the same name. The prefixed label describes the measured object.
        let namespace = label("exported_namespace").or_else(|| label("namespace"));
        let namespace = namespace.unwrap_or_default();
        let series = GaugeSeries::new(&self.cluster, namespace, name, attributes.clone());
        self.add_samples(&series, samples);
        if histograms.is_empty() {
            return Some(series);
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
                        let bucket = GaugeSeries::new(&self.cluster, namespace, &name, labels);
                        let at = Timestamp(histogram.timestamp);
                        self.batches.push_sample(&bucket, at, count);
                        if self.batches.room.is_refused() {
                            return None;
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
        None
    }

    fn finish(self) -> (Vec<SignalBatch>, Rejected, WriteCounts) {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::remote_write::SeriesCache;
    use crate::remote_write::messages::{Label, Request, SymbolSeries, TimeSeries, WriteRequest};

    /// Plain labels, others that need cleaning and sorting, a secret, and no name.
    const SERIES: [[&str; 4]; 4] = [
        ["__name__", "up", "namespace", "a/b"],
        ["text", "two\nlines\u{0}", "__name__", "up"],
        ["__name__", "up", "url", "postgres://ann:hunter2@db/shop"],
        ["job", "up", "namespace", "a/b"],
    ];

    fn request(version: ProtocolVersion, timestamp: i64) -> Vec<u8> {
        let samples = [timestamp as f64, f64::NAN].map(|value| Sample { value, timestamp });
        let with_texts = |texts: [&str; 4]| {
            let labels = texts.chunks(2).map(|pair| Label {
                name: pair[0].into(),
                value: pair[1].into(),
            });
            TimeSeries {
                labels: labels.collect(),
                samples: samples.into(),
                ..TimeSeries::default()
            }
        };
        let with_symbols = |first: u32| SymbolSeries {
            labels_refs: (first..first + 4).collect(),
            samples: samples.into(),
            ..SymbolSeries::default()
        };
        match version {
            ProtocolVersion::One => WriteRequest {
                timeseries: SERIES.map(with_texts).into(),
                ..WriteRequest::default()
            }
            .encode_to_vec(),
            ProtocolVersion::Two => Request {
                symbols: SERIES.concat().into_iter().map(String::from).collect(),
                timeseries: [0, 4, 8, 12].map(with_symbols).into(),
            }
            .encode_to_vec(),
        }
    }

    fn convert_with(
        cache: &SeriesCache,
        body: &[u8],
        version: ProtocolVersion,
    ) -> (Vec<SignalBatch>, Rejected, WriteCounts) {
        let (east, room) = ("east".into(), Room::default());
        let read = |view: &mut CacheView<'_>| convert(body, version, &east, &room, view);
        cache.lend(&east, Timestamp(0), read).unwrap()
    }

    #[test]
    fn a_known_series_gives_what_a_new_one_gives() {
        for version in [ProtocolVersion::One, ProtocolVersion::Two] {
            let (cache, second) = (SeriesCache::default(), request(version, 2));
            convert_with(&cache, &request(version, 1), version);
            let known = convert_with(&cache, &second, version);
            let new = convert_with(&SeriesCache::default(), &second, version);
            assert_eq!(known, new, "{version:?}");
            assert_eq!((known.1.count, known.2.samples), (1, 6), "{version:?}");
            assert!(!format!("{cache:?}{known:?}").contains("hunter2"));
            assert!(format!("{cache:?}").contains("redacted"));
        }
    }

    #[test]
    fn a_label_after_the_samples_makes_another_series() {
        let (cache, version) = (SeriesCache::default(), ProtocolVersion::One);
        let (name, sample) = (b"\x0a\x0e\x0a\x08__name__\x12\x02up", b"\x12\x00");
        for (further, labels) in [(&b""[..], 1), (&b"\x0a\x06\x0a\x01a\x12\x01b"[..], 2)] {
            let series = [&name[..], sample, further].concat();
            let body = [&[0x0a, series.len() as u8][..], &series].concat();
            let (batches, ..) = convert_with(&cache, &body, version);
            let picket_core::signal::Signal::Metric(point) = &batches[0].signals[0] else {
                panic!("{batches:?}")
            };
            assert_eq!(point.attributes.len(), labels);
        }
    }
}
