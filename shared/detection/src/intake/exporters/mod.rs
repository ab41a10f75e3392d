//! Converts Prometheus samples into the metric points that OpenTelemetry senders produce. This is
//! the first step of detection.
//!
//! The samples of one scrape arrive in any order and in several remote write requests. This module
//! combines the samples that belong together.

mod containers;
#[cfg(test)]
mod count_tests;
mod expiring_map;
mod histograms;
#[cfg(test)]
mod ingress_tests;
#[cfg(test)]
mod library_tests;
mod objects;
#[cfg(test)]
mod queue_tests;
mod replicas;
mod sample;
#[cfg(test)]
mod store_tests;
mod table;
#[cfg(test)]
mod tests;
mod ways;

pub use table::{queried_series_names, raw_queried_series_names, supported_series_names};
pub(crate) use ways::TAKEOVERS_ATTRIBUTE;

use containers::{ContainerMetricConverter, ContainerSeries};
use histograms::{RequestHistogramBuilder, RequestSeries};
use objects::{ObjectMetricConverter, ObjectSeriesKind};
use picket_core::config::{OwnQueueMetric, OwnRequestMetric};
use picket_core::keys::KeyMap;
use picket_core::request_metrics::{
    CountedRequests, RequestMetric, RequestSources, SOURCE_ATTRIBUTE, request_metrics,
};
use picket_core::signal::{MetricPoint, MetricValue, Signal};
use picket_core::time::Timestamp;
use replicas::{ReplicaSelector, Scraper};
use sample::Sample;
use table::{Conversion, conversion_of_series};
use ways::{Way, WaySelector};

/// Time in ms without samples after which state is removed.
const STATE_EXPIRY_MS: i64 = 600_000;
/// Maximum number of series whose labels are read only once. Those of further series are read for
/// every sample.
const KNOWN_SERIES_MAX: usize = 500_000;

/// What the labels of a series say. It holds nothing that its next sample could not restore.
#[derive(Clone, Debug)]
struct KnownSeries {
    scraper: Option<Scraper>,
    /// `None` if the labels do not fit the rule for the name.
    meaning: Option<SeriesMeaning>,
    /// Whether it had a sample since state was last removed.
    is_reported: bool,
}

#[derive(Clone, Debug)]
enum SeriesMeaning {
    /// A waypoint's series count for the callee and for the caller.
    Requests(Box<[RequestSeries]>),
    Container(ContainerSeries),
    Object(ObjectSeriesKind),
}

impl KnownSeries {
    /// Returns `None` if the series is not read.
    fn read(
        sample: &Sample<'_>,
        requests: &[RequestMetric],
        queues: &[OwnQueueMetric],
    ) -> Option<Self> {
        let mut own_queues = queues.iter().flat_map(OwnQueueMetric::series_names);
        let is_own_queue = own_queues.any(|name| name == sample.name);
        let meaning = match conversion_of_series(sample.name) {
            _ if is_own_queue => Some(SeriesMeaning::Object(ObjectSeriesKind::Queue(&[]))),
            Some(Conversion::OfContainer(kind)) => {
                ContainerSeries::read(sample, *kind).map(SeriesMeaning::Container)
            }
            Some(Conversion::OfObject(kind)) => Some(SeriesMeaning::Object(*kind)),
            None => {
                let read = |metric| RequestSeries::read(sample, metric);
                let all: Box<[_]> = requests.iter().filter_map(read).collect();
                all.first()?;
                Some(SeriesMeaning::Requests(all))
            }
        };
        Some(Self {
            scraper: Scraper::of(sample),
            meaning,
            is_reported: true,
        })
    }
}

/// Converts the Prometheus samples of one cluster.
#[derive(Clone, Debug)]
pub struct PrometheusSampleConverter {
    requests: Vec<RequestMetric>,
    queues: Vec<OwnQueueMetric>,
    sources: RequestSources,
    known: KeyMap<KnownSeries>,
    replicas: ReplicaSelector,
    ways: WaySelector,
    containers: ContainerMetricConverter,
    histograms: RequestHistogramBuilder,
    objects: ObjectMetricConverter,
    newest: Timestamp,
    expired_at: Timestamp,
    ignored: u64,
}

impl Default for PrometheusSampleConverter {
    fn default() -> Self {
        Self::new(&[])
    }
}

impl PrometheusSampleConverter {
    /// Creates a converter that also reads the user's metrics of requests.
    #[must_use]
    pub fn new(own: &[OwnRequestMetric]) -> Self {
        Self {
            requests: request_metrics(own),
            queues: Vec::new(),
            sources: RequestSources::default(),
            known: KeyMap::default(),
            replicas: ReplicaSelector::default(),
            ways: WaySelector::default(),
            containers: ContainerMetricConverter::default(),
            histograms: RequestHistogramBuilder::default(),
            objects: ObjectMetricConverter::default(),
            newest: Timestamp::default(),
            expired_at: Timestamp::default(),
            ignored: 0,
        }
    }

    /// Also reads the user's metrics of queues.
    #[must_use]
    pub fn with_queue_metrics(mut self, own: &[OwnQueueMetric]) -> Self {
        self.queues = own.to_vec();
        self
    }

    /// Returns the metric points for which this signal was the last missing sample. Returns `None`
    /// if the signal does not come from Prometheus and needs no conversion.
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
    /// does not come from Prometheus.
    pub(crate) fn convert(&mut self, signal: &Signal, each: &mut dyn FnMut(&Signal)) -> bool {
        let Signal::Metric(point) = signal else {
            return false;
        };
        let Some(sample) = Sample::from_point(point) else {
            if point.attributes.value(SOURCE_ATTRIBUTE).is_some() {
                self.ways.pass_requests(Way::Query, signal, each);
                return true;
            }
            return self.convert_collected(point, each);
        };
        self.remove_expired_state(sample.at);
        let read = || KnownSeries::read(&sample, &self.requests, &self.queues);
        let is_full = self.known.len() >= KNOWN_SERIES_MAX;
        let mut unstored;
        let series = match self
            .known
            .get_or_create(sample.key(), KNOWN_SERIES_MAX, read)
        {
            None if is_full => {
                unstored = read();
                unstored.as_mut()
            }
            series => series,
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
        match &mut series.meaning {
            Some(SeriesMeaning::Requests(meanings)) => {
                for series in &**meanings {
                    let metric = &self.requests[series.rank];
                    let sources = &mut self.sources;
                    for point in self.histograms.convert(&sample, series, metric, sources) {
                        self.ways
                            .pass_requests(sample.way(), &Signal::Metric(point), each);
                    }
                }
            }
            Some(SeriesMeaning::Container(series)) => {
                self.containers.convert(&sample, series, each)
            }
            Some(SeriesMeaning::Object(kind)) if self.ways.is_selected(&sample) => {
                let mut points = Vec::new();
                self.objects.convert(&sample, *kind, &mut points);
                for point in points {
                    each(&Signal::Metric(point));
                }
            }
            Some(SeriesMeaning::Object(_)) | None => {}
        }
        true
    }

    /// Converts a metric of served requests that a Collector has scraped and sent over OTLP.
    /// Returns false for any other point.
    fn convert_collected(&mut self, point: &MetricPoint, each: &mut dyn FnMut(&Signal)) -> bool {
        let label = |name: &str| point.attributes.value(name);
        let named = self.requests.iter().filter(|metric| {
            metric.name == point.name
                && !matches!(metric.counts, CountedRequests::Sent(..))
                // Envoy's other upstreams are its own calls.
                && (!metric.is_ingress() || metric.read_labels(label).is_some())
        });
        // Gauges are the quantiles of a summary.
        if matches!(point.value, MetricValue::Gauge { .. }) || named.clone().next().is_none() {
            return false;
        }
        for (metric, requests) in named.filter_map(|one| Some((one, one.read_labels(label)?))) {
            let (resource, value) = (point.resource.clone(), point.value.clone());
            let mut converted = metric.point(resource, &requests, point.at, value);
            // Nothing sums these series, so their labels must keep them apart.
            let all = point.attributes.pairs().chain(converted.attributes.pairs());
            converted.attributes = all
                .map(|(key, text)| (key.to_owned(), text.to_owned()))
                .collect();
            if let Some(used) = self.sources.select(metric, converted) {
                self.ways
                    .pass_requests(Way::Collector, &Signal::Metric(used), each);
            }
        }
        true
    }

    /// Returns the number of samples that no rule read: those of unknown series, and those of the
    /// second Prometheus of a pair.
    #[must_use]
    pub const fn ignored_samples(&self) -> u64 {
        self.ignored
    }

    /// Returns the number of samples of requests that were dropped because too many series are tracked.
    #[must_use]
    pub const fn dropped_points(&self) -> u64 {
        self.histograms.left_out
    }

    pub(crate) fn has_too_many_containers(&self) -> bool {
        self.containers.is_full()
    }

    fn remove_expired_state(&mut self, at: Timestamp) {
        self.newest = self.newest.max(at);
        if self.newest.since_ms(self.expired_at) < STATE_EXPIRY_MS / 2 {
            return;
        }
        self.expired_at = self.newest;
        let oldest = self.newest.plus_ms(-STATE_EXPIRY_MS);
        self.known
            .retain(|series| std::mem::take(&mut series.is_reported));
        self.replicas.remove_older_than(oldest);
        self.containers.remove_older_than(oldest);
        self.histograms.remove_older_than(oldest);
        self.objects.remove_older_than(oldest);
    }
}
