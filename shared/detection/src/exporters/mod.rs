//! Converts Prometheus samples into the metric points that OpenTelemetry senders produce. This is
//! the first step of detection.
//!
//! The samples of one scrape arrive in any order and in several remote write requests. This module
//! combines the samples that belong together.

mod containers;
mod expiring_map;
mod histograms;
mod objects;
mod replicas;
mod sample;
mod table;
#[cfg(test)]
mod tests;

pub use table::{raw_queried_series_names, supported_series_names};

use crate::keys::KeyMap;
use containers::{ContainerMetricConverter, ContainerSeries};
use histograms::{BucketSeries, RequestHistogramBuilder};
use objects::{ObjectMetricConverter, ObjectSeriesKind};
use picket_core::signal::{MetricPoint, Signal};
use picket_core::time::Timestamp;
use replicas::{ReplicaSelector, Scraper};
use sample::Sample;
use std::collections::hash_map::Entry;
use table::{Conversion, rules_for_series};

/// Time in ms without samples after which state is removed.
const STATE_EXPIRY_MS: i64 = 600_000;
/// Maximum number of series whose labels are read only once. Those of further series are read for
/// every sample.
const KNOWN_SERIES_MAX: usize = 500_000;

/// What the labels of a series say. It holds nothing that its next sample could not restore.
#[derive(Clone, Debug)]
struct KnownSeries {
    scraper: Option<Scraper>,
    /// `None` if the labels do not fit any rule for the name.
    meaning: Option<SeriesMeaning>,
    /// Whether it had a sample since state was last removed.
    is_reported: bool,
}

#[derive(Clone, Debug)]
enum SeriesMeaning {
    Bucket(BucketSeries),
    Container(ContainerSeries),
    Object(ObjectSeriesKind),
}

impl KnownSeries {
    /// Returns `None` if there is no rule for the name. Rules for the same name exclude each other.
    fn read(sample: &Sample<'_>) -> Option<Self> {
        let mut rules = rules_for_series(sample.name).peekable();
        rules.peek()?;
        let meaning = rules.find_map(|(rank, rule)| match &rule.becomes {
            Conversion::Requests(requests) => {
                BucketSeries::read(sample, requests, rank).map(SeriesMeaning::Bucket)
            }
            Conversion::OfContainer(kind) => {
                ContainerSeries::read(sample, *kind).map(SeriesMeaning::Container)
            }
            Conversion::OfObject(kind) => Some(SeriesMeaning::Object(*kind)),
        });
        Some(Self {
            scraper: Scraper::of(sample),
            meaning,
            is_reported: true,
        })
    }
}

/// Converts the Prometheus samples of one cluster.
#[derive(Clone, Debug, Default)]
pub struct PrometheusSampleConverter {
    known: KeyMap<KnownSeries>,
    replicas: ReplicaSelector,
    containers: ContainerMetricConverter,
    histograms: RequestHistogramBuilder,
    objects: ObjectMetricConverter,
    newest: Timestamp,
    expired_at: Timestamp,
    ignored: u64,
}

impl PrometheusSampleConverter {
    /// Returns the metric points for which this signal was the last missing sample. Returns `None`
    /// if the signal is not a Prometheus sample and needs no conversion.
    pub fn convert_signal(&mut self, signal: &Signal) -> Option<Vec<MetricPoint>> {
        let mut points = Vec::new();
        let is_sample = self.convert(signal, &mut |signal| {
            if let Signal::Metric(point) = signal {
                points.push(point.clone());
            }
        });
        is_sample.then_some(points)
    }

    /// Like [`Self::convert_signal`], but lends the points to `each`. Returns false if the signal
    /// is not a Prometheus sample.
    pub(crate) fn convert(&mut self, signal: &Signal, each: &mut dyn FnMut(&Signal)) -> bool {
        let Signal::Metric(point) = signal else {
            return false;
        };
        let Some(sample) = Sample::from_point(point) else {
            return false;
        };
        self.remove_expired_state(sample.at);
        let has_room = self.known.len() < KNOWN_SERIES_MAX;
        let mut unstored;
        let series = match self.known.entry(sample.key()) {
            Entry::Occupied(known) => Some(known.into_mut()),
            Entry::Vacant(place) if has_room => {
                KnownSeries::read(&sample).map(|series| place.insert(series))
            }
            Entry::Vacant(_) => {
                unstored = KnownSeries::read(&sample);
                unstored.as_mut()
            }
        };
        let Some(series) = series else {
            self.ignored += 1;
            return true;
        };
        series.is_reported = true;
        if let Some(scraper) = series.scraper
            && !self.replicas.is_selected(scraper, sample.at)
        {
            self.ignored += 1;
            return true;
        }
        let mut points = Vec::new();
        match &mut series.meaning {
            Some(SeriesMeaning::Bucket(bucket)) => {
                self.histograms.convert(&sample, bucket, &mut points)
            }
            Some(SeriesMeaning::Container(series)) => {
                self.containers.convert(&sample, series, each)
            }
            Some(SeriesMeaning::Object(kind)) => self.objects.convert(&sample, *kind, &mut points),
            None => {}
        }
        for point in points {
            each(&Signal::Metric(point));
        }
        true
    }

    /// Returns the number of samples that no rule read: those of unknown series, and those of the
    /// second Prometheus of a pair.
    #[must_use]
    pub const fn ignored_samples(&self) -> u64 {
        self.ignored
    }

    /// Returns the number of bucket samples that were dropped because too many series are tracked.
    #[must_use]
    pub const fn dropped_points(&self) -> u64 {
        self.histograms.left_out
    }

    fn remove_expired_state(&mut self, at: Timestamp) {
        self.newest = self.newest.max(at);
        if self.newest.since_ms(self.expired_at) < STATE_EXPIRY_MS / 2 {
            return;
        }
        self.expired_at = self.newest;
        let oldest = self.newest.plus_ms(-STATE_EXPIRY_MS);
        self.known
            .retain(|_, series| std::mem::take(&mut series.is_reported));
        self.replicas.remove_older_than(oldest);
        self.containers.remove_older_than(oldest);
        self.histograms.remove_older_than(oldest);
        self.objects.remove_older_than(oldest);
    }
}
