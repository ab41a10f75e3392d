//! Holds the newest snapshot and a ring buffer of numbered changes, so that a page can resume
//! after its connection broke.

use crate::delta;
use crate::wire::Snapshot;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::watch;

/// Number of changes kept. At two per second they cover more than eight minutes, for
/// example of a sleeping laptop.
const RING_MAX: usize = 1024;

/// What to send to a reader who has everything up to some number.
#[derive(Clone, Debug, PartialEq)]
pub enum Page {
    /// The whole snapshot and its number: the reader is new, or the changes that it
    /// missed are no longer kept.
    Whole(u64, Arc<Snapshot>),
    /// The changes since then in order, each with its number and its JSON.
    Changes(Vec<(u64, Arc<str>)>),
}

struct Inner {
    snapshot: Arc<Snapshot>,
    ring: VecDeque<(u64, Arc<str>)>,
}

/// Stores snapshots and returns the changes between them.
pub struct Feed {
    inner: Mutex<Inner>,
    newest: watch::Sender<u64>,
    first: u64,
}

impl Feed {
    /// Starts numbering after `first`. Pass the current time: then all numbers are
    /// higher than those of an earlier process, and a reader who resumes after a
    /// restart gets the whole snapshot.
    #[must_use]
    pub fn new(first: u64, snapshot: Snapshot) -> Self {
        Self {
            inner: Mutex::new(Inner {
                snapshot: Arc::new(snapshot),
                ring: VecDeque::new(),
            }),
            newest: watch::Sender::new(first),
            first,
        }
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        // A panic while the lock is held cannot leave half-written data: the fields
        // are replaced, not edited.
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the newest snapshot.
    #[must_use]
    pub fn snapshot(&self) -> Arc<Snapshot> {
        self.inner().snapshot.clone()
    }

    /// Stores a newer snapshot and gives the change a number.
    pub fn publish(&self, snapshot: Snapshot) {
        let mut inner = self.inner();
        let Some(delta) = delta::between(&inner.snapshot, &snapshot) else {
            return;
        };
        let Ok(json) = serde_json::to_string(&delta) else {
            return;
        };
        let number = *self.newest.borrow() + 1;
        inner.snapshot = Arc::new(snapshot);
        inner.ring.push_back((number, json.into()));
        while inner.ring.len() > RING_MAX {
            inner.ring.pop_front();
        }
        drop(inner);
        self.newest.send_replace(number);
    }

    /// Returns what a reader needs who has everything up to `seen`.
    #[must_use]
    pub fn since(&self, seen: Option<u64>) -> Page {
        let inner = self.inner();
        let newest = inner.ring.back().map_or(self.first, |(number, _)| *number);
        let oldest = inner.ring.front().map_or(newest + 1, |(number, _)| *number);
        match seen {
            Some(seen) if seen <= newest && seen + 1 >= oldest => Page::Changes(
                inner
                    .ring
                    .iter()
                    .filter(|(number, _)| *number > seen)
                    .cloned()
                    .collect(),
            ),
            _ => Page::Whole(newest, inner.snapshot.clone()),
        }
    }

    /// Returns a receiver that is notified of the number of each new change.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<u64> {
        self.newest.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::Clock;

    fn at(now_ms: i64) -> Snapshot {
        Snapshot {
            clock: Clock {
                now_ms,
                ..Clock::default()
            },
            ..Snapshot::default()
        }
    }

    fn numbers(page: Page) -> Vec<u64> {
        match page {
            Page::Changes(changes) => changes.into_iter().map(|(number, _)| number).collect(),
            Page::Whole(..) => panic!("expected changes"),
        }
    }

    #[test]
    fn a_reader_resumes_where_it_was() {
        let feed = Feed::new(1000, at(0));
        assert_eq!(feed.since(None), Page::Whole(1000, Arc::new(at(0))));
        for now in 1..=3 {
            feed.publish(at(now));
        }
        feed.publish(at(3));
        assert_eq!(numbers(feed.since(Some(1000))), [1001, 1002, 1003]);
        assert_eq!(numbers(feed.since(Some(1002))), [1003]);
        assert!(numbers(feed.since(Some(1003))).is_empty());
        assert_eq!(*feed.watch().borrow(), 1003);
    }

    #[test]
    fn unknown_event_id_gets_full_snapshot() {
        let feed = Feed::new(1000, at(0));
        feed.publish(at(1));
        for seen in [0, 998, 1002, u64::MAX - 1] {
            assert!(
                matches!(feed.since(Some(seen)), Page::Whole(1001, _)),
                "{seen}"
            );
        }
    }

    #[test]
    fn the_ring_is_bounded() {
        let feed = Feed::new(0, at(0));
        for now in 1..=(RING_MAX as i64 + 50) {
            feed.publish(at(now));
        }
        assert!(matches!(feed.since(Some(10)), Page::Whole(..)));
        assert_eq!(numbers(feed.since(Some(RING_MAX as u64 + 48))).len(), 2);
    }
}
