//! Short keys for the maps that are searched for every signal.

use foldhash::{fast, quality};
use indexmap::IndexMap;
use std::hash::{BuildHasher as _, Hash};

/// A map by [`key_of`]. Its entries lie in the order of their first use. Senders repeat that order in
/// each report, so that the CPU can fetch them ahead.
pub(crate) type KeyMap<V> = IndexMap<u64, V, fast::FixedState>;

/// Returns a hash that stands for `value`. Among half a million values, two have the same one with
/// a probability below 1e-8. It may change with any release, so it must not be stored.
pub(crate) fn key_of(value: impl Hash) -> u64 {
    quality::FixedState::default().hash_one(value)
}
