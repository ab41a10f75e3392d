//! Manages outer locks: locks in etcd or Redis that a site's other automation respects too. The
//! actuator acquires them before a claim, and holds them until the ledger shows the claim as
//! resolved.

use picket_core::coordination::LedgerEntry;
use picket_core::ids::EntryId;
use picket_core::ledger::EntryState;
use picket_core::ports::{OuterLock, PortResult};
use picket_core::scope::Scope;
use std::collections::{BTreeMap, BTreeSet};

/// The external lock service whose locks the actuator must hold before it claims a permit.
#[derive(Debug)]
pub struct OuterLockConfig<L> {
    pub lock: L,
    /// The lock's TTL, in real time.
    pub ttl_ms: u64,
}

/// The etcd or Redis locks that the actuator holds for one ledger entry.
#[derive(Debug)]
struct EntryLocks {
    holder: String,
    scopes: Vec<Scope>,
    fences: BTreeMap<String, u64>,
    /// The server reported that the lock expired or has another holder.
    lost: bool,
}

/// The result of an attempt to acquire an entry's locks.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum AcquireResult {
    Acquired,
    /// Another client holds one of the locks. `first` is true for the entry's first failed attempt.
    Contended {
        first: bool,
    },
}

/// Returns true while a ledger entry needs its etcd or Redis lock: its claim may be in flight or is
/// unresolved [M12], or its write may still land. An undo acquires its own lock.
pub(super) const fn needs_outer_lock(entry: &LedgerEntry) -> bool {
    matches!(
        entry.state,
        EntryState::Permitted | EntryState::Claimed | EntryState::Indeterminate
    ) || entry.waits_for_fence()
}

/// The etcd or Redis locks that this process holds, by ledger entry. Locks from before a restart
/// are not tracked, and expire with their TTL.
#[derive(Debug)]
pub(super) struct OuterLocks<L> {
    /// The lock service; `None` if neither etcd nor Redis is configured.
    port: Option<OuterLockConfig<L>>,
    held: BTreeMap<EntryId, EntryLocks>,
    waiting: BTreeSet<EntryId>,
}

impl<L: OuterLock> OuterLocks<L> {
    pub(super) const fn new(port: Option<OuterLockConfig<L>>) -> Self {
        Self {
            port,
            held: BTreeMap::new(),
            waiting: BTreeSet::new(),
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.held.is_empty() && self.waiting.is_empty()
    }

    /// Locks either all scopes of a ledger entry or none. `scopes` is sorted to prevent deadlock.
    pub(super) async fn acquire(
        &mut self,
        entry: &EntryId,
        holder: &str,
        scopes: Vec<Scope>,
    ) -> PortResult<AcquireResult> {
        let Some(port) = &self.port else {
            return Ok(AcquireResult::Acquired);
        };
        // Record the lock first, so that it is released even if the response is lost.
        let held = EntryLocks {
            holder: holder.to_owned(),
            scopes: scopes.clone(),
            fences: BTreeMap::new(),
            lost: false,
        };
        let held = self.held.entry(entry.clone()).or_insert(held);
        for scope in scopes {
            let Some(grant) = port.lock.acquire(&scope, holder, port.ttl_ms).await? else {
                let first = !self.waiting.contains(entry);
                self.release(entry).await;
                self.waiting.insert(entry.clone());
                return Ok(AcquireResult::Contended { first });
            };
            held.fences
                .extend(grant.fence.map(|fence| (scope.to_string(), fence)));
        }
        held.lost = false;
        self.waiting.remove(entry);
        Ok(AcquireResult::Acquired)
    }

    /// Returns how long an entry's locks are guaranteed to last, in real time.
    pub(super) fn remaining_ms(&self, entry: &EntryId) -> u64 {
        let Some(port) = &self.port else {
            return u64::MAX;
        };
        self.held
            .get(entry)
            .filter(|held| !held.lost)
            .map_or(0, |held| remaining_ms(&port.lock, held))
    }

    /// Renews an entry's locks once half of the TTL has passed, and returns whether they are still
    /// valid.
    pub(super) async fn renew_and_check_held(&mut self, entry: &EntryId) -> bool {
        if let (Some(port), Some(held)) = (&self.port, self.held.get_mut(entry)) {
            // If the server does not answer, the lock stays valid for its remaining time.
            let _ = renew(port, held).await;
        }
        self.remaining_ms(entry) > 0
    }

    /// Renews the locks that are due, once per step. Stops at the first error, so that an
    /// unresponsive server delays the step only once.
    pub(super) async fn renew_all(&mut self) {
        let Some(port) = &self.port else { return };
        for (entry, held) in &mut self.held {
            if let Err(error) = renew(port, held).await {
                tracing::warn!(%entry, %error, remaining_ms = remaining_ms(&port.lock, held), "an outer lock could not be renewed");
                return;
            }
        }
    }

    /// Releases an entry's locks. If that fails, they expire with their TTL.
    pub(super) async fn release(&mut self, entry: &EntryId) {
        self.waiting.remove(entry);
        let (Some(port), Some(held)) = (&self.port, self.held.remove(entry)) else {
            return;
        };
        for scope in &held.scopes {
            if let Err(error) = port.lock.release(scope, &held.holder).await {
                tracing::warn!(%entry, %scope, %error, "failed to release an outer lock; it will expire with its TTL");
            }
        }
    }

    pub(super) async fn release_all_but(&mut self, keep: &BTreeSet<EntryId>) {
        let over: Vec<_> = self
            .held
            .keys()
            .chain(&self.waiting)
            .filter(|id| !keep.contains(*id))
            .cloned()
            .collect();
        for entry in over {
            self.release(&entry).await;
        }
    }

    /// Describes an entry's locks for the claim's audit record.
    pub(super) fn audit_details(&self, entry: &EntryId) -> Option<serde_json::Value> {
        let held = self.held.get(entry)?;
        Some(
            serde_json::json!({ "holder": held.holder, "scopes": held.scopes, "fences": held.fences }),
        )
    }
}

fn remaining_ms<L: OuterLock>(lock: &L, held: &EntryLocks) -> u64 {
    held.scopes
        .iter()
        .map(|scope| lock.remaining_ms(scope, &held.holder))
        .min()
        .unwrap_or(u64::MAX)
}

async fn renew<L: OuterLock>(port: &OuterLockConfig<L>, held: &mut EntryLocks) -> PortResult<()> {
    if held.lost || remaining_ms(&port.lock, held) >= port.ttl_ms / 2 {
        return Ok(());
    }
    for scope in &held.scopes {
        if !port.lock.renew(scope, &held.holder, port.ttl_ms).await? {
            tracing::warn!(%scope, holder = held.holder, "an outer lock was lost");
            held.lost = true;
        }
    }
    Ok(())
}
