//! Builds histograms of requests from Prometheus bucket samples.
//!
//! Each path, method and status has its own series. Their increases are summed per pod, status
//! class and callee, as `sum by (le) (increase(...))` does. A histogram is emitted when all
//! expected series of a scrape have arrived, because missing buckets would make requests look
//! slower than they were. Late samples count in the next histogram.

use super::sample::Sample;
use super::table::RequestHistogramRule;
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

/// Namespace, pod, and index of the metric family in `SERIES_RULES`.
type PodFamilyKey = (String, String, usize);

/// Status class (the first digit) and callee of requests.
type StatusClassAndCallee = (Option<char>, Option<String>);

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
    last: BTreeMap<u64, (Timestamp, f64)>,
    /// Increase since the first scrape, by upper bound. The keys are the bits of the bounds, which
    /// sort like the positive numbers themselves.
    added: BTreeMap<StatusClassAndCallee, BTreeMap<u64, f64>>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct RequestHistogramBuilder {
    families: BTreeMap<PodFamilyKey, HistogramFamilyState>,
    series: usize,
    /// The metric family that is used for the requests that a pod serves or sends, and the time of
    /// its last histogram.
    preferred: BTreeMap<(String, String, &'static str), (usize, Timestamp)>,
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
        requests: &RequestHistogramRule,
        rank: usize,
        points: &mut Vec<MetricPoint>,
    ) {
        let Some(bound) = sample
            .label("le")
            .and_then(|le| le.parse::<f64>().ok())
            .filter(|bound| *bound >= 0.0)
        else {
            return;
        };
        let (namespace, pod) = requests.sender;
        let (Some(pod), namespace) = (
            sample.label(pod),
            sample.label(namespace).unwrap_or_default(),
        ) else {
            return;
        };
        if !requests
            .only
            .iter()
            .all(|(label, value)| sample.label(label) == Some(value))
        {
            return;
        }
        let key = (namespace.to_owned(), pod.to_owned(), rank);
        let resource = sample.resource(namespace, Some(pod));
        let family = self.families.entry(key).or_default();
        if sample.at > family.times[0] {
            family.begin_scrape(sample.at);
        }
        // Classic and native histograms may write the same bound in different ways.
        let series = sample.series_hash("le") ^ bound.to_bits().wrapping_mul(0x9e37_79b9_7f4a_7c15);
        if self.series >= SERIES_MAX && !family.last.contains_key(&series) {
            self.left_out += 1;
        } else {
            self.series += usize::from(family.add_sample(
                sample,
                series,
                (
                    status_class(sample, requests),
                    callee_name(sample, requests, namespace),
                ),
                bound,
            ));
        }
        let mut emitted = family.take_complete_histograms(&resource, requests);
        if let Some(last) = emitted.last()
            && self.is_preferred_family(
                rank,
                (namespace.to_owned(), pod.to_owned(), requests.becomes),
                last.at,
            )
        {
            points.append(&mut emitted);
        }
    }

    /// Returns true if this metric family is the one used for the pod's requests. A proxy counts
    /// the requests of its pod a second time, so only the family that comes first in `SERIES_RULES`
    /// is used.
    fn is_preferred_family(
        &mut self,
        rank: usize,
        key: (String, String, &'static str),
        at: Timestamp,
    ) -> bool {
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
    fn add_sample(
        &mut self,
        sample: &Sample<'_>,
        series: u64,
        kind: StatusClassAndCallee,
        bound: f64,
    ) -> bool {
        let last = self.last.get(&series).copied();
        if last.is_some_and(|(at, _)| at >= sample.at) {
            return false;
        }
        let is_waited_for =
            last.is_some_and(|(at, _)| at >= self.times[SCRAPE_TIMES_KEPT - 1].max(self.restarted));
        if sample.at == self.times[0] && is_waited_for {
            self.missing = self.missing.saturating_sub(1);
        }
        self.last.insert(series, (sample.at, sample.value));
        let added = match last {
            Some((_, before)) if sample.value >= before => sample.value - before,
            Some(_) => {
                (self.restarted, self.is_emitted) = (sample.at, true);
                sample.value
            }
            None if self.scrapes >= SCRAPES_UNTIL_ALL_SERIES_KNOWN => sample.value,
            None => 0.0,
        };
        *self
            .added
            .entry(kind)
            .or_default()
            .entry(bound.to_bits())
            .or_default() += added;
        last.is_none()
    }

    /// Returns the histograms of the current scrape once, when no expected series is missing.
    fn take_complete_histograms(
        &mut self,
        resource: &Resource,
        requests: &RequestHistogramRule,
    ) -> Vec<MetricPoint> {
        if self.missing > 0 || std::mem::replace(&mut self.is_emitted, true) {
            return Vec::new();
        }
        let histograms = self
            .added
            .iter()
            .filter_map(|(kind, added)| Some((kind, histogram_from_buckets(added)?)));
        let points = histograms.map(|((class, peer), value)| {
            let mut attributes =
                BTreeMap::from([("prometheus.metric".to_owned(), requests.family.to_owned())]);
            attributes.extend(
                class.map(|class| ("http.response.status_code".to_owned(), format!("{class}00"))),
            );
            attributes.extend(peer.clone().map(|peer| ("peer.service".to_owned(), peer)));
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
