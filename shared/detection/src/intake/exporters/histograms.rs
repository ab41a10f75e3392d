//! Builds histograms and counters of requests from Prometheus samples.
//!
//! Each path, method and status has its own series. Their increases are summed per pod, status,
//! route and callee, as `sum by (le) (increase(...))` does. A histogram is emitted when all
//! expected series of a scrape have arrived, because missing buckets would make requests look
//! slower than they were. Late samples count in the next histogram.

use super::sample::Sample;
use foldhash::fast::FixedState;
use picket_core::keys::{KeyMap, key_of};
use picket_core::request_metrics::{
    RequestMetric, RequestSources, RequestTotals, SeriesPart, StatusAndCallee,
};
use picket_core::route::is_probe_route;
use picket_core::signal::MetricPoint;
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// Beyond this number of series, a pod with a new bucket loses its buckets. Counts have as much room
/// again, and those of failures once more.
const SERIES_MAX: usize = 2_000_000;
/// A pod's further routes are summed. Probes have as much room again.
const ROUTES_PER_POD_MAX: usize = 100;
/// Beyond this number of series, all new routes but those of probes are summed.
const SERIES_WITH_ROUTES_MAX: usize = 200_000;
/// From the scrape with this number on, a new series is assumed to have been 0 at the previous
/// scrape. Earlier scrapes may be incomplete, so the first value of a series that appears in them
/// does not count as an increase.
const SCRAPES_UNTIL_ALL_SERIES_KNOWN: u32 = 3;
/// Number of scrape times that are kept, including the current one. A series is expected if it
/// appeared in one of the earlier ones.
const SCRAPE_TIMES_KEPT: usize = 4;

/// What the labels of a series of requests say.
#[derive(Clone, Debug)]
pub(super) struct RequestSeries {
    /// The rank of its metric, which is also its place in the table.
    pub rank: usize,
    /// Key of the namespace, the pod and the metric.
    family: u64,
    /// Identifies the series within its family, whichever server scraped it.
    id: u64,
    kind: StatusAndCallee,
    is_probe: bool,
    part: SeriesPart,
}

impl RequestSeries {
    /// Returns `None` if the sample does not belong to the metric.
    pub fn read(sample: &Sample<'_>, metric: &RequestMetric) -> Option<Self> {
        let suffix = sample.name.strip_prefix(&metric.name)?;
        let (_, part) = metric.suffixes().iter().find(|(one, _)| *one == suffix)?;
        let part = part.or_else(|| SeriesPart::bucket(sample.label("le")?))?;
        let kind = metric.read_labels(|name| sample.label(name))?;
        Some(Self {
            rank: metric.rank,
            family: key_of((sender(sample, metric)?, metric.rank)),
            // Classic and native histograms may write the same bound in different ways.
            id: key_of((sample.series_hash("le"), part)),
            is_probe: kind.route.as_deref().is_some_and(is_probe_route),
            kind,
            part,
        })
    }
}

/// Returns the namespace and the pod that measured the requests.
fn sender<'a>(sample: &Sample<'a>, metric: &RequestMetric) -> Option<(&'a str, &'a str)> {
    metric.pod_of(|name| sample.label(name))
}

/// State of one histogram family of one pod.
#[derive(Clone, Debug, Default)]
struct HistogramFamilyState {
    /// Time of the current scrape, then those of the previous ones.
    times: [Timestamp; SCRAPE_TIMES_KEPT],
    scrapes: u32,
    /// Number of expected series that the current scrape has not delivered yet.
    missing: usize,
    is_emitted: bool,
    lacks_buckets: bool,
    /// The scrape in which a counter fell because the program restarted. Series without a sample
    /// since then are not expected, because the new process may never create them.
    restarted: Timestamp,
    /// Time and value of the last sample of each series.
    last: HashMap<u64, (Timestamp, f64), FixedState>,
    /// Increase since the first scrape.
    added: BTreeMap<StatusAndCallee, RequestTotals>,
    routes: BTreeSet<Box<str>>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct RequestHistogramBuilder {
    families: KeyMap<HistogramFamilyState>,
    series: usize,
    pub left_out: u64,
}

impl RequestHistogramBuilder {
    pub fn remove_older_than(&mut self, oldest: Timestamp) {
        self.families.retain(|family| family.times[0] >= oldest);
        self.series = self.families.values().map(|family| family.last.len()).sum();
    }

    pub fn convert(
        &mut self,
        sample: &Sample<'_>,
        series: &RequestSeries,
        metric: &RequestMetric,
        sources: &mut RequestSources,
    ) -> Vec<MetricPoint> {
        let create = || Some(HistogramFamilyState::default());
        let Some(family) = self
            .families
            .get_or_create(series.family, usize::MAX, create)
        else {
            return Vec::new();
        };
        if sample.at > family.times[0] {
            family.begin_scrape(sample.at);
        }
        let room = SERIES_MAX
            * match series.part.is_detail() {
                true => 1,
                false => 2 + usize::from(series.kind.status >= Some(500)),
            };
        if self.series >= room && !family.last.contains_key(&series.id) {
            family.lacks_buckets = true;
            self.left_out += 1;
        } else {
            let routes_max = match series.is_probe {
                true => 2 * ROUTES_PER_POD_MAX,
                false if self.series < SERIES_WITH_ROUTES_MAX => ROUTES_PER_POD_MAX,
                false => 0,
            };
            self.series += usize::from(family.add_sample(sample, series, routes_max));
        }
        // A pod's metrics compete before any is emitted, or each would count its first requests.
        if family.scrapes == 1
            && let Some(value) = family
                .added
                .get(&series.kind)
                .and_then(RequestTotals::value)
            && let Some((namespace, pod)) = sender(sample, metric)
        {
            let resource = sample.resource(namespace, Some(pod));
            sources.offer(
                metric,
                &metric.point(resource, &series.kind, sample.at, value),
            );
        }
        // The histograms of a scrape are emitted once, when no expected series is missing.
        if family.missing > 0 || std::mem::replace(&mut family.is_emitted, true) {
            return Vec::new();
        }
        let Some((namespace, pod)) = sender(sample, metric) else {
            return Vec::new();
        };
        let resource = sample.resource(namespace, Some(pod));
        if family.lacks_buckets {
            family
                .added
                .values_mut()
                .for_each(RequestTotals::forget_detail);
        }
        let points = family.added.iter().filter_map(|(kind, added)| {
            let point = metric.point(resource.clone(), kind, family.times[0], added.value()?);
            sources.select(metric, point)
        });
        points.collect()
    }
}

impl HistogramFamilyState {
    fn begin_scrape(&mut self, at: Timestamp) {
        self.times.rotate_right(1);
        self.times[0] = at;
        let oldest = self.times[SCRAPE_TIMES_KEPT - 1].max(self.restarted);
        self.missing = self
            .last
            .values()
            .filter(|(last, _)| *last >= oldest)
            .count();
        (self.scrapes, self.is_emitted) = (self.scrapes.saturating_add(1), self.missing == 0);
    }

    /// Counts a sample. Returns true if its series is new.
    fn add_sample(
        &mut self,
        sample: &Sample<'_>,
        series: &RequestSeries,
        routes_max: usize,
    ) -> bool {
        let last = self.last.get(&series.id).copied();
        if last.is_some_and(|(at, _)| at >= sample.at) {
            return false;
        }
        let is_waited_for =
            last.is_some_and(|(at, _)| at >= self.times[SCRAPE_TIMES_KEPT - 1].max(self.restarted));
        if sample.at == self.times[0] && is_waited_for {
            self.missing = self.missing.saturating_sub(1);
        }
        self.last.insert(series.id, (sample.at, sample.value));
        let added = match last {
            Some((_, before)) if sample.value >= before => sample.value - before,
            Some(_) => {
                (self.restarted, self.is_emitted) = (sample.at, true);
                sample.value
            }
            None if self.scrapes >= SCRAPES_UNTIL_ALL_SERIES_KNOWN => sample.value,
            None => 0.0,
        };
        let totals = match self.added.get_mut(&series.kind) {
            Some(totals) => totals,
            None => {
                let mut kind = series.kind.clone();
                if self.routes.len() < routes_max {
                    self.routes.extend(kind.route.clone());
                }
                kind.route = kind.route.filter(|route| self.routes.contains(route));
                self.added.entry(kind).or_default()
            }
        };
        totals.add(series.part, added);
        last.is_none()
    }
}
