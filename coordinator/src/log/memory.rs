//! The in-memory part of the Raft log: the last and the last purged log id, and the newest entries.

use crate::raft::{Entry, LogId, Vote};
use std::collections::VecDeque;

pub(super) struct LogCache {
    /// Maximum bytes of entries in memory. Older entries are read from disk.
    newest_max_bytes: usize,
    /// Consecutive entries up to `last`, each with its size on disk.
    newest: VecDeque<(Entry, usize)>,
    newest_bytes: usize,
    pub purged: Option<LogId>,
    pub last: Option<LogId>,
    pub committed: Option<LogId>,
    pub vote: Option<Vote>,
}

impl LogCache {
    pub(super) const fn new(
        newest_max_bytes: usize,
        vote: Option<Vote>,
        purged: Option<LogId>,
    ) -> Self {
        Self {
            newest_max_bytes,
            newest: VecDeque::new(),
            newest_bytes: 0,
            purged,
            last: purged,
            committed: None,
            vote,
        }
    }

    /// Appends an entry. `durable` is the last index on disk. Entries after it are never evicted,
    /// even above the size limit.
    pub(super) fn push(&mut self, entry: Entry, len_bytes: usize, durable: Option<u64>) {
        self.last = Some(entry.log_id);
        self.newest_bytes += len_bytes;
        self.newest.push_back((entry, len_bytes));
        while self.newest_bytes > self.newest_max_bytes
            && self
                .first_index()
                .is_some_and(|first| Some(first) <= durable)
        {
            if let Some((_, len_bytes)) = self.newest.pop_front() {
                self.newest_bytes -= len_bytes;
            }
        }
    }

    /// Returns the index of the oldest log entry in memory.
    pub(super) fn first_index(&self) -> Option<u64> {
        self.newest.front().map(|(entry, _)| entry.log_id.index)
    }

    /// Returns the entries of `start..end` that are in memory, with their sizes on disk.
    pub(super) fn range(&self, start: u64, end: u64) -> impl Iterator<Item = (&Entry, usize)> {
        let first = self.first_index().unwrap_or(u64::MAX);
        let place = |index: u64| {
            usize::try_from(index.saturating_sub(first))
                .unwrap_or(usize::MAX)
                .min(self.newest.len())
        };
        self.newest
            .range(place(start)..place(end).max(place(start)))
            .map(|(entry, len)| (entry, *len))
    }

    /// Removes everything after `last`.
    pub(super) fn truncate_after(&mut self, last: Option<LogId>) {
        let keep = last.map_or(0, |l| l.index + 1);
        if self.last.is_none_or(|now| now.index < keep) {
            return;
        }
        while self
            .newest
            .back()
            .is_some_and(|(entry, _)| entry.log_id.index >= keep)
        {
            self.pop_back();
        }
        self.last = last.or(self.purged);
    }

    fn pop_back(&mut self) {
        if let Some((_, len_bytes)) = self.newest.pop_back() {
            self.newest_bytes -= len_bytes;
        }
    }

    /// Removes everything up to `upto`.
    pub(super) fn purge(&mut self, upto: LogId) {
        while self.first_index().is_some_and(|first| first <= upto.index) {
            if let Some((_, len_bytes)) = self.newest.pop_front() {
                self.newest_bytes -= len_bytes;
            }
        }
        self.purged = self.purged.max(Some(upto));
        // A snapshot can cover entries that this log never held.
        if self.last.is_none_or(|last| last.index < upto.index) {
            self.last = Some(upto);
        }
    }
}
