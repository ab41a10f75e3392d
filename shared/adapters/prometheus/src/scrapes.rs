//! Tells new samples from repeated ones. A query repeats a series' last sample for up to five
//! minutes, so a counter would seem to stand still, and then to jump.

use super::answer::Series;
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};

/// Returns when the server last scraped any target.
pub(super) const NEWEST_SCRAPE_QUERY: &str = "max(timestamp(up{}))";
/// The times of scrapes are rounded up to this, so that few batches carry them.
const PRECISION_MS: i64 = 5_000;
/// No query repeats a sample for longer.
const REPEATED_MS: i64 = 600_000;

/// The steps at which a server had scraped nothing new, because it or its sender had stopped.
#[derive(Clone, Debug, Default)]
pub(super) struct Stalls {
    steps: BTreeSet<Timestamp>,
    /// The newest step, and the answer to [`NEWEST_SCRAPE_QUERY`] then.
    newest: Option<(Timestamp, f64)>,
    is_stalled: bool,
    has_skipped_return: bool,
}

impl Stalls {
    /// Takes the answer to [`NEWEST_SCRAPE_QUERY`], and forgets the steps before `oldest`.
    pub fn observe(&mut self, answer: &[Series], oldest: Timestamp) {
        self.steps = self.steps.split_off(&oldest);
        for &(at, scraped) in answer.iter().flat_map(|series| &series.points) {
            let is_stalled = self
                .newest
                .replace((at, scraped))
                .is_some_and(|(then, before)| then < at && before.total_cmp(&scraped).is_eq());
            let was_stalled = std::mem::replace(&mut self.is_stalled, is_stalled);
            if !is_stalled {
                // Just after a stall, only some targets have been scraped again. A server that gets
                // its samples in bursts must not lose them all to that rule.
                self.has_skipped_return = was_stalled && !self.has_skipped_return;
            }
            if is_stalled || self.has_skipped_return {
                self.steps.insert(at);
            }
        }
    }

    /// Removes the points that may be repeats, from series that are scraped every `interval_ms`.
    pub fn remove_repeats(&self, all: &mut [Series], interval_ms: i64) {
        for series in all.iter_mut().filter(|_| !self.steps.is_empty()) {
            series.points.retain(|(at, _)| {
                let last = self.steps.range(..=*at).next_back();
                last.is_none_or(|step| at.since_ms(*step) >= interval_ms)
            });
        }
    }
}

/// The labels of a sender's namespace and pod.
pub(super) type SenderLabels = (&'static str, &'static str);

/// Returns a query for the time at which each sender of a metric was last scraped.
pub(super) fn scrape_times_query(source: &str, (namespace, pod): SenderLabels) -> String {
    format!("max by ({namespace}, {pod}) (timestamp({source}{{}}))")
}

/// The newest scrape of each sender of one metric that has been passed on.
#[derive(Clone, Debug, Default)]
pub(super) struct PassedScrapes(BTreeMap<(String, String), Timestamp>);

/// Returns the time of a scrape that a query has shown at the step `at`.
fn scrape_time(at: Timestamp, seconds: f64) -> Timestamp {
    let ms = ((seconds * 1_000.0) as i64).clamp(at.0 - REPEATED_MS, at.0);
    Timestamp((ms + PRECISION_MS - 1) / PRECISION_MS * PRECISION_MS)
}

fn sender_of(series: &Series, (namespace, pod): SenderLabels) -> (String, String) {
    (
        series.label(namespace).to_owned(),
        series.label(pod).to_owned(),
    )
}

impl PassedScrapes {
    /// The servers of a pair scrape in turn, and that must not make the reports shorter.
    fn is_new(&self, sender: &(String, String), scraped: Timestamp, interval_ms: i64) -> bool {
        let last = self.0.get(sender);
        last.is_none_or(|last| {
            5 * scraped.since_ms(*last) >= 4 * interval_ms || scraped.since_ms(*last) < -REPEATED_MS
        })
    }

    /// Returns true if an answer to [`scrape_times_query`] has a scrape that was not passed on.
    pub fn has_news(&self, times: &[Series], labels: SenderLabels, interval_ms: i64) -> bool {
        times.iter().any(|series| {
            let sender = sender_of(series, labels);
            let mut points = series.points.iter();
            points.any(|&(at, seconds)| self.is_new(&sender, scrape_time(at, seconds), interval_ms))
        })
    }

    /// Keeps one point for each new scrape in `times`, and gives it the time of that scrape.
    pub fn pass_on(
        &mut self,
        all: &mut [Series],
        times: &[Series],
        labels: SenderLabels,
        interval_ms: i64,
    ) {
        let mut new: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
        for series in times {
            let sender = sender_of(series, labels);
            for &(at, seconds) in &series.points {
                let scraped = scrape_time(at, seconds);
                if self.is_new(&sender, scraped, interval_ms) {
                    self.0.insert(sender.clone(), scraped);
                    new.entry(sender.clone()).or_default().insert(at, scraped);
                }
            }
        }
        for series in all {
            let scrapes = new.get(&sender_of(series, labels));
            series.points.retain_mut(|(at, _)| {
                let scraped = scrapes.and_then(|scrapes| scrapes.get(at));
                scraped.inspect(|scraped| *at = **scraped).is_some()
            });
        }
        let newest = self.0.values().max().copied().unwrap_or_default();
        self.0.retain(|_, at| newest.since_ms(*at) <= REPEATED_MS);
    }
}
