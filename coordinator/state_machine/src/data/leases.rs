//! The table of leases and its indexes.

use crate::planted::{Fault, is_planted};
use picket_core::ids::{EntryId, RequestId};
use picket_core::scope::{FencingToken, Scope};
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum LeaseHolder {
    /// A ledger entry. The lease has no timeout and lasts as long as the entry needs it.
    Entry(EntryId),
    /// An external client, by principal name. The lease expires unless the client renews it.
    Principal(String),
}

impl LeaseHolder {
    pub(crate) fn name(&self) -> String {
        match self {
            Self::Entry(id) => id.to_string(),
            Self::Principal(name) => name.clone(),
        }
    }
}

/// The expiry, priority and preemption protection of a lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LeaseTerms {
    pub expires_at: Timestamp,
    /// The requested TTL. For a queued request it starts when the client's next poll receives the
    /// lease.
    pub ttl_ms: i64,
    /// Queue priority if an external client holds the lease. The priority of a ledger entry is
    /// computed on demand.
    pub priority: u8,
    /// Set if the lease was granted ahead of higher priorities to prevent starvation. It is not
    /// preempted before this time.
    pub protected_until: Option<Timestamp>,
    /// The queued request that the lease was granted to. Cleared when the client's next poll
    /// receives the lease.
    pub offered: Option<RequestId>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Lease {
    pub holder: LeaseHolder,
    /// The leased scopes with their fencing tokens, sorted by scope.
    pub scopes: Vec<(Scope, FencingToken)>,
    pub terms: LeaseTerms,
    /// When the lease will be preempted, because a waiter with higher priority wants one of its
    /// scopes. A claimed action is not preempted.
    pub preempt_at: Option<Timestamp>,
}

impl Lease {
    pub(crate) fn tokens(&self) -> BTreeMap<Scope, FencingToken> {
        self.scopes.iter().cloned().collect()
    }

    pub(crate) fn token_of(&self, scope: &Scope) -> Option<FencingToken> {
        self.scopes
            .iter()
            .find(|(s, _)| s == scope)
            .map(|(_, token)| *token)
    }

    pub(crate) const fn is_held_by_automation(&self) -> bool {
        matches!(self.holder, LeaseHolder::Principal(_))
    }
}

/// A lease's unique id: the fencing token of its first scope.
pub(crate) type LeaseId = u64;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "Stored")]
pub(crate) struct LeaseTable {
    /// The active leases. `Arc` lets a snapshot share them without a deep copy.
    live: BTreeMap<LeaseId, Arc<Lease>>,
    /// The last token of each free scope, oldest first. Evicting one is safe: all scopes share one
    /// counter, so a scope's next token is always higher.
    last: BTreeMap<FencingToken, Scope>,
    #[serde(skip)]
    index: LeaseIndex,
}

/// Lookup tables that are computed from the leases.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct LeaseIndex {
    held: BTreeMap<Scope, LeaseId>,
    by_expiry: BTreeSet<(Timestamp, LeaseId)>,
    under_notice: BTreeSet<LeaseId>,
    offered: BTreeMap<(String, RequestId), LeaseId>,
    foreign: usize,
    last_of: BTreeMap<Scope, FencingToken>,
    /// Scopes that the current command released. Empty between commands.
    freed: BTreeSet<Scope>,
}

/// The lease table as a snapshot stores it, without its index.
#[derive(Deserialize)]
struct Stored {
    live: BTreeMap<LeaseId, Arc<Lease>>,
    last: BTreeMap<FencingToken, Scope>,
}

impl From<Stored> for LeaseTable {
    fn from(stored: Stored) -> Self {
        let mut leases = Self::default();
        for (token, scope) in stored.last {
            leases.remember_last_token(scope, token);
        }
        for (id, lease) in stored.live {
            leases.insert(id, lease);
        }
        leases
    }
}

impl LeaseTable {
    pub(crate) fn iter(&self) -> impl Iterator<Item = (LeaseId, &Lease)> {
        self.live.iter().map(|(id, lease)| (*id, &**lease))
    }

    pub(crate) fn len(&self) -> usize {
        self.live.len()
    }

    /// Removes the index, so that cloning the state for a snapshot does not copy it.
    /// [`LeaseTable::restore_index`] puts it back.
    pub(crate) fn take_index(&mut self) -> LeaseIndex {
        std::mem::take(&mut self.index)
    }

    pub(crate) fn restore_index(&mut self, index: LeaseIndex) {
        self.index = index;
    }

    /// Returns the number of leases held by automation outside Picket.
    pub(crate) const fn automation_lease_count(&self) -> usize {
        self.index.foreign
    }

    pub(crate) fn lease_id_for_scope(&self, scope: &Scope) -> Option<LeaseId> {
        self.index.held.get(scope).copied()
    }

    pub(crate) fn lease_for_scope(&self, scope: &Scope) -> Option<&Lease> {
        self.get(self.lease_id_for_scope(scope)?)
    }

    pub(crate) fn get(&self, id: LeaseId) -> Option<&Lease> {
        self.live.get(&id).map(|lease| &**lease)
    }

    pub(crate) fn are_all_scopes_free(&self, scopes: &[Scope]) -> bool {
        is_planted(Fault::LeaseGrantedWhileHeld)
            || scopes.iter().all(|s| !self.index.held.contains_key(s))
    }

    pub(crate) fn is_held_by(&self, scope: &Scope, entry: &EntryId) -> bool {
        self.lease_for_scope(scope)
            .is_some_and(|l| matches!(&l.holder, LeaseHolder::Entry(id) if id == entry))
    }

    pub(crate) fn is_held_with_token(
        &self,
        scope: &Scope,
        entry: &EntryId,
        token: FencingToken,
    ) -> bool {
        self.is_held_by(scope, entry)
            && self.lease_for_scope(scope).and_then(|l| l.token_of(scope)) == Some(token)
    }

    /// Returns the lease that was granted to a queued request, if the client has not polled for it
    /// yet.
    pub(crate) fn find_uncollected_lease(
        &self,
        principal: &str,
        request: &RequestId,
    ) -> Option<LeaseId> {
        self.index
            .offered
            .get(&(principal.to_owned(), request.clone()))
            .copied()
    }

    /// Returns the newest known token of a scope.
    pub(crate) fn last_token(&self, scope: &Scope) -> Option<FencingToken> {
        self.lease_for_scope(scope)
            .and_then(|l| l.token_of(scope))
            .or_else(|| self.index.last_of.get(scope).copied())
    }

    pub(crate) fn pending_preemptions(&self) -> Vec<LeaseId> {
        self.index.under_notice.iter().copied().collect()
    }

    /// Returns the scopes that were released since the last call.
    pub(crate) fn take_freed_scopes(&mut self) -> BTreeSet<Scope> {
        std::mem::take(&mut self.index.freed)
    }

    pub(crate) fn first_expiry(&self) -> Option<(Timestamp, LeaseId)> {
        self.index.by_expiry.first().copied()
    }

    pub(crate) fn insert(&mut self, id: LeaseId, lease: Arc<Lease>) {
        for (scope, _) in &lease.scopes {
            self.index.held.insert(scope.clone(), id);
            if let Some(token) = self.index.last_of.remove(scope) {
                self.last.remove(&token);
            }
        }
        self.index.by_expiry.insert((lease.terms.expires_at, id));
        if lease.preempt_at.is_some() {
            self.index.under_notice.insert(id);
        }
        if let (LeaseHolder::Principal(name), Some(request)) = (&lease.holder, &lease.terms.offered)
        {
            self.index
                .offered
                .insert((name.clone(), request.clone()), id);
        }
        self.index.foreign += usize::from(lease.is_held_by_automation());
        self.live.insert(id, lease);
    }

    pub(crate) fn remove(&mut self, id: LeaseId) -> Option<Lease> {
        let lease = self.live.remove(&id)?;
        for (scope, token) in &lease.scopes {
            if self.index.held.get(scope) == Some(&id) {
                self.index.held.remove(scope);
                self.remember_last_token(scope.clone(), *token);
                self.index.freed.insert(scope.clone());
            }
        }
        self.index.by_expiry.remove(&(lease.terms.expires_at, id));
        self.index.under_notice.remove(&id);
        if let (LeaseHolder::Principal(name), Some(request)) = (&lease.holder, &lease.terms.offered)
        {
            self.index.offered.remove(&(name.clone(), request.clone()));
        }
        self.index.foreign -= usize::from(lease.is_held_by_automation());
        Some(Arc::unwrap_or_clone(lease))
    }

    fn remember_last_token(&mut self, scope: Scope, token: FencingToken) {
        self.index.last_of.insert(scope.clone(), token);
        self.last.insert(token, scope);
    }

    /// Ends the lease that an entry holds on this scope, if there is one.
    pub(crate) fn release_if_held_by(&mut self, scope: &Scope, entry: &EntryId) -> Option<Lease> {
        if !self.is_held_by(scope, entry) {
            return None;
        }
        self.remove(self.lease_id_for_scope(scope)?)
    }

    pub(crate) fn set_expiry(&mut self, id: LeaseId, at: Timestamp) {
        if let Some(lease) = self.live.get_mut(&id).map(Arc::make_mut) {
            self.index.by_expiry.remove(&(lease.terms.expires_at, id));
            lease.terms.expires_at = at;
            self.index.by_expiry.insert((at, id));
        }
    }

    pub(crate) fn set_preemption_time(&mut self, id: LeaseId, at: Option<Timestamp>) {
        let Some(lease) = self.live.get_mut(&id).map(Arc::make_mut) else {
            return;
        };
        lease.preempt_at = at;
        if at.is_some() {
            self.index.under_notice.insert(id);
        } else {
            self.index.under_notice.remove(&id);
        }
    }

    /// Marks a lease that was granted from the queue as received by its client, and starts its TTL.
    pub(crate) fn collect_lease(&mut self, id: LeaseId, now: Timestamp) -> Option<&Lease> {
        let lease = Arc::make_mut(self.live.get_mut(&id)?);
        if let (LeaseHolder::Principal(name), Some(request)) =
            (&lease.holder, lease.terms.offered.take())
        {
            self.index.offered.remove(&(name.clone(), request));
        }
        let until = now.plus_ms(lease.terms.ttl_ms);
        let until = lease.preempt_at.map_or(until, |at| until.min(at.max(now)));
        self.set_expiry(id, until);
        self.get(id)
    }

    /// Extends the leases of external clients after a change of leader has moved the clock forward.
    /// This visits every such lease, but happens rarely.
    pub(crate) fn extend_expiries(&mut self, ms: i64) {
        let foreign: Vec<(LeaseId, Timestamp)> = self
            .live
            .iter()
            .filter(|(_, l)| l.is_held_by_automation())
            .map(|(id, l)| (*id, l.terms.expires_at.plus_ms(ms)))
            .collect();
        for (id, at) in foreign {
            self.set_expiry(id, at);
        }
    }

    /// Forgets the oldest fencing tokens of unleased scopes until at most `max` remain.
    pub(crate) fn evict_oldest_free_scope_tokens(&mut self, max: usize) {
        while self.last.len() > max {
            if let Some((_, scope)) = self.last.pop_first() {
                self.index.last_of.remove(&scope);
            }
        }
    }

    #[cfg(test)]
    pub(crate) fn free_scope_token_count(&self) -> usize {
        self.last.len()
    }

    /// Describes each mismatch between the leases and their index.
    pub(crate) fn index_inconsistencies(&self) -> Vec<String> {
        let mut found = Vec::new();
        for (id, lease) in &self.live {
            for (scope, _) in &lease.scopes {
                if self.index.held.get(scope) != Some(id) {
                    found.push(format!(
                        "{scope} has two live leases: {} holds one of them",
                        lease.holder.name()
                    ));
                }
            }
        }
        let built = Self::from(Stored {
            live: self.live.clone(),
            last: self.last.clone(),
        });
        if found.is_empty() && built.index != self.index {
            found.push("the lease index does not match the leases".to_owned());
        }
        found
    }
}
