//! Selects one server per target where a pair of Prometheus servers scrapes everything twice. If
//! that server falls silent, the other is selected.
//!
//! Using both would make counters seem to fall: a slow scrape has an earlier timestamp than a quick
//! one that started after it, but may read newer values. The selection is made per target, because
//! servers that share the targets among them have different replica labels too.

use super::expiring_map::ExpiringMap;
use super::sample::{REPLICA_LABELS, Sample};
use picket_core::keys::key_of;
use picket_core::time::Timestamp;

/// Time in ms without a sample from the selected server after which another one is selected.
const SWITCH_REPLICA_AFTER_MS: i64 = 90_000;

/// Hash of the selected server and time of its last sample, by hash of the target.
#[derive(Clone, Debug, Default)]
pub(super) struct ReplicaSelector(ExpiringMap<Option<(u64, Timestamp)>>);

/// The server of a pair that scraped a series, and the target. Both are hashes.
#[derive(Copy, Clone, Debug)]
pub(super) struct Scraper {
    replica: u64,
    target: u64,
}

impl Scraper {
    /// Returns `None` if the sample names no replica.
    pub fn of(sample: &Sample<'_>) -> Option<Self> {
        let replica = REPLICA_LABELS
            .iter()
            .find_map(|label| sample.label(label))?;
        let target = ["prometheus", "job", "instance"].map(|label| sample.label(label));
        Some(Self {
            replica: key_of(replica),
            target: key_of(target),
        })
    }
}

impl ReplicaSelector {
    pub fn is_selected(&mut self, Scraper { replica, target }: Scraper, at: Timestamp) -> bool {
        // There are too many targets to remember. Counting samples twice is better than ignoring
        // them.
        let Some(counted) = self.0.touch(target, at) else {
            return true;
        };
        match counted {
            Some((counted, last)) if *counted == replica => *last = at.max(*last),
            Some((_, last)) if at.since_ms(*last) < SWITCH_REPLICA_AFTER_MS => return false,
            _ => *counted = Some((replica, at)),
        }
        true
    }

    pub fn remove_older_than(&mut self, oldest: Timestamp) {
        self.0.remove_older_than(oldest);
    }
}
