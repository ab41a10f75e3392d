//! Holds the newest snapshot and a ring buffer of numbered changes, so that a page can resume
//! after its connection broke.

use crate::delta;
use crate::wire::Snapshot;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Number of changes kept for clients that reconnect, such as a laptop that wakes from sleep. At
/// two changes per second, they cover more than eight minutes.
const STORED_CHANGES_MAX: usize = 1024;

/// What a client needs to catch up: a full snapshot, or the changes that it missed.
#[derive(Clone, Debug, PartialEq)]
pub enum FeedUpdate {
    /// The whole snapshot and its sequence number, for a client that is new or whose missed changes
    /// are no longer stored.
    Whole(u64, Arc<Snapshot>),
    /// The changes that the client missed, in order, as sequence number and JSON.
    Changes(Vec<(u64, Arc<str>)>),
}

struct FeedState {
    snapshot: Arc<Snapshot>,
    ring: VecDeque<(u64, Arc<str>)>,
}

/// Stores snapshots and returns the changes between them.
pub struct SnapshotFeed {
    inner: Mutex<FeedState>,
    first: u64,
}

impl SnapshotFeed {
    /// Creates a feed whose sequence numbers start after `first`.
    #[must_use]
    pub fn new(first: u64, snapshot: Snapshot) -> Self {
        Self {
            inner: Mutex::new(FeedState {
                snapshot: Arc::new(snapshot),
                ring: VecDeque::new(),
            }),
            first,
        }
    }

    fn lock_state(&self) -> MutexGuard<'_, FeedState> {
        // A panic while the lock is held cannot leave half-written data: the fields
        // are replaced, not edited.
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Stores a newer snapshot and assigns the next sequence number to the change. It is built under
    /// the lock, so that an older one cannot overtake it.
    pub fn publish_with(&self, build: impl FnOnce() -> Snapshot) {
        let mut inner = self.lock_state();
        let snapshot = build();
        let Some(delta) = delta::diff_snapshots(&inner.snapshot, &snapshot) else {
            return;
        };
        let Ok(json) = serde_json::to_string(&delta) else {
            return;
        };
        let number = inner.ring.back().map_or(self.first, |(number, _)| *number) + 1;
        inner.snapshot = Arc::new(snapshot);
        inner.ring.push_back((number, json.into()));
        while inner.ring.len() > STORED_CHANGES_MAX {
            inner.ring.pop_front();
        }
    }

    /// Returns the changes after sequence number `seen`, or the whole snapshot if they are no
    /// longer stored.
    #[must_use]
    pub fn updates_since(&self, seen: Option<u64>) -> FeedUpdate {
        let inner = self.lock_state();
        let newest = inner.ring.back().map_or(self.first, |(number, _)| *number);
        let oldest = inner.ring.front().map_or(newest + 1, |(number, _)| *number);
        match seen {
            Some(seen) if seen <= newest && seen + 1 >= oldest => FeedUpdate::Changes(
                inner
                    .ring
                    .iter()
                    .filter(|(number, _)| *number > seen)
                    .cloned()
                    .collect(),
            ),
            _ => FeedUpdate::Whole(newest, inner.snapshot.clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::Clock;

    fn snapshot_at(now_ms: i64) -> Snapshot {
        Snapshot {
            clock: Clock {
                now_ms,
                ..Clock::default()
            },
            ..Snapshot::default()
        }
    }

    fn change_numbers(page: FeedUpdate) -> Vec<u64> {
        match page {
            FeedUpdate::Changes(changes) => changes.into_iter().map(|(number, _)| number).collect(),
            FeedUpdate::Whole(..) => panic!("expected a list of changes, not a whole snapshot"),
        }
    }

    #[test]
    fn reader_resumes_after_last_seen_change() {
        let feed = SnapshotFeed::new(1000, snapshot_at(0));
        assert_eq!(
            feed.updates_since(None),
            FeedUpdate::Whole(1000, Arc::new(snapshot_at(0)))
        );
        for now in 1..=3 {
            feed.publish_with(|| snapshot_at(now));
        }
        feed.publish_with(|| snapshot_at(3));
        assert_eq!(
            change_numbers(feed.updates_since(Some(1000))),
            [1001, 1002, 1003]
        );
        assert_eq!(change_numbers(feed.updates_since(Some(1002))), [1003]);
        assert!(change_numbers(feed.updates_since(Some(1003))).is_empty());
    }

    #[test]
    fn unknown_event_id_gets_full_snapshot() {
        let feed = SnapshotFeed::new(1000, snapshot_at(0));
        feed.publish_with(|| snapshot_at(1));
        for seen in [0, 998, 1002, u64::MAX - 1] {
            assert!(
                matches!(feed.updates_since(Some(seen)), FeedUpdate::Whole(1001, _)),
                "{seen}"
            );
        }
    }

    #[test]
    fn number_of_stored_changes_is_bounded() {
        let feed = SnapshotFeed::new(0, snapshot_at(0));
        for now in 1..=(STORED_CHANGES_MAX as i64 + 50) {
            feed.publish_with(|| snapshot_at(now));
        }
        assert!(matches!(
            feed.updates_since(Some(10)),
            FeedUpdate::Whole(..)
        ));
        assert_eq!(
            change_numbers(feed.updates_since(Some(STORED_CHANGES_MAX as u64 + 48))).len(),
            2
        );
    }
}
