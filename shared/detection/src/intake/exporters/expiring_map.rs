//! A bounded map that forgets entries which are no longer reported.

use picket_core::keys::KeyMap;
use picket_core::time::Timestamp;

/// Maximum number of entries in a map.
pub(super) const ENTRIES_MAX: usize = 200_000;

/// Entries, each with the time of its last report.
#[derive(Clone, Debug, Default)]
pub(super) struct ExpiringMap<V>(KeyMap<(Timestamp, V)>);

impl<V: Default> ExpiringMap<V> {
    /// Returns the entry for `key` and records a report at `at`. Creates the entry if necessary, or
    /// returns `None` if the map is full.
    pub fn touch(&mut self, key: u64, at: Timestamp) -> Option<&mut V> {
        let create = || Some((at, V::default()));
        let (last, value) = self.0.get_or_create(key, ENTRIES_MAX, create)?;
        *last = at.max(*last);
        Some(value)
    }

    pub fn is_full(&self) -> bool {
        self.0.len() >= ENTRIES_MAX
    }

    pub fn get(&self, key: u64) -> Option<&V> {
        self.0.get(key).map(|(_, value)| value)
    }

    /// Removes the entries whose last report is older than `oldest`.
    pub fn remove_older_than(&mut self, oldest: Timestamp) {
        self.0.retain(|(last, _)| *last >= oldest);
    }
}
