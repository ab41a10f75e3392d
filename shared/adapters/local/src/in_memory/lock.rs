//! An in-memory stand-in for the etcd and Redis locks (`OuterLock`), for tests and simulations.

use crate::outer_lock::{ExpiryTracker, Stopwatch};
use picket_core::ports::{OuterLock, OuterLockGrant, PortError, PortResult};
use picket_core::scope::Scope;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

#[derive(Debug)]
struct LockEntry {
    holder: String,
    fence: u64,
    until_ms: u64,
}

#[derive(Debug, Default)]
struct LockServerState {
    held: BTreeMap<Scope, LockEntry>,
    fences: u64,
    stopped: bool,
}

/// A simulated lock server. Clones share its state.
#[derive(Clone)]
pub struct InMemoryLockServer {
    server: Arc<Mutex<LockServerState>>,
    stopwatch: Stopwatch,
}

impl fmt::Debug for InMemoryLockServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("InMemoryLockServer")
            .field("server", &self.server)
            .finish_non_exhaustive()
    }
}

impl InMemoryLockServer {
    /// Creates a server without locks that reads the time from `stopwatch`.
    #[must_use]
    pub fn new(stopwatch: Stopwatch) -> Self {
        Self {
            server: Arc::default(),
            stopwatch,
        }
    }

    /// Creates an independent client, which tracks only its own locks.
    #[must_use]
    pub fn client(&self) -> InMemoryOuterLock {
        InMemoryOuterLock {
            expiry: Arc::new(ExpiryTracker::new(Arc::clone(&self.stopwatch), 0.0)),
            server: self.clone(),
        }
    }

    /// Removes the lock regardless of its holder, as an administrator could.
    pub fn revoke(&self, scope: &Scope) {
        self.lock().held.remove(scope);
    }

    /// Starts or ends a simulated outage.
    pub fn set_stopped(&self, stopped: bool) {
        self.lock().stopped = stopped;
    }

    /// Returns the current holder of the scope.
    #[must_use]
    pub fn holder(&self, scope: &Scope) -> Option<String> {
        let now_ms = (self.stopwatch)();
        self.lock()
            .held
            .get(scope)
            .filter(|held| held.until_ms > now_ms)
            .map(|held| held.holder.clone())
    }

    /// Ignores poisoning, because each change is a single map operation and leaves the map
    /// consistent.
    fn lock(&self) -> MutexGuard<'_, LockServerState> {
        self.server.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Removes the scope's lock if it has expired, and returns the state and the current time.
    /// Fails if the server is stopped.
    fn begin_request(&self, scope: &Scope) -> PortResult<(MutexGuard<'_, LockServerState>, u64)> {
        let now_ms = (self.stopwatch)();
        let mut server = self.lock();
        if server.stopped {
            return Err(PortError::Unavailable {
                what: "the in-memory lock server".to_owned(),
                why: "it was stopped".to_owned(),
            });
        }
        if server
            .held
            .get(scope)
            .is_some_and(|held| held.until_ms <= now_ms)
        {
            server.held.remove(scope);
        }
        Ok((server, now_ms))
    }
}

/// A client of an [`InMemoryLockServer`].
#[derive(Clone, Debug)]
pub struct InMemoryOuterLock {
    server: InMemoryLockServer,
    expiry: Arc<ExpiryTracker>,
}

impl OuterLock for InMemoryOuterLock {
    async fn acquire(
        &self,
        scope: &Scope,
        holder: &str,
        ttl_ms: u64,
    ) -> PortResult<Option<OuterLockGrant>> {
        let sent_ms = self.expiry.begin_request(scope, holder, ttl_ms);
        let (mut server, now_ms) = self.server.begin_request(scope)?;
        let fence = match server.held.get(scope) {
            Some(held) if held.holder != holder => {
                drop(server);
                self.expiry.stop_tracking(scope, holder);
                return Ok(None);
            }
            Some(held) => held.fence,
            None => {
                server.fences += 1;
                server.fences
            }
        };
        server.held.insert(
            scope.clone(),
            LockEntry {
                holder: holder.to_owned(),
                fence,
                until_ms: now_ms.saturating_add(ttl_ms),
            },
        );
        drop(server);
        self.expiry.confirm(scope, holder, sent_ms, ttl_ms);
        Ok(Some(OuterLockGrant { fence: Some(fence) }))
    }

    async fn renew(&self, scope: &Scope, holder: &str, ttl_ms: u64) -> PortResult<bool> {
        let sent_ms = self.expiry.begin_request(scope, holder, ttl_ms);
        let (mut server, now_ms) = self.server.begin_request(scope)?;
        let Some(held) = server
            .held
            .get_mut(scope)
            .filter(|held| held.holder == holder)
        else {
            drop(server);
            self.expiry.stop_tracking(scope, holder);
            return Ok(false);
        };
        held.until_ms = now_ms.saturating_add(ttl_ms);
        drop(server);
        self.expiry.confirm(scope, holder, sent_ms, ttl_ms);
        Ok(true)
    }

    async fn release(&self, scope: &Scope, holder: &str) -> PortResult<()> {
        self.expiry.stop_tracking(scope, holder);
        let (mut server, _) = self.server.begin_request(scope)?;
        if server
            .held
            .get(scope)
            .is_some_and(|held| held.holder == holder)
        {
            server.held.remove(scope);
        }
        Ok(())
    }

    fn remaining_ms(&self, scope: &Scope, holder: &str) -> u64 {
        self.expiry.remaining_ms(scope, holder)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::outer_lock::conformance::{LockFixture, run_outer_lock_suite};
    use crate::outer_lock::monotonic_stopwatch;

    impl LockFixture for InMemoryLockServer {
        type Lock = InMemoryOuterLock;

        fn ttl_ms(&self) -> u64 {
            150
        }

        fn client(&self) -> InMemoryOuterLock {
            Self::client(self)
        }

        async fn revoke(&self, scope: &Scope) {
            Self::revoke(self, scope);
        }

        async fn stop(&mut self) {
            self.set_stopped(true);
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn passes_conformance_suite() {
        run_outer_lock_suite(&mut InMemoryLockServer::new(monotonic_stopwatch())).await;
    }
}
