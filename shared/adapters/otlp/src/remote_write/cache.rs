//! Remembers what the labels of each series have become. A sender repeats them with every sample,
//! and reading, cleaning and redacting them is most of the gateway's work.

use crate::batches::GaugeSeries;
use foldhash::quality::RandomState;
use picket_core::ids::ClusterName;
use picket_core::keys::KeyMap;
use picket_core::time::Timestamp;
use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, Hash};
use std::sync::{PoisonError, RwLock};

/// Room for about 50,000 series of a Kubernetes cluster. Further ones are read for every sample.
const BYTES_MAX: usize = 32 << 20;
/// What an entry takes beside its texts.
const ENTRY_BYTES: usize = 200;
/// The cache starts over after this time, which drops the series that have ended.
const AGE_MAX_MS: i64 = 30 * 60_000;

#[derive(Debug)]
pub(super) struct KnownSeries {
    pub series: GaugeSeries,
    /// The room that a request needs to read the labels. It is reserved all the same, so that the
    /// answer to a request does not depend on earlier ones.
    pub label_bytes: usize,
}

impl KnownSeries {
    fn bytes(&self) -> usize {
        ENTRY_BYTES + self.series.text_bytes()
    }
}

#[derive(Debug, Default)]
pub(crate) struct SeriesCache {
    /// Its seed is secret, so that a sender cannot construct two series with one key.
    hasher: RandomState,
    entries: RwLock<Entries>,
}

#[derive(Debug, Default)]
struct Entries {
    clusters: BTreeMap<ClusterName, KeyMap<KnownSeries>>,
    bytes: usize,
    begun_at: Timestamp,
}

impl SeriesCache {
    /// Lends the series of a cluster to a request, and then keeps those that it has added.
    pub(super) fn lend<T>(
        &self,
        cluster: &ClusterName,
        now: Timestamp,
        read_request: impl FnOnce(&mut CacheView<'_>) -> T,
    ) -> T {
        let is_old = |entries: &Entries| now.since_ms(entries.begun_at).abs() >= AGE_MAX_MS;
        let entries = self.entries.read().unwrap_or_else(PoisonError::into_inner);
        let current = Some(&*entries).filter(|entries| !is_old(entries));
        let mut view = CacheView {
            hasher: self.hasher.clone(),
            known: current.and_then(|entries| entries.clusters.get(cluster)),
            free_bytes: BYTES_MAX - current.map_or(0, |entries| entries.bytes),
            ..CacheView::default()
        };
        let result = read_request(&mut view);
        let CacheView { added, .. } = view;
        drop(entries);
        // No request waits for another. Its series come again with their next samples.
        if !added.is_empty()
            && let Ok(mut entries) = self.entries.try_write()
        {
            if is_old(&entries) {
                *entries = Entries {
                    begun_at: now,
                    ..Entries::default()
                };
            }
            entries.add(cluster, added);
        }
        result
    }
}

impl Entries {
    fn add(&mut self, cluster: &ClusterName, added: Vec<(u64, KnownSeries)>) {
        let known = self.clusters.entry(cluster.clone()).or_default();
        for (key, series) in added {
            if self.bytes + series.bytes() <= BYTES_MAX && !known.seek(key) {
                self.bytes += series.bytes();
                known.insert(key, series);
            }
        }
    }
}

/// The cache as one request sees it. The default knows nothing and keeps nothing.
#[derive(Default)]
pub(super) struct CacheView<'a> {
    hasher: RandomState,
    known: Option<&'a KeyMap<KnownSeries>>,
    last: usize,
    added: Vec<(u64, KnownSeries)>,
    free_bytes: usize,
}

impl<'a> CacheView<'a> {
    pub fn key(&self, labels: impl Hash) -> u64 {
        self.hasher.hash_one(labels)
    }

    pub fn get(&mut self, key: u64) -> Option<&'a KnownSeries> {
        self.known?.get_after(key, &mut self.last)
    }

    pub fn add(&mut self, key: u64, mut known: KnownSeries) {
        if let Some(left) = self.free_bytes.checked_sub(known.bytes()) {
            self.free_bytes = left;
            known.series.shrink();
            self.added.push((key, known));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_a_limited_size_for_a_limited_time_and_for_one_cluster() {
        let cache = SeriesCache::default();
        let labels = [("long".to_owned(), "x ".repeat(500))].into();
        let series = GaugeSeries::new(&"east".into(), "shop", "up", labels);
        let room = BYTES_MAX / (ENTRY_BYTES + series.text_bytes());
        // Offers twice as many series as fit, and counts those that were known.
        let count_known = |cluster: &str, at_ms| {
            cache.lend(&cluster.into(), Timestamp(at_ms), |view| {
                let mut count = 0;
                for key in 0..2 * room as u64 {
                    if view.get(key).is_some() {
                        count += 1;
                    } else if key < 10 || at_ms > 0 {
                        let (series, label_bytes) = (series.clone(), 0);
                        view.add(
                            key,
                            KnownSeries {
                                series,
                                label_bytes,
                            },
                        );
                    }
                }
                count
            })
        };
        assert_eq!([0, 1, 2].map(|at| count_known("east", at)), [0, 10, room]);
        assert_eq!([3, 4].map(|at| count_known("west", at)), [0, 0]);
        assert_eq!(count_known("east", AGE_MAX_MS), 0);
        assert_eq!(count_known("east", AGE_MAX_MS + 1), room);
    }
}
