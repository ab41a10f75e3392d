//! The newest known state of each ledger entry.

use picket_core::coordination::LedgerEntry;
use picket_core::ids::EntryId;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{PoisonError, RwLock};

/// Maximum number of finished ledger entries in the cache. They are kept so that a user who clicks
/// a button too late can be told what happened.
const ENDED_ENTRIES_MAX: usize = 2048;
/// Maximum number of cached ledger entries. The coordinator has far fewer unfinished ones.
const ENTRIES_MAX: usize = 8192;

/// The latest known state of each ledger entry. The ledger follower writes it, and the handler for
/// Slack buttons reads it.
#[derive(Debug, Default)]
pub struct EntryCache(RwLock<CachedEntries>);

#[derive(Debug, Default)]
struct CachedEntries {
    known: BTreeMap<EntryId, LedgerEntry>,
    over: VecDeque<EntryId>,
}

impl EntryCache {
    /// Stores an entry. Returns false if a newer state is already known. The history of an entry
    /// only grows, so the longer one is newer.
    pub fn record(&self, entry: &LedgerEntry) -> bool {
        let mut entries = self.0.write().unwrap_or_else(PoisonError::into_inner);
        let before = entries
            .known
            .get(&entry.id)
            .map(|known| (known.history.len(), known.state.is_terminal()));
        if before.is_some_and(|(states, _)| states > entry.history.len()) {
            return false;
        }
        if entry.state.is_terminal() && !before.is_some_and(|(_, over)| over) {
            entries.over.push_back(entry.id.clone());
        }
        entries.known.insert(entry.id.clone(), entry.clone());
        while entries.over.len() > ENDED_ENTRIES_MAX
            || (entries.known.len() > ENTRIES_MAX && !entries.over.is_empty())
        {
            if let Some(oldest) = entries.over.pop_front() {
                entries.known.remove(&oldest);
            }
        }
        true
    }

    /// Returns the newest known state of an entry.
    #[must_use]
    pub fn get(&self, id: &EntryId) -> Option<LedgerEntry> {
        self.0
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .known
            .get(id)
            .cloned()
    }
}
