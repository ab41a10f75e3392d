//! Stores one key per scope with the holder's name and a TTL. Every change runs as a script that
//! checks the holder first.

use super::connection::{Connection, RedisError};
use picket_adapters::outer_lock::{
    ExpiryTracker, LockServerAccess, LockSettings, monotonic_stopwatch, scope_key,
};
use picket_core::ports::{OuterLock, OuterLockGrant, PortResult};
use picket_core::scope::Scope;
use std::fmt;
use std::sync::Arc;

/// Sets the key if it is free, or extends it for the same holder.
const ACQUIRE_SCRIPT: &str = "local held = redis.call('GET', KEYS[1])
if not held then redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2]) return 1 end
if held == ARGV[1] then return redis.call('PEXPIRE', KEYS[1], ARGV[2]) end
return 0";

/// Extends the key if the holder matches.
const RENEW_SCRIPT: &str = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('PEXPIRE', KEYS[1], ARGV[2]) end
return 0";

/// Deletes the key if the holder matches.
const RELEASE_SCRIPT: &str =
    "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end
return 0";

struct RedisLockState {
    connection: Connection,
    expiry: ExpiryTracker,
    key_prefix: String,
}

/// A distributed lock ([`OuterLock`]) on one Redis server. Like most Redis locks, it runs `SET key
/// holder PX ttl` if the key is free. It has no fencing token, because a counter in Redis would be
/// lost together with the lock.
#[derive(Clone)]
pub struct RedisLock {
    inner: Arc<RedisLockState>,
}

impl fmt::Debug for RedisLock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RedisLock")
            .field("server", &self.inner.connection.name())
            .finish_non_exhaustive()
    }
}

impl RedisLock {
    /// Creates a lock at `redis://HOST:PORT/DATABASE` (`rediss://` for TLS). Connects on the first
    /// call.
    ///
    /// # Errors
    /// Returns an error if the address or a certificate is invalid.
    pub fn new(
        url: &str,
        access: &LockServerAccess,
        settings: LockSettings,
    ) -> Result<Self, RedisError> {
        let connection = Connection::new(url, access, settings.call_timeout)?;
        let expiry = ExpiryTracker::new(monotonic_stopwatch(), settings.drift);
        Ok(Self {
            inner: Arc::new(RedisLockState {
                connection,
                expiry,
                key_prefix: settings.key_prefix,
            }),
        })
    }

    /// Passes names as arguments, so that they cannot inject code into the script.
    async fn run_script(
        &self,
        script: &str,
        scope: &Scope,
        holder: &str,
        ttl_ms: Option<u64>,
    ) -> PortResult<bool> {
        let mut command = ::redis::cmd("EVAL");
        command
            .arg(script)
            .arg(1)
            .arg(scope_key(&self.inner.key_prefix, scope))
            .arg(holder);
        if let Some(ttl_ms) = ttl_ms {
            // A time to live of 0 is an error in Redis.
            command.arg(ttl_ms.max(1));
        }
        self.inner
            .connection
            .call(&command)
            .await
            .map(|answer| answer == 1)
    }

    /// Runs the script to acquire or renew, and updates the local expiry time.
    async fn acquire_or_renew(
        &self,
        script: &str,
        scope: &Scope,
        holder: &str,
        ttl_ms: u64,
    ) -> PortResult<bool> {
        let expiry = &self.inner.expiry;
        let sent_ms = expiry.begin_request(scope, holder, ttl_ms);
        let held = self.run_script(script, scope, holder, Some(ttl_ms)).await?;
        if held {
            expiry.confirm(scope, holder, sent_ms, ttl_ms);
        } else {
            expiry.stop_tracking(scope, holder);
        }
        Ok(held)
    }
}

impl OuterLock for RedisLock {
    async fn acquire(
        &self,
        scope: &Scope,
        holder: &str,
        ttl_ms: u64,
    ) -> PortResult<Option<OuterLockGrant>> {
        Ok(self
            .acquire_or_renew(ACQUIRE_SCRIPT, scope, holder, ttl_ms)
            .await?
            .then_some(OuterLockGrant { fence: None }))
    }

    async fn renew(&self, scope: &Scope, holder: &str, ttl_ms: u64) -> PortResult<bool> {
        self.acquire_or_renew(RENEW_SCRIPT, scope, holder, ttl_ms)
            .await
    }

    async fn release(&self, scope: &Scope, holder: &str) -> PortResult<()> {
        self.inner.expiry.stop_tracking(scope, holder);
        self.run_script(RELEASE_SCRIPT, scope, holder, None)
            .await
            .map(|_| ())
    }

    fn remaining_ms(&self, scope: &Scope, holder: &str) -> u64 {
        self.inner.expiry.remaining_ms(scope, holder)
    }
}
