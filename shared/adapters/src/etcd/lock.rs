//! Implements the lock protocol of etcd's own clients. The oldest key under the scope's prefix holds the lock until its lease expires.

use super::gateway::{EtcdError, CallError, Gateway, code};
use crate::outer_lock::{Access, LockSettings, ExpiryTracker, scope_key, stopwatch};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD as BASE64;
use picket_core::ports::{OuterGrant, OuterLock, PortError, PortResult};
use picket_core::scope::Scope;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

struct Inner {
    gateway: Gateway,
    expiry: ExpiryTracker,
    key_prefix: String,
    call_timeout: Duration,
}

/// An [`OuterLock`] on an etcd cluster (3.4 or later). It is mutually exclusive with `etcdctl lock KEY` and the mutexes of etcd's clients. The fencing value is the revision at which the holder's key was created.
#[derive(Clone)]
pub struct EtcdLock {
    inner: Arc<Inner>,
}

impl fmt::Debug for EtcdLock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EtcdLock").field("server", &self.inner.gateway.name()).finish_non_exhaustive()
    }
}

/// The key and lease of one holder for one scope.
struct LockKey {
    /// The prefix of the keys of all contenders for the scope.
    prefix: Vec<u8>,
    /// The prefix followed by the lease id in hex, as in etcd's own clients.
    key: Vec<u8>,
    /// Derived from the scope and the holder, so that a retry finds the same lease after a lost response.
    lease: i64,
}

impl LockKey {
    fn of(scope_key: &str, holder: &str) -> Self {
        let prefix = format!("{scope_key}/").into_bytes();
        let hash = Sha256::new().chain_update(&prefix).chain_update([0]).chain_update(holder).finalize();
        let mut first = [0; 8];
        first.copy_from_slice(&hash[..8]);
        // Lease ids must be positive.
        let lease = (i64::from_be_bytes(first) & i64::MAX).max(1);
        let key = [prefix.as_slice(), format!("{lease:x}").as_bytes()].concat();
        Self { prefix, key, lease }
    }

    /// Returns the exclusive end of the prefix's key range. In ASCII, `0` follows `/`.
    fn range_end(&self) -> Vec<u8> {
        let mut end = self.prefix.clone();
        end.pop();
        end.push(b'0');
        end
    }

    fn oldest(&self) -> Value {
        json!({
            "key": BASE64.encode(&self.prefix), "range_end": BASE64.encode(self.range_end()),
            "limit": "1", "sort_order": "ASCEND", "sort_target": "CREATE",
        })
    }
}

/// The oldest key below a prefix.
struct Owner {
    key: Vec<u8>,
    holder: Vec<u8>,
    created: u64,
}

impl Owner {
    fn is(&self, lock_key: &LockKey, holder: &str) -> bool {
        self.key == lock_key.key && self.holder == holder.as_bytes()
    }
}

/// etcd encodes 64-bit numbers as strings and omits zeros.
fn number(value: &Value) -> i64 {
    value.as_str().and_then(|text| text.parse().ok()).or_else(|| value.as_i64()).unwrap_or(0)
}

fn bytes(value: &Value) -> Vec<u8> {
    value.as_str().and_then(|text| BASE64.decode(text).ok()).unwrap_or_default()
}

impl EtcdLock {
    /// Creates a lock on the members at `endpoints`. It connects on the first call.
    ///
    /// # Errors
    /// Returns an error if there is no endpoint or a certificate cannot be read.
    pub fn new(endpoints: &[String], access: &Access, settings: LockSettings) -> Result<Self, EtcdError> {
        let gateway = Gateway::new(endpoints, access, settings.call_timeout)?;
        let expiry = ExpiryTracker::new(stopwatch(), settings.drift);
        Ok(Self { inner: Arc::new(Inner { gateway, expiry, key_prefix: settings.key_prefix, call_timeout: settings.call_timeout }) })
    }

    fn lock_key(&self, scope: &Scope, holder: &str) -> LockKey {
        LockKey::of(&scope_key(&self.inner.key_prefix, scope), holder)
    }

    async fn call(&self, path: &str, body: Value) -> PortResult<Value> {
        self.inner.gateway.call(path, &body).await.map_err(|failed| failed.port_error(&self.inner.gateway.name()))
    }

    /// Applies one deadline to all requests of a lock operation.
    async fn with_timeout<T>(&self, call: impl Future<Output = PortResult<T>> + Send) -> PortResult<T> {
        let late = |_| Err(PortError::Timeout { what: self.inner.gateway.name() });
        tokio::time::timeout(self.inner.call_timeout, call).await.unwrap_or_else(late)
    }

    async fn owner(&self, lock_key: &LockKey) -> PortResult<Option<Owner>> {
        let answer = self.call("/v3/kv/range", lock_key.oldest()).await?;
        Ok(answer["kvs"].get(0).map(|kv| Owner {
            key: bytes(&kv["key"]),
            holder: bytes(&kv["value"]),
            created: u64::try_from(number(&kv["create_revision"])).unwrap_or(0),
        }))
    }

    /// Renews the lease. Returns its TTL in ms, or `None` if it has expired.
    async fn keep_alive(&self, lock_key: &LockKey) -> PortResult<Option<u64>> {
        let answer = self.call("/v3/lease/keepalive", json!({ "ID": lock_key.lease.to_string() })).await?;
        let ttl_s = u64::try_from(number(&answer["result"]["TTL"])).unwrap_or(0);
        Ok((ttl_s > 0).then_some(ttl_s * 1000))
    }

    /// Creates the lease and returns its TTL in ms.
    async fn grant(&self, lock_key: &LockKey, ttl_ms: u64) -> PortResult<u64> {
        let body = json!({ "ID": lock_key.lease.to_string(), "TTL": ttl_ms.div_ceil(1000).max(1).to_string() });
        match self.inner.gateway.call("/v3/lease/grant", &body).await {
            Ok(answer) => Ok(u64::try_from(number(&answer["TTL"])).unwrap_or(0) * 1000),
            // An earlier attempt created the lease, but its response was lost.
            Err(CallError::Status { code: code::FAILED_PRECONDITION, .. }) => self.keep_alive(lock_key).await?.ok_or_else(|| {
                PortError::Unavailable { what: self.inner.gateway.name(), why: "the lease of an earlier attempt is expiring".to_owned() }
            }),
            Err(failed) => Err(failed.port_error(&self.inner.gateway.name())),
        }
    }

    async fn revoke(&self, lock_key: &LockKey) -> PortResult<()> {
        match self.inner.gateway.call("/v3/lease/revoke", &json!({ "ID": lock_key.lease.to_string() })).await {
            Ok(_) | Err(CallError::Status { code: code::NOT_FOUND, .. }) => Ok(()),
            Err(failed) => Err(failed.port_error(&self.inner.gateway.name())),
        }
    }

    /// Renews a held lock. Returns the TTL in ms and the fencing value, or `None` if the lock is lost.
    async fn extend(&self, lock_key: &LockKey, holder: &str) -> PortResult<Option<(u64, u64)>> {
        let Some(ttl_ms) = self.keep_alive(lock_key).await? else { return Ok(None) };
        // The lease may still exist after another client has deleted the key.
        let owner = self.owner(lock_key).await?.filter(|owner| owner.is(lock_key, holder));
        Ok(owner.map(|owner| (ttl_ms, owner.created)))
    }

    /// Acquires a free lock. Returns the TTL in ms and the fencing value, or `None` if it has another holder.
    async fn try_acquire(&self, lock_key: &LockKey, holder: &str, ttl_ms: u64) -> PortResult<Option<(u64, u64)>> {
        if self.owner(lock_key).await?.is_some_and(|owner| !owner.is(lock_key, holder)) {
            return Ok(None);
        }
        let granted_ms = self.grant(lock_key, ttl_ms).await?;
        let is_free = json!({
            "target": "CREATE", "result": "EQUAL", "create_revision": "0",
            "key": BASE64.encode(&lock_key.prefix), "range_end": BASE64.encode(lock_key.range_end()),
        });
        let put = json!({ "key": BASE64.encode(&lock_key.key), "value": BASE64.encode(holder), "lease": lock_key.lease.to_string() });
        let answer = self.call("/v3/kv/txn", json!({ "compare": [is_free], "success": [{ "request_put": put }] })).await?;
        if answer["succeeded"].as_bool() == Some(true) {
            let created = u64::try_from(number(&answer["header"]["revision"])).unwrap_or(0);
            return Ok(Some((granted_ms, created)));
        }
        // Either another client was faster, or an earlier attempt of this transaction succeeded and its response was lost.
        let held = self.extend(lock_key, holder).await?;
        if held.is_none() {
            self.revoke(lock_key).await?;
        }
        Ok(held)
    }

    /// Updates the local expiry time from the result of a call.
    fn record_result(&self, scope: &Scope, holder: &str, sent_ms: u64, ttl_ms: u64, held: Option<(u64, u64)>) -> Option<OuterGrant> {
        let expiry = &self.inner.expiry;
        if let Some((granted_ms, created)) = held {
            expiry.confirm(scope, holder, sent_ms, ttl_ms.min(granted_ms));
            Some(OuterGrant { fence: Some(created) })
        } else {
            expiry.end(scope, holder);
            None
        }
    }
}

impl OuterLock for EtcdLock {
    async fn acquire(&self, scope: &Scope, holder: &str, ttl_ms: u64) -> PortResult<Option<OuterGrant>> {
        let lock_key = self.lock_key(scope, holder);
        let sent_ms = self.inner.expiry.begin_request(scope, holder, ttl_ms);
        let held = self.with_timeout(async {
            match self.extend(&lock_key, holder).await? {
                None => self.try_acquire(&lock_key, holder, ttl_ms).await,
                held => Ok(held),
            }
        });
        let held = held.await?;
        Ok(self.record_result(scope, holder, sent_ms, ttl_ms, held))
    }

    async fn renew(&self, scope: &Scope, holder: &str, ttl_ms: u64) -> PortResult<bool> {
        let lock_key = self.lock_key(scope, holder);
        let sent_ms = self.inner.expiry.begin_request(scope, holder, ttl_ms);
        let held = self.with_timeout(self.extend(&lock_key, holder)).await?;
        Ok(self.record_result(scope, holder, sent_ms, ttl_ms, held).is_some())
    }

    async fn release(&self, scope: &Scope, holder: &str) -> PortResult<()> {
        let lock_key = self.lock_key(scope, holder);
        self.inner.expiry.end(scope, holder);
        let own = json!({ "target": "VALUE", "result": "EQUAL", "key": BASE64.encode(&lock_key.key), "value": BASE64.encode(holder) });
        let delete = json!({ "request_delete_range": { "key": BASE64.encode(&lock_key.key) } });
        self.with_timeout(async {
            let answer = self.call("/v3/kv/txn", json!({ "compare": [own], "success": [delete] })).await?;
            if answer["succeeded"].as_bool() == Some(true) { self.revoke(&lock_key).await } else { Ok(()) }
        })
        .await
    }

    fn remaining_ms(&self, scope: &Scope, holder: &str) -> u64 {
        self.inner.expiry.remaining_ms(scope, holder)
    }
}
