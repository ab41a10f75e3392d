//! Builds histograms of requests from Prometheus bucket samples.
//!
//! Each path, method and status has its own series. Their increases are summed per pod, status
//! class and callee, as `sum by (le) (increase(...))` does. A histogram is emitted when all
//! expected series of a scrape have arrived, because missing buckets would make requests look
//! slower than they were. Late samples count in the next histogram.

use super::sample::{Sample, packed_attributes};
use super::table::RequestHistogramRule;
use crate::keys::{KeyMap, key_of};
use picket_core::signal::{MetricPoint, MetricValue, Resource, Temporality};
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// Maximum number of bucket series that are tracked.
const SERIES_MAX: usize = 500_000;
/// From the scrape with this number on, a new series is assumed to have been 0 at the previous
/// scrape. Earlier scrapes may be incomplete, so the first value of a series that appears in them
/// does not count as an increase.
const SCRAPES_UNTIL_ALL_SERIES_KNOWN: u32 = 3;
/// Number of scrape times that are kept, including the current one. A series is expected if it
/// appeared in one of the earlier ones.
const SCRAPE_TIMES_KEPT: usize = 4;
/// If the preferred metric family sends no histogram for this long, a family that comes later in
/// `SERIES_RULES` may replace it.
const PREFERRED_FAMILY_TIMEOUT_MS: i64 = 600_000;

/// Status class (the first digit) and callee of requests.
type StatusClassAndCallee = (Option<char>, Option<String>);

/// What the labels of a bucket's series say.
#[derive(Clone, Debug)]
pub(super) struct BucketSeries {
    rule: &'static RequestHistogramRule,
    /// Index of the rule in `SERIES_RULES`.
    rank: usize,
    /// Key of the namespace, the pod and the rule.
    family: u64,
    /// Identifies the series within its family, whichever server scraped it.
    id: u64,
    kind: StatusClassAndCallee,
    bound: f64,
}

impl BucketSeries {
    /// Returns `None` if the rule does not apply to the labels.
    pub fn read(
        sample: &Sample<'_>,
        rule: &'static RequestHistogramRule,
        rank: usize,
    ) -> Option<Self> {
        let bound: f64 = sample.label("le")?.parse().ok()?;
        let (namespace, pod) = sender(sample, rule)?;
        let mut required = rule.only.iter();
        let applies = required.all(|(label, value)| sample.label(label) == Some(value));
        (applies && bound >= 0.0).then(|| Self {
            rule,
            rank,
            family: key_of((namespace, pod, rank)),
            // Classic and native histograms may write the same bound in different ways.
            id: key_of((sample.series_hash("le"), bound.to_bits())),
            kind: (
                status_class(sample, rule),
                callee_name(sample, rule, namespace),
            ),
            bound,
        })
    }
}

/// Returns the namespace and the pod that measured the requests.
fn sender<'a>(sample: &Sample<'a>, rule: &RequestHistogramRule) -> Option<(&'a str, &'a str)> {
    let (namespace, pod) = rule.sender;
    Some((
        sample.label(namespace).unwrap_or_default(),
        sample.label(pod)?,
    ))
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
    /// The scrape in which a counter fell because the program restarted. Series without a sample
    /// since then are not expected, because the new process may never create them.
    restarted: Timestamp,
    /// Time and value of the last sample of each series.
    last: KeyMap<(Timestamp, f64)>,
    /// Increase since the first scrape, by upper bound. The keys are the bits of the bounds, which
    /// sort like the positive numbers themselves.
    added: BTreeMap<StatusClassAndCallee, BTreeMap<u64, f64>>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct RequestHistogramBuilder {
    families: KeyMap<HistogramFamilyState>,
    series: usize,
    /// The metric family that is used for the requests that a pod serves or sends, and the time of
    /// its last histogram.
    preferred: KeyMap<(usize, Timestamp)>,
    pub left_out: u64,
}

impl RequestHistogramBuilder {
    pub fn remove_older_than(&mut self, oldest: Timestamp) {
        self.families.retain(|_, family| family.times[0] >= oldest);
        self.series = self.families.values().map(|family| family.last.len()).sum();
        self.preferred.retain(|_, (_, last)| *last >= oldest);
    }

    pub fn convert(
        &mut self,
        sample: &Sample<'_>,
        series: &BucketSeries,
        points: &mut Vec<MetricPoint>,
    ) {
        let family = self.families.entry(series.family).or_default();
        if sample.at > family.times[0] {
            family.begin_scrape(sample.at);
        }
        if self.series >= SERIES_MAX && !family.last.contains_key(&series.id) {
            self.left_out += 1;
        } else {
            self.series += usize::from(family.add_sample(sample, series));
        }
        // The histograms of a scrape are emitted once, when no expected series is missing.
        if family.missing > 0 || std::mem::replace(&mut family.is_emitted, true) {
            return;
        }
        let Some((namespace, pod)) = sender(sample, series.rule) else {
            return;
        };
        let mut emitted = family.histograms(&sample.resource(namespace, Some(pod)), series.rule);
        let requests = key_of((namespace, pod, series.rule.becomes));
        if let Some(last) = emitted.last()
            && self.is_preferred_family(series.rank, requests, last.at)
        {
            points.append(&mut emitted);
        }
    }

    /// Returns true if this metric family is the one used for the pod's requests. A proxy counts
    /// the requests of its pod a second time, so only the family that comes first in `SERIES_RULES`
    /// is used.
    fn is_preferred_family(&mut self, rank: usize, key: u64, at: Timestamp) -> bool {
        let (best, last) = self.preferred.entry(key).or_insert((rank, at));
        if rank > *best && at.since_ms(*last) < PREFERRED_FAMILY_TIMEOUT_MS {
            return false;
        }
        (*best, *last) = (rank, at.max(*last));
        true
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
    fn add_sample(&mut self, sample: &Sample<'_>, series: &BucketSeries) -> bool {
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
        let buckets = match self.added.get_mut(&series.kind) {
            Some(buckets) => buckets,
            None => self.added.entry(series.kind.clone()).or_default(),
        };
        *buckets.entry(series.bound.to_bits()).or_default() += added;
        last.is_none()
    }

    /// Returns the histograms of the current scrape.
    fn histograms(&self, resource: &Resource, requests: &RequestHistogramRule) -> Vec<MetricPoint> {
        let histograms = self
            .added
            .iter()
            .filter_map(|(kind, added)| Some((kind, histogram_from_buckets(added)?)));
        let points = histograms.map(|((class, peer), value)| {
            let status = class.map(|class| String::from_iter([class, '0', '0']));
            let attributes = packed_attributes(&[
                ("http.response.status_code", status.as_deref()),
                ("peer.service", peer.as_deref()),
                ("prometheus.metric", Some(requests.family)),
            ]);
            let (name, unit) = (requests.becomes.to_owned(), requests.unit.to_owned());
            MetricPoint {
                resource: resource.clone(),
                name,
                unit,
                attributes,
                at: self.times[0],
                value,
            }
        });
        points.collect()
    }
}

fn status_class(sample: &Sample<'_>, requests: &RequestHistogramRule) -> Option<char> {
    // Istio reports a failed gRPC call with the HTTP status 200.
    if let Some("2" | "4" | "12" | "13" | "14" | "15") = sample.label("grpc_response_status") {
        return Some('5');
    }
    let status = requests
        .statuses
        .iter()
        .find_map(|label| sample.label(label))?;
    status
        .chars()
        .next()
        .filter(|class| ('1'..='5').contains(class))
}

fn callee_name(
    sample: &Sample<'_>,
    requests: &RequestHistogramRule,
    namespace: &str,
) -> Option<String> {
    let (of, name) = requests.callee?;
    let (of, name) = (
        sample.object_label(of).unwrap_or_default(),
        sample.object_label(name)?,
    );
    Some(if of.is_empty() || of == namespace {
        name.to_owned()
    } else {
        format!("{of}/{name}")
    })
}

/// Converts cumulative counts into counts per bucket. Returns `None` if the last bucket, which has
/// no upper bound, is missing. Where series have different bounds, a cumulative count is at least
/// that of the previous bucket, as in `histogram_quantile`.
fn histogram_from_buckets(added: &BTreeMap<u64, f64>) -> Option<MetricValue> {
    let mut bounds: Vec<f64> = added.keys().map(|bits| f64::from_bits(*bits)).collect();
    if bounds.pop()? != f64::INFINITY {
        return None;
    }
    let mut count = 0;
    let counts = added.values().map(|up_to| {
        let before = count;
        count = count.max(up_to.round() as u64);
        count - before
    });
    let counts = counts.collect();
    Some(MetricValue::Histogram {
        bounds,
        counts,
        sum: 0.0,
        count,
        temporality: Temporality::Cumulative,
        start: Timestamp(0),
    })
}
