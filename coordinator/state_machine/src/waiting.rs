//! The queue for scopes. It is first in, first out within a priority, and no waiter starves.
//!
//! A waiter is served when it is first in the queue of every scope that it wants, so no later
//! waiter overtakes it on any of them.
//!
//! A waiter that has waited longer than `starvation_ms` goes before every priority except undos,
//! oldest first. What it is granted then is not preempted during its first TTL (at most
//! `lease_ttl_ms`). A client that keeps asking therefore waits for at most `starvation_ms`, then
//! for the holder, for waiters that have starved longer, and for undos of actions on its scopes. A
//! holder that keeps renewing its lease is not interrupted by a waiter without precedence.

use picket_core::ids::{EntryId, RequestId};
use picket_core::scope::Scope;
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Highest queue position that is reported to a client. Counting stops there.
const REPORTED_POSITION_MAX: usize = 1000;

/// Identifies a waiter.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum WaiterId {
    /// An entry of the ledger. It waits while its state is Queued.
    Entry(EntryId),
    /// An external client's lease request. It stays queued as long as the client repeats it.
    Request {
        principal: String,
        request: RequestId,
    },
}

impl WaiterId {
    pub(crate) fn name(&self) -> String {
        match self {
            Self::Entry(id) => id.to_string(),
            Self::Request { principal, .. } => principal.clone(),
        }
    }
}

/// The place of a request in the queue. It expires unless the client repeats the request.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct QueueSlot {
    pub ttl_ms: i64,
    pub lapses_at: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Waiter {
    pub asker: WaiterId,
    /// The scopes that the waiter wants to lease, sorted.
    pub scopes: Vec<Scope>,
    /// Lower values are served first, and undos have 0. See [`crate::queue`].
    pub priority: u8,
    pub since: Timestamp,
    /// True if it has waited longer than `starvation_ms`.
    pub starved: bool,
    /// The queue slot of an external client's request; `None` for ledger entries.
    pub place: Option<QueueSlot>,
}

/// Sort key of a waiter. The lowest is served first.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WaiterRank {
    band: u8,
    priority: u8,
    order: u64,
}

impl WaiterRank {
    const fn for_waiter(order: u64, waiter: &Waiter) -> Self {
        match (waiter.priority, waiter.starved) {
            (0, _) => Self {
                band: 0,
                priority: 0,
                order,
            },
            (_, true) => Self {
                band: 1,
                priority: 0,
                order,
            },
            (priority, false) => Self {
                band: 2,
                priority,
                order,
            },
        }
    }
}

/// The queue of entries and external clients that wait for a lease. Its index is rebuilt when a
/// snapshot is loaded.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "Stored")]
pub(crate) struct WaitQueue {
    /// The waiters, keyed by order of arrival.
    waiters: BTreeMap<u64, Waiter>,
    order: u64,
    #[serde(skip)]
    index: WaiterIndex,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct WaiterIndex {
    by_scope: BTreeMap<Scope, BTreeSet<WaiterRank>>,
    by_asker: BTreeMap<WaiterId, u64>,
    entries: BTreeSet<u64>,
    lapses: BTreeSet<(Timestamp, u64)>,
    /// Arrival times of the waiters that have not yet waited for `starvation_ms`.
    since: BTreeSet<(Timestamp, u64)>,
    /// Scopes whose queue the current command changed. Empty between commands.
    changed_scopes: BTreeSet<Scope>,
}

/// The wait queue as a snapshot stores it, without its index.
#[derive(Deserialize)]
struct Stored {
    waiters: BTreeMap<u64, Waiter>,
    order: u64,
}

impl From<Stored> for WaitQueue {
    fn from(stored: Stored) -> Self {
        let mut queue = Self {
            order: stored.order,
            ..Self::default()
        };
        for (order, waiter) in stored.waiters {
            queue.insert(order, waiter);
        }
        queue.index.changed_scopes.clear();
        queue
    }
}

impl WaitQueue {
    pub(crate) fn enqueue(&mut self, waiter: Waiter) {
        self.order += 1;
        self.insert(self.order, waiter);
    }

    fn insert(&mut self, order: u64, waiter: Waiter) {
        let rank = WaiterRank::for_waiter(order, &waiter);
        for scope in &waiter.scopes {
            self.index
                .by_scope
                .entry(scope.clone())
                .or_default()
                .insert(rank);
            self.index.changed_scopes.insert(scope.clone());
        }
        if let Some(place) = waiter.place {
            self.index.lapses.insert((place.lapses_at, order));
        } else {
            self.index.entries.insert(order);
        }
        if !waiter.starved {
            self.index.since.insert((waiter.since, order));
        }
        self.index.by_asker.insert(waiter.asker.clone(), order);
        self.waiters.insert(order, waiter);
    }

    fn remove(&mut self, order: u64) -> Option<Waiter> {
        let waiter = self.waiters.remove(&order)?;
        let rank = WaiterRank::for_waiter(order, &waiter);
        for scope in &waiter.scopes {
            if let Some(ranks) = self.index.by_scope.get_mut(scope) {
                ranks.remove(&rank);
                if ranks.is_empty() {
                    self.index.by_scope.remove(scope);
                }
            }
            self.index.changed_scopes.insert(scope.clone());
        }
        if let Some(place) = waiter.place {
            self.index.lapses.remove(&(place.lapses_at, order));
        }
        self.index.entries.remove(&order);
        self.index.since.remove(&(waiter.since, order));
        self.index.by_asker.remove(&waiter.asker);
        Some(waiter)
    }

    pub(crate) fn remove_by_id(&mut self, asker: &WaiterId) -> Option<Waiter> {
        self.remove(self.index.by_asker.get(asker).copied()?)
    }

    /// Removes all lease requests of external clients. After a restore, the clients send them
    /// again.
    pub(crate) fn remove_lease_requests(&mut self) {
        let orders: Vec<u64> = self.index.lapses.iter().map(|(_, order)| *order).collect();
        for order in orders {
            self.remove(order);
        }
    }

    pub(crate) fn find(&self, asker: &WaiterId) -> Option<&Waiter> {
        self.waiters.get(self.index.by_asker.get(asker)?)
    }

    pub(crate) fn get(&self, rank: WaiterRank) -> Option<&Waiter> {
        self.waiters.get(&rank.order)
    }

    /// Returns the number of queued lease requests from external clients.
    pub(crate) fn lease_request_count(&self) -> usize {
        self.index.lapses.len()
    }

    /// Extends the queue slot of a request that the client has repeated.
    pub(crate) fn renew_slot(&mut self, asker: &WaiterId, lapses_at: Timestamp) {
        let Some(order) = self.index.by_asker.get(asker).copied() else {
            return;
        };
        if let Some(place) = self.waiters.get_mut(&order).and_then(|w| w.place.as_mut()) {
            self.index.lapses.remove(&(place.lapses_at, order));
            place.lapses_at = lapses_at;
            self.index.lapses.insert((lapses_at, order));
        }
    }

    /// Returns true if a waiter wants one of these scopes.
    pub(crate) fn has_waiter_for_any(&self, scopes: &[Scope]) -> bool {
        scopes.iter().any(|s| self.index.by_scope.contains_key(s))
    }

    pub(crate) fn first_waiter_for(&self, scope: &Scope) -> Option<WaiterRank> {
        self.index.by_scope.get(scope)?.first().copied()
    }

    /// Returns true if the waiter is first in the queue of each of its scopes.
    pub(crate) fn is_first_on_all_scopes(&self, rank: WaiterRank) -> bool {
        self.get(rank).is_some_and(|w| {
            w.scopes
                .iter()
                .all(|s| self.first_waiter_for(s) == Some(rank))
        })
    }

    pub(crate) fn is_next_in_line(&self, asker: &WaiterId) -> bool {
        self.rank_of(asker)
            .is_some_and(|rank| self.is_first_on_all_scopes(rank))
    }

    fn rank_of(&self, asker: &WaiterId) -> Option<WaiterRank> {
        let order = self.index.by_asker.get(asker).copied()?;
        Some(WaiterRank::for_waiter(order, self.waiters.get(&order)?))
    }

    /// Returns how many waiters ahead of this one want one of its scopes.
    pub(crate) fn position(&self, asker: &WaiterId) -> u32 {
        let (Some(rank), Some(waiter)) = (self.rank_of(asker), self.find(asker)) else {
            return 0;
        };
        let ahead = waiter
            .scopes
            .iter()
            .filter_map(|s| self.index.by_scope.get(s));
        let ahead: BTreeSet<WaiterRank> = ahead
            .flat_map(|ranks| ranks.range(..rank).take(REPORTED_POSITION_MAX))
            .copied()
            .collect();
        ahead.len().min(REPORTED_POSITION_MAX) as u32
    }

    /// Returns the names of the waiters for a scope, in order.
    pub(crate) fn waiter_names(&self, scope: &Scope, max: usize) -> Vec<String> {
        let ranks = self
            .index
            .by_scope
            .get(scope)
            .into_iter()
            .flatten()
            .take(max);
        ranks
            .filter_map(|rank| self.get(*rank))
            .map(|w| w.asker.name())
            .collect()
    }

    /// Returns the scopes that ledger entries wait for. Entries also wait for other conditions,
    /// such as fresh cluster facts, and any command may fulfil those.
    pub(crate) fn scopes_awaited_by_entries(&self) -> impl Iterator<Item = Scope> {
        self.index
            .entries
            .iter()
            .filter_map(|order| self.waiters.get(order))
            .flat_map(|w| w.scopes.iter().cloned())
    }

    /// Returns the scopes whose queue changed since the last call.
    pub(crate) fn take_changed_scopes(&mut self) -> BTreeSet<Scope> {
        std::mem::take(&mut self.index.changed_scopes)
    }

    /// Removes expired queue slots, and moves waiters that have waited longer than `starvation_ms`
    /// forward.
    pub(crate) fn expire(&mut self, now: Timestamp, starvation_ms: i64) {
        while let Some((_, order)) = self
            .index
            .lapses
            .first()
            .copied()
            .filter(|(at, _)| *at <= now)
        {
            self.remove(order);
        }
        while let Some((_, order)) = self
            .index
            .since
            .first()
            .copied()
            .filter(|(since, _)| since.plus_ms(starvation_ms) <= now)
        {
            if let Some(waiter) = self.remove(order) {
                self.insert(
                    order,
                    Waiter {
                        starved: true,
                        ..waiter
                    },
                );
            }
        }
    }

    /// Extends all queue slots after a change of leader has moved the clock forward.
    pub(crate) fn extend_expiries(&mut self, ms: i64) {
        let askers: Vec<(WaiterId, Timestamp)> = self
            .waiters
            .values()
            .filter_map(|w| Some((w.asker.clone(), w.place?.lapses_at.plus_ms(ms))))
            .collect();
        for (asker, at) in askers {
            self.renew_slot(&asker, at);
        }
    }

    pub(crate) fn index_is_consistent(&self) -> bool {
        Self::from(Stored {
            waiters: self.waiters.clone(),
            order: self.order,
        })
        .index
            == self.index
    }
}
