//! The requests that the lock sends to etcd, independent of their encoding.

use sha2::{Digest as _, Sha256};
use std::time::Duration;

/// The gRPC status codes that the lock distinguishes. The JSON gateway uses them too.
pub(super) mod code {
    pub const DEADLINE_EXCEEDED: i64 = 4;
    pub const NOT_FOUND: i64 = 5;
    pub const RESOURCE_EXHAUSTED: i64 = 8;
    pub const FAILED_PRECONDITION: i64 = 9;
    pub const UNAVAILABLE: i64 = 14;
    pub const UNAUTHENTICATED: i64 = 16;
}

/// The etcd key and lease with which one client holds, or tries to take, the lock on a scope.
pub(super) struct LockHolderKey<'a> {
    /// The key prefix shared by all clients that compete for the scope's lock.
    pub prefix: Vec<u8>,
    /// `prefix` followed by the lease id in hex, which is how etcd's own clients name lock keys.
    pub key: Vec<u8>,
    /// The lease id. It is a hash of the scope and the holder's name, so a retry finds the lease
    /// that a request with a lost response has created.
    pub lease: i64,
    pub holder: &'a str,
}

impl<'a> LockHolderKey<'a> {
    pub fn new(scope_key: &str, holder: &'a str) -> Self {
        let prefix = format!("{scope_key}/").into_bytes();
        let hash = Sha256::new()
            .chain_update(&prefix)
            .chain_update([0])
            .chain_update(holder)
            .finalize();
        let mut first = [0; 8];
        first.copy_from_slice(&hash[..8]);
        // Lease ids are positive.
        let lease = (i64::from_be_bytes(first) & i64::MAX).max(1);
        let key = [prefix.as_slice(), format!("{lease:x}").as_bytes()].concat();
        Self {
            prefix,
            key,
            lease,
            holder,
        }
    }

    /// Returns the end of the range of all keys with the prefix. `0` follows `/` in ASCII.
    pub fn range_end(&self) -> Vec<u8> {
        let mut end = self.prefix.clone();
        end.pop();
        end.push(b'0');
        end
    }
}

/// A request about a [`LockHolderKey`]. Each one is safe to repeat.
#[derive(Copy, Clone)]
pub(super) enum Request {
    ReadOwner,
    GrantLease {
        ttl_s: i64,
    },
    RenewLease,
    RevokeLease,
    /// Creates the holder's key, unless another key already exists under the lock's prefix.
    CreateKey,
    /// Deletes the holder's key if its value is the holder's name.
    DeleteKey,
}

/// The oldest key under a scope's prefix. The client that created this key holds the lock.
pub(super) struct LockOwner {
    pub key: Vec<u8>,
    pub holder: Vec<u8>,
    pub create_revision: i64,
}

impl LockOwner {
    pub fn is_holder(&self, key: &LockHolderKey<'_>) -> bool {
        self.key == key.key && self.holder == key.holder.as_bytes()
    }
}

#[derive(Default)]
pub(super) struct Response {
    pub owner: Option<LockOwner>,
    /// The lease's time to live; not positive if the lease has expired.
    pub ttl_s: i64,
    /// The etcd revision after a transaction; `None` if the transaction's condition was not met.
    pub revision: Option<i64>,
}

impl Response {
    pub fn ttl_ms(&self) -> u64 {
        u64::try_from(self.ttl_s).unwrap_or(0) * 1000
    }
}

#[derive(Debug)]
pub(super) enum CallError {
    Status { code: i64, message: String },
    NoResponse(String),
}

impl CallError {
    pub fn timeout(endpoint: &str, after: Duration) -> Self {
        Self::NoResponse(format!(
            "{endpoint}: no response within {} ms",
            after.as_millis()
        ))
    }

    /// Returns true if another member, or a retry, may succeed.
    pub fn is_temporary(&self) -> bool {
        matches!(
            self,
            Self::NoResponse(_)
                | Self::Status {
                    code: code::DEADLINE_EXCEEDED | code::RESOURCE_EXHAUSTED | code::UNAVAILABLE,
                    ..
                }
        )
    }

    /// Returns true if etcd rejected the auth token. Tokens expire after a few minutes and when
    /// accounts change. etcd has no status code for the second case.
    pub fn is_expired_token(&self) -> bool {
        matches!(self, Self::Status { code, message } if *code == code::UNAUTHENTICATED || message.contains("auth store is old"))
    }
}
