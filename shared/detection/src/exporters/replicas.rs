//! Selects one server per target where a pair of Prometheus servers scrapes everything twice. If
//! that server falls silent, the other is selected.
//!
//! Using both would make counters seem to fall: a slow scrape has an earlier timestamp than a quick
//! one that started after it, but may read newer values. The selection is made per target, because
//! servers that share the targets among them have different replica labels too.

use super::expiring_map::ExpiringMap;
use super::sample::{REPLICA_LABELS, Sample, fnv1a_hash};
use picket_core::time::Timestamp;

/// Time in ms without a sample from the selected server after which another one is selected.
const SWITCH_REPLICA_AFTER_MS: i64 = 90_000;

/// Hash of the selected server and time of its last sample, by hash of the target.
#[derive(Clone, Debug, Default)]
pub(super) struct ReplicaSelector(ExpiringMap<u64, Option<(u64, Timestamp)>>);

impl ReplicaSelector {
    pub fn is_from_selected_replica(&mut self, sample: &Sample<'_>) -> bool {
        let Some(replica) = REPLICA_LABELS.iter().find_map(|label| sample.label(label)) else {
            return true;
        };
        let replica = fnv1a_hash([replica].into_iter());
        let target =
            ["prometheus", "job", "instance"].map(|label| sample.label(label).unwrap_or_default());
        // There are too many targets to remember. Counting samples twice is better than ignoring
        // them.
        let Some(counted) = self.0.touch(fnv1a_hash(target.into_iter()), sample.at) else {
            return true;
        };
        match counted {
            Some((counted, last)) if *counted == replica => *last = sample.at.max(*last),
            Some((_, last)) if sample.at.since_ms(*last) < SWITCH_REPLICA_AFTER_MS => return false,
            _ => *counted = Some((replica, sample.at)),
        }
        true
    }

    pub fn remove_older_than(&mut self, oldest: Timestamp) {
        self.0.remove_older_than(oldest);
    }
}
