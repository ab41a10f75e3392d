//! The locking algorithm of etcd's own clients: each client creates a key under the lock's prefix,
//! and the client with the oldest key holds the lock until its lease expires.

use super::members::{EtcdError, EtcdMembers};
use super::request::{CallError, LockHolderKey, Request, Response, code};
use picket_adapters::outer_lock::{
    ExpiryTracker, LockServerAccess, LockSettings, monotonic_stopwatch, scope_key,
};
use picket_core::config::EtcdClient;
use picket_core::ports::{OuterLock, OuterLockGrant, PortError, PortResult};
use picket_core::scope::Scope;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

struct EtcdLockState {
    members: EtcdMembers,
    expiry: ExpiryTracker,
    key_prefix: String,
    call_timeout: Duration,
}

/// A distributed lock ([`OuterLock`]) on etcd 3.4 or later. The fencing token is the etcd revision
/// at which the holder's key was created.
#[derive(Clone)]
pub struct EtcdLock {
    inner: Arc<EtcdLockState>,
}

impl fmt::Debug for EtcdLock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EtcdLock")
            .field("server", &self.inner.members.name())
            .finish_non_exhaustive()
    }
}

struct HeldLock {
    ttl_ms: u64,
    create_revision: i64,
}

impl EtcdLock {
    /// Creates a lock that connects at its first call.
    ///
    /// # Errors
    /// Returns an error if there is no endpoint, a certificate is invalid, or this build lacks the
    /// client.
    pub fn new(
        client: EtcdClient,
        endpoints: &[String],
        access: &LockServerAccess,
        settings: LockSettings,
    ) -> Result<Self, EtcdError> {
        let members = EtcdMembers::new(client, endpoints, access, settings.call_timeout)?;
        let expiry = ExpiryTracker::new(monotonic_stopwatch(), settings.drift);
        Ok(Self {
            inner: Arc::new(EtcdLockState {
                members,
                expiry,
                key_prefix: settings.key_prefix,
                call_timeout: settings.call_timeout,
            }),
        })
    }

    fn holder_key<'a>(&self, scope: &Scope, holder: &'a str) -> LockHolderKey<'a> {
        LockHolderKey::new(&scope_key(&self.inner.key_prefix, scope), holder)
    }

    async fn call(&self, key: &LockHolderKey<'_>, request: Request) -> PortResult<Response> {
        let members = &self.inner.members;
        members
            .call(key, request)
            .await
            .map_err(|error| members.to_port_error(error))
    }

    /// Applies one deadline to all etcd requests of a lock operation.
    async fn with_deadline<T>(
        &self,
        call: impl Future<Output = PortResult<T>> + Send,
    ) -> PortResult<T> {
        let late = |_| {
            Err(PortError::Timeout {
                what: self.inner.members.name(),
            })
        };
        tokio::time::timeout(self.inner.call_timeout, call)
            .await
            .unwrap_or_else(late)
    }

    /// Returns the lease's TTL in ms, or `None` if it has expired.
    async fn renew_lease(&self, key: &LockHolderKey<'_>) -> PortResult<Option<u64>> {
        let ttl_ms = self.call(key, Request::RenewLease).await?.ttl_ms();
        Ok((ttl_ms > 0).then_some(ttl_ms))
    }

    /// Returns the granted TTL in ms.
    async fn grant_lease(&self, key: &LockHolderKey<'_>, ttl_ms: u64) -> PortResult<u64> {
        let members = &self.inner.members;
        let ttl_s = ttl_ms.div_ceil(1000).max(1).cast_signed();
        match members.call(key, Request::GrantLease { ttl_s }).await {
            Ok(response) => Ok(response.ttl_ms()),
            // An earlier attempt created the lease, and its response was lost.
            Err(CallError::Status {
                code: code::FAILED_PRECONDITION,
                ..
            }) => self
                .renew_lease(key)
                .await?
                .ok_or_else(|| PortError::Unavailable {
                    what: members.name(),
                    why: "the lease of an earlier attempt is expiring".to_owned(),
                }),
            Err(error) => Err(members.to_port_error(error)),
        }
    }

    async fn revoke_lease(&self, key: &LockHolderKey<'_>) -> PortResult<()> {
        match self.inner.members.call(key, Request::RevokeLease).await {
            Ok(_)
            | Err(CallError::Status {
                code: code::NOT_FOUND,
                ..
            }) => Ok(()),
            Err(error) => Err(self.inner.members.to_port_error(error)),
        }
    }

    /// Renews the holder's etcd lease and checks that its key still holds the lock. Returns `None`
    /// if the holder has lost the lock or never had it.
    async fn renew_if_held(&self, key: &LockHolderKey<'_>) -> PortResult<Option<HeldLock>> {
        let Some(ttl_ms) = self.renew_lease(key).await? else {
            return Ok(None);
        };
        // A live lease is not enough: another client may have deleted the key without revoking the
        // lease.
        let owner = self
            .call(key, Request::ReadOwner)
            .await?
            .owner
            .filter(|owner| owner.is_holder(key));
        Ok(owner.map(|owner| HeldLock {
            ttl_ms,
            create_revision: owner.create_revision,
        }))
    }

    /// Returns `None` if another client owns the lock.
    async fn acquire_if_free(
        &self,
        key: &LockHolderKey<'_>,
        ttl_ms: u64,
    ) -> PortResult<Option<HeldLock>> {
        if self
            .call(key, Request::ReadOwner)
            .await?
            .owner
            .is_some_and(|owner| !owner.is_holder(key))
        {
            return Ok(None);
        }
        let ttl_ms = self.grant_lease(key, ttl_ms).await?;
        if let Some(create_revision) = self.call(key, Request::CreateKey).await?.revision {
            return Ok(Some(HeldLock {
                ttl_ms,
                create_revision,
            }));
        }
        // Another client was faster, or an earlier attempt succeeded and its response was lost.
        let ownership = self.renew_if_held(key).await?;
        if ownership.is_none() {
            self.revoke_lease(key).await?;
        }
        Ok(ownership)
    }

    fn track_expiry_and_grant(
        &self,
        scope: &Scope,
        holder: &str,
        sent_ms: u64,
        ttl_ms: u64,
        ownership: Option<HeldLock>,
    ) -> Option<OuterLockGrant> {
        let expiry = &self.inner.expiry;
        let Some(ownership) = ownership else {
            expiry.stop_tracking(scope, holder);
            return None;
        };
        expiry.confirm(scope, holder, sent_ms, ttl_ms.min(ownership.ttl_ms));
        Some(OuterLockGrant {
            fence: Some(u64::try_from(ownership.create_revision).unwrap_or(0)),
        })
    }
}

impl OuterLock for EtcdLock {
    async fn acquire(
        &self,
        scope: &Scope,
        holder: &str,
        ttl_ms: u64,
    ) -> PortResult<Option<OuterLockGrant>> {
        let key = self.holder_key(scope, holder);
        let sent_ms = self.inner.expiry.begin_request(scope, holder, ttl_ms);
        let ownership = self.with_deadline(async {
            match self.renew_if_held(&key).await? {
                None => self.acquire_if_free(&key, ttl_ms).await,
                ownership => Ok(ownership),
            }
        });
        Ok(self.track_expiry_and_grant(scope, holder, sent_ms, ttl_ms, ownership.await?))
    }

    async fn renew(&self, scope: &Scope, holder: &str, ttl_ms: u64) -> PortResult<bool> {
        let key = self.holder_key(scope, holder);
        let sent_ms = self.inner.expiry.begin_request(scope, holder, ttl_ms);
        let ownership = self.with_deadline(self.renew_if_held(&key)).await?;
        Ok(self
            .track_expiry_and_grant(scope, holder, sent_ms, ttl_ms, ownership)
            .is_some())
    }

    async fn release(&self, scope: &Scope, holder: &str) -> PortResult<()> {
        let key = self.holder_key(scope, holder);
        self.inner.expiry.stop_tracking(scope, holder);
        self.with_deadline(async {
            let was_deleted = self
                .call(&key, Request::DeleteKey)
                .await?
                .revision
                .is_some();
            if was_deleted {
                self.revoke_lease(&key).await
            } else {
                Ok(())
            }
        })
        .await
    }

    fn remaining_ms(&self, scope: &Scope, holder: &str) -> u64 {
        self.inner.expiry.remaining_ms(scope, holder)
    }
}
