//! Short keys for the maps that are searched for every signal.

use foldhash::{fast, quality};
use indexmap::IndexMap;
use std::hash::{BuildHasher as _, Hash};

/// Returns a hash that stands for `value`. Among half a million values, two have the same one with
/// a probability below 1e-8. It may change with any release, so it must not be stored.
pub fn key_of(value: impl Hash) -> u64 {
    quality::FixedState::default().hash_one(value)
}

/// A map by hashes such as [`key_of`]. Its entries lie in the order of their first use. Senders
/// repeat that order in each report, so a search begins where the last one ended. That spares the
/// jump into the hash table, which has left the CPU's cache since the last report.
#[derive(Clone, Debug)]
pub struct KeyMap<V> {
    entries: IndexMap<u64, V, fast::FixedState>,
    last: usize,
}

impl<V> Default for KeyMap<V> {
    fn default() -> Self {
        Self {
            entries: IndexMap::default(),
            last: 0,
        }
    }
}

impl<V> KeyMap<V> {
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    #[inline]
    fn position(&self, key: u64, last: usize) -> Option<usize> {
        let is_at = |place: &usize| self.entries.get_index(*place).map(|(k, _)| *k) == Some(key);
        let guess = (last..last + 2).find(is_at);
        guess.or_else(|| self.entries.get_index_of(&key))
    }

    /// Returns whether the key is present. If so, the next search begins there.
    #[inline]
    pub fn seek(&mut self, key: u64) -> bool {
        let found = self.position(key, self.last);
        self.last = found.unwrap_or(self.last);
        found.is_some()
    }

    #[must_use]
    pub fn get(&self, key: u64) -> Option<&V> {
        Some(&self.entries[self.position(key, self.last)?])
    }

    /// For readers that share the map. Each keeps its own `last`, the place of its last find.
    #[inline]
    pub fn get_after(&self, key: u64, last: &mut usize) -> Option<&V> {
        *last = self.position(key, *last)?;
        Some(&self.entries[*last])
    }

    /// Returns `None` if the key is new and the map has `len_max` entries, or `create` has none.
    #[inline]
    pub fn get_or_create(
        &mut self,
        key: u64,
        len_max: usize,
        create: impl FnOnce() -> Option<V>,
    ) -> Option<&mut V> {
        if !self.seek(key) {
            if self.len() >= len_max {
                return None;
            }
            self.insert(key, create()?);
        }
        Some(&mut self.entries[self.last])
    }

    /// Returns the value that the key had.
    pub fn insert(&mut self, key: u64, value: V) -> Option<V> {
        let (place, replaced) = self.entries.insert_full(key, value);
        self.last = place;
        replaced
    }

    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.entries.values()
    }

    pub fn retain(&mut self, mut keep: impl FnMut(&mut V) -> bool) {
        self.entries.retain(|_, value| keep(value));
    }

    pub fn clear(&mut self) {
        self.entries.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    proptest! {
        #[test]
        fn behaves_like_a_bounded_map_in_any_order(keys in prop::collection::vec(0..8_u64, 0..40)) {
            let (mut map, mut model, mut last) = (KeyMap::default(), BTreeMap::new(), 0);
            for (step, key) in keys.into_iter().enumerate() {
                if model.len() < 5 {
                    model.entry(key).or_insert(step);
                }
                let expected = model.get(&key).copied();
                prop_assert_eq!(map.get_or_create(key, 5, || Some(step)).copied(), expected);
                prop_assert_eq!(map.get_after(key, &mut last).copied(), expected);
                if key == 0 {
                    map.retain(|value| *value % 2 == 0);
                    model.retain(|_, value| *value % 2 == 0);
                }
                prop_assert_eq!(map.get(1), model.get(&1));
            }
        }
    }
}
